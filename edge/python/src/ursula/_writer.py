"""Gathers small messages, such as a model's tokens, into few appends."""

import math
import os
import threading
import time
import weakref
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Self

from ._connection import log
from ._errors import UrsulaError, describe
from ._json import Default, array, encode
from ._runtime import Runtime, Task

Append = Callable[[bytes], Awaitable[object]]

MAX_WAITING = 256 * 1024
"""With so many bytes waiting, they are sent at once, and add waits for room."""

EXIT_SECONDS = 3
"""How long SystemExit waits for the remaining messages."""


@dataclass
class _Counts:
    """A writer's messages. The counts outlive the writer, to report what it drops."""

    url: str
    added: int = 0
    stored: int = 0
    cause: str = "the writer's block has not ended"

    def warn_of_drop(self, process: int) -> None:
        if self.stored < self.added and process == os.getpid():
            log.warning(
                "up to %d messages are not stored in %s: %s",
                self.added - self.stored,
                self.url,
                self.cause,
            )


class AsyncWriter:
    """Gathers small messages, such as a model's tokens, into few appends.

    Get one from `AsyncStream.writer`, and use it in a `with` statement. It stores the
    messages in order, each once. The end of the block stores the remaining messages,
    even after an exception, but not after a cancellation. Whatever fails, the stream
    has a prefix of the messages.

    - `append`, `close` and `fork` do not wait for a writer's messages. Call them after
      the block, or after `flush`.
    - The logger `ursula` warns whenever messages are dropped: after a failure, a
      cancellation or Ctrl-C, and when the program exits while a daemon thread is in the
      block.
    - `sys.exit` in the block stores the waiting messages, for at most 3 s, and keeps
      the exit status. With asyncio, an exit from another task or a signal handler is a
      cancellation, so leave the block first.
    - Closing a generator, for example when its consumer leaves the loop, cancels a
      writer inside it and drops the waiting messages. Flush before you yield the last
      one.
    - The writer first asks for the stream's identity, and fails with status 412 if
      another stream takes the name later. Without the permission `read` it cannot ask,
      and writes to whichever stream has the name.
    - If a restore loses the writer's messages, its next append raises a 409 or
      `UnknownOutcomeError`, so that the stream has no gap. The writer can miss the loss
      if it was idle for a minute, or if other calls of its bucket append to that
      stream.
    - After Ctrl-C, a synchronous writer waits for its request in progress, so that no
      later append can overtake it. If the server is silent, the writer warns, and waits
      for the timeout or a second Ctrl-C.
    """

    def __init__(
        self,
        runtime: Runtime,
        bind: Callable[[], Awaitable[Append]],
        interval: float,
        url: str = "the stream",
        default: Default | None = None,
    ) -> None:
        if not 0 <= interval < math.inf:
            raise ValueError("interval is a number of seconds from 0 on")
        self._runtime, self._bind, self._interval = runtime, bind, interval
        self._default = default
        self._task: Task | None = None
        self._lock = threading.Lock()  # for the fields below; never held during a wait
        self._changed = runtime.event()  # replaced after each use
        self._waiting: list[bytes] = []
        self._size = 0
        self._counts = _Counts(url)
        self._urgent = 0  # the messages up to this count do not wait for the interval
        self._ended = False
        self._process: int | None = None  # which has the task
        self._failure: BaseException | None = None

    async def __aenter__(self) -> Self:
        if self._task:
            raise RuntimeError("a writer is used only once")
        self._process = os.getpid()
        # This runs once: at the block's end, or else when the interpreter exits.
        self._report = weakref.finalize(self, self._counts.warn_of_drop, self._process)
        self._task = self._runtime.spawn(self._run())
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        assert self._task
        if self._process != os.getpid():
            return  # the parent stores the rest
        try:
            with self._lock:
                self._ended = True
            if kind is None or issubclass(kind, Exception):
                await self.flush()
        except BaseException as error:
            kind = type(error)
            raise
        finally:
            # GeneratorExit gets no flush. It may come from the garbage collector or at
            # the interpreter's exit, where a flush could wait forever.
            exiting = kind is not None and issubclass(kind, SystemExit)
            try:
                if exiting:
                    with suppress(Exception):  # the exit status must stay
                        await self._flush(EXIT_SECONDS)
            finally:
                await self._stop(self._task, kind, exiting)

    async def _stop(
        self, task: Task, kind: type[BaseException] | None, exiting: bool
    ) -> None:
        if isinstance(self._failure, Exception):
            self._counts.cause = describe(self._failure)
        elif kind is GeneratorExit:
            self._counts.cause = "a generator was closed inside the writer's block"
        elif kind:
            self._counts.cause = f"{kind.__name__} has ended the writer's block"
        self._fail(RuntimeError("the writer has ended"))
        task.cancel()
        self._report()
        # A thread's request cannot be cancelled, and a later append could pass it.
        if not await task.join(1) and not exiting:
            log.warning("the writer waits for the response to its last request")
            await task.join()

    async def add(self, message: object) -> None:
        """Queue a message. If an earlier append has failed, raise its error."""
        self._check_process()
        data = encode(message, self._default)
        while True:
            with self._lock:
                if self._failure:
                    raise self._failure
                if self._ended or not self._task:
                    raise RuntimeError("a writer is used inside a with statement")
                if self._size < MAX_WAITING:
                    self._waiting.append(data)
                    self._size += len(data)
                    self._counts.added += 1
                    if len(self._waiting) == 1 or self._size >= MAX_WAITING:
                        self._notify()
                    return
                changed = self._changed
            await changed.wait()

    async def flush(self) -> None:
        """Return when the messages that were added so far are stored."""
        self._check_process()
        await self._flush(math.inf)

    async def _flush(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        with self._lock:
            count = self._urgent = self._counts.added
            self._notify()
        while (left := deadline - time.monotonic()) > 0:
            with self._lock:
                if self._counts.stored >= count:
                    return
                if self._failure:
                    raise self._failure
                changed = self._changed
            await changed.wait(left if left < math.inf else None)

    def _check_process(self) -> None:
        if self._process not in (None, os.getpid()):
            raise RuntimeError("the writer belongs to another process: open a new one")

    async def _run(self) -> None:
        due = -math.inf
        try:
            append = await self._bind()
            while batch := await self._take(due):
                due = time.monotonic() + self._interval
                await self._store(append, batch)
        except BaseException as error:  # noqa: BLE001 - add and flush raise it
            self._fail(error)

    async def _take(self, due: float) -> list[bytes]:
        """Wait for the next batch. It is empty if the writer has ended."""
        while True:
            with self._lock:
                if self._failure:
                    return []
                left = due - time.monotonic() if self._waiting else None
                hurry = self._urgent > self._counts.stored or self._size >= MAX_WAITING
                if left is not None and (left <= 0 or hurry):
                    # The first token does not wait for the upload of others.
                    count = len(self._waiting) if self._counts.stored else 1
                    batch, self._waiting = self._waiting[:count], self._waiting[count:]
                    self._size -= sum(map(len, batch))
                    self._notify()
                    return batch
                changed = self._changed
            await changed.wait(left)

    async def _store(self, append: Append, batch: list[bytes]) -> None:
        """Divide a batch that is refused for its content, to store what precedes that."""
        try:
            await append(array(batch))
        except UrsulaError as error:
            content = error.status == 413 or error.code == "json-too-deep"
            if len(batch) == 1 or not content:
                raise
            await self._store(append, batch[: len(batch) // 2])
            await self._store(append, batch[len(batch) // 2 :])
        else:
            with self._lock:
                self._counts.stored += len(batch)
                self._notify()

    def _fail(self, error: BaseException) -> None:
        with self._lock:
            self._failure = self._failure or error
            self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = self._runtime.event()
