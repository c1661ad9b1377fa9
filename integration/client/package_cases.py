"""Tests the package in edge/python.

The arguments are a server whose --max-body is 1 MiB, one with --url-key, and that key.
"""

import asyncio
import gc
import json
import multiprocessing
import socket
import sys
import threading
import time
import unittest
import warnings
from collections.abc import AsyncIterator, Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, closing, suppress
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import httpx
from case_setup import (
    Case,
    altered,
    answer,
    client,
    fail,
    forward,
    lose,
    messages,
    server,
)
from ursula import (
    AsyncBucket,
    Bucket,
    UnavailableError,
    UnknownOutcomeError,
    UrsulaError,
    Worker,
    sign_url,
)

signed_server, secret = sys.argv[2:]
table = json.loads(Path("../contract/scenarios.json").read_text())


class Retries(Case):
    def setUp(self) -> None:
        super().setUp()
        # Pauses take no time, and move the package's clock.
        self.clock = self.enterContext(mock.patch("ursula._connection.time"))
        self.clock.monotonic.return_value = self.clock.time.return_value = 0
        self.bucket = self.open(on_retry=self.causes.append)
        self.stream = self.bucket.stream(self.stream.name)

        async def sleep(_: object, seconds: float) -> None:
            self.clock.monotonic.return_value += seconds

        self.enterContext(mock.patch("ursula._runtime.Blocking.sleep", sleep))

    def test_answers_follow_the_table(self) -> None:
        calls: list[Callable[[], object]] = [
            self.stream.create,
            self.stream.head,
            lambda: self.stream.append(1),
            lambda: next(self.stream.read("now", live=True)),
        ]
        for case in table["answers"]:
            for number, call in enumerate(calls):
                with self.subTest(case, call=number):
                    self.link.faults = [answer(case["status"], case["code"])]
                    self.link.requests.clear()
                    self.causes.clear()
                    if case["retryable"]:
                        call()
                    else:
                        self.causes.append(self.refused(call))
                    (cause,) = self.causes
                    assert isinstance(cause, UrsulaError)
                    self.assertEqual(cause.status, case["status"])
                    self.assertEqual(cause.code, case["code"])
                    self.assertEqual(len(self.link.requests), 1 + case["retryable"])

    def test_the_worker_follows_the_table(self) -> None:
        for case in table["answers"]:
            with self.subTest(case):
                self.link.faults = [answer(case["status"], case["code"])]
                hook = mock.Mock(side_effect=InterruptedError)
                # A full bucket and an error page are retried for retry_for.
                bucket = self.open(on_retry=hook, retry_for=0)
                with self.assertRaises(
                    InterruptedError if case["retryable"] else UrsulaError
                ):
                    Worker(bucket, "w", "*", print).run()

    def test_the_hook_gets_transport_failures(self) -> None:
        errors = {
            "connection-refused": httpx.ConnectError("refused"),
            "connection-reset": httpx.ReadError("reset"),
            "body-cut": httpx.RemoteProtocolError("incomplete"),
            "untrusted-certificate": httpx.ConnectError("CERTIFICATE_VERIFY_FAILED"),
            "timeout": httpx.ReadTimeout(""),
        }
        for name, error in errors.items():
            self.link.faults = [fail(error)]
            self.stream.append(name)
            self.assertIs(self.causes.pop(), error)

    def test_without_a_hook_it_warns_once_and_names_the_cause(self) -> None:
        stream = self.open().stream("s")
        calls: list[Callable[[], object]] = [stream.create, lambda: stream.append(1)]
        for call in calls:
            self.link.faults = [fail(httpx.ConnectError("untrusted"))] * 100
            with (
                self.assertLogs("ursula") as logs,
                self.assertRaisesRegex(UnavailableError, "ConnectError: untrusted"),
            ):
                call()
            (line,) = logs.output
            self.assertIn("untrusted", line)

    def test_a_live_read_outlasts_any_outage(self) -> None:
        batches = self.stream.read(live=True)
        self.stream.append(1)
        self.assertEqual(next(batches).messages, [1])
        self.stream.append(2, close=True)
        self.link.faults = [lose, *[answer(503)] * 200]
        self.assertEqual([batch.messages for batch in batches], [[2]])

    def test_a_read_without_progress_is_a_reported_failure(self) -> None:
        self.stream.append(1, 2)
        self.link.faults = [altered("Stream-Up-To-Date")] * 3
        self.assertEqual(messages(self.stream), [1, 2])
        self.assertEqual(len(self.causes), 2)
        self.link.faults = [altered("Stream-Up-To-Date")] * 3
        with self.assertRaisesRegex(UnavailableError, "Stream-Up-To-Date"):
            messages(self.open(retry_for=0).stream(self.stream.name))

    def test_a_live_read_that_misses_the_end_is_a_reported_failure(self) -> None:
        self.stream.append(1, close=True)
        self.link.faults = [altered("Stream-Closed")] * 3
        self.assertEqual(messages(self.stream, live=True), [1])
        self.assertEqual(len(self.causes), 2)

    def test_a_cut_message_is_read_again(self) -> None:
        self.stream.append({"a": [1]}, 234)
        for accept in True, False:
            self.causes.clear()
            self.link.faults = [altered(cut=n, accept=accept) for n in (2, 6)]
            self.assertEqual(messages(self.stream), [{"a": [1]}, 234])
            self.assertEqual(len(self.causes), 2)

    def test_a_stream_of_bytes_may_end_within_a_line(self) -> None:
        stream = self.open(retry_for=0).stream("lines")
        stream.create(content_type="application/x-ndjson")
        stream.append_bytes(b'{"a":', "application/x-ndjson")
        self.assertEqual([batch.data for batch in stream.read()], [b'{"a":'])

    def test_the_timeout_and_retry_for_limit_a_silence(self) -> None:
        def silence(request: httpx.Request) -> httpx.Response:
            self.clock.monotonic.return_value += request.extensions["timeout"]["read"]
            raise httpx.ReadTimeout("")

        for timeout, retry_for, attempts, seconds in [
            (3, 0, 1, 3),
            (3, 8, 3, 8),
            (45, 5, 1, 5),
            (None, 5, 1, 5),
        ]:
            http = httpx.Client(transport=self.link, timeout=timeout)
            stream = Bucket(
                server, http=http, retry_for=retry_for, on_retry=mock.Mock()
            ).stream("s")
            calls: list[Callable[[], object]] = [stream.head, stream.delete]
            calls.append(partial(stream.append, 1))
            for call in calls:
                self.clock.monotonic.return_value = 0
                self.link.faults = [silence] * 9
                with self.assertRaises((UnavailableError, UnknownOutcomeError)):
                    call()
                self.assertEqual(9 - len(self.link.faults), attempts)
                self.assertAlmostEqual(self.clock.monotonic(), seconds)

    def test_a_long_poll_has_more_time(self) -> None:
        batches = self.stream.read(live=True)
        next(batches)
        self.stream.close()
        next(batches)
        waits = [
            request.extensions["timeout"]["read"] for request in self.link.requests
        ]
        self.assertEqual(waits, [5, 5, 35])

    def test_a_web_page_is_no_acknowledgement(self) -> None:
        self.link.faults = [answer(200), lose]
        self.stream.append(1)
        self.assertEqual(messages(self.stream), [1])

    def test_a_lost_response_changes_no_result(self) -> None:
        self.link.faults = [lose]
        self.stream.append(1, record_match=0)
        self.link.faults = [lose]
        fork = self.stream.fork(self.bucket.stream("fork"))
        self.link.faults = [lose]
        self.stream.append(2, close=True)
        self.assertEqual((messages(self.stream), messages(fork)), ([1, 2], [1]))
        self.link.faults = [forward, lose]
        fork.delete()

    def test_a_refusal_after_a_lost_response_settles_only_conflicts(self) -> None:
        self.link.faults = [lose, answer(401, "unauthenticated")]
        with self.assertRaisesRegex(UnknownOutcomeError, "401"):
            self.stream.append(1)
        self.link.faults = [answer(503)]
        error = self.refused(lambda: self.stream.append(2, record_match=0))
        self.assertEqual(error.code, "record-mismatch")
        self.stream.append(3)
        self.assertEqual(messages(self.stream), [1, 3])

    def test_no_retry_arrives_after_the_producer_may_be_forgotten(self) -> None:
        def suspend(request: httpx.Request) -> httpx.Response:
            self.clock.time.return_value = 120
            return forward(request)

        self.link.faults = [answer(503), suspend]
        with self.assertRaisesRegex(UnknownOutcomeError, "too late"):
            self.stream.append(1)
        self.assertEqual(messages(self.stream), [])

    def test_an_abandoned_append_cannot_follow_the_next(self) -> None:
        self.stream.append(1)
        self.link.faults = [mock.Mock(side_effect=KeyboardInterrupt)]
        with self.assertRaises(KeyboardInterrupt):
            self.stream.append("late")
        late = self.link.requests[-1]
        self.stream.append(2)
        self.assertEqual(forward(late).status_code, 403)
        self.assertEqual(messages(self.stream), [1, 2])


