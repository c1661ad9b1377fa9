"""Tests the Python calls that take several requests. The argument is a server."""

import asyncio
import datetime
import itertools
import sys
import unittest
from functools import partial
from typing import Any
from unittest import mock

import httpx
from case_setup import (
    Case,
    Fault,
    altered,
    answer,
    client,
    fail,
    forward,
    lose,
    messages,
    server,
)
from ursula import AsyncBucket, Bucket, UnavailableError, UnknownOutcomeError


def after(action: Any, fault: Fault = forward) -> Fault:
    """Return a fault that first lets another client act."""

    def act(request: httpx.Request) -> httpx.Response:
        action()
        return fault(request)

    return act


def anonymous(request: httpx.Request, fault: Fault = forward) -> httpx.Response:
    """Ignore the producer of a PUT, as some relays do."""
    if request.method == "PUT":
        for name in "Id", "Epoch", "Seq":
            del request.headers[f"Producer-{name}"]
    return fault(request)


class Everyday(Case):
    def setUp(self) -> None:
        super().setUp()
        self.enterContext(mock.patch("ursula._runtime.Blocking.sleep"))
        self.other = Bucket(server, bucket=self.name, http=client)

    def methods(self) -> list[str]:
        return [request.method for request in self.link.requests]


class Creation(Everyday):
    def test_only_a_new_stream_gets_the_options(self) -> None:
        stream = self.bucket.stream("new")
        stream.append([1], 2, create={"ttl_seconds": 3600, "attrs": {"title": "é"}})
        self.link.requests.clear()
        offset = stream.append(3, create={"attrs": {"title": "other"}})
        self.assertEqual(self.methods(), ["POST"])
        self.assertEqual(offset, stream.head().offset)
        self.assertEqual(messages(stream), [[1], 2, 3])
        self.assertEqual(stream.attrs(), {"title": "é"})
        self.assertEqual(client.head(stream.url).headers["Stream-TTL"], "3600")

    def test_bytes_give_the_stream_their_type(self) -> None:
        stream = self.bucket.stream("text")
        stream.append_bytes("a", "text/plain", create={})
        [batch] = stream.read()
        self.assertEqual((batch.content_type, batch.data), ("text/plain", b"a"))

    def test_it_is_stored_once_whichever_responses_are_lost(self) -> None:
        def old(fault: Fault, request: httpx.Request) -> httpx.Response:
            if request.method == "PUT" and "Producer-Id" in request.headers:
                return answer(400, "invalid-header")(request)
            return fault(request)

        series = itertools.product((forward, lose), repeat=4)
        cases = itertools.product(series, (False, True), (False, True))
        for i, (faults, is_old, close) in enumerate(cases):
            with self.subTest(faults=faults, is_old=is_old, close=close):
                stream = self.bucket.stream(f"s{i}")
                self.link.faults = [partial(old, f) if is_old else f for f in faults]
                offset = stream.append(1, 2, create=True, close=close, record_match=0)
                [batch] = self.other.stream(stream.name).read()
                self.assertEqual(
                    (batch.messages, batch.closed, batch.offset),
                    ([1, 2], close, offset),
                )

    def test_another_creator_wins(self) -> None:
        for i, options in enumerate(({}, {"ttl_seconds": 3600})):
            stream, rival = self.bucket.stream(f"s{i}"), self.other.stream(f"s{i}")
            win = partial(rival.append, "rival", create=options)
            self.link.faults = [forward, after(win, lose)]
            stream.append("own", create=True)
            self.assertEqual(messages(stream), ["rival", "own"])

    def test_record_match_holds(self) -> None:
        stream, rival = self.bucket.stream("s"), self.other.stream("s")
        error = self.refused(lambda: stream.append(1, create=True, record_match=1))
        self.assertEqual((error.code, self.methods()), ("stream-not-found", ["POST"]))
        self.link.faults = [forward, after(lambda: rival.append(0, create=True))]
        error = self.refused(lambda: stream.append(1, create=True, record_match=0))
        self.assertEqual((error.code, messages(stream)), ("record-mismatch", [0]))

    def test_a_used_producer_creates_a_deleted_stream_again(self) -> None:
        for faults in [], [lose], [forward, lose]:
            self.stream.append("old")
            self.stream.delete()
            self.link.faults = list(faults)
            self.stream.append(1, create=True)
            self.stream.append(2, create=True)
            self.assertEqual(messages(self.stream), [1, 2])

    def test_the_stream_is_deleted_between_the_put_and_the_post(self) -> None:
        stream, rival = self.bucket.stream("s"), self.other.stream("s")
        create = after(
            partial(rival.create, ttl_seconds=60), answer(409, "stream-exists")
        )
        self.link.faults = [forward, create, after(rival.delete)]
        stream.append(1, create=True)
        self.assertEqual(messages(stream), [1])

    def test_endless_deletions_end_the_append(self) -> None:
        self.link.faults = [forward, answer(409, "stream-exists"), forward]
        with self.assertRaises(UnavailableError):
            self.open(retry_for=0).stream("s").append(1, create=True)

    def test_a_relay_drops_the_producer_of_the_put(self) -> None:
        stream, self.link.faults = self.bucket.stream("s"), [forward, anonymous]
        stream.append(1, create=True)
        stream.append(2, create=True)
        self.assertEqual(messages(stream), [1, 2])

    def test_a_lost_put_without_its_producer_is_not_repeated(self) -> None:
        for i, change in enumerate(({}, {"title": "changed"})):
            stream, rival = self.bucket.stream(f"s{i}"), self.other.stream(f"s{i}")
            retry = after(partial(rival.set_attrs, change), anonymous)
            lost = partial(anonymous, fault=lose)
            self.link.faults = [forward, lost, retry, anonymous]
            self.assertRaises(UnknownOutcomeError, stream.append, 1, create=True)
            self.assertEqual(messages(stream), [1])

    def test_a_refusal_of_the_put_settles_no_earlier_attempt(self) -> None:
        stream, refuse = self.bucket.stream("s"), answer(403, "not-allowed")
        self.link.faults = [forward, refuse]
        self.assertEqual(
            self.refused(lambda: stream.append(1, create=True)).status, 403
        )
        self.link.faults = [forward, fail(httpx.ReadError("lost")), refuse]
        self.assertRaises(UnknownOutcomeError, stream.append, 1, create=True)

    def test_bad_arguments_send_nothing(self) -> None:
        self.assertRaises(TypeError, self.stream.append, 1, create="yes")
        self.assertRaises(ValueError, self.stream.append, 1, create={"ttl": 1})
        self.assertRaises(ValueError, self.stream.append, 1, create={"attrs": {"a": 1}})
        self.assertRaisesRegex(TypeError, "bucket.stream", self.stream.fork, "name")
        for count in -1, 1.5, "1", True:
            self.assertRaises(ValueError, self.stream.last, count)
        self.assertEqual(self.link.requests, [])


