"""The classes for synchronous code. They have no rules, and call those for asyncio."""

import functools
from collections.abc import Callable, Mapping
from typing import Any, Concatenate, Self

import httpx

from ._arguments import check_target
from ._bucket import AsyncBucket
from ._job import Job
from ._json import Default
from ._runtime import Blocking, finish
from ._steps import Steps
from ._stream import AsyncStream
from ._urls import BUILT_IN
from ._worker import AsyncWorker
from ._writer import AsyncWriter


def _method[**P, T, R](
    method: Callable[Concatenate[Any, P], T], convert: Callable[[T], R]
) -> Callable[Concatenate[Any, P], R]:
    """Return a method that calls that of self._async, and converts its result."""

    @functools.wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return convert(method(self._async, *args, **kwargs))

    return call


class Writer:
    """The synchronous form of `AsyncWriter`. A thread sends the appends."""

    def __init__(self, writer: AsyncWriter) -> None:
        self._async = writer

    def __enter__(self) -> Self:
        finish(self._async.__aenter__())
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        finish(self._async.__aexit__(kind))

    add = _method(AsyncWriter.add, finish)
    flush = _method(AsyncWriter.flush, finish)


class Stream:
    """The synchronous form of `AsyncStream`. Threads may share it."""

    def __init__(self, stream: AsyncStream) -> None:
        self._async, self.name, self.url = stream, stream.name, stream.url

    create = _method(AsyncStream.create, finish)
    append = _method(AsyncStream.append, finish)
    append_bytes = _method(AsyncStream.append_bytes, finish)
    writer = _method(AsyncStream.writer, Writer)
    close = _method(AsyncStream.close, finish)
    delete = _method(AsyncStream.delete, finish)
    read = _method(AsyncStream.read, Steps)
    last = _method(AsyncStream.last, finish)
    head = _method(AsyncStream.head, finish)
    attrs = _method(AsyncStream.attrs, finish)
    set_attrs = _method(AsyncStream.set_attrs, finish)

    def fork(
        self,
        target: Stream,
        *,
        offset: str | None = None,
        record: int | None = None,
        attrs: Mapping[str, object] | None = None,
        ttl_seconds: float | None = None,
    ) -> Stream:
        """Create the target as a fork of this stream, as AsyncStream.fork does."""
        check_target(target, Stream)
        finish(
            self._async.fork(
                target._async,
                offset=offset,
                record=record,
                attrs=attrs,
                ttl_seconds=ttl_seconds,
            )
        )
        return target


class Bucket:
    """The synchronous form of `AsyncBucket`, which describes the arguments.

    Threads may share it. Use it in a `with` statement, or call `close` at the end.
    """

    def __init__(
        self,
        server: str,
        *,
        bucket: str = BUILT_IN,
        token: str | None = None,
        retry_for: float = 60,
        on_retry: Callable[[Exception], object] | None = None,
        http: httpx.Client | None = None,
        json_default: Default | None = None,
    ) -> None:
        self._async = AsyncBucket.__new__(AsyncBucket)  # with another runtime
        runtime = Blocking(http, server)
        self._async._open(
            runtime, server, bucket, token, retry_for, on_retry, json_default
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    close = _method(AsyncBucket.aclose, finish)
    stream = _method(AsyncBucket.stream, Stream)
    stream_at = _method(AsyncBucket.stream_at, Stream)
    streams = _method(AsyncBucket.streams, Steps)


class Worker:
    """A worker for synchronous code, with the options and behaviour of `AsyncWorker`.

    Each job runs in a thread. Each call of an `async def` handler has its own event
    loop, so calls cannot share an asynchronous client. To share one, use `AsyncWorker`.
    """

    def __init__(
        self,
        bucket: Bucket,
        name: str,
        pattern: str,
        handler: Callable[[Any, Job], object],
        lanes: int = AsyncWorker.lanes,
        lease: float = AsyncWorker.lease,
        *,
        cancel_on_delete: bool = AsyncWorker.cancel_on_delete,
        wake_events: bool = AsyncWorker.wake_events,
        wake_stream: str | None = None,
    ) -> None:
        self._async = AsyncWorker(
            bucket._async,
            name,
            pattern,
            handler,
            lanes,
            lease,
            cancel_on_delete=cancel_on_delete,
            wake_events=wake_events,
            wake_stream=wake_stream,
        )

    run = _method(AsyncWorker.run, finish)

    def stop(self, grace: float = 20) -> None:
        """Start no more jobs, and cancel the running ones after `grace` seconds.

        Jobs that finish in time are acknowledged. The others do not count as attempts,
        and `run` releases the lease and returns without waiting for them. A server
        that does not respond delays that by up to half a lease.
        """
        self._async.stop(grace)
