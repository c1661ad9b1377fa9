"""The two ways to wait: in an event loop, or by blocking the thread.

All other modules are coroutines that wait only through a Runtime. With Blocking they
never suspend, so finish runs them without an event loop.
"""

import asyncio
import os
import socket
import threading
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import closing, suppress
from types import FunctionType, MethodType
from typing import Any, Protocol, cast
from weakref import WeakSet

import httpx

from ._clients import Clients
from ._pools import GivenPool, OwnPool
from ._transfers import Download, limit_unsent

_TRANSFERS = (
    "send_request_headers",
    "send_request_body",
    "receive_response_headers",
    "receive_response_body",
)


def _streaming(http: httpx.Client | httpx.AsyncClient) -> dict[str, Any]:
    """Return the option of send that streams the body, if send is that of httpx.

    A wrapper may use the body, drop a response unclosed, or lack the option. It may be
    set on a subclass, on the instance or on httpx's class. Decorators copy __module__,
    and proxies imitate __class__, so neither identifies httpx's function.
    """
    send: object = http.send
    function = send.__func__ if type(send) is MethodType else None
    if type(function) is not FunctionType:
        return {}
    package, _, _ = function.__globals__.get("__name__", "").partition(".")
    return {"stream": True} if package == "httpx" else {}


class Event(Protocol):
    def set(self) -> None: ...
    def clear(self) -> None: ...

    async def wait(self, seconds: float | None = None) -> None:
        """Return when the event is set, or after so many seconds."""


class Task(Protocol):
    def cancel(self) -> None: ...

    async def join(self, seconds: float | None = None) -> bool:
        """Wait for at most so many seconds, and report whether it has ended."""


class Runtime(Protocol):
    interrupts: bool
    """Whether cancelling a task also ends the application's code in it."""

    @property
    def pool(self) -> OwnPool[Any] | GivenPool[Any]: ...

    @property
    def closed(self) -> bool: ...

    async def send(
        self, request: httpx.Request, download: Download, **options: Any
    ) -> httpx.Response:
        """Return the whole response, so that no connection outlives the call."""

    async def sleep(self, seconds: float) -> None: ...
    async def close(self) -> None: ...
    def event(self) -> Event: ...
    def spawn(self, work: Coroutine[Any, Any, None]) -> Task: ...

    async def complete(self, result: object) -> object:
        """Await what a function of the application has returned, if possible."""


class Asyncio:
    interrupts = True

    def __init__(self, http: httpx.AsyncClient | None, server: str) -> None:
        self._clients = Clients(http, httpx.AsyncClient, server)
        self._tasks: set[asyncio.Task[Any]] = set()  # the loop has weak references

    @property
    def pool(self) -> OwnPool[httpx.AsyncClient] | GivenPool[httpx.AsyncClient]:
        return self._clients.get(asyncio.get_running_loop())

    @property
    def closed(self) -> bool:
        return self._clients.closed

    async def send(
        self, request: httpx.Request, download: Download, **options: Any
    ) -> httpx.Response:
        """Send in a task of its own, which is cancelled only during a transfer.

        While httpx opens, takes or closes a connection, it can lose a cancellation, or
        the connection. Its trace tells what it does.
        """
        transferring = abandoned = False

        async def trace(event: str, info: dict[str, Any]) -> None:
            nonlocal transferring
            limit_unsent(event, info)
            step, state = event.split(".")[-2:]
            transferring = state == "started" and step in _TRANSFERS
            if transferring and abandoned:
                raise asyncio.CancelledError

        request.extensions["trace"] = trace
        task = self._start(self._exchange(request, download, options))
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError:
            abandoned = True
            if transferring:
                task.cancel()
            task.add_done_callback(lambda _: task.cancelled() or task.exception())
            raise
        return task.result()

    async def _exchange(
        self, request: httpx.Request, download: Download, options: dict[str, Any]
    ) -> httpx.Response:
        pool = self.pool
        for idle in pool.expired():
            await idle.aclose()
        with pool.client(request) as http:
            response = await http.send(request, **_streaming(http), **options)
            try:
                download.watch(response)
                await response.aread()
            finally:
                await response.aclose()
            return response

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def close(self) -> None:
        for http in self._clients.close(asyncio.get_running_loop()):
            await http.aclose()

    def event(self) -> Event:
        return _LoopEvent()

    def spawn(self, work: Coroutine[Any, Any, None]) -> Task:
        return _LoopTask(self._start(work))

    def _start[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def complete(self, result: object) -> object:
        return await result if isinstance(result, Awaitable) else result


class _LoopEvent:
    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self) -> None:
        self._event.set()

    def clear(self) -> None:
        self._event.clear()

    async def wait(self, seconds: float | None = None) -> None:
        try:
            async with asyncio.timeout(seconds):
                await self._event.wait()
        except TimeoutError:
            pass