def one_message(request: httpx.Request) -> httpx.Response:
    """Stand in for a server whose page is full."""
    request.url = request.url.copy_add_param("max_records", 1)
    return forward(request)


class Numbers(Everyday):
    def last(self, count: int) -> tuple[int | None, list[Any]]:
        batch = self.stream.last(count)
        self.assertEqual(batch.offset, self.stream.head().offset)
        return batch.first_record, batch.messages

    def test_last_takes_one_request(self) -> None:
        self.assertEqual(self.last(2), (0, []))
        self.assertEqual(self.methods(), ["GET", "HEAD"])
        self.stream.append(0, 1, 2)
        self.assertEqual(self.last(0), (3, []))
        self.assertEqual(self.last(2), (1, [1, 2]))
        self.assertEqual(self.last(9), (0, [0, 1, 2]))

    def test_last_follows_a_stream_that_grows_between_pages(self) -> None:
        self.stream.append(0, 1, 2)
        odd = {"a": ["],", "\u2028\n"]}
        grow = partial(self.other.stream(self.stream.name).append, odd)
        self.link.faults = [one_message, after(grow, altered(accept=False))]
        self.assertEqual(self.last(3), (1, [1, 2, odd]))

    def test_last_does_not_mix_two_streams(self) -> None:
        def replace() -> None:
            rival = self.other.stream(self.stream.name)
            rival.delete()
            rival.append(5, 6, 7, 8, create=True)

        self.stream.append(0, 1, 2)
        self.link.faults = [one_message, after(replace)]
        self.assertEqual(self.last(4), (0, [5, 6, 7, 8]))

    def test_each_batch_of_a_read_by_record_has_its_number(self) -> None:
        self.stream.append(*range(6), close=True)
        self.link.faults = [altered("Stream-Record-Start"), altered(accept=False)]
        batches = list(self.stream.read(record=1, max_bytes=4, live=True))
        self.assertGreater(len(batches), 2)
        for batch in batches:
            self.assertEqual(batch.first_record, batch.messages[0])
        self.assertIsNone(next(self.stream.read()).first_record)