class Streams(Case):
    def test_any_text_comes_back(self) -> None:
        values = ["done \ud83d", "\\\ude80", "a\u2028b\x85c\r\n", "é🚀", [1], None]
        self.stream.append(*values, close=True)
        self.assertEqual(messages(self.stream, live=True), values)
        self.assertEqual(messages(self.stream, record=4), values[4:])

    def test_bytes(self) -> None:
        stream = self.bucket.stream("bytes")
        stream.create(content_type="text/plain")
        stream.append_bytes(b"a\r\n", "text/plain", close=True)
        (batch,) = stream.read(live=True)
        self.assertEqual(batch.data, b"a\r\n")
        self.assertRaises(TypeError, lambda: batch.messages)

    def test_a_full_bucket_raises_at_once(self) -> None:
        client.put(f"{server}/{self.name}-full", json={"max_bytes": 100})
        stream = self.bucket.stream_at(f"/{self.name}-full/chat")
        stream.create()
        self.assertEqual(
            self.refused(lambda: stream.append("x" * 999)).code, "bucket-full"
        )
        self.assertEqual(self.causes, [])

    def test_a_stream_that_was_replaced_takes_appends_and_refuses_offsets(self) -> None:
        offset = self.stream.append(1)
        self.stream.delete()
        self.stream.create()
        self.stream.append(2)
        self.assertEqual(messages(self.stream), [2])
        self.assertEqual(
            self.refused(lambda: next(self.stream.read(offset))).status, 410
        )

    def test_an_exception_does_not_end_a_read_or_a_listing(self) -> None:
        self.stream.append(1)
        batches, entries = self.stream.read(live=True), self.bucket.streams()
        next(batches)
        self.stream.append(2, close=True)
        for items in batches, entries:
            self.link.faults = [answer(401), mock.Mock(side_effect=KeyboardInterrupt)]
            self.assertRaises(UrsulaError, next, items)
            self.assertRaises(KeyboardInterrupt, next, items)
        self.assertEqual([batch.messages for batch in batches], [[2]])
        self.assertEqual([entry["stream_id"] for entry in entries], [self.stream.name])

    def test_a_timeout_does_not_end_a_live_read(self) -> None:
        async def main() -> None:
            async with AsyncBucket(server, bucket=self.name) as bucket:
                batches = bucket.stream(self.stream.name).read(live=True)
                await anext(batches)
                waiting = asyncio.ensure_future(anext(batches))
                await asyncio.sleep(0)
                with self.assertRaisesRegex(RuntimeError, "another task"):
                    await anext(batches)
                with self.assertRaises(TimeoutError):
                    await asyncio.wait_for(waiting, 0.05)
                self.stream.append(2, close=True)
                self.assertEqual([batch.messages async for batch in batches], [[2]])

        self.stream.append(1)
        asyncio.run(main())

    def test_threads_share_a_stream(self) -> None:
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(self.stream.append, range(64)))
        self.assertEqual(sorted(messages(self.stream)), list(range(64)))

    def test_deleting_a_missing_stream_is_refused(self) -> None:
        for faults in [], [forward, fail(httpx.ConnectError("refused"))]:
            self.link.faults = faults
            self.assertEqual(self.refused(self.bucket.stream("no").delete).status, 404)

    def test_a_repeated_deletion_spares_a_new_stream(self) -> None:
        def replace(request: httpx.Request) -> httpx.Response:
            forward(request)
            client.put(self.stream.url, json=["new"]).raise_for_status()
            raise httpx.ReadError("lost")

        self.link.faults = [forward, replace]
        self.stream.delete()
        self.assertEqual(messages(self.stream), ["new"])

    def test_writers_and_deletions_need_no_permission_to_read(self) -> None:
        url = sign_url(
            signed_server, secret, name=self.name, may=["create", "append", "delete"]
        )
        stream = Bucket(signed_server, http=client).stream_at(url)
        stream.create()
        with stream.writer() as writer:
            writer.add(1)
        stream.delete()

    def test_attributes(self) -> None:
        stream = self.bucket.stream("attrs")
        stream.create(attrs={"title": "é🚀"})
        self.assertEqual(stream.attrs(), {"title": "é🚀"})
        stream.set_attrs({"metadata": {"a": 1}})
        self.assertEqual(stream.attrs(), {"metadata": {"a": 1}})

    def test_forks(self) -> None:
        offset = self.stream.append(0)
        self.stream.append(1, 2)
        for n in range(4):
            fork = self.stream.fork(self.bucket.stream(f"at{n}"), record=n)
            self.assertEqual(messages(fork), list(range(n)))
        for n in 4, 5:
            with self.assertRaisesRegex(UrsulaError, "record-beyond-tail"):
                self.stream.fork(self.bucket.stream("beyond"), record=n)
        head = self.stream.fork(self.bucket.stream("offset"), offset=offset).head()
        self.assertEqual((head.next_record, head.fork_offset), (1, offset))
        self.assertEqual(
            self.bucket.stream_at(head.forked_from or "").url, self.stream.url
        )
        self.assertEqual(list(self.bucket.streams(deleted=True)), [])
        self.stream.delete()
        (entry,) = self.bucket.streams(deleted=True)
        self.assertEqual(entry["stream_id"], self.stream.name)
        self.assertIn("offset", entry["forks"])

    def test_listings_have_pages_and_notice_an_old_server(self) -> None:
        self.bucket.stream("z").create()

        def one(request: httpx.Request) -> httpx.Response:
            request.url = request.url.copy_add_param("limit", 1)
            return forward(request)

        self.link.faults = [one]
        names = [entry["stream_id"] for entry in self.bucket.streams()]
        self.assertEqual(names, [self.stream.name, "z"])

    def test_signed_urls(self) -> None:
        bucket, name = Bucket(signed_server, http=client), f"u/é {self.name}"
        url = sign_url(signed_server, secret, name=name, may=["create", "append"])
        bucket.stream_at(url).create()
        bucket.stream_at(url).append(1)
        self.assertEqual(self.refused(bucket.stream_at(url).head).status, 403)
        self.assertEqual(self.refused(bucket.stream(name).head).status, 401)
        self.assertEqual(
            client.get(sign_url(signed_server, secret, name=name)).json(), [1]
        )
        for prefix in ("u/", "u"):
            url = sign_url(signed_server, secret, prefix=prefix, subject="ann")
            with client.stream("GET", url) as response:
                self.assertEqual(response.status_code, 200)
        # The token is accepted for its bucket, which does not exist.
        url = sign_url(signed_server, secret, bucket="docs", name="a", may=["create"])
        self.assertEqual(self.refused(bucket.stream_at(url).create).status, 404)

    def test_bad_input_sends_nothing(self) -> None:
        calls: list[Callable[[], object]] = [
            lambda: Bucket("localhost:4437", http=client),
            lambda: Bucket(server, bucket="a/b", http=client),
            lambda: Bucket(server, token="a\n", http=client),
            lambda: self.bucket.stream("a/../b"),
            lambda: self.bucket.stream("__ds/streams"),
            lambda: self.bucket.stream_at(f"{server}0/v1/stream/a"),
            lambda: self.stream.append(),
            lambda: self.stream.append(float("nan")),
            lambda: self.stream.set_attrs({"colour": 1}),
            lambda: self.stream.fork(self.bucket.stream("f"), record=-1),
            lambda: self.stream.fork(self.bucket.stream("f"), record=1, offset="now"),
            lambda: sign_url(server, "short", name="a"),
            lambda: sign_url(server, secret, prefix=""),
            lambda: sign_url(server, secret, name="a", prefix="a"),
        ]
        for call in calls:
            self.assertRaises(ValueError, call)
        self.assertRaises(TypeError, AsyncBucket, server, http=client)
        self.assertRaises(TypeError, Bucket, server, on_retry=mock.AsyncMock())
        self.assertEqual(self.link.requests, [])


