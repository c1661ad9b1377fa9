"""What the cases of the Python package share. The first argument is a server."""

import copy
import faulthandler
import logging
import sys
import unittest
import uuid
from collections.abc import Callable
from typing import Any
from unittest import mock

import httpx
from ursula import Bucket, Stream, UrsulaError

server = sys.argv[1]
logging.getLogger("ursula").addHandler(logging.NullHandler())  # tests expect warnings
network = httpx.HTTPTransport()
client = httpx.Client(transport=network, timeout=None)
Fault = Callable[[httpx.Request], httpx.Response]


def forward(request: httpx.Request) -> httpx.Response:
    """Send a request's stream, as a transport does, but without its timeouts."""
    untimed = copy.copy(request)
    untimed.stream = request.stream
    untimed.extensions = {**request.extensions, "timeout": {}}
    response = network.handle_request(untimed)
    response.read()
    headers = [h for h in response.headers.items() if h[0] != "content-encoding"]
    return httpx.Response(
        response.status_code, headers=headers, content=response.content
    )


def lose(request: httpx.Request) -> httpx.Response:
    forward(request)
    raise httpx.ReadError("lost")


def fail(error: Exception) -> Fault:
    return mock.Mock(side_effect=error)


def answer(status: int, code: str = "") -> Fault:
    if not code:
        return lambda _: httpx.Response(status, html="<p>A page</p>")
    headers = {"Content-Type": "application/problem+json"}
    return lambda _: httpx.Response(status, headers=headers, json={"code": code})


def altered(without: str = "", cut: int = 0, accept: bool = True) -> Fault:
    """Return a proxy that drops a header of the response, or the end of its body."""

    def fault(request: httpx.Request) -> httpx.Response:
        if not accept:
            request.headers.pop("Accept", None)
        response = forward(request)
        dropped = without.lower(), "content-length"
        headers = [h for h in response.headers.items() if h[0] not in dropped]
        body = response.content[: -cut or None]
        return httpx.Response(response.status_code, headers=headers, content=body)

    return fault


def messages(stream: Stream, **options: Any) -> list[Any]:
    return [m for batch in stream.read(**options) for m in batch.messages]


class Link(httpx.BaseTransport):
    """Notes requests, and gives the next ones to its faults."""

    def __init__(self) -> None:
        self.faults: list[Fault] = []
        self.requests: list[httpx.Request] = []

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        self.requests.append(request)
        return (self.faults.pop(0) if self.faults else forward)(request)


class Case(unittest.TestCase):
    def setUp(self) -> None:
        faulthandler.dump_traceback_later(90, exit=True)  # shows where a test hangs
        self.name, self.link = f"python-{uuid.uuid4()}", Link()
        self.causes: list[Exception] = []
        client.put(f"{server}/{self.name}").raise_for_status()
        self.bucket = self.open(on_retry=self.causes.append)
        self.stream = self.bucket.stream("a/b c%?")
        self.stream.create()
        self.link.requests.clear()

    def open(self, **options: Any) -> Bucket:
        http = httpx.Client(transport=self.link)
        return Bucket(server, bucket=self.name, http=http, **options)

    def unexpected(self, error: Exception) -> None:
        self.fail(f"a retry after {error!r}")

    def refused(self, call: Callable[[], object]) -> UrsulaError:
        with self.assertRaises(UrsulaError) as caught:
            call()
        return caught.exception
