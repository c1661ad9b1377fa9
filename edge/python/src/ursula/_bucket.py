"""The streams of a bucket."""

from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Self
from urllib.parse import parse_qs

import httpx

from ._appender import Appender
from ._connection import Connection, has_fields, log
from ._json import Default
from ._runtime import Asyncio, Runtime
from ._steps import AsyncSteps
from ._stream import AsyncStream
from ._urls import BUILT_IN, listing_path, locate, root_path, server_url, trailing_root


class AsyncBucket:
    """The client of one bucket on a server, for asyncio.

    Keep one for the life of your program, because it holds the connections. Tasks may
    share it, and each call in progress uses one connection. Each event loop and each
    forked process opens its own connections. An open writer and a running worker stay
    with the parent process, and raise `RuntimeError` in the child.

    - `server` is the server's URL without `/v1/stream`. A URL that ends in such a root
      causes a warning.
    - `bucket` is the bucket's name. The default is the built-in bucket.
    - `token` is a bearer token.
    - `retry_for` is the number of seconds for which transient failures are retried.
      Appends are retried for at most 60 s, and live reads and workers without a limit.
    - `on_retry` receives the error of each failed attempt. Without it, the logger
      `ursula` warns once for each series of failures.
    - `http` is your own httpx client, for certificates (`verify`), a `proxy`, a
      `timeout`, or tokens that change (`auth`).
    - `json_default` converts dates, models and other values in messages and attributes,
      like `default` in `json.dumps`.

    An attempt fails when the server is silent for 45 s, or for the `timeout` of your
    own httpx client, whose default is 5 s. A slow upload or download is not silence,
    and a live read waits at least 30 s for new data. A silent server holds a call no
    longer than `retry_for`, but each attempt gets at least a second, and `retry_for=0`
    makes one attempt with the whole timeout. To retry after a silence, choose a
    `timeout` below `retry_for`.

    The package uses `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` as httpx
    does, unless the server is `localhost` or a loopback address. Errors name the proxy,
    and a setting that httpx cannot use raises `ValueError`. SOCKS needs `httpx[socks]`.

    If you pass your own httpx client as `http`, mind these points:

    - Lift its limits with `limits=httpx.Limits(max_connections=None,
      max_keepalive_connections=None)`. Each live read holds a connection. With httpx's
      defaults, 20 live reads end the reuse of connections, and 100 block all appends.
      The logger warns at the first limit.
    - With `http2=True`, a live read can delay an append by a second, and 100 live reads
      block appends. The logger warns of this. Give live reads a bucket with another
      client. Threads should use HTTP/1.1, because httpx's HTTP/2 is not thread-safe.
    - If you override, wrap or patch `send`, it gets whole responses. A response that
      breaks off is then repeated, and not resumed in pages.
    - The client follows httpx's rules for proxies, so `HTTP_PROXY` also receives
      loopback requests and their token. `trust_env=False` prevents that.
    - Create the client in the process that uses it. In another process or a second
      event loop, calls raise `RuntimeError` and send nothing.
    - Close the client yourself. Closing the bucket neither closes it nor interrupts its
      requests.
    """

    def __init__(
        self,
        server: str,
        *,
        bucket: str = BUILT_IN,
        token: str | None = None,
        retry_for: float = 60,
        on_retry: Callable[[Exception], object] | None = None,
        http: httpx.AsyncClient | None = None,
        json_default: Default | None = None,
    ) -> None:
        runtime = Asyncio(http, server)
        self._open(runtime, server, bucket, token, retry_for, on_retry, json_default)

    def _open(
        self,
        runtime: Runtime,
        server: str,
        bucket: str,
        token: str | None,
        retry_for: float,
        on_retry: Callable[[Exception], object] | None,
        json_default: Default | None,
    ) -> None:
        url = server_url(server)
        self._connection = Connection(
            runtime, url, token, retry_for, on_retry, json_default
        )
        self._root, self._listing = root_path(bucket), listing_path(bucket)
        self._appender = Appender()
        if root := trailing_root(url):
            log.warning(
                "the server's URL ends in the protocol root %s, so the stream NAME is"
                " at %s/NAME; you probably mean the server %s%s",
                root,
                url + self._root,
                url.removesuffix(root),
                f' with bucket="{root.split("/")[3]}"' if "/buckets/" in root else "",
            )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the bucket's connections.

        Calls in progress end with `UnavailableError` or `UnknownOutcomeError`, and
        later calls raise `RuntimeError`.
        """
        await self._connection.runtime.close()

    def stream(self, name: str) -> AsyncStream:
        """Return the client of a stream, which need not exist yet.

        Pass the name as it is, without percent-encoding.
        """
        return AsyncStream(self._connection, self._appender, self._root, name)

    def stream_at(self, url: str) -> AsyncStream:
        """Return a stream of this server by its URL, signed URL or path."""
        connection = self._connection
        path, _, query = url.removeprefix(connection.server).partition("?")
        if not path.startswith("/"):
            raise ValueError(f"the stream is not on {connection.server}")
        if tokens := parse_qs(query).get("token"):
            connection = replace(connection, token=tokens[0])
        return AsyncStream(connection, self._appender, *locate(path))

    def streams(
        self, prefix: str = "", *, deleted: bool = False, attrs: bool = False
    ) -> AsyncSteps[dict[str, Any]]:
        """Yield a dict for each stream whose name begins with `prefix`, in name order.

        The call sends one request for each page. With `deleted`, it lists the deleted
        or expired streams that forks still read. The main keys are below, and
        docs/openapi.yaml has the others.

        - `stream_id` is the name to pass to `stream`, and `content_type` is the type.
        - `status` is `Open` or `Closed`, or `deleted` with the option `deleted`.
        - `next_offset` is the offset of the tail.
        - `size` is the number of retained bytes that are not inherited from a source.
        - `created_at_ms` and `last_write_at_ms` are Unix times in milliseconds. In a
          stream with a TTL, a read also moves `last_write_at_ms`.
        - `attrs` has the stream's attributes, or `{}`. It is present with the option
          `attrs`, if you may read the stream.

        After an error or a cancellation, the iterator continues where it was, like that
        of `AsyncStream.read`.
        """
        query = {"prefix": prefix} | ({"deleted": "true"} if deleted else {})
        if attrs:
            query["attrs"] = "true"
        entries: deque[dict[str, Any]] = deque()
        more = True

        async def step() -> dict[str, Any] | None:
            nonlocal more
            while more and not entries:
                request = self._connection.build("GET", self._listing, query=query)
                page = (
                    await self._connection.request(request, has_fields("streams"))
                ).json()
                if more := page["has_more"]:
                    query["after"] = page["next_cursor"]
                entries.extend(page["streams"])
            return entries.popleft() if entries else None

        return AsyncSteps(step)
