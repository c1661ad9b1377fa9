"""Handles each message of some JSON streams: at least once, and in their order."""

import asyncio
import logging
import math
import socket
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

import httpx

log = logging.getLogger(__name__)


@dataclass
class Job:
    """The next message of a stream. Once it is cancelled, it will be repeated."""

    stream: str
    attempt: int
    record: dict[str, Any]  # for the server: the attempt, or finally the ack
    cancelled: threading.Event = field(default_factory=threading.Event)
    started: bool = False
    took: float = 0  # the seconds until the handler raised


def _excused(attempt: dict[str, Any]) -> dict[str, Any]:
    """Take back an attempt whose end is not the job's fault."""
    return attempt | {"count": max(attempt.get("count", 0) - 1, 0), "running": False}


@dataclass
class Worker:
    client: httpx.Client
    root: str
    name: str
    pattern: str
    handler: Callable[[Any, Job], object]
    lanes: int = 8
    lease: float = 30

    def __post_init__(self) -> None:
        self._url = f"{self.root}/__ds/subscriptions/{self.name}"
        self._jobs: dict[str, Job] = {}
        self._claim: dict[str, Any] = {}
        self._changed = threading.Event()
        self._subscribed, self._renewed, self._deadline = False, 0.0, math.inf
        self._claimed, self._away = 0.0, -math.inf
        self._misses = 0  # failures in a row, of any streams, that were no attempts
        self._next_list = 0.0
        self._listed: list[dict[str, Any]] = []  # the streams that wait for a lane
        self._failed: set[str] = set()  # in this lease, since the last success
        self._hold = 0.0  # the retries of those streams wait until then

    def stop(self, grace: float = 20) -> None:
        """Start no more jobs, and cancel the running ones after grace seconds."""
        self._deadline = min(self._deadline, time.monotonic() + grace)

    def run(self) -> None:
        """Work until stop is called, or the server refuses the subscription."""
        try:
            while self._deadline == math.inf or (
                self._jobs and time.monotonic() < self._deadline
            ):
                self._changed.clear()
                if not self._step():
                    self._changed.wait(self._within_lease(0.5))
        finally:
            self._cancel()
            if self._claim:
                self._step(done=True)

    def _step(self, done: bool = False) -> bool:
        """Talk to the server, and report whether more is to be said at once."""
        try:
            if self._claim and not done and time.monotonic() > self._claimed + 3600:
                self._renew_token()
                return True
            if self._claim or self._take_lease():
                return self._report(done)
        except httpx.TransportError as error:
            log.warning("the server is away: %r", error)
            self._away = time.monotonic()
        except httpx.HTTPStatusError as error:
            status, text = error.response.status_code, error.response.text
            log.warning("the server answered %d %.200s", status, text)
            if self._claim and status in (401, 409):  # the lease is lost
                self._claim = {}
                self._cancel()
                if "INVALID_OFFSET" in text:  # as after a restore
                    jobs = self._jobs.items()
                    self._jobs = {s: j for s, j in jobs if j.record.get("running")}
            elif status != 429 and status < 500:
                self._claim = {}
                raise
            else:
                self._away = time.monotonic()
        return False

    def _take_lease(self) -> bool:
        if not self._subscribed:
            wakes = f"wakes-{self.name}"
            self._send("PUT", f"{self.root}/{wakes}", []).raise_for_status()
            kind = {"type": "pull-wake", "wake_stream": wakes, "start": "beginning"}
            config = kind | {"pattern": self.pattern}
            self._send("PUT", self._url, config).raise_for_status()
            self._subscribed = True
        terms = {"worker": socket.gethostname(), "lease_ttl_ms": int(self.lease * 1000)}
        self._renewed = time.monotonic()
        response = self._send("POST", f"{self._url}/claim", terms)
        if response.status_code == 409:  # there is no work, or another worker has it
            return False
        self._claim = response.raise_for_status().json()
        self._claimed, self._listed, self._failed = time.monotonic(), [], set()
        if "worker-v1" not in self._claim.get("extensions", []):
            raise RuntimeError("the server lacks the worker extension")
        return True

    def _renew_token(self) -> None:
        """A lease's token lasts a day, so a failure can wait for the next hour."""
        self._claimed = time.monotonic()
        lease = {"worker": socket.gethostname(), "wake_id": self._claim["wake_id"]}
        response = self._send("POST", f"{self._url}/claim", lease)
        self._claim["token"] = response.raise_for_status().json()["token"]

    def _report(self, done: bool) -> bool:
        """Renew or end the lease, record the jobs' states, and take new work."""
        records = [job.record for job in self._jobs.values()]
        attempts = [r for r in records if "count" in r]
        lists = not self._listed or time.monotonic() >= self._next_list
        body = {
            "wake_id": self._claim["wake_id"],
            "generation": self._claim["generation"],
            "acks": [r for r in records if "count" not in r],
            "attempts": [_excused(r) if done and r["running"] else r for r in attempts],
            "done": done,
            "list": lists and not done,
        }
        sent, token = time.monotonic(), f"Bearer {self._claim['token']}"
        response = self._send("POST", f"{self._url}/ack", body, Authorization=token)
        reply = response.raise_for_status().json()
        if done:
            self._claim = {}
            return False
        self._renewed = sent
        if lists:
            self._take_list(reply, sent)
        for record in records:
            job = self._jobs[record["stream"]]
            if job.stream in reply.get("stale", []):  # the stream is gone
                job.cancelled.set()
            if not record.get("running"):
                self._end(job)
            elif not job.started:  # the attempt is stored, so a crash will count
                job.started = True
                threading.Thread(target=self._handle, args=[job], daemon=True).start()
        while self._listed and len(self._jobs) < self.lanes:
            stream = self._listed.pop(0)
            if self._deadline == math.inf:
                self._reserve(stream)
        if self._failed and not self._jobs:  # this worker may be what is broken
            self._report(done=True)
            time.sleep(0.75)  # a standby claims twice a second
            return True
        late = time.monotonic() > sent + self.lease / 3
        return late or not all(job.started for job in self._jobs.values())

    def _end(self, job: Job) -> None:
        """A failure holds back retries, so that a broken worker becomes idle."""
        del self._jobs[job.stream]
        if "count" not in job.record:
            self._failed.clear()
        elif "error" in job.record:
            seconds = 2 * job.took + (0 if job.stream in self._failed else 1)
            until = time.monotonic() + min(seconds, 60)
            self._hold = max(self._hold, until) if self._failed else until
            self._failed.add(job.stream)

    def _take_list(self, reply: dict[str, Any], sent: float) -> None:
        """A list serves many jobs, so that slow lists leave time for the acks."""
        now = time.monotonic()
        self._listed, self._next_list = reply["streams"], now + max(now - sent, 0.5)
        if (failure := reply.get("failure")) and failure != self._claim.get("failure"):
            log.error("the subscription has failed: %s", failure["message"])
        self._claim["failure"] = failure

    def _reserve(self, stream: dict[str, Any]) -> None:
        path, before = stream["path"], stream.get("attempt", {})
        if path in self._failed and time.monotonic() < self._hold:
            return
        if before.get("running") and self._after_outage():
            before = _excused(before)
        count = before.get("count", 0) + 1
        crashes = before.get("crashes", 0) + before.get("running", False)
        # A job that has seen two crashes may be their cause, so these run one by one.
        others = (job.record.get("crashes", 0) for job in self._jobs.values())
        if crashes >= 2 and any(n >= 2 for n in others):
            return
        if skipped := stream.get("skipped_bytes"):
            log.error("%s: %d bytes were trimmed before their turn", path, skipped)
        at = {"stream": path, "offset": stream["acked_offset"]}
        record = at | {"count": count, "crashes": crashes, "running": True}
        self._jobs[path] = Job(path, count, record)

    def _handle(self, job: Job) -> None:
        record = _excused(job.record)  # until the handler is called
        called = 0.0
        try:
            url = f"{self.root}/{quote(job.stream)}"
            query = {"offset": record["offset"], "max_bytes": 1}  # one whole message
            response = self.client.get(url, params=query, timeout=45)
            for message in response.raise_for_status().json():
                if job.cancelled.is_set():
                    break
                record, called = job.record | {"running": False}, time.monotonic()
                result = self.handler(message, job)
                if isinstance(result, Coroutine):
                    result = asyncio.run(result)
                if isinstance(result, Awaitable | Generator | AsyncGenerator):
                    record = _excused(job.record)
                    raise TypeError(f"the handler returned {result!r} unfinished")
            if not job.cancelled.is_set():
                offset = response.headers["Stream-Next-Offset"]
                record, self._misses = {"stream": job.stream, "offset": offset}, 0
        except BaseException as error:
            if record["count"] == job.attempt:
                job.took = time.monotonic() - called
                log.exception("%s: attempt %d has failed", job.stream, job.attempt)
                pause = min(100 * 2 ** (job.attempt - 1), 60_000)
            else:
                log.exception("%s: the job could not be run", job.stream)
                pause, self._misses = 100 * 2 ** min(self._misses, 6), self._misses + 1
            record |= {"retry_in_ms": pause, "error": ascii(error)[:256]}
        blameless = time.monotonic() >= self._deadline or self._after_outage()
        if "count" in record and job.cancelled.is_set() and blameless:
            record = _excused(job.record)
        job.record = record
        self._changed.set()

    def _after_outage(self) -> bool:
        return time.monotonic() < self._away + 2 * self.lease

    def _within_lease(self, seconds: float) -> float:
        """Limit a wait to the rest of the lease, and cancel the jobs at its end."""
        left = self._renewed + self.lease - time.monotonic()
        if self._claim and left > 0:
            return min(seconds, left)
        self._cancel()
        return seconds

    def _cancel(self) -> None:
        for job in self._jobs.values():
            job.cancelled.set()

    def _send(self, method: str, url: str, body: Any, **headers: str) -> httpx.Response:
        limit = self._within_lease(self.lease / 4)
        return self.client.request(
            method, url, json=body, headers=headers, timeout=limit
        )
