"""Sends requests with a credential, and retries them."""

import inspect
import logging
import math
import random
import re
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import httpx

from ._errors import (
    FAILURES,
    ForeignAnswerError,
    InvalidRequestError,
    UnavailableError,
    describe,
    is_lasting,
    name_proxy,
    refusal,
    retry_after,
)
from ._json import Default
from ._libraries import translated
from ._pools import proxy_of
from ._runtime import Runtime
from ._transfers import PIECE_BYTES, Download, Upload

log = logging.getLogger("ursula")

Proof = Callable[[httpx.Response], bool]
"""Reports whether a successful response is the server's answer to the request."""


def has_offset(response: httpx.Response) -> bool:
    return "Stream-Next-Offset" in response.headers


def has_fields(*names: str) -> Proof:
    """Return the proof of an answer that is a JSON object."""

    def proof(response: httpx.Response) -> bool:
        try:
            body = response.json()
        except ValueError:
            return False
        return isinstance(body, dict) and all(name in body for name in names)

    return proof


def limit_waits(request: httpx.Request, seconds: float) -> None:
    """Shorten the timeouts that a request has from its client."""
    request.extensions["timeout"] = {
        step: seconds if own is None else min(own, seconds)
        for step, own in request.extensions["timeout"].items()
    }


def allow_poll(request: httpx.Request, seconds: float) -> None:
    """Let the server be silent for so long, and then for up to 15 s of the timeout."""
    timeouts = request.extensions["timeout"]
    own = timeouts["read"] or 15
    timeouts["read"] = max(own, seconds + min(own, 15))


class Stopwatch:
    """Also counts a suspension of the machine, which the monotonic clock omits."""

    def __init__(self) -> None:
        self._monotonic, self._wall = time.monotonic(), time.time()

    def seconds(self) -> float:
        return max(time.monotonic() - self._monotonic, time.time() - self._wall)


@dataclass(frozen=True)
class Connection:
    runtime: Runtime
    server: str
    token: str | None = field(repr=False)
    retry_for: float
    on_retry: Callable[[Exception], object] | None
    json_default: Default | None = None

    def __post_init__(self) -> None:
        # The error of httpx would put the token into logs.
        if self.token is not None and not re.fullmatch(r"[!-~]+", self.token):
            raise ValueError("a token is printable ASCII without spaces or line ends")
        if not self.retry_for >= 0:
            raise ValueError("retry_for is a number of seconds from 0 on")
        if inspect.iscoroutinefunction(self.on_retry):
            raise TypeError("on_retry is a plain function, and is not awaited")
        if self.json_default is not None and not callable(self.json_default):
            raise TypeError("json_default is a function, like default of json.dumps")

    def build(
        self,
        method: str,
        path: str,
        headers: Mapping[str, object] | None = None,
        query: Mapping[str, str | int] | None = None,
        body: bytes | None = None,
    ) -> httpx.Request:
        """Return a request. Headers with the value None are left out."""
        given = {
            "Authorization": self.token and f"Bearer {self.token}",
            **(headers or {}),
        }
        try:
            request: httpx.Request = self.runtime.pool.http.build_request(
                method,
                self.server + path,
                params=query,
                headers={name: str(v) for name, v in given.items() if v is not None},
                content=body,
            )
        except httpx.InvalidURL as error:
            raise InvalidRequestError(str(error)) from error
        if body and len(body) > PIECE_BYTES:
            request.stream = Upload(body)
        return request

    async def once(
        self, request: httpx.Request, proof: Proof, download: Download | None = None
    ) -> httpx.Response:
        """Return the successful response to one attempt, or raise one of FAILURES."""
        pool = self.runtime.pool
        try:
            return await self._exchange(request, proof, download or Download())
        except FAILURES as error:
            if proxy := proxy_of(pool.http, request.url):
                name_proxy(error, proxy)
            raise

    async def _exchange(
        self, request: httpx.Request, proof: Proof, download: Download
    ) -> httpx.Response:
        # A redirect could turn a write into a read, whose success proves nothing.
        options: dict[str, Any] = {
            "follow_redirects": request.method in ("GET", "HEAD")
        }
        if "Authorization" in request.headers:
            options["auth"] = None  # or the client's would replace a lease's token
        with translated(request):
            response = await self.runtime.send(request, download, **options)
        if not response.is_success:
            raise refusal(response)
        if not proof(response):
            raise ForeignAnswerError(
                f"{request.method} {request.url.path}: a web page or a proxy has"
                f" answered with {response.status_code} in the place of the server"
            )
        return response

    async def request(self, request: httpx.Request, proof: Proof) -> httpx.Response:
        """Retry a request that is harmless to repeat."""
        retries = Retries(self, self.retry_for)
        while True:
            try:
                return await retries.attempt(request, proof)
            except FAILURES as error:
                if is_lasting(error):
                    raise
                if not await retries.pause(error):
                    raise retries.exhausted(error) from error


class Retries:
    """One series of failures: it reports their causes, and pauses between them."""

    def __init__(self, connection: Connection, limit: float) -> None:
        self._connection, self._limit = connection, limit
        self._warned = False
        self.restart()

    def restart(self) -> None:
        """Renew the time limit after progress, but do not warn again."""
        self.watch, self._pause, self._excluded = Stopwatch(), 0.1, 0.0

    def exclude(self, seconds: float) -> None:
        """Do not count the time in which a response was arriving."""
        self._excluded += seconds

    def _left(self) -> float:
        return self._limit + self._excluded - self.watch.seconds()

    async def attempt(
        self, request: httpx.Request, proof: Proof, download: Download | None = None
    ) -> httpx.Response:
        """Send once, and wait for a silent server only until the time is up."""
        if 0 < self._limit < math.inf:
            limit_waits(request, max(self._left(), 1))
        return await self._connection.once(request, proof, download)

    def report(self, error: Exception) -> None:
        if self._connection.runtime.closed:
            return
        if hook := self._connection.on_retry:
            hook(error)
        elif not self._warned:
            self._warned = True
            log.warning(
                "retrying %s after %s", self._connection.server, describe(error)
            )

    async def pause(self, error: Exception) -> bool:
        """Wait for the next attempt, or return False if there will be none."""
        runtime = self._connection.runtime
        seconds = max(self._pause * random.uniform(0.5, 1), retry_after(error))
        self._pause = min(2 * self._pause, 5)
        if runtime.closed or seconds >= self._left():
            return False
        self.report(error)
        await runtime.sleep(seconds)
        return not runtime.closed

    def exhausted(self, error: Exception) -> UnavailableError:
        if self._connection.runtime.closed:
            return UnavailableError("the bucket was closed during the call")
        server, seconds = self._connection.server, self.watch.seconds()
        return UnavailableError(
            f"gave up on {server} after {seconds:.0f} s: {describe(error)}"
        )