class Others(Everyday):
    def test_delete_reports_whether_the_stream_existed(self) -> None:
        for fault in forward, lose:
            self.stream.create()
            for existed in True, False:
                self.link.faults = [forward, fault]
                self.assertIs(self.stream.delete(missing_ok=True), existed)
        self.assertEqual(self.refused(self.stream.delete).status, 404)
        self.link.faults = [forward, answer(404)]  # of a proxy
        self.refused(lambda: self.stream.delete(missing_ok=True))

    def test_a_late_delete_of_a_missing_stream_spares_a_new_one(self) -> None:
        stream = self.bucket.stream("s")
        self.link.faults = [forward, fail(httpx.ReadTimeout("delayed"))]
        self.assertFalse(stream.delete(missing_ok=True))
        delayed = self.link.requests[1]
        stream.append(1, create=True)
        forward(delayed)
        self.assertEqual(messages(stream), [1])

    def test_a_stream_that_head_hides_is_deleted(self) -> None:
        self.link.faults = [answer(404), forward, answer(404)]
        self.assertTrue(self.stream.delete(missing_ok=True))
        self.assertEqual(self.refused(self.stream.head).status, 404)

    def test_a_listing_has_attributes(self) -> None:
        self.other.stream("b").create(attrs={"title": "B"})
        listed = [entry["attrs"] for entry in self.bucket.streams(attrs=True)]
        self.assertEqual((listed, self.methods()), ([{}, {"title": "B"}], ["GET"]))

    def test_json_default_converts_messages_and_attributes(self) -> None:
        day, text = datetime.date(2020, 1, 2), "2020-01-02"
        self.assertRaises(TypeError, self.stream.append, day)
        stream = self.open(json_default=datetime.date.isoformat).stream("s")
        stream.append(day, create={"attrs": {"title": day}})
        with stream.writer() as writer:
            writer.add([day])
        self.assertEqual(messages(stream), [text, [text]])
        self.assertEqual(stream.attrs(), {"title": text})
        stream.set_attrs({"metadata": {"on": day}})
        self.assertEqual(stream.attrs(), {"metadata": {"on": text}})

    def test_tasks_race_to_create_a_stream(self) -> None:
        async def main() -> None:
            async with AsyncBucket(
                server, bucket=self.name, json_default=list
            ) as bucket:
                stream = bucket.stream("s")
                await asyncio.gather(
                    *(stream.append({i}, create=True) for i in range(8))
                )
                stored = (await stream.last(99)).messages
                self.assertEqual(sorted(stored), [[i] for i in range(8)])
                self.assertTrue(await stream.delete(missing_ok=True))

        asyncio.run(main())


unittest.main(argv=sys.argv[:1])