class Lifetimes(Case):
    """Uses a bucket after a fork, in a second loop, and while it is closed."""

    def in_child(self, work: Callable[[], object]) -> None:
        child = multiprocessing.get_context("fork").Process(target=work, daemon=True)
        child.start()
        child.join()
        self.assertEqual(child.exitcode, 0)

    def test_a_child_has_its_own_connections_and_producers(self) -> None:
        limits = httpx.Limits(keepalive_expiry=None)
        self.enterContext(mock.patch.dict("ursula._pools.OPTIONS", limits=limits))
        bucket = self.enterContext(Bucket(server, bucket=self.name))
        stream = bucket.stream(self.stream.name)
        stream.append(1)
        connect = self.enterContext(
            mock.patch("socket.create_connection", wraps=socket.create_connection)
        )

        def work() -> None:
            stream.append(2)
            connect.assert_called_once()
            bucket.close()

        self.in_child(work)
        self.in_child(bucket.close)
        stream.append(3)
        connect.assert_not_called()
        self.assertEqual(messages(stream), [1, 2, 3])

    def test_a_child_refuses_the_client_and_the_writer_of_its_parent(self) -> None:
        def work() -> None:
            for call in self.stream.head, partial(writer.add, 2), writer.flush:
                self.assertRaisesRegex(RuntimeError, "another process", call)
            writer.__exit__(None)

        with self.stream.writer() as writer:
            writer.add(1)
            self.in_child(work)
        self.assertEqual(messages(self.stream), [1])

    def test_a_second_loop_works_or_sends_nothing(self) -> None:
        stream = AsyncBucket(server, bucket=self.name).stream(self.stream.name)
        http = httpx.AsyncClient(timeout=None)
        other = AsyncBucket(server, bucket=self.name, http=http).stream(stream.name)
        with warnings.catch_warnings(action="ignore", category=ResourceWarning):
            asyncio.run(stream.append(1))
            asyncio.run(stream.append(2))
            asyncio.run(other.append(3))
            with self.assertRaisesRegex(RuntimeError, "another event loop"):
                asyncio.run(other.append(4))
            del stream, http, other
            gc.collect()
        self.assertEqual(messages(self.stream), [1, 2, 3])

    def test_closing_ends_calls_without_a_retry(self) -> None:
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"

        def receive() -> None:
            self.enterContext(silent.accept()[0]).recv(1)

        self.enterContext(mock.patch.dict("ursula._pools.OPTIONS", timeout=None))
        bucket = Bucket(url, on_retry=self.causes.append)
        with ThreadPoolExecutor() as pool:
            read = pool.submit(messages, bucket.stream("s"), live=True)
            receive()
            append = pool.submit(bucket.stream("s").append, 1)
            receive()
            bucket.close()
        self.assertRaisesRegex(UnavailableError, "closed", read.result)
        self.assertRaises(UnknownOutcomeError, append.result)
        self.assertRaisesRegex(RuntimeError, "closed", bucket.stream("s").head)

        async def main() -> None:
            async with AsyncBucket(url, on_retry=self.causes.append) as bucket:
                read = asyncio.ensure_future(anext(bucket.stream("s").read(live=True)))
                await asyncio.to_thread(receive)
            await read

        self.assertRaisesRegex(UnavailableError, "closed", asyncio.run, main())
        self.assertEqual(self.causes, [])


