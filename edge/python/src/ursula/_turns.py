"""Runs calls one at a time, in the order of their arrival."""

import asyncio
import threading
from collections import deque
from collections.abc import AsyncIterator, Hashable
from concurrent.futures import Future
from contextlib import asynccontextmanager


class Turns:
    """A lock for each key. Unlike asyncio.Lock, it serves several event loops."""

    def __init__(self) -> None:
        self._lock = threading.Lock()  # never held during a wait
        self._queues: dict[Hashable, deque[Future[None]]] = {}  # the holder first

    @asynccontextmanager
    async def take(self, key: Hashable) -> AsyncIterator[None]:
        turn: Future[None] = Future()
        with self._lock:
            queue = self._queues.setdefault(key, deque())
            queue.append(turn)
            waits = len(queue) > 1
        try:
            if waits:
                await asyncio.wrap_future(turn)
            yield
        finally:
            with self._lock:
                held = queue[0] is turn
                queue.remove(turn)
                if not queue:
                    del self._queues[key]
                # A cancelled successor passes the turn on when it gets here.
                elif held and queue[0].set_running_or_notify_cancel():
                    queue[0].set_result(None)
