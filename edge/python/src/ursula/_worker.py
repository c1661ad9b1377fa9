"""Handles each message of some JSON streams: at least once, and in their order."""

import asyncio
import math
import socket
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass
from typing import Any
from urllib.parse import quote

import httpx

from ._bucket import AsyncBucket
from ._connection import Proof, Retries, has_fields, has_offset, limit_waits, log
from ._errors import FAILURES, UrsulaError, describe, is_lasting, retry_after
from ._job import Job, Record, crashed, excused, is_suspect
from ._json import JSON, encode
from ._responses import Batch
from ._subscription import Subscription, is_wake_event

_STREAM_CHANGED = (
    "stream-not-found",
    "stream-gone",
    "offset-gone",
    "offset-not-retained",
)
"""The codes of a read after which the next list has other offsets, or no stream."""


def _may_pass(error: Exception) -> bool:
    """Report whether a refusal is a full bucket or a proxy's error page."""
    return isinstance(error, UrsulaError) and (
        error.code == "bucket-full"
        or (not error.code and error.status not in (401, 403, 413))
    )


@dataclass
class AsyncWorker:
    """Calls `handler(message, job)` for each message of the matching JSON streams.

    Each message is handled at least once and in its stream's order, including those
    from before the first start. It is acknowledged when the handler returns. The
    handler is not told when a stream is closed. Handlers are tasks of your event loop,
    which they must not block. Cancelling a job or `run` cancels them.

    Of the workers with the same `name`, one holds the lease and the others stand by.
    The holder renews the lease and polls twice a second, even when it is idle.

    Options:

    - `pattern` selects streams. `*` stands for one whole segment of a name, and `**`
      for any number of segments.
    - `lanes` is how many streams are handled at once. The streams take turns.
    - `lease` is how many seconds a standby waits after this worker dies. The lease is
      not renewed while a job holds the GIL, so it must be longer than such a job.
    - With `cancel_on_delete=False`, a job continues when its stream is deleted or
      expires. By default it is cancelled, so a handler deletes its own stream last.
    - With `wake_events=False`, the worker skips the events in other subscriptions' wake
      streams, which a pattern such as `**` selects.
    - `wake_stream` is the stream through which the server wakes workers. The worker
      creates and trims the default, `wakes-NAME`, and stops trimming with a warning if
      that stream has other data. It never trims a stream that you name.

    Failures:

    - If the handler raises, the message is retried after at least 100 ms, doubling up
      to a minute. If there is no other work, a standby takes over, or else this worker
      continues after 0.75 s.
    - If a message cannot be read, or the handler returns a generator or a future, the
      error is reported and the stream pauses for up to 6.4 s. This does not increase
      `job.attempt`.
    - If the process dies, the next worker repeats the running jobs after the lease.
    - If the server is unreachable, the worker reports the cause and keeps trying. It
      obeys `Retry-After` for at most a quarter of a lease that it holds. When the lease
      may have expired, it cancels the running jobs, which count neither as attempts nor
      as crashes. Finished jobs are acknowledged later.
    - If data is trimmed or expires before its turn, the loss is logged. After a trim,
      the stream's next job has the amount in `job.skipped_bytes`.
    - If the bucket is full or a proxy returns an error page, the worker reports the
      cause and retries for the bucket's `retry_for` seconds. Then `run` raises
      `UrsulaError`. The error `limit-exceeded`, from a bucket without room for the
      subscription itself, is retried without a limit.
    """

    bucket: AsyncBucket
    name: str
    pattern: str
    handler: Callable[[Any, Job], object]
    lanes: int = 8
    lease: float = 30
    _: KW_ONLY
    cancel_on_delete: bool = True
    wake_events: bool = True
    wake_stream: str | None = None

    def __post_init__(self) -> None:
        if self.lanes < 1 or not 0 < self.lease < math.inf:
            raise ValueError("lanes and lease are positive numbers")
        self._connection, self._root = self.bucket._connection, self.bucket._root
        self._runtime = self._connection.runtime
        self._subscription = Subscription(
            self._send, self._root, self.name, self.pattern, self.wake_stream
        )
        self._url = self._subscription.url
        self._running = threading.Lock()  # never waited for
        self._outage: Retries | None = None
        self._refused = math.inf  # since when all answers are refusals that may pass
        self._next_step = -math.inf  # as Retry-After has asked
        self._jobs: dict[str, Job] = {}
        self._claim: dict[str, Any] = {}
        self._changed = self._runtime.event()
        self._subscribed, self._renewed, self._deadline = False, 0.0, math.inf
        self._claimed, self._away = 0.0, -math.inf
        self._misses = 0  # failures in a row, of any streams, that were no attempts
        self._next_list = 0.0
        self._listed: list[dict[str, Any]] = []  # the streams that wait for a lane
        self._failed: set[str] = set()  # in this lease, since the last success
        self._hold = 0.0  # the retries of those streams wait until then

    def stop(self, grace: float = 20) -> None:
        """Start no more jobs, and cancel the running ones after `grace` seconds.

        Jobs that finish in time are acknowledged. The others do not count as attempts,
        and `run` releases the lease and returns without waiting for them. A server
        that does not respond delays that by up to half a lease.
        """
        self._deadline = min(self._deadline, time.monotonic() + grace)

    async def run(self) -> None:
        """Handle messages until `stop` is called.

        Raises `UrsulaError` if the subscription is deleted or the server refuses it.
        """
        if not self._running.acquire(blocking=False):
            raise RuntimeError("the worker already runs, here or in a parent process")
        try:
            self._changed = self._runtime.event()  # for this loop
            self._refused = math.inf
            await self._work()
        finally:
            self._running.release()

    async def _work(self) -> None:
        ended = threading.Event()
        guard = self._runtime.spawn(self._guard_lease(ended))
        try:
            while self._deadline == math.inf or (
                self._jobs and time.monotonic() < self._deadline
            ):
                self._changed.clear()
                if time.monotonic() < self._next_step or not await self._step():
                    await self._changed.wait(self._within_lease(0.5))
        finally:
            ended.set()
            guard.cancel()
            self._cancel()
            if self._claim:
                await self._step(done=True)

    async def _guard_lease(self, ended: threading.Event) -> None:
        """Cancel the jobs at the lease's end, also while a response trickles in."""
        while not ended.is_set():
            now = time.monotonic()
            if self._claim and 0 < self._renewed + self.lease - now < self.lease / 3:
                self._away = now  # the process runs, so the delay is not a job's fault
            await self._runtime.event().wait(self._within_lease(0.5))

    async def _step(self, done: bool = False) -> bool:
        """Talk to the server, and report whether more is to be said at once."""
        try:
            if self._claim and not done and time.monotonic() > self._claimed + 3600:
                await self._renew_token()
                return True
            if self._claim or await self._take_lease():
                return await self._report(done)
        except FAILURES as error:
            if self._is_retried(error):
                self._away = time.monotonic()
                self._outage = self._outage or Retries(self._connection, math.inf)
                self._outage.report(error)
                if pause := retry_after(error):
                    limit = self.lease / 4 if self._claim else math.inf  # to renew it
                    self._next_step = time.monotonic() + min(pause, limit)
                await self._keep_lease()
                return False
            held, self._claim = self._claim, {}
            if not (
                held and isinstance(error, UrsulaError) and error.status in (401, 409)
            ):
                raise
            log.warning("the lease is lost: %s", error)
            self._cancel()
            if error.code == "invalid-offset":  # as after a restore
                jobs = self._jobs.items()
                self._jobs = {s: j for s, j in jobs if j.record.get("running")}
        return False

    def _is_retried(self, error: Exception) -> bool:
        """A refusal that may pass is retried for the bucket's retry_for seconds."""
        if not is_lasting(error):
            self._refused = math.inf
            return True
        self._refused = min(self._refused, now := time.monotonic())
        return _may_pass(error) and now - self._refused < self._connection.retry_for

    async def _keep_lease(self) -> None:
        """A bare renewal reads no stream, so it works while one is unavailable."""
        jobs = self._jobs.values()
        if self._claim and any(j.called and not j.cancelled.is_set() for j in jobs):
            with suppress(*FAILURES):  # the next report meets the same failure
                await self._ack({"acks": [], "done": False})

    async def _ack(self, fields: dict[str, Any]) -> Any:
        lease = {name: self._claim[name] for name in ("wake_id", "generation")}
        sent, token = time.monotonic(), self._claim["token"]
        url = f"{self._url}/ack"
        response = await self._send("POST", url, lease | fields, token=token)
        self._renewed = sent
        return response.json()

    async def _take_lease(self) -> bool:
        if not self._subscribed:
            await self._subscription.create()
            self._subscribed = True
        terms = {"worker": socket.gethostname(), "lease_ttl_ms": int(self.lease * 1000)}
        self._renewed = time.monotonic()
        try:
            response = await self._send("POST", f"{self._url}/claim", terms)
        except UrsulaError as error:
            if error.status != 409 or not error.code:
                raise
            self._outage, self._refused = None, math.inf
            return False  # there is no work, or another worker has it
        self._claim = response.json()
        self._claimed, self._listed, self._failed = time.monotonic(), [], set()
        if "worker-v1" not in self._claim.get("extensions", []):
            raise RuntimeError("the server lacks the worker extension")
        self._log_expired(self._claim)
        await self._subscription.claimed()
        return True

    async def _renew_token(self) -> None:
        """A lease's token lasts a day, so a failure can wait for the next hour."""
        self._claimed = time.monotonic()
        lease = {"worker": socket.gethostname(), "wake_id": self._claim["wake_id"]}
        response = await self._send("POST", f"{self._url}/claim", lease)
        self._claim["token"] = response.json()["token"]

    async def _report(self, done: bool) -> bool:
        """Renew or end the lease, record the jobs' states, and take new work."""
        records = [job.record for job in self._jobs.values()]
        attempts = [r for r in records if "count" in r]
        lists = not self._listed or time.monotonic() >= self._next_list
        body = {
            "acks": [r for r in records if "count" not in r],
            "attempts": [excused(r) if done and r["running"] else r for r in attempts],
            "done": done,
            "keep_skipped": done,  # for the worker that reaches these streams
            "list": lists and not done,
        }
        sent = time.monotonic()
        reply = await self._ack(body)
        self._outage, self._refused = None, math.inf
        self._log_expired(reply)
        if done:
            self._claim = {}
            return False
        if lists:
            self._take_list(reply, sent)
        for record in records:
            job = self._jobs[record["stream"]]
            if job.stream in reply.get("stale", []):
                job.gone = True
                if self.cancel_on_delete or not job.called:
                    job.cancel()
            if not record.get("running"):
                self._end(job)
            elif not job.started:  # the attempt is stored, so a crash will count
                job.started = True
                self._start(job)
        while self._listed and len(self._jobs) < self.lanes:
            stream = self._listed.pop(0)
            if self._deadline == math.inf:
                self._reserve(stream)
        if self._failed and not self._jobs:  # this worker may be what is broken
            await self._report(done=True)
            await self._runtime.sleep(0.75)  # a standby claims twice a second
            return True
        late = time.monotonic() > sent + self.lease / 3
        return late or not all(job.started for job in self._jobs.values())

    def _log_expired(self, reply: dict[str, Any]) -> None:
        for stream in reply.get("expired", []):
            path, skipped = stream["path"], stream["skipped_bytes"]
            log.error("%s: %d bytes expired before their turn", path, skipped)

    def _end(self, job: Job) -> None:
        """A failure holds back retries, so that a broken worker becomes idle."""
        del self._jobs[job.stream]
        if job.unread and self._connection.on_retry:
            self._connection.on_retry(job.unread)
        if "count" not in job.record:
            self._failed.clear()
        elif "error" in job.record and job.started and not job.cancelled.is_set():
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
        at = {"stream": path, "offset": stream["acked_offset"]}
        if before.get("running") and self._after_outage():
            before = excused(before)
        elif before.get("running"):
            before = crashed(before, self.lease)
            if before["retry_in_ms"]:  # only the pause is recorded
                self._jobs[path] = Job(path, 0, {"count": 0} | before | at)
                return
        if is_suspect(before) and any(
            is_suspect(job.record) for job in self._jobs.values()
        ):
            return
        if skipped := stream.get("skipped_bytes", 0):
            log.error("%s: %d bytes were trimmed before their turn", path, skipped)
        count, crashes = before.get("count", 0) + 1, before.get("crashes", 0)
        record = at | {"count": count, "crashes": crashes, "running": True}
        self._jobs[path] = Job(path, count, record, skipped_bytes=skipped)

    def _start(self, job: Job) -> None:
        async def work() -> None:
            # A task that is cancelled before it begins would never end its job.
            if self._runtime.interrupts:
                job.task = asyncio.current_task()  # an eager one runs within spawn
            await self._handle(job)

        self._runtime.spawn(work())

    async def _handle(self, job: Job) -> None:
        record = excused(job.record)  # until the handler is called
        called = 0.0
        try:
            path = f"{self._root}/{quote(job.stream)}"
            query = {"offset": record["offset"], "max_bytes": 1}  # one whole message
            request = self._connection.build("GET", path, query=query)
            response = await self._connection.once(request, has_offset)
            if (kind := Batch.of(response).content_type).lower() != JSON:
                raise TypeError(f"a worker handles streams of JSON, not of {kind}")
            for message in response.json():
                if self._deadline < math.inf:  # a stop starts no more handlers
                    job.cancelled.set()
                if job.cancelled.is_set() or self._skips(job, message):
                    break
                job.called = True
                record, called = job.record | {"running": False}, time.monotonic()
                result = await self._runtime.complete(self.handler(message, job))
                if isinstance(result, Awaitable | Generator | AsyncGenerator):
                    record = excused(job.record)
                    raise TypeError(f"the handler returned {result!r} unfinished")
            if not job.cancelled.is_set():
                offset = response.headers["Stream-Next-Offset"]
                record, self._misses = {"stream": job.stream, "offset": offset}, 0
        except BaseException as error:  # noqa: BLE001 - _failure logs it
            if job.cancelled.is_set():
                log.debug("%s: the cancelled job has ended with %r", job.stream, error)
            else:
                record = record | self._failure(job, record, called, error)
        if "count" in record and job.cancelled.is_set():
            stopped = time.monotonic() >= self._deadline
            if job.called and not (job.gone or stopped or self._after_outage()):
                record = crashed(job.record, self.lease)
            else:
                record = excused(job.record)
        job.record = record
        self._changed.set()

    def _skips(self, job: Job, message: object) -> bool:
        wanted = self.wake_events or self.pattern == job.stream
        return not wanted and is_wake_event(message)

    def _failure(
        self, job: Job, record: Record, called: float, error: BaseException
    ) -> Record:
        """Log a job's failure, and return the fields that tell the server of it."""
        if record["count"] == job.attempt:
            job.took = time.monotonic() - called
            log.error(
                "%s: attempt %d has failed", job.stream, job.attempt, exc_info=error
            )
            pause = min(100 * 2 ** (job.attempt - 1), 60_000)
        elif isinstance(error, UrsulaError) and error.code in _STREAM_CHANGED:
            return {"retry_in_ms": 100}
        else:
            if isinstance(error, FAILURES):
                job.unread = error
                if is_lasting(error):
                    log.error("%s: cannot be read: %s", job.stream, describe(error))
                elif not (self._connection.on_retry or self._misses):
                    log.warning("retrying %s after %s", job.stream, describe(error))
            else:
                log.error("%s: the job could not be run", job.stream, exc_info=error)
            pause, self._misses = 100 * 2 ** min(self._misses, 6), self._misses + 1
        return {"retry_in_ms": pause, "error": ascii(error)[:256]}

    def _after_outage(self) -> bool:
        return time.monotonic() < self._away + 2 * self.lease

    def _within_lease(self, seconds: float) -> float:
        """Limit a wait to the rest of the lease, and cancel the jobs at its end."""
        jobs = list(self._jobs.values())  # another thread may begin the next lease
        left = self._renewed + self.lease - time.monotonic()
        if self._claim and left > 0:
            return min(seconds, left)
        for job in jobs:
            job.cancel()
        return seconds

    def _cancel(self) -> None:
        for job in self._jobs.values():
            job.cancel()

    async def _send(
        self,
        method: str,
        path: str,
        body: object = None,
        proof: Proof | None = None,
        *,
        query: dict[str, str] | None = None,
        token: str | None = None,
    ) -> httpx.Response:
        headers = {"Content-Type": JSON}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        content = None if body is None else encode(body)
        request = self._connection.build(method, path, headers, query, content)
        # A request that hangs must leave time for another.
        limit_waits(request, self._within_lease(max(self.lease / 4, 2)))
        return await self._connection.once(request, proof or has_fields())
