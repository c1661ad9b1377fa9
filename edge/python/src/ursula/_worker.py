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

    # Private members have mangled names, so that those of a subclass cannot collide.

    def __post_init__(self) -> None:
        if self.lanes < 1 or not 0 < self.lease < math.inf:
            raise ValueError("lanes and lease are positive numbers")
        self.__connection, self.__root = self.bucket._connection, self.bucket._root
        self.__runtime = self.__connection.runtime
        self.__subscription = Subscription(
            self.__send, self.__root, self.name, self.pattern, self.wake_stream
        )
        self.__url = self.__subscription.url
        self.__running = threading.Lock()  # never waited for
        self.__outage: Retries | None = None
        self.__refused = math.inf  # since when all answers are refusals that may pass
        self.__next_step = -math.inf  # as Retry-After has asked
        self.__jobs: dict[str, Job] = {}
        self.__claim: dict[str, Any] = {}
        self.__changed = self.__runtime.event()
        self.__subscribed, self.__renewed, self.__deadline = False, 0.0, math.inf
        self.__claimed, self.__away = 0.0, -math.inf
        self.__misses = 0  # failures in a row, of any streams, that were no attempts
        self.__next_list = 0.0
        self.__listed: list[dict[str, Any]] = []  # the streams that wait for a lane
        self.__failed: set[str] = set()  # in this lease, since the last success
        self.__hold = 0.0  # the retries of those streams wait until then

    def stop(self, grace: float = 20) -> None:
        """Start no more jobs, and cancel the running ones after `grace` seconds.

        Jobs that finish in time are acknowledged. The others do not count as attempts,
        and `run` releases the lease and returns without waiting for them. A server
        that does not respond delays that by up to half a lease.
        """
        self.__deadline = min(self.__deadline, time.monotonic() + grace)

    async def run(self) -> None:
        """Handle messages until `stop` is called.

        Raises `UrsulaError` if the subscription is deleted or the server refuses it.
        """
        if not self.__running.acquire(blocking=False):
            raise RuntimeError("the worker already runs, here or in a parent process")
        try:
            self.__changed = self.__runtime.event()  # for this loop
            self.__refused = math.inf
            await self.__work()
        finally:
            self.__running.release()

    async def __work(self) -> None:
        ended = threading.Event()
        guard = self.__runtime.spawn(self.__guard_lease(ended))
        try:
            while self.__deadline == math.inf or (
                self.__jobs and time.monotonic() < self.__deadline
            ):
                self.__changed.clear()
                if time.monotonic() < self.__next_step or not await self.__step():
                    await self.__changed.wait(self.__within_lease(0.5))
        finally:
            ended.set()
            guard.cancel()
            self.__cancel()
            if self.__claim:
                await self.__step(done=True)

    async def __guard_lease(self, ended: threading.Event) -> None:
        """Cancel the jobs at the lease's end, also while a response trickles in."""
        while not ended.is_set():
            now = time.monotonic()
            if self.__claim and 0 < self.__renewed + self.lease - now < self.lease / 3:
                self.__away = now  # the process runs, so the delay is not a job's fault
            await self.__runtime.event().wait(self.__within_lease(0.5))

    async def __step(self, done: bool = False) -> bool:
        """Talk to the server, and report whether more is to be said at once."""
        try:
            if self.__claim and not done and time.monotonic() > self.__claimed + 3600:
                await self.__renew_token()
                return True
            if self.__claim or await self.__take_lease():
                return await self.__report(done)
        except FAILURES as error:
            if self.__is_retried(error):
                self.__away = time.monotonic()
                self.__outage = self.__outage or Retries(self.__connection, math.inf)
                self.__outage.report(error)
                if pause := retry_after(error):
                    limit = self.lease / 4 if self.__claim else math.inf  # to renew it
                    self.__next_step = time.monotonic() + min(pause, limit)
                await self.__keep_lease()
                return False
            held, self.__claim = self.__claim, {}
            if not (
                held and isinstance(error, UrsulaError) and error.status in (401, 409)
            ):
                raise
            log.warning("the lease is lost: %s", error)
            self.__cancel()
            if error.code == "invalid-offset":  # as after a restore
                jobs = self.__jobs.items()
                self.__jobs = {s: j for s, j in jobs if j.record.get("running")}
        return False

    def __is_retried(self, error: Exception) -> bool:
        """A refusal that may pass is retried for the bucket's retry_for seconds."""
        if not is_lasting(error):
            self.__refused = math.inf
            return True
        self.__refused = min(self.__refused, now := time.monotonic())
        return _may_pass(error) and now - self.__refused < self.__connection.retry_for

    async def __keep_lease(self) -> None:
        """A bare renewal reads no stream, so it works while one is unavailable."""
        jobs = self.__jobs.values()
        if self.__claim and any(j.called and not j.cancelled.is_set() for j in jobs):
            with suppress(*FAILURES):  # the next report meets the same failure
                await self.__ack({"acks": [], "done": False})

    async def __ack(self, fields: dict[str, Any]) -> Any:
        lease = {name: self.__claim[name] for name in ("wake_id", "generation")}
        sent, token = time.monotonic(), self.__claim["token"]
        url = f"{self.__url}/ack"
        response = await self.__send("POST", url, lease | fields, token=token)
        self.__renewed = sent
        return response.json()

    async def __take_lease(self) -> bool:
        if not self.__subscribed:
            await self.__subscription.create()
            self.__subscribed = True
        terms = {"worker": socket.gethostname(), "lease_ttl_ms": int(self.lease * 1000)}
        self.__renewed = time.monotonic()
        try:
            response = await self.__send("POST", f"{self.__url}/claim", terms)
        except UrsulaError as error:
            if error.status != 409 or not error.code:
                raise
            self.__outage, self.__refused = None, math.inf
            return False  # there is no work, or another worker has it
        self.__claim = response.json()
        self.__claimed, self.__listed, self.__failed = time.monotonic(), [], set()
        if "worker-v1" not in self.__claim.get("extensions", []):
            raise RuntimeError("the server lacks the worker extension")
        self.__log_expired(self.__claim)
        await self.__subscription.claimed()
        return True

    async def __renew_token(self) -> None:
        """A lease's token lasts a day, so a failure can wait for the next hour."""
        self.__claimed = time.monotonic()
        lease = {"worker": socket.gethostname(), "wake_id": self.__claim["wake_id"]}
        response = await self.__send("POST", f"{self.__url}/claim", lease)
        self.__claim["token"] = response.json()["token"]

    async def __report(self, done: bool) -> bool:
        """Renew or end the lease, record the jobs' states, and take new work."""
        records = [job.record for job in self.__jobs.values()]
        attempts = [r for r in records if "count" in r]
        lists = not self.__listed or time.monotonic() >= self.__next_list
        body = {
            "acks": [r for r in records if "count" not in r],
            "attempts": [excused(r) if done and r["running"] else r for r in attempts],
            "done": done,
            "keep_skipped": done,  # for the worker that reaches these streams
            "list": lists and not done,
        }
        sent = time.monotonic()
        reply = await self.__ack(body)
        self.__outage, self.__refused = None, math.inf
        self.__log_expired(reply)
        if done:
            self.__claim = {}
            return False
        if lists:
            self.__take_list(reply, sent)
        for record in records:
            job = self.__jobs[record["stream"]]
            if job.stream in reply.get("stale", []):
                job.gone = True
                if self.cancel_on_delete or not job.called:
                    job.cancel()
            if not record.get("running"):
                self.__end(job)
            elif not job.started:  # the attempt is stored, so a crash will count
                job.started = True
                self.__start(job)
        while self.__listed and len(self.__jobs) < self.lanes:
            stream = self.__listed.pop(0)
            if self.__deadline == math.inf:
                self.__reserve(stream)
        if self.__failed and not self.__jobs:  # this worker may be what is broken
            await self.__report(done=True)
            await self.__runtime.sleep(0.75)  # a standby claims twice a second
            return True
        late = time.monotonic() > sent + self.lease / 3
        return late or not all(job.started for job in self.__jobs.values())

    def __log_expired(self, reply: dict[str, Any]) -> None:
        for stream in reply.get("expired", []):
            path, skipped = stream["path"], stream["skipped_bytes"]
            log.error("%s: %d bytes expired before their turn", path, skipped)

    def __end(self, job: Job) -> None:
        """A failure holds back retries, so that a broken worker becomes idle."""
        del self.__jobs[job.stream]
        if job.unread and self.__connection.on_retry:
            self.__connection.on_retry(job.unread)
        if "count" not in job.record:
            self.__failed.clear()
        elif "error" in job.record and job.started and not job.cancelled.is_set():
            seconds = 2 * job.took + (0 if job.stream in self.__failed else 1)
            until = time.monotonic() + min(seconds, 60)
            self.__hold = max(self.__hold, until) if self.__failed else until
            self.__failed.add(job.stream)

    def __take_list(self, reply: dict[str, Any], sent: float) -> None:
        """A list serves many jobs, so that slow lists leave time for the acks."""
        now = time.monotonic()
        self.__listed, self.__next_list = reply["streams"], now + max(now - sent, 0.5)
        if (failure := reply.get("failure")) and failure != self.__claim.get("failure"):
            log.error("the subscription has failed: %s", failure["message"])
        self.__claim["failure"] = failure

    def __reserve(self, stream: dict[str, Any]) -> None:
        path, before = stream["path"], stream.get("attempt", {})
        if path in self.__failed and time.monotonic() < self.__hold:
            return
        at = {"stream": path, "offset": stream["acked_offset"]}
        if before.get("running") and self.__after_outage():
            before = excused(before)
        elif before.get("running"):
            before = crashed(before, self.lease)
            if before["retry_in_ms"]:  # only the pause is recorded
                self.__jobs[path] = Job(path, 0, {"count": 0} | before | at)
                return
        if is_suspect(before) and any(
            is_suspect(job.record) for job in self.__jobs.values()
        ):
            return
        if skipped := stream.get("skipped_bytes", 0):
            log.error("%s: %d bytes were trimmed before their turn", path, skipped)
        count, crashes = before.get("count", 0) + 1, before.get("crashes", 0)
        record = at | {"count": count, "crashes": crashes, "running": True}
        self.__jobs[path] = Job(path, count, record, skipped_bytes=skipped)

    def __start(self, job: Job) -> None:
        async def work() -> None:
            # A task that is cancelled before it begins would never end its job.
            if self.__runtime.interrupts:
                job.task = asyncio.current_task()  # an eager one runs within spawn
            await self.__handle(job)

        self.__runtime.spawn(work())

    async def __handle(self, job: Job) -> None:
        record = excused(job.record)  # until the handler is called
        called = 0.0
        try:
            path = f"{self.__root}/{quote(job.stream)}"
            query = {"offset": record["offset"], "max_bytes": 1}  # one whole message
            request = self.__connection.build("GET", path, query=query)
            response = await self.__connection.once(request, has_offset)
            if (kind := Batch.of(response).content_type).lower() != JSON:
                raise TypeError(f"a worker handles streams of JSON, not of {kind}")
            for message in response.json():
                if self.__deadline < math.inf:  # a stop starts no more handlers
                    job.cancelled.set()
                if job.cancelled.is_set() or self.__skips(job, message):
                    break
                job.called = True
                record, called = job.record | {"running": False}, time.monotonic()
                result = await self.__runtime.complete(self.handler(message, job))
                if isinstance(result, Awaitable | Generator | AsyncGenerator):
                    record = excused(job.record)
                    raise TypeError(f"the handler returned {result!r} unfinished")
            if not job.cancelled.is_set():
                offset = response.headers["Stream-Next-Offset"]
                record, self.__misses = {"stream": job.stream, "offset": offset}, 0
        except BaseException as error:  # noqa: BLE001 - _failure logs it
            if job.cancelled.is_set():
                log.debug("%s: the cancelled job has ended with %r", job.stream, error)
            else:
                record = record | self.__failure(job, record, called, error)
        if "count" in record and job.cancelled.is_set():
            stopped = time.monotonic() >= self.__deadline
            if job.called and not (job.gone or stopped or self.__after_outage()):
                record = crashed(job.record, self.lease)
            else:
                record = excused(job.record)
        job.record = record
        self.__changed.set()

    def __skips(self, job: Job, message: object) -> bool:
        wanted = self.wake_events or self.pattern == job.stream
        return not wanted and is_wake_event(message)

    def __failure(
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
                elif not (self.__connection.on_retry or self.__misses):
                    log.warning("retrying %s after %s", job.stream, describe(error))
            else:
                log.error("%s: the job could not be run", job.stream, exc_info=error)
            pause, self.__misses = 100 * 2 ** min(self.__misses, 6), self.__misses + 1
        return {"retry_in_ms": pause, "error": ascii(error)[:256]}

    def __after_outage(self) -> bool:
        return time.monotonic() < self.__away + 2 * self.lease

    def __within_lease(self, seconds: float) -> float:
        """Limit a wait to the rest of the lease, and cancel the jobs at its end."""
        jobs = list(self.__jobs.values())  # another thread may begin the next lease
        left = self.__renewed + self.lease - time.monotonic()
        if self.__claim and left > 0:
            return min(seconds, left)
        for job in jobs:
            job.cancel()
        return seconds

    def __cancel(self) -> None:
        for job in self.__jobs.values():
            job.cancel()

    async def __send(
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
        request = self.__connection.build(method, path, headers, query, content)
        # A request that hangs must leave time for another.
        limit_waits(request, self.__within_lease(max(self.lease / 4, 2)))
        return await self.__connection.once(request, proof or has_fields())
