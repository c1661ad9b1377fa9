"""The bodies of requests and responses, in pieces that show a transfer's progress."""

import socket
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from typing import Any

import httpx

PIECE_BYTES = 64 * 1024

# Builds for old C libraries, such as conda-forge's, lack the name of Linux's option.
NOTSENT_LOWAT = getattr(
    socket, "TCP_NOTSENT_LOWAT", 25 if sys.platform == "linux" else 0
)


class Upload(httpx.SyncByteStream, httpx.AsyncByteStream):
    """A body in pieces, because httpx's write timeout covers a whole piece.

    check runs before each piece, and may raise to break off the request.
    """

    def __init__(self, body: bytes, check: Callable[[], None] = lambda: None) -> None:
        self._body, self._check = body, check

    def __iter__(self) -> Iterator[bytes]:
        for start in range(0, len(self._body), PIECE_BYTES):
            self._check()
            yield self._body[start : start + PIECE_BYTES]

    async def __aiter__(self) -> AsyncIterator[bytes]:
        for piece in self:
            yield piece


def limit_unsent(event: str, info: dict[str, Any]) -> None:
    """Keep a new connection's kernel buffer short. This is a trace hook of httpcore.

    While megabytes drain from that buffer, an upload would look like silence.
    """
    if NOTSENT_LOWAT and event.endswith(".connect_tcp.complete"):
        with suppress(AttributeError, OSError):  # a custom backend may have no socket
            info["return_value"].get_extra_info("socket").setsockopt(
                socket.IPPROTO_TCP, NOTSENT_LOWAT, 2 * PIECE_BYTES
            )


class Download(httpx.SyncByteStream, httpx.AsyncByteStream):
    """Records what has arrived of one response, also if its body is cut."""

    def __init__(self) -> None:
        self.headers = httpx.Headers()  # empty unless the status is a success
        self.size = 0  # before decompression
        self.seconds = 0.0  # from the headers to the last byte

    def watch(self, response: httpx.Response) -> None:
        if response.is_success:
            self.headers, self._began = response.headers, time.monotonic()
            self._stream: Any = response.stream
            response.stream = self

    def _count(self, piece: bytes) -> bytes:
        self.size += len(piece)
        self.seconds = time.monotonic() - self._began
        return piece

    def __iter__(self) -> Iterator[bytes]:
        return map(self._count, self._stream)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for piece in self._stream:
            yield self._count(piece)

    def close(self) -> None:
        self._stream.close()

    async def aclose(self) -> None:
        await self._stream.aclose()