class Writers(Case):
    def test_the_first_token_goes_at_once_and_the_others_together(self) -> None:
        self.link.faults = [forward, lose]
        with self.stream.writer(interval=3600) as writer:
            writer.add(0)
            while len(self.link.requests) < 3:
                time.sleep(0.01)
            for n in range(1, 1000):
                writer.add(n)
        methods = [request.method for request in self.link.requests]
        self.assertEqual(methods, ["HEAD", "POST", "POST", "POST"])
        self.assertEqual(messages(self.stream), list(range(1000)))
        self.assertRaises(RuntimeError, writer.add, 1)

    def test_a_pause_of_the_model_holds_nothing_back(self) -> None:
        batches = self.stream.read(live=True)
        next(batches)
        with self.stream.writer(interval=0.02) as writer:
            for n in range(3):
                writer.add(n)
                self.assertEqual(next(batches).messages, [n])

    def test_it_does_not_continue_in_a_new_stream(self) -> None:
        with (
            self.assertRaisesRegex(UrsulaError, "identity-mismatch"),
            self.stream.writer() as writer,
        ):
            writer.add(1)
            writer.flush()
            self.stream.delete()
            self.stream.create()
            self.stream.append("new")
            writer.add(2)
        self.assertEqual(messages(self.stream), ["new"])

    def test_it_does_not_continue_after_lost_messages(self) -> None:
        headers = {"Stream-Identity": str(self.stream.head().identity)}

        def restore() -> None:
            self.stream.delete()
            client.put(self.stream.url, headers=headers, json=[0]).raise_for_status()

        self.stream.append("lost before the writer")
        restore()
        with (
            self.assertRaisesRegex(UrsulaError, "restored"),
            self.stream.writer() as writer,
        ):
            writer.add(1)
            writer.flush()
            restore()
            self.stream.set_attrs({"title": "restored twice"})
            writer.add(2)
        self.assertEqual(self.stream.attrs()["title"], "restored twice")
        self.stream.append("next")
        self.assertEqual(messages(self.stream), [0, "next"])

    def test_a_closed_generator_reports_what_it_drops(self) -> None:
        def relay() -> Generator[None]:
            with self.stream.writer(interval=3600) as writer:
                writer.add(1)
                writer.flush()
                writer.add(2)
                yield

        next(tokens := relay())
        with self.assertLogs("ursula") as logs:
            tokens.close()
        self.assertIn("up to 1 messages", logs.output[0])

    def test_an_interrupt_reports_its_wait_for_a_silent_server(self) -> None:
        sent, warned = threading.Event(), threading.Event()

        def silence(request: httpx.Request) -> httpx.Response:
            sent.set()
            warned.wait()
            return forward(request)

        def warn(text: str, *_: object) -> None:
            if "waits for the response" in text:
                warned.set()

        self.link.faults = [forward, silence]
        with (
            mock.patch("ursula._writer.log.warning", warn),
            self.assertRaises(KeyboardInterrupt),
            self.stream.writer() as writer,
        ):
            writer.add(1)
            sent.wait()
            raise KeyboardInterrupt
        self.assertEqual(messages(self.stream), [1])

    def test_an_exception_stores_what_came_before(self) -> None:
        with self.assertRaises(KeyError), self.stream.writer(interval=3600) as writer:
            writer.add(1)
            writer.add(2)
            raise KeyError
        self.assertEqual(messages(self.stream), [1, 2])

    def test_a_refused_message_leaves_all_before_it_and_none_after(self) -> None:
        with (
            self.assertRaisesRegex(UrsulaError, "413"),
            self.stream.writer(interval=3600) as writer,
        ):
            for message in 1, 2, 3, "x" * 2**20, 4:
                writer.add(message)
        self.assertEqual(messages(self.stream), [1, 2, 3])

    def test_an_outage_bounds_the_memory_and_an_interrupt_ends_the_thread(self) -> None:
        self.link.faults = [forward, *[answer(503)] * 1000]
        threads, added = threading.active_count(), 0
        with self.assertRaises(KeyboardInterrupt), self.stream.writer() as writer:
            wait = mock.patch("ursula._runtime._ThreadEvent.wait")
            writer.add(0)
            while not self.causes:
                time.sleep(0.01)
            with wait as waiting:
                waiting.side_effect = KeyboardInterrupt
                for added in range(1000):
                    writer.add("x" * 1022)
        self.assertEqual((added, threading.active_count()), (256, threads))


