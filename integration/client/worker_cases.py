"""Tests what only Python's worker does; testdata/workers.json has the shared cases.

A server's address is the only argument.
Leases outlast the tests, so that a slow machine causes no retries.
"""

import asyncio
import faulthandler
import json
import logging
import queue
import sys
import threading
import time
import unittest
import uuid
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any
from unittest import mock

import httpx
from ursula import AsyncBucket, AsyncWorker, Bucket, Job, UrsulaError, Worker

server = sys.argv.pop()
client = httpx.Client(timeout=None)
logging.disable()


@dataclass
class Call:
    """A call of the handler, which lasts until the test ends it."""

    message: Any
    job: Job
    result: Future[None] = field(default_factory=Future)

    def finish(self) -> None:
        self.result.set_result(None)

    def fail(self) -> None:
        """Raise in the handler, and wait until the worker has recorded that."""
        self.result.set_exception(ValueError("why"))
        while self.job.record["running"]:
            time.sleep(0.01)


class Link(httpx.BaseTransport):
    """A worker's network. It notes the acks, and can fail."""

    def __init__(self) -> None:
        self.acks: queue.Queue[httpx.Request] = queue.Queue()
        self.read_faults: list[str] = []
        self.on_read: Callable[[], object] = lambda: None
        self.down, self.refused = False, threading.Event()

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        reads_job = request.method == "GET" and "/jobs/" in request.url.path
        faults = self.read_faults if reads_job else []
        if reads_job:
            self.on_read()
        fault = faults.pop() if faults else None
        if self.down or fault == "refuse":
            self.refused.set()
            raise httpx.ConnectError("refused")
        if fault == "503":
            return httpx.Response(503)
        response = client.send(request)
        if request.url.path.endswith("/ack") and response.is_success:
            self.acks.put(request)
        if fault == "lose":
            raise httpx.ReadError("lost")
        return response

    def renewals(self, count: int) -> httpx.Request:
        """Wait for so many more acks, and return the last."""
        while not self.acks.empty():
            self.acks.get()
        return [self.acks.get() for _ in range(count)][-1]


