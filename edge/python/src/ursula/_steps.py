"""Iterators that outlive an exception.

A generator that has raised reports its end from then on, which would pass for the end
of the stream or the listing.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from typing import Any, Generic, TypeVar

from ._runtime import finish

T = TypeVar("T")
Step = Callable[[], Coroutine[Any, Any, T]]

LINGER_SECONDS = 5
"""How long a step goes on while nobody waits for it."""


class _Lingering(Generic[T]):
    """Runs a step in a task, which the next call takes over from a cancelled one.

    Otherwise each heartbeat of the caller would restart the request and its timeouts.
    """

    def __init__(self, step: Step[T]) -> None:
        self._step = step
        self._task: asyncio.Task[T] | None = None
        self._timer: asyncio.TimerHandle | None = None

    async def run(self) -> T:
        loop = asyncio.get_running_loop()
        if self._timer:
            self._timer.cancel()
        if self._task and self._task.get_loop() is not loop:
            self.abandon()
        if not self._task or self._task.cancelled():
            self._task = loop.create_task(self._step())
            self._task.add_done_callback(lambda t: t.cancelled() or t.exception())
        task, self._task = self._task, None
        try:
            if not task.done():
                await asyncio.wait([task])
        except asyncio.CancelledError:
            self._task = task
            self._timer = loop.call_later(LINGER_SECONDS, self.abandon)
            raise
        return task.result()

    def abandon(self) -> None:
        """Cancel a step that nobody waits for. A finished one keeps its result."""
        if self._task and not self._task.done():
            if not self._task.get_loop().is_closed():
                self._task.cancel()
            self._task = None


class AsyncSteps(AsyncIterator[T]):
    """Yields what step returns, until that is None. A step that raises skips nothing."""

    def __init__(self, step: Step[T | None]) -> None:
        self._step, self._busy, self._closed = step, threading.Lock(), False
        self._lingering = _Lingering(step)

    async def __anext__(self) -> T:
        return await self._next(self._lingering.run)

    async def _next(self, step: Step[T | None]) -> T:
        if not self._busy.acquire(blocking=False):
            raise RuntimeError("another task or thread is waiting for this iterator")
        try:
            if self._closed or (item := await step()) is None:
                raise StopAsyncIteration
            return item
        finally:
            self._busy.release()

    async def aclose(self) -> None:
        self._closed = True
        self._lingering.abandon()


class Steps(Iterator[T]):
    """Is AsyncSteps for synchronous code."""

    def __init__(self, steps: AsyncSteps[T]) -> None:
        self._async = steps

    def __next__(self) -> T:
        try:
            return finish(self._async._next(self._async._step))
        except StopAsyncIteration:
            raise StopIteration from None

    def close(self) -> None:
        finish(self._async.aclose())