class Heartbeats(Case):
    """Cancels the wait for an iterator sooner than its request can end."""

    async def beat(self, steps: Any) -> Any:
        for _ in range(1000):
            with suppress(TimeoutError):
                return await asyncio.wait_for(anext(steps), 0.01)
        self.fail("there were only heartbeats")

    def slow(self) -> AsyncBucket:
        async def delay(request: httpx.Request) -> httpx.Response:
            await asyncio.sleep(0.1)
            del request.extensions["trace"]  # which is asynchronous
            return forward(request)

        http = httpx.AsyncClient(transport=httpx.MockTransport(delay))
        return AsyncBucket(server, bucket=self.name, http=http)

    @asynccontextmanager
    async def waiting(self, read: Any) -> AsyncIterator[tuple[Any, asyncio.Task[Any]]]:
        """Yield an iterator and the task that reads it. Its connection must then end."""
        readers: asyncio.Queue[Any] = asyncio.Queue()
        self.enterContext(mock.patch("ursula._steps.LINGER_SECONDS", 3600))
        silent = await asyncio.start_server(
            lambda *pair: readers.put_nowait(pair), "127.0.0.1", 0
        )
        url = f"http://127.0.0.1:{silent.sockets[0].getsockname()[1]}"
        async with silent, AsyncBucket(url) as bucket, asyncio.timeout(20):
            batches = bucket.stream("s").read(live=True)
            task = asyncio.create_task(read(batches))
            reader, writer = await readers.get()
            with closing(writer):
                await reader.readline()
                yield batches, task
                await reader.read()

    def test_a_slow_response_arrives(self) -> None:
        self.stream.append(1)
        batches = self.slow().stream(self.stream.name).read()
        self.assertEqual(asyncio.run(self.beat(batches)).messages, [1])
        self.assertIn("stream_id", asyncio.run(self.beat(self.slow().streams())))

    def test_each_wait_may_have_its_own_task(self) -> None:
        self.stream.append(1)
        batches = self.slow().stream(self.stream.name).read()

        class InTasks:
            async def wait(self) -> Any:
                return await anext(batches)

            def __anext__(self) -> Any:
                return asyncio.create_task(self.wait())

        self.assertEqual(asyncio.run(self.beat(InTasks())).messages, [1])

    def test_the_request_ends_with_its_task(self) -> None:
        async def plain(batches: Any) -> None:
            await anext(batches)

        async def main(read: Any) -> None:
            async with self.waiting(read) as (_, task):
                task.cancel()

        for read in plain, self.beat:
            asyncio.run(main(read))

    def test_aclose_ends_a_wait(self) -> None:
        async def read(batches: Any) -> list[Any]:
            return [batch async for batch in batches]

        async def main() -> None:
            async with self.waiting(read) as (batches, task):
                await batches.aclose()
                self.assertEqual(await task, [])
            async with self.waiting(anext) as (batches, task):
                task.cancel()
                await batches.aclose()

        asyncio.run(main())

    def test_a_silent_server_is_noticed(self) -> None:
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"

        async def main() -> None:
            async with AsyncBucket(url, retry_for=1) as bucket:
                await self.beat(bucket.stream("s").read())

        self.assertRaisesRegex(UnavailableError, "Timeout", asyncio.run, main())

    def test_a_late_caller_misses_nothing(self) -> None:
        async def main() -> None:
            batches = self.slow().stream(self.stream.name).read()
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(anext(batches), 0.01)
            await asyncio.sleep(0.4)
            self.assertEqual([batch.messages async for batch in batches], [[1]])

        self.stream.append(1)
        for seconds in 0, 0.3:  # before and after the response
            with mock.patch("ursula._steps.LINGER_SECONDS", seconds):
                asyncio.run(main())


