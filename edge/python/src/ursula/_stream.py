"""The requests about one stream."""

from collections.abc import Mapping
from functools import partial
from typing import Any

import httpx

from ._appender import Appender
from ._arguments import (
    Data,
    check_target,
    checked_attrs,
    creation_headers,
    creation_options,
    to_bytes,
    whole,
)
from ._connection import Connection, Retries, has_fields, has_offset
from ._errors import FAILURES, UrsulaError, is_lasting, may_be_applied
from ._json import JSON, array, encode
from ._reader import MAX_BYTES, Query, Reader, read_last, read_proof, read_request
from ._responses import Batch, Head
from ._steps import AsyncSteps
from ._urls import stream_path
from ._writer import Append, AsyncWriter

_NO_IDENTITY = "__ds-no-stream"
"""Matches no stream, so a DELETE with it only shows whether there is one."""


class AsyncStream:
    """The client of one stream, for asyncio. Tasks may share it.

    Get one from `AsyncBucket.stream` or `AsyncBucket.stream_at`.
    """

    def __init__(
        self, connection: Connection, appender: Appender, root: str, name: str
    ) -> None:
        self._connection, self._appender = connection, appender
        self._path = stream_path(root, name)
        self._default = connection.json_default
        self._attrs_path = stream_path(f"{root}/__ds/attrs", name)
        self.name, self.url = name, connection.server + self._path

    async def create(
        self,
        *,
        content_type: str = JSON,
        attrs: Mapping[str, object] | None = None,
        ttl_seconds: float | None = None,
    ) -> None:
        """Create the stream, by default for JSON messages.

        Repeating the call succeeds while the stream is open and has these options.
        Otherwise, for example after `close` or `set_attrs`, it raises an `UrsulaError`
        with status 409. `ttl_seconds=0` makes the stream expire at once, and logs a
        warning.
        """
        headers = creation_headers(self.name, self._default, attrs, ttl_seconds)
        await self._put(headers | {"Content-Type": content_type})

    async def append(
        self,
        *messages: object,
        close: bool = False,
        record_match: int | None = None,
        create: bool | Mapping[str, Any] = False,
    ) -> str:
        """Append JSON messages exactly once, and return the offset after them.

        - `close` closes the stream after these messages.
        - `record_match` makes the append conditional: the stream must have exactly this
          many messages before it. Such an append is safe to repeat after
          `UnknownOutcomeError`.
        - `create` creates the stream if it is missing, even after a deletion. Pass
          True, or a dict with the `attrs` and `ttl_seconds` of a new stream. An
          existing stream keeps its own. With a `record_match` above 0, a missing stream
          is not created, and the call fails with status 404.

        A cancelled append is stored once or not at all. If the bucket's appends to a
        stream do not overlap, a cancelled one cannot be stored after a later one that
        begins within a minute.

        Like `close` and `set_attrs`, the call acts on whichever stream has this name,
        even if that has replaced an earlier one.
        """
        if not messages:
            raise ValueError("an append has at least one message")
        body = array(encode(message, self._default) for message in messages)
        return await self._append(body, JSON, close, record_match, create=create)

    async def append_bytes(
        self,
        data: Data,
        content_type: str,
        *,
        close: bool = False,
        create: bool | Mapping[str, Any] = False,
    ) -> str:
        """Append data exactly once, and return the offset after it.

        `data` may be bytes, text, a buffer, a file or an iterable. Text is stored as
        UTF-8, and a file or an iterable is first read into memory. `close` and `create`
        work as in `append`, and a new stream gets the `content_type`.
        """
        if not data:
            raise ValueError("an append has at least one byte")
        return await self._append(
            await to_bytes(data), content_type, close, create=create
        )

    def writer(self, *, interval: float = 0.1) -> AsyncWriter:
        """Return a writer, which gathers small messages into few appends.

        It sends an append at most every `interval` seconds. See `AsyncWriter`.
        """
        return AsyncWriter(
            self._connection.runtime, self._bind, interval, self.url, self._default
        )

    async def _bind(self) -> Append:
        """Return an append that fails if the stream is replaced, or loses earlier ones."""
        return partial(self._append, identity=await self._identity(), series=set())

    async def _identity(self) -> str | None:
        try:
            return (await self.head()).identity
        except UrsulaError:
            return None  # a write needs no permission to read, and gets its own refusal

    async def close(self) -> None:
        """Close the stream, so that it accepts no more appends and live reads end."""
        request = self._connection.build("POST", self._path, {"Stream-Closed": "true"})
        await self._connection.request(request, _is_done)

    async def delete(self, *, missing_ok: bool = False) -> bool:
        """Delete the stream, and return whether it existed.

        If the stream is missing or hidden from you, the call fails with status 404,
        unless one of its earlier attempts may have deleted the stream. With
        `missing_ok`, it returns False instead. If a response is lost, the result is
        whether the stream existed when the call began.

        The call first asks for the stream's identity, so that a retry cannot delete a
        newer stream of the same name. Without the permission `read` it cannot do so,
        and may delete whichever stream has the name.
        """
        # Only a DELETE without an identity cancels a pending fork, as delete() does.
        return await self._delete(missing_ok, _NO_IDENTITY if missing_ok else None)

    async def _delete(self, missing_ok: bool, if_missing: str | None) -> bool:
        """if_missing is the identity to match if HEAD shows no stream."""
        retries = Retries(self._connection, self._connection.retry_for)
        try:
            identity, existed = (await self.head()).identity, True
        except UrsulaError as error:  # deleting needs no permission to read
            existed = error.status not in (404, 410)
            identity = None if existed else if_missing
        # A repeated or delayed request must spare a later stream of this name.
        headers = {"Stream-Identity-Match": identity}
        request = self._connection.build("DELETE", self._path, headers)
        uncertain = False  # an earlier attempt may have deleted it
        while True:
            try:
                await retries.attempt(request, _is_done)
                return True
            except FAILURES as error:
                if if_missing and not existed and _is_other(error):
                    return await self._delete(missing_ok, None)  # it is hidden or new
                if (uncertain or missing_ok) and _is_missing(error):
                    return uncertain and existed
                if is_lasting(error):
                    raise
                uncertain = uncertain or may_be_applied(error)
                if not await retries.pause(error):
                    raise retries.exhausted(error) from error

    def read(
        self,
        offset: str | None = None,
        *,
        record: int | None = None,
        live: bool = False,
        max_bytes: int | None = None,
    ) -> AsyncSteps[Batch]:
        """Yield the stream's data in batches, from the start up to the tail.

        - `offset` begins the read after an earlier batch or append.
        - `record` begins it at a message's number. Each batch then has `first_record`.
        - `live` keeps following the stream until it is closed, and retries without a
          limit.
        - `max_bytes` limits a batch to this many bytes, or to one larger message. With
          `record`, the first batch then has one message. By default, a batch has
          everything up to the tail, or up to the server's `--page-bytes`.

        If a response breaks off, the batch is read in smaller pages, and each page
        renews `retry_for`. A relay must therefore forward the parameters `max_bytes`
        and `max_records`. If it refuses or drops them, or if one message is larger than
        the link carries, the read raises `UnavailableError`, and a live read keeps
        retrying. A response that a proxy has damaged is retried too: one that cuts off
        a JSON message, or has neither data nor the `Stream-` header that says why.

        After an error or a cancellation, the iterator continues where it was. For
        example, you can send heartbeats between calls of
        `asyncio.wait_for(anext(batches), 15)`, while the request, its timeout and its
        retries continue. The request ends with the task that called `anext`, at
        `batches.aclose()`, or after 5 s without a reader. If other tasks continue the
        iterator of a cancelled task, the request ends only at `aclose()`, or after 5 s
        without a reader.

        `aclose()` also ends the loop of a task that is waiting. The `close()` of a
        synchronous iterator does not wake a waiting thread; close the bucket for that.
        """
        if offset is not None and record is not None:
            raise ValueError("a read begins at an offset or at a record, not at both")
        max_bytes = whole(max_bytes)
        if max_bytes is not None and not (
            type(max_bytes) is int and 1 <= max_bytes <= MAX_BYTES
        ):
            raise ValueError("max_bytes is a whole number from 1 to 2**53-1")
        start: Query = {"offset": "-1" if offset is None else offset}
        if record is not None:
            start = {"record": whole(record)}
        reader = Reader(self._connection, self._path, start, live, max_bytes)
        return AsyncSteps(reader.step)

    async def last(self, count: int = 1) -> Batch:
        """Return one batch with the last `count` messages of a JSON stream.

        If the stream has fewer, the batch has all of them. `first_record` is the number
        of the first one. To follow the stream, read from the batch's `offset`.
        """
        count = whole(count)
        if type(count) is not int or not 0 <= count < 2**53:
            raise ValueError("count is a whole number from 0 to 2**53-1")
        return await read_last(self._connection, self._path, count)

    async def head(self) -> Head:
        """Return the stream's tail, message numbers, digest and fork source."""
        request = self._connection.build("HEAD", self._path)
        return Head.of(await self._connection.request(request, has_offset))

    async def attrs(self) -> dict[str, Any]:
        """Return the stream's attributes: its title and metadata."""
        request = self._connection.build("GET", self._attrs_path)
        return dict((await self._connection.request(request, has_fields())).json())

    async def set_attrs(self, attrs: Mapping[str, object]) -> None:
        """Replace all attributes of the stream. It needs the permission `create`."""
        headers, body = (
            {"Content-Type": JSON},
            encode(checked_attrs(attrs), self._default),
        )
        request = self._connection.build("PUT", self._attrs_path, headers, body=body)
        await self._connection.request(request, _is_done)

    async def fork(
        self,
        target: AsyncStream,
        *,
        offset: str | None = None,
        record: int | None = None,
        attrs: Mapping[str, object] | None = None,
        ttl_seconds: float | None = None,
    ) -> AsyncStream:
        """Create `target` as a fork of this stream, and return `target`.

        The fork inherits all data, or the data before `offset`, or the messages 0 to
        `record - 1`. If the target is already a fork of this stream, a fork at the tail
        succeeds and changes nothing: the target keeps its own messages, and does not
        get the source's newer ones.
        """
        check_target(target, AsyncStream)
        if target._connection.server != self._connection.server:
            raise ValueError("a fork is on the server of its source")
        headers = creation_headers(target.name, self._default, attrs, ttl_seconds)
        if record is not None:
            if offset is not None:
                raise ValueError("a fork is at an offset or at a record, not at both")
            offset = await self._offset_of(whole(record))
        headers |= {"Stream-Forked-From": self._path, "Stream-Fork-Offset": offset}
        await target._put(headers)
        return target

    async def _offset_of(self, record: int) -> str:
        """Return the offset before a message. A read gives only that after one."""
        if record < 0:
            raise ValueError("messages are numbered from 0")
        head = await self.head()
        if record == head.first_record and head.retained_offset:
            return head.retained_offset
        query = {"record": max(record - 1, 0), "max_records": 1}
        response = await self._connection.request(
            read_request(self._connection, self._path, query),
            read_proof(self._path, query),
        )
        if (count := response.headers["Stream-Record-Next"]) != str(record):
            raise UrsulaError(400, "record-beyond-tail", f"there are {count} messages")
        return response.headers["Stream-Next-Offset"]

    async def _put(self, headers: Mapping[str, object]) -> None:
        request = self._connection.build("PUT", self._path, headers)
        await self._connection.request(request, has_offset)

    async def _append(
        self,
        body: bytes,
        content_type: str = JSON,
        close: bool = False,
        record_match: int | None = None,
        identity: str | None = None,
        series: set[str] | None = None,
        create: bool | Mapping[str, Any] = False,
    ) -> str:
        headers = {
            "Content-Type": content_type,
            "Stream-Closed": "true" if close else None,
            "Stream-Identity-Match": identity,
            "Stream-Record-Match": whole(record_match),
        }
        creation = None
        if (options := creation_options(create)) is not None:
            creation = creation_headers(self.name, self._default, **options)
            creation["Content-Type"] = content_type
        if record_match not in (None, 0):
            creation = None  # a new stream cannot meet the condition
        series = set() if series is None else series
        answer = await self._appender.append(
            self._connection, self._path, headers, body, series, creation
        )
        return answer.headers["Stream-Next-Offset"]


def _is_done(response: httpx.Response) -> bool:
    return response.status_code == 204


def _is_other(error: Exception) -> bool:
    return isinstance(error, UrsulaError) and error.code == "identity-mismatch"


def _is_missing(error: Exception) -> bool:
    codes = "stream-not-found", "stream-gone", "identity-mismatch"
    return isinstance(error, UrsulaError) and error.code in codes