class Cases(unittest.TestCase):
    def setUp(self) -> None:
        faulthandler.dump_traceback_later(90, exit=True)  # shows where a test hangs
        self.bucket = bucket = f"python-{uuid.uuid4()}"
        client.put(f"{server}/{bucket}").raise_for_status()
        self.root = f"{server}/v1/buckets/{bucket}/stream"
        self.url = f"{self.root}/__ds/subscriptions/w"
        self.calls: queue.Queue[Call] = queue.Queue()
        self.link = Link()
        self.causes: list[Exception] = []
        self.handler: Callable[[Any, Job], object] = self.handle

    def add(self, stream: str, *messages: object) -> None:
        client.put(f"{self.root}/jobs/{stream}", json=messages).raise_for_status()

    def handle(self, message: Any, job: Job) -> None:
        self.calls.put(call := Call(message, job))
        call.result.result()

    def start(self, lanes: int = 8) -> tuple[Worker, Future[None]]:
        http = httpx.Client(transport=self.link, timeout=None)
        bucket = Bucket(
            server, bucket=self.bucket, http=http, on_retry=self.causes.append
        )
        worker = Worker(bucket, "w", "jobs/*", self.handler, lanes, lease=600)
        self.addCleanup(worker.stop, 0)
        return worker, ThreadPoolExecutor().submit(worker.run)

    def expect(self, message: object, attempt: int = 1) -> Call:
        call = self.calls.get()
        self.assertEqual((call.message, call.job.attempt), (message, attempt))
        return call

    def release(self, ack: httpx.Request) -> None:
        """End the lease of an ack, as its expiry does."""
        body = {key: json.loads(ack.content)[key] for key in ("wake_id", "generation")}
        token = {"Authorization": ack.headers["Authorization"]}
        client.post(f"{self.url}/release", json=body, headers=token).raise_for_status()

    def pending(self) -> dict[str, Any]:
        streams = client.get(self.url).json()["streams"]
        return {s["path"]: s for s in streams if "pending_since" in s}

    def test_one_list_serves_many_jobs(self) -> None:
        for n in range(12):
            self.add(str(n), n)
        with mock.patch("ursula._worker.time") as clock:
            clock.monotonic.return_value = time.monotonic()
            self.start(lanes=1)
            for _ in range(10):
                self.calls.get().finish()
            acks = [json.loads(r.content) for r in list(self.link.acks.queue)]
        self.assertLess(sum(ack["list"] for ack in acks), 5)

    def test_a_failure_pauses_only_its_stream(self) -> None:
        self.add("a", "bad", "next")
        self.start()
        self.expect("bad").result.set_exception(SystemExit("\ud800"))
        again = self.expect("bad", 2)
        self.add("b", "good")
        self.expect("good").finish()
        again.result.set_exception(ValueError("why"))
        self.expect("bad", 3).finish()
        self.expect("next")
        acks = [json.loads(request.content) for request in list(self.link.acks.queue)]
        failed = [a for ack in acks for a in ack["attempts"] if "error" in a]
        self.assertEqual([a["retry_in_ms"] for a in failed], [100, 200])
        self.assertEqual(failed[1]["error"], "ValueError('why')")

    def test_a_broken_worker_costs_each_job_one_attempt_and_hands_over(self) -> None:
        for n in range(3):
            self.add(str(n), "job")
        released, over = threading.Event(), threading.Event()
        self.addCleanup(over.set)

        async def head_start(_: object, seconds: float) -> None:
            if seconds:
                released.set()
                over.wait()

        with (
            mock.patch("ursula._worker.time") as clock,
            mock.patch("ursula._runtime.Blocking.sleep", head_start),
        ):
            clock.monotonic.return_value = time.monotonic()
            self.start(lanes=1)
            for _ in range(3):
                call = self.expect("job")
                self.link.renewals(2)  # the earlier failures are due again
                call.result.set_exception(ValueError("broken"))
            while not released.wait(0.01):
                self.assertTrue(self.calls.empty())
        self.start()
        for _ in range(3):
            self.expect("job", 2)

    def test_a_long_job_delays_fast_failures_only_once(self) -> None:
        self.add("a", "long")
        with mock.patch("ursula._worker.time") as clock:
            clock.monotonic.return_value = 0
            self.start()
            self.expect("long")
            self.add("b", "bad")
            self.expect("bad").fail()
            self.link.renewals(3)
            self.add("c", "new")
            self.expect("new")
            clock.monotonic.return_value = 1
            self.expect("bad", 2).result.set_exception(ValueError("why"))
            self.expect("bad", 3)

    def test_a_slow_failure_holds_back_retries_for_twice_its_time(self) -> None:
        self.add("a", "long")
        with mock.patch("ursula._worker.time") as clock:
            clock.monotonic.return_value = 0
            self.start()
            self.expect("long")
            self.add("b", "bad")
            call = self.expect("bad")
            # The first failure adds a second, and a minute is the limit.
            for fails, retried in (5, 16), (21, 31), (71, 131):
                clock.monotonic.return_value = fails
                call.fail()
                self.link.renewals(3)  # one in flight, the failure, and the next
                clock.monotonic.return_value = retried - 0.5
                self.add(f"c{fails}", "new")
                self.expect("new")
                clock.monotonic.return_value = retried
                call = self.expect("bad", call.job.attempt + 1)

    def test_a_pause_of_the_process_within_the_lease_cancels_nothing(self) -> None:
        self.add("attrs", 1, 2)  # a name without a short URL
        with mock.patch("ursula._worker.time") as clock:
            clock.monotonic.return_value = 0
            self.start()
            call = self.expect(1)
            clock.monotonic.return_value = 500
            # The request must not outlast the lease.
            while self.link.acks.get().extensions["timeout"]["read"] > 100:
                self.assertFalse(call.job.cancelled.is_set())
            self.assertFalse(call.job.cancelled.is_set())
            call.finish()
            self.expect(2)

    def test_a_failed_read_is_no_attempt(self) -> None:
        self.add("a", 1)
        self.link.read_faults += ["refuse", "503"]
        self.start()
        call = self.expect(1)
        self.link.read_faults += ["503"]
        call.result.set_exception(httpx.ReadError("of the handler"))
        self.expect(1, 2)
        acks = [json.loads(request.content) for request in list(self.link.acks.queue)]
        failed = [a for ack in acks for a in ack["attempts"] if "error" in a]
        self.assertEqual([a["retry_in_ms"] for a in failed], [100, 200, 100, 400])
        self.assertEqual(len(self.causes), 3)

    def test_a_failed_read_goes_to_the_hook_and_not_to_the_log(self) -> None:
        self.add("a", 1)
        self.link.read_faults += ["lose"]
        with mock.patch("ursula._worker.log") as log:
            self.start()
            self.expect(1).finish()
        self.assertEqual([type(cause) for cause in self.causes], [httpx.ReadError])
        self.assertEqual(log.mock_calls, [])

    def test_a_refusal_that_may_pass_is_raised_after_retry_for(self) -> None:
        full = httpx.Response(
            429,
            headers={"Content-Type": "application/problem+json"},
            json={"code": "bucket-full"},
        )
        for answer in full, httpx.Response(404):
            transport = httpx.MockTransport(mock.Mock(return_value=answer))
            with mock.patch("ursula._worker.time") as clock:
                clock.monotonic.return_value = 0
                hook = mock.Mock(
                    side_effect=lambda _: setattr(clock.monotonic, "return_value", 60)
                )
                http = httpx.Client(transport=transport)
                bucket = Bucket(server, http=http, on_retry=hook)
                with self.assertRaises(UrsulaError) as raised:
                    Worker(bucket, "w", "jobs/*", self.handler).run()
            self.assertEqual(raised.exception.status, answer.status_code)
            hook.assert_called_once()

    def test_wake_events_are_handled_by_default(self) -> None:
        event = {"type": "wake", "subscription_id": "s", "stream": "a"}
        self.add("a", message := event | {"generation": 1, "ts": 1})
        self.start()
        self.expect(message)

    def test_a_trim_spares_what_is_not_a_wake_of_this_subscription(self) -> None:
        wakes = f"{self.root}/wakes-w"
        event = {"type": "wake", "stream": "a", "generation": 1, "ts": 1}
        for number, foreign in enumerate(["data", event | {"subscription_id": "x"}]):
            client.delete(wakes)
            client.put(wakes, json=[foreign]).raise_for_status()
            self.add(str(number), number)
            worker, running = self.start()
            self.expect(number).finish()
            worker.stop(600)
            running.result()
            self.assertEqual(client.get(wakes).raise_for_status().json()[0], foreign)

    def test_a_response_that_trickles_in_does_not_delay_a_cancellation(self) -> None:
        self.add("a", 1)
        self.start()
        call = self.expect(1)
        held, over = threading.Event(), threading.Event()
        self.addCleanup(over.set)

        def hold(_: httpx.Request) -> None:
            held.set()
            over.wait()

        with mock.patch.object(self.link.acks, "put", hold):
            held.wait()
        later = mock.Mock(monotonic=lambda: time.monotonic() + 600)
        with mock.patch("ursula._worker.time", later):
            call.job.cancelled.wait()
        call.finish()

    def test_a_retry_waits_for_retry_after(self) -> None:
        times: list[float] = []

        def refuse(_: httpx.Request) -> httpx.Response:
            times.append(clock.monotonic())
            if len(times) == 2:
                worker.stop(0)
            return httpx.Response(503, headers={"Retry-After": "20"})

        async def wait(*_: object) -> None:
            if threading.current_thread() is threading.main_thread():
                clock.monotonic.return_value += 1
            threading.Event().wait(0.001)

        http = httpx.Client(transport=httpx.MockTransport(refuse))
        worker = Worker(Bucket(server, http=http), "w", "jobs/*", self.handler)
        with (
            mock.patch("ursula._worker.time") as clock,
            mock.patch("ursula._runtime._ThreadEvent.wait", wait),
        ):
            clock.monotonic.return_value = 0
            worker.run()
        self.assertEqual(times, [0, 20])

    def test_a_stop_during_the_read_calls_no_handler(self) -> None:
        self.add("a", 1)
        self.handler = handler = mock.Mock()
        started: Future[Worker] = Future()
        self.link.on_read = lambda: started.result().stop(600)
        worker, running = self.start()
        started.set_result(worker)
        running.result()
        handler.assert_not_called()
        self.assertNotIn("attempt", self.pending()["jobs/a"])

    def test_a_worker_runs_only_once_at_a_time(self) -> None:
        self.add("a", 1)
        worker, _ = self.start()
        self.expect(1).finish()
        self.assertRaisesRegex(RuntimeError, "already runs", worker.run)

    def test_a_coroutine_runs_to_its_end(self) -> None:
        async def handle(message: Any, job: Job) -> None:
            await asyncio.sleep(0)
            self.handle(message, job)

        self.handler = handle
        self.start()
        self.add("a", 1, 2)
        self.expect(1).result.set_exception(ValueError("why"))
        self.expect(1, 2).finish()
        self.expect(2)

    def test_unfinished_results_are_neither_acknowledged_nor_attempts(self) -> None:
        def generator() -> Iterator[None]:
            yield

        async def asynchronous() -> AsyncIterator[None]:
            yield

        loop = asyncio.new_event_loop()
        self.addCleanup(loop.close)
        results = [generator(), asynchronous(), loop.create_future()]

        def handle(message: Any, job: Job) -> object:
            if not results:
                self.handle(message, job)
            return results.pop() if results else None

        self.handler = handle
        self.start()
        self.add("a", 1, 2, 3, 4)
        self.expect(1)

    def test_a_long_outage_cancels_running_jobs_and_keeps_finished_ones(self) -> None:
        self.add("a", "finished", "next")
        self.start()
        finished = self.expect("finished")
        self.add("b", "running")
        running = self.expect("running")
        ack = self.link.renewals(1)
        self.link.down = True
        self.link.refused.wait()
        finished.finish()
        while "count" in finished.job.record:
            time.sleep(0.01)
        later = mock.Mock(monotonic=lambda: time.monotonic() + 600)
        with mock.patch("ursula._worker.time", later):
            running.job.cancelled.wait()
        self.release(ack)
        self.link.down = False
        self.expect("next")
        running.finish()
        self.expect("running")

    def test_the_token_is_renewed_after_an_hour(self) -> None:
        self.add("a", 1)
        worker, _ = self.start()
        call = self.expect(1)
        first = self.link.renewals(1).headers["Authorization"]
        # A token of the same second is the same.
        while self.link.renewals(1).headers["Authorization"] == first:
            vars(worker._async)["_AsyncWorker__claimed"] -= 3600
        self.assertFalse(call.job.cancelled.is_set())
        call.finish()

    def test_an_invalid_ack_is_dropped(self) -> None:
        self.add("a", 1)
        self.start()
        call = self.expect(1)
        ack = self.link.renewals(1)
        offset = self.pending()["jobs/a"]["acked_offset"]
        call.job.record = {"stream": "jobs/a", "offset": offset, "closed": True}
        call.job.cancelled.wait()
        self.release(ack)
        self.expect(1, 2)

    def test_with_asyncio_jobs_share_the_loop_and_end_with_run(self) -> None:
        self.add("a", "fails once", "hangs")
        seen, hanging, ended = [], asyncio.Event(), asyncio.Event()

        async def handle(message: Any, job: Job) -> None:
            seen.append((message, job.attempt))
            if len(seen) == 1:
                raise ValueError("why")
            if message == "hangs":
                hanging.set()
                try:
                    await asyncio.Event().wait()
                finally:
                    ended.set()

        async def main() -> None:
            async with AsyncBucket(server, bucket=self.bucket) as bucket:
                worker = AsyncWorker(bucket, "w", "jobs/*", handle, lease=600)
                running = asyncio.create_task(worker.run())
                await hanging.wait()
                running.cancel()
                await asyncio.wait([running])
                await ended.wait()

        asyncio.run(main())
        self.assertEqual(seen, [("fails once", 1), ("fails once", 2), ("hangs", 1)])
        self.start()
        self.expect("hangs")  # the lease was released, and the attempt taken back

    def test_private_names_are_free_for_a_subclass(self) -> None:
        worker = AsyncWorker(AsyncBucket(server), "name", "**", lambda *_: None)
        names = [name for name in dir(worker) if name.startswith("_")]
        reserved = "__", "_AsyncWorker__"
        self.assertEqual([name for name in names if not name.startswith(reserved)], [])

    def test_a_stream_that_is_not_json_is_reported_and_not_handled(self) -> None:
        lines = {"Content-Type": "application/x-ndjson"}
        client.put(f"{self.root}/jobs/a", headers=lines, content=b'{"key":1}\n')
        self.handler = handler = mock.Mock()
        self.start()
        while b'"error"' not in (ack := self.link.acks.get().content):
            handler.assert_not_called()
        self.assertIn(b"not of application/x-ndjson", ack)


unittest.main()
