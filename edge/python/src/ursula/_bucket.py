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
    """A bucket of a server. Keep it: it has the connections.

    Failures that can pass are retried for retry_for seconds, and given to on_retry.
    http is a client with your own TLS, proxy, auth or timeout. You close it yourself.
    json_default converts dates, models and the like, as default of json.dumps does.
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
        self._open(
            Asyncio(http), server, bucket, token, retry_for, on_retry, json_default
        )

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
        """Close the connections, which ends the calls in progress."""
        await self._connection.runtime.close()

    def stream(self, name: str) -> AsyncStream:
        """Return a stream, which need not exist. The name is not percent-encoded."""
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
        """Yield the entries of the listing, in the order of their stream_id.

        With deleted, they are the deleted or expired streams that forks still read.
        With attrs, the entry of each stream that you may read has its "attrs".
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
                if deleted and not page.get("deleted"):
                    raise RuntimeError("listing deleted streams needs a server of 0.8")
                if more := page["has_more"]:
                    query["after"] = page["next_cursor"]
                entries.extend(page["streams"])
            return entries.popleft() if entries else None

        return AsyncSteps(step)
