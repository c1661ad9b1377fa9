"""Iterators that outlive an exception.

A generator that has raised reports its end from then on, which would pass for the end
of the stream or the listing.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import suppress
from functools import partial
from typing import Any

from ._runtime import finish

type Step[T] = Callable[[], Coroutine[Any, Any, T]]

LINGER_SECONDS = 5
"""How long a step goes on while nobody waits for it."""


class _Lingering[T]:
    """Runs a step in a task, which the next call takes over from a cancelled one.

    Otherwise each heartbeat of the caller would restart the request and its timeouts.
    The step ends with the caller's task, but only once: an iterator that is used after
    that may have a new task for each heartbeat.
    """

    def __init__(self, step: Step[T]) -> None:
        self._step = step
        self._task: asyncio.Task[T] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._caller: asyncio.Task[Any] | None = None
        self._outlives_callers = False

    async def run(self, caller: asyncio.Task[Any] | None) -> T | None:
        """Return the result of the step, or None if it is abandoned meanwhile."""
        loop = asyncio.get_running_loop()
        self._stop_watching()
        if self._task and self._task.get_loop() is not loop:
            self.abandon()
        if not self._task or self._task.cancelled():
            self._task = loop.create_task(self._step())
            self._task.add_done_callback(lambda t: t.cancelled() or t.exception())
        task = self._task
        try:
            if not task.done():
                await asyncio.wait([task])
        except asyncio.CancelledError:
            self._timer = loop.call_later(LINGER_SECONDS, self.abandon)
            if caller and not self._outlives_callers:
                self._caller = caller
                caller.add_done_callback(self._caller_ended)
            raise
        if self._task is not task:
            return None
        self._task = None
        return task.result()

    def _caller_ended(self, caller: asyncio.Task[Any]) -> None:
        if caller is self._caller:  # or another has taken over meanwhile
            self._outlives_callers = True
            self.abandon()

    def _stop_watching(self) -> None:
        if self._timer:
            self._timer.cancel()
        if self._caller:
            self._caller.remove_done_callback(self._caller_ended)
        self._timer = self._caller = None

    def abandon(self) -> None:
        """Cancel the step. A finished one keeps its result."""
        self._stop_watching()
        if self._task and not self._task.done():
            if not self._task.get_loop().is_closed():
                self._task.cancel()
            self._task = None


class AsyncSteps[T](AsyncIterator[T]):
    """Yields what step returns, until that is None. A step that raises skips nothing."""

    def __init__(self, step: Step[T | None]) -> None:
        self._step, self._busy, self._closed = step, threading.Lock(), False
        self._lingering = _Lingering(step)

    def __anext__(self) -> Coroutine[Any, Any, T]:
        # The caller may run the coroutine in a task of its own.
        caller = None
        with suppress(RuntimeError):  # no loop is running
            caller = asyncio.current_task()
        return self._next(partial(self._lingering.run, caller))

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


class Steps[T](Iterator[T]):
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
