"""Iterators that outlive an exception.

A generator that has raised reports its end from then on, which would pass for the end
of the stream or the listing.
"""

import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import TypeVar

from ._runtime import finish

T = TypeVar("T")


class AsyncSteps(AsyncIterator[T]):
    """Yields what step returns, until that is None. A step that raises skips nothing."""

    def __init__(self, step: Callable[[], Awaitable[T | None]]) -> None:
        self._step, self._busy, self._closed = step, threading.Lock(), False

    async def __anext__(self) -> T:
        if not self._busy.acquire(blocking=False):
            raise RuntimeError("another task or thread is waiting for this iterator")
        try:
            if self._closed or (item := await self._step()) is None:
                raise StopAsyncIteration
            return item
        finally:
            self._busy.release()

    async def aclose(self) -> None:
        self._closed = True


class Steps(Iterator[T]):
    """Is AsyncSteps for synchronous code."""

    def __init__(self, steps: AsyncSteps[T]) -> None:
        self._async = steps

    def __next__(self) -> T:
        try:
            return finish(anext(self._async))
        except StopAsyncIteration:
            raise StopIteration from None

    def close(self) -> None:
        finish(self._async.aclose())