class Cancellations(Case):
    """Cancels a task after each number of turns of the loop, behind a relay."""

    def cancel_everywhere(self, work: Callable[[Any, int], Any]) -> list[Any]:
        connections: set[asyncio.StreamWriter] = set()
        target = httpx.URL(server)

        async def copy(source: asyncio.StreamReader, to: asyncio.StreamWriter) -> None:
            with suppress(OSError):
                while data := await source.read(65536):
                    to.write(data)
            to.close()

        async def relay(
            reader: asyncio.StreamReader, writer: asyncio.StreamWriter
        ) -> None:
            connections.add(writer)
            back, out = await asyncio.open_connection(target.host, target.port)
            await asyncio.gather(copy(reader, out), copy(back, writer))
            connections.remove(writer)

        async def main() -> None:
            # Without idle connections, each one that stays open is a leak.
            limits = httpx.Limits(max_keepalive_connections=0)
            async with (
                await asyncio.start_server(relay, "127.0.0.1", 0) as listener,
                httpx.AsyncClient(limits=limits, timeout=None) as http,
            ):
                url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
                bucket = AsyncBucket(url, bucket=self.name, http=http)
                stream = bucket.stream(self.stream.name)
                for turns in range(80):
                    task = asyncio.create_task(work(stream, turns))
                    for _ in range(turns):
                        await asyncio.sleep(0)
                    cancelled = task.cancel()
                    await asyncio.wait([task])
                    self.assertEqual(task.cancelled(), cancelled, turns)
                    await stream.append(["next", turns])
                async with asyncio.timeout(30):
                    while connections or len(asyncio.all_tasks()) > 1:
                        await asyncio.sleep(0.01)

        self.enterContext(mock.patch("ursula._steps.LINGER_SECONDS", 3600))
        # A socket that only the garbage collector closes counts too.
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", ResourceWarning)
            asyncio.run(main())
            gc.collect()
        self.assertEqual([str(warning.message) for warning in caught], [])
        stored = messages(self.stream)
        self.assertEqual([n for kind, n in stored if kind == "next"], list(range(80)))
        order = [(n, kind) for kind, n in stored]
        self.assertEqual(order, sorted(set(order)))
        return stored

    def test_an_append(self) -> None:
        self.cancel_everywhere(lambda stream, n: stream.append(["cancelled", n]))

    def test_a_live_read(self) -> None:
        async def read(stream: Any, _: int) -> None:
            async for _batch in stream.read("now", live=True):
                pass

        self.cancel_everywhere(read)

    def test_a_live_read_with_heartbeats(self) -> None:
        async def relay(batches: Any) -> None:
            while True:
                waiting = asyncio.ensure_future(anext(batches))
                try:
                    await asyncio.sleep(0)
                finally:
                    waiting.cancel()
                await asyncio.wait([waiting])

        self.cancel_everywhere(lambda stream, _: relay(stream.read("now", live=True)))

    def test_a_writer(self) -> None:
        async def write(stream: Any, n: int) -> None:
            async with stream.writer(interval=0) as writer:
                for kind in "abc":
                    await writer.add([kind, n])
                    await asyncio.sleep(0)

        stored = self.cancel_everywhere(write)
        for turns in range(80):
            kinds = "".join(kind for kind, n in stored if n == turns and kind != "next")
            self.assertTrue("abc".startswith(kinds), kinds)


unittest.main(argv=sys.argv[:1])
