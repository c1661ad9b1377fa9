"""Keeps long-polls from taking the connections of other requests.

httpcore counts busy connections against max_keepalive_connections too, so a pool with
that many long-polls closes each connection after one request. A higher limit does not
scale: each request takes time that is quadratic in the pool's idle connections.
"""

import logging
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from http.cookiejar import CookieJar
from typing import Any

import httpx

from ._errors import InvalidRequestError

log = logging.getLogger("ursula")

OPTIONS: dict[str, Any] = {
    "limits": httpx.Limits(max_connections=None, max_keepalive_connections=20),
    "timeout": 45,
}

IDLE_SECONDS = 5
"""How long the connection of a long-poll waits for the next, as in httpx's pools."""

DEFAULT_CONNECTIONS = 100
"""The default of httpx."""


class OwnPool[C: (httpx.Client, httpx.AsyncClient)]:
    """Lends each long-poll a client of its own. All other requests share one."""

    def __init__(self, make: type[C], trust_env: bool) -> None:
        self._make: type[C] = make
        self._trust_env, self._tls = trust_env, httpx.create_ssl_context()
        self._cookies = CookieJar()
        self._lock = threading.Lock()  # for the fields below
        self._open: set[C] = set()
        self._idle: deque[tuple[C, float]] = deque()  # the most recent is last
        self.http: C = self._new()

    def _new(self) -> C:
        try:
            client = self._make(
                **OPTIONS,
                cookies=self._cookies,
                verify=self._tls,
                trust_env=self._trust_env,
            )
        except ImportError, httpx.InvalidURL, ValueError:
            raise InvalidRequestError(
                "httpx cannot use HTTP_PROXY, HTTPS_PROXY, ALL_PROXY or NO_PROXY:"
                " check their syntax, and for SOCKS run `pip install 'httpx[socks]'`"
            ) from None  # the cause may show the proxy's password
        self._open.add(client)
        return client

    @contextmanager
    def client(self, request: httpx.Request) -> Iterator[C]:
        if not _is_poll(request):
            yield self.http
            return
        with self._lock:
            if not self._open:
                raise RuntimeError("the bucket is closed")
            client = self._idle.pop()[0] if self._idle else self._new()
        try:
            yield client
        finally:
            with self._lock:
                self._idle.append((client, time.monotonic()))

    def expired(self) -> list[C]:
        """Give up the clients that have been idle for long. The caller closes them."""
        clients: list[C] = []
        with self._lock:
            while self._idle and time.monotonic() > self._idle[0][1] + IDLE_SECONDS:
                clients.append(self._idle.popleft()[0])
            self._open.difference_update(clients)
        return clients

    def close(self) -> list[C]:
        """Give up all clients. The caller closes them."""
        with self._lock:
            clients, self._open = self._open, set()
        return list(clients)


class GivenPool[C: (httpx.Client, httpx.AsyncClient)]:
    """The application's client. It warns once when long-polls fill the client's pool."""

    def __init__(self, http: C) -> None:
        self.http: C = http
        # Several buckets may share the client, and so they share the count.
        self._polls: _Polls = vars(http).setdefault("_ursula_polls", _Polls())

    @contextmanager
    def client(self, request: httpx.Request) -> Iterator[C]:
        running, key = self._polls.running, object()
        try:
            if _is_poll(request):
                running.add(key)
                self._check(request.url, len(running))
            yield self.http
        finally:
            running.discard(key)

    def _check(self, url: httpx.URL, polls: int) -> None:
        pool = _httpcore_pool(self.http, url)
        # httpcore lowers this limit to max_connections.
        limit = getattr(pool, "_max_keepalive_connections", DEFAULT_CONNECTIONS)
        remedy = (
            "limits=httpx.Limits(max_connections=None, max_keepalive_connections=None)"
        )
        if getattr(pool, "_http2", False):
            if url.scheme == "https" or not getattr(pool, "_http1", True):
                limit = 1  # see HTTP2_POLL_SECONDS
            remedy += " and http2=False"
        if polls >= limit and self._polls.warned.acquire(blocking=False):
            log.warning(
                "%d live reads have reached a limit of your httpx client, so appends"
                " may have to wait for a connection, or open a new one each time:"
                " create the client with %s, or give live reads a bucket with"
                " another client",
                polls,
                remedy,
            )

    def expired(self) -> list[C]:
        return []


def proxy_of(http: httpx.Client | httpx.AsyncClient, url: httpx.URL) -> str | None:
    """Return the proxy that a client uses for a URL, without its credentials."""
    proxy = getattr(_httpcore_pool(http, url), "_proxy_url", None)
    return None if proxy is None else str(proxy.origin)


def _httpcore_pool(http: httpx.Client | httpx.AsyncClient, url: httpx.URL) -> Any:
    """httpx has no API for a client's settings. A custom transport gives None."""
    choose = getattr(http, "_transport_for_url", None)
    return getattr(choose and choose(url), "_pool", None)


class _Polls:
    def __init__(self) -> None:
        self.running: set[object] = set()
        self.warned = threading.Lock()  # taken once, and never waited for


def _is_poll(request: httpx.Request) -> bool:
    return "live" in request.url.params
