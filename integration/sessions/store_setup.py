"""What the cases of both stores share. python_test.go sets the environment."""

import asyncio
import copy
import faulthandler
import logging
import os
import unittest
import uuid
from collections.abc import Awaitable, Callable
from typing import Any

import httpx
from ursula import AsyncBucket, AsyncStream

server, lossy = os.environ["URSULA_URL"], os.environ["LOSSY_URL"]
logging.getLogger("ursula").addHandler(logging.NullHandler())  # tests expect warnings
Fault = Callable[[httpx.Request], Awaitable[httpx.Response]]


class Link(httpx.AsyncBaseTransport):
    """Notes requests, and gives the next one that a fault selects to that fault."""

    def __init__(self) -> None:
        self.network = httpx.AsyncHTTPTransport(verify=False)  # loads no certificates
        self.requests: list[httpx.Request] = []
        self.held: list[httpx.Request] = []
        self.received = 0
        self.before_each: Callable[[], Awaitable[None]] | None = None
        self._faults: list[tuple[str, str, Fault]] = []

    def on(self, method: str, part: str, fault: Fault) -> None:
        self._faults.append((method, part, fault))

    def reset(self) -> None:
        self.requests.clear()
        self.received = 0

    async def forward(self, request: httpx.Request) -> httpx.Response:
        untimed = copy.copy(request)
        untimed.stream = request.stream
        untimed.extensions = {**request.extensions, "timeout": {}}
        response = await self.network.handle_async_request(untimed)
        self.received += len(body := await response.aread())
        headers = [h for h in response.headers.items() if h[0] != "content-encoding"]
        return httpx.Response(response.status_code, headers=headers, content=body)

    async def lose(self, request: httpx.Request) -> httpx.Response:
        await self.forward(request)
        raise httpx.ReadError("lost")

    async def hold(self, request: httpx.Request) -> httpx.Response:
        """Fail the request, and keep it for a late delivery."""
        self.held.append(request)
        raise httpx.ReadError("delayed")

    def after(self, action: Callable[[], Awaitable[object]]) -> Fault:
        """Return a fault that lets another client act before the request."""

        async def fault(request: httpx.Request) -> httpx.Response:
            await action()
            return await self.forward(request)

        return fault

    async def hide(self, request: httpx.Request) -> httpx.Response:
        """Answer as the server does if the token lacks the permission read."""
        return httpx.Response(404)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        self.requests.append(request)
        if self.before_each:
            await self.before_each()
        for selected in self._faults:
            method, part, fault = selected
            if request.method == method and part in str(request.url):
                self._faults.remove(selected)
                return await fault(request)
        return await self.forward(request)

    async def aclose(self) -> None:
        await self.network.aclose()


async def messages(stream: AsyncStream) -> list[Any]:
    return [m async for batch in stream.read() for m in batch.messages]


class Case(unittest.IsolatedAsyncioTestCase):
    """Has a new bucket. self.bucket goes through self.link, and does not retry."""

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        faulthandler.dump_traceback_later(170, exit=True)  # shows where a test hangs
        self.name, self.link = f"stores-{uuid.uuid4()}", Link()
        self.http = self.client(Link())
        (await self.http.put(f"{server}/{self.name}")).raise_for_status()
        http = self.client(self.link)
        self.bucket = AsyncBucket(server, bucket=self.name, http=http, retry_for=0)
        self.other = AsyncBucket(server, bucket=self.name, http=self.http)
        self.lossy = AsyncBucket(lossy, bucket=self.name, http=self.http)

    def client(self, link: Link) -> httpx.AsyncClient:
        self.addAsyncCleanup(link.aclose)
        return httpx.AsyncClient(transport=link, timeout=None)