class _LoopTask:
    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task

    def cancel(self) -> None:
        self._task.cancel()

    async def join(self, seconds: float | None = None) -> bool:
        await asyncio.wait([self._task], timeout=seconds)
        return self._task.done()


class Blocking:
    """Its tasks are threads. A cancelled one ends before its next request."""

    interrupts = False

    def __init__(self, http: httpx.Client | None, server: str) -> None:
        self._clients, self._owns = Clients(http, httpx.Client, server), http is None
        self._sockets: dict[int, _Sockets] = {}  # by process

    @property
    def pool(self) -> OwnPool[httpx.Client] | GivenPool[httpx.Client]:
        return self._clients.get()

    @property
    def closed(self) -> bool:
        return self._clients.closed

    async def send(
        self, request: httpx.Request, download: Download, **options: Any
    ) -> httpx.Response:
        await self.sleep(0)
        request.extensions["trace"] = self._trace
        pool = self.pool
        for idle in pool.expired():
            idle.close()
        with (
            pool.client(request) as http,
            closing(http.send(request, **_streaming(http), **options)) as response,
        ):
            download.watch(response)
            response.read()
            return response

    def _trace(self, event: str, info: dict[str, Any]) -> None:
        limit_unsent(event, info)
        if self._owns:
            self._own_sockets().trace(event, info)

    def _own_sockets(self) -> _Sockets:
        return self._sockets.setdefault(os.getpid(), _Sockets())

    async def sleep(self, seconds: float) -> None:
        thread = threading.current_thread()
        cancelled = thread.cancelled if isinstance(thread, _Thread) else None
        if (cancelled or threading.Event()).wait(seconds):
            raise asyncio.CancelledError

    async def close(self) -> None:
        clients = self._clients.close()
        self._own_sockets().shut_down()
        for http in clients:
            http.close()

    def event(self) -> Event:
        return _ThreadEvent()

    def spawn(self, work: Coroutine[Any, Any, None]) -> Task:
        return _ThreadTask(work)

    async def complete(self, result: object) -> object:
        return asyncio.run(result) if isinstance(result, Coroutine) else result


class _Sockets:
    """Wakes the threads that wait for responses, which closing a socket does not."""

    def __init__(self) -> None:
        self._lock, self._ended = threading.Lock(), False
        self._open: WeakSet[socket.socket] = WeakSet()

    def trace(self, event: str, info: dict[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            with self._lock:
                self._open.add(info["return_value"].get_extra_info("socket"))
            if self._ended:
                self.shut_down()

    def shut_down(self) -> None:
        with self._lock:
            self._ended = True
            for each in self._open:
                # The method of an SSLSocket would let another thread send plain text.
                with suppress(OSError):
                    socket.socket.shutdown(each, socket.SHUT_RDWR)


class _ThreadEvent:
    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        self._event.set()

    def clear(self) -> None:
        self._event.clear()

    async def wait(self, seconds: float | None = None) -> None:
        self._event.wait(seconds)


class _Thread(threading.Thread):
    def __init__(self, target: Callable[[], None]) -> None:
        super().__init__(target=target, daemon=True)
        self.cancelled = threading.Event()


class _ThreadTask:
    def __init__(self, work: Coroutine[Any, Any, None]) -> None:
        self._thread = _Thread(lambda: finish(work))
        self._thread.start()

    def cancel(self) -> None:
        self._thread.cancelled.set()

    async def join(self, seconds: float | None = None) -> bool:
        self._thread.join(seconds)
        return not self._thread.is_alive()


def finish[T](work: Awaitable[T]) -> T:
    """Run a coroutine whose runtime is Blocking."""
    try:
        next(work.__await__())
    except StopIteration as stop:
        return cast(T, stop.value)
    raise RuntimeError("a blocking call has waited for an event loop")
