"""Tests how the Python package pages its reads. The argument is a server."""

import asyncio
import sys
import unittest
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest import mock

import httpx
from case_setup import Case, Fault, answer, forward, messages, server
from ursula import AsyncBucket, UnavailableError

VALUES = [f"{n:0999}" for n in range(200)]


class CutBody(httpx.SyncByteStream, httpx.AsyncByteStream):
    def __init__(self, data: bytes) -> None:
        self.data = data

    def __iter__(self) -> Iterator[bytes]:
        yield self.data
        raise httpx.ReadError("cut")

    async def __aiter__(self) -> AsyncIterator[bytes]:
        for piece in self:
            yield piece


def carrying(size: int, header: str = "", parameter: str = "") -> Fault:
    """Return a relay that cuts longer bodies, and drops a header and a parameter."""

    def fault(request: httpx.Request) -> httpx.Response:
        request.headers.pop(header, None)
        request.extensions.pop("trace")  # which may be asynchronous
        request.url = request.url.copy_remove_param(parameter)
        response = forward(request)
        if len(response.content) <= size:
            return response
        body = CutBody(response.content[:size])
        return httpx.Response(200, headers=response.headers, stream=body)

    return fault


class Reads(Case):
    def setUp(self) -> None:
        super().setUp()
        self.tail = self.stream.append(*VALUES)
        self.link.requests.clear()
        # Pauses take no time, and move the package's clock.
        self.now = 0.0
        for module in "_connection", "_transfers":
            clock = self.enterContext(mock.patch(f"ursula.{module}.time"))
            clock.monotonic = clock.time = lambda: self.now

        async def sleep(_: object, seconds: float) -> None:
            self.now += seconds

        for runtime in "Blocking", "Asyncio":
            self.enterContext(mock.patch(f"ursula._runtime.{runtime}.sleep", sleep))

    def test_pages_are_joined_into_the_announced_batch(self) -> None:
        starts: list[dict[str, Any]] = [{}, {"record": 0}, {"live": True}]
        for options, header in [*((start, "") for start in starts), ({}, "Accept")]:
            with self.subTest(options, header=header):
                self.link.faults = [carrying(30_000, header)] * 999
                batch = next(self.stream.read(**options))
                self.assertEqual(batch.messages, VALUES)
                self.assertEqual((batch.offset, batch.up_to_date), (self.tail, True))

    def test_asyncio_resumes_too(self) -> None:
        async def main() -> list[Any]:
            http = httpx.AsyncClient(transport=httpx.MockTransport(carrying(30_000)))
            bucket = AsyncBucket(server, bucket=self.name, http=http, on_retry=repr)
            return [b.messages async for b in bucket.stream(self.stream.name).read()]

        self.assertEqual(asyncio.run(main()), [VALUES])

    def test_a_long_poll_resumes_and_the_next_has_no_limit(self) -> None:
        batches = self.stream.read("now", live=True)
        next(batches)
        self.stream.append(*VALUES)
        self.link.faults = [carrying(30_000)] * 999
        self.assertEqual(next(batches).messages, VALUES)
        self.stream.append(1, close=True)
        self.assertEqual([batch.messages for batch in batches], [[1]])
        self.assertNotIn("max_bytes", self.link.requests[-1].url.params)

    def test_progress_renews_the_time_limit(self) -> None:
        stream = self.open(retry_for=30).stream(self.stream.name)

        def slow(request: httpx.Request) -> httpx.Response:
            self.now += 1
            return carrying(3_000)(request)

        self.link.faults = [answer(503), slow] * 999
        with self.assertLogs("ursula") as logs:
            self.assertEqual(messages(stream), VALUES)
        self.assertEqual(len(logs.output), 1)

    def test_the_time_of_a_slow_body_does_not_count(self) -> None:
        def pieces(_: CutBody) -> Iterator[bytes]:
            self.now += 3600
            yield b"1"
            raise httpx.ReadError("cut")

        self.link.faults = [carrying(1)]
        with mock.patch.object(CutBody, "__iter__", pieces):
            self.assertEqual(messages(self.stream), VALUES)

    def test_an_exception_between_pages_skips_nothing(self) -> None:
        for fault in mock.Mock(side_effect=KeyError), answer(401):
            self.link.faults = [carrying(9), forward, fault, answer(401)]
            batches = self.stream.read()
            self.assertRaisesRegex(Exception, "^$|401", next, batches)
            self.link.faults = []
            self.assertEqual([batch.messages for batch in batches], [VALUES])

    def test_a_relay_may_refuse_or_drop_max_bytes(self) -> None:
        for relay in answer(400), answer(403), carrying(10**6, parameter="max_bytes"):
            self.link.faults = [carrying(9), relay]
            self.assertEqual([b.messages for b in self.stream.read()], [VALUES])

    def test_a_stream_that_is_replaced_between_pages_is_read_anew(self) -> None:
        def replace(request: httpx.Request) -> httpx.Response:
            self.stream.delete()
            self.stream.create()
            self.stream.append("new")
            return forward(request)

        self.link.faults = [carrying(9), forward, replace]
        self.assertEqual(messages(self.stream), ["new"])

    def test_a_read_that_cannot_progress_ends(self) -> None:
        for faults in (
            [carrying(500)],  # less than a message
            [carrying(30_000, parameter="max_bytes")],
            [carrying(30_000), answer(400)],
        ):
            self.link.faults = faults * 999
            self.assertRaisesRegex(UnavailableError, "cut", messages, self.stream)

    def test_a_page_that_is_read_again_is_no_progress(self) -> None:
        self.link.faults = [carrying(30_000), forward, answer(400)] * 99
        with self.assertRaisesRegex(UnavailableError, "cut"):
            messages(self.stream, record=0)

    def test_max_bytes_limits_each_batch(self) -> None:
        self.stream.close()
        starts: list[dict[str, Any]] = [{}, {"record": 3}, {"record": 3, "live": True}]
        for options in starts:
            self.link.faults = [forward, carrying(20_000)]
            batches = list(self.stream.read(max_bytes=40_000, **options))
            self.assertLessEqual(max(len(batch.data) for batch in batches), 40_000)
            read = [message for batch in batches for message in batch.messages]
            self.assertEqual(read, VALUES[options.get("record", 0) :])
        self.assertEqual(next(self.stream.read(max_bytes=1)).messages, VALUES[:1])
        for bad in 0, -1, 1.5, "1", 2**53:
            self.assertRaises(ValueError, self.stream.read, max_bytes=bad)


unittest.main(argv=sys.argv[:1])
