"""Tests how the Python package takes its arguments. The argument is a server."""

import asyncio
import io
import sys
import unittest
from collections.abc import AsyncIterator
from typing import Any

from case_setup import Case, client, lose, messages, server
from ursula import AsyncBucket, Bucket


class Arguments(Case):
    def test_a_retry_sends_the_same_bytes(self) -> None:
        stream, data = self.bucket.stream("text"), "é\n".encode()
        stream.create(content_type="text/plain")
        kinds: list[Any] = [bytes.decode, bytearray, memoryview, io.BytesIO]
        kinds.append(lambda whole: (piece for piece in (whole[:1], whole[1:])))
        for kind in kinds:
            self.link.faults = [lose]
            stream.append_bytes(kind(data), "text/plain")

        async def pieces() -> AsyncIterator[bytes]:
            yield data

        async def main() -> None:
            async with AsyncBucket(server, bucket=self.name) as bucket:
                await bucket.stream("text").append_bytes(pieces(), "text/plain")

        asyncio.run(main())
        self.assertEqual([batch.data for batch in stream.read()], [data * 6])

    def test_bad_arguments_send_nothing(self) -> None:
        for data in 5, {"a": 1}, [1]:
            self.assertRaises(TypeError, self.stream.append_bytes, data, "text/plain")
        with self.assertRaises(ValueError):
            self.stream.fork(self.bucket.stream("f"), record=0, attrs={"colour": 1})
        self.assertEqual(self.link.requests, [])

    def test_a_whole_number_may_be_a_float(self) -> None:
        one: Any = 1.0
        stream = self.bucket.stream("ttl")
        stream.create(ttl_seconds=3600.0)
        stream.append(0)
        stream.append(1, record_match=one)
        fork = stream.fork(self.bucket.stream("fork"), record=one, ttl_seconds=7200.0)
        self.assertEqual(client.head(fork.url).headers["Stream-TTL"], "7200")
        self.assertEqual(messages(stream, record=one, max_bytes=1e6), [1])

    def test_a_ttl_of_zero_warns_and_is_sent(self) -> None:
        with self.assertLogs("ursula") as logs:
            self.bucket.stream("zero").create(ttl_seconds=0)
        self.assertIn("ttl_seconds=0", logs.output[0])
        self.assertEqual(self.link.requests[0].headers["Stream-TTL"], "0")

    def test_a_root_as_the_server_warns_and_is_used(self) -> None:
        for root in "/v1/stream", "/v1/streams", "/v1/buckets/docs/stream":
            with self.assertLogs("ursula") as logs:
                stream = Bucket(f"{server}{root}/", http=client).stream("s")
            self.assertIn(f"mean the server {server}", logs.output[0])
            self.assertEqual(stream.url, f"{server}{root}/v1/stream/s")
        with self.assertNoLogs("ursula"):
            Bucket(f"{server}/v1/stream/relay", http=client)


unittest.main(argv=sys.argv[:1])
