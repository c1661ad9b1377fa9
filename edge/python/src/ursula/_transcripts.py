"""What the session stores share: the names of their streams, and their appends.

docs/internals/formats/sessions.md specifies both.
"""

import asyncio
import hashlib
import random
import re
import secrets
import threading
import time
from collections.abc import AsyncIterator, Hashable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from ._bucket import AsyncBucket
from ._connection import log
from ._errors import UrsulaError
from ._json import encode
from ._reader import read_proof, read_request
from ._responses import Batch, Head
from ._stream import AsyncStream
from ._turns import Turns

MAX_PREFIX_BYTES = 128
MAX_SEGMENT = 255
MAX_FAILURES = 1000

Fields = Sequence[Mapping[str, object]]
"""The fields of each message of an append, without its ID and time."""


def check_store(bucket: AsyncBucket, prefix: str, ttl_seconds: float | None) -> None:
    if not isinstance(bucket, AsyncBucket):
        raise TypeError(f"bucket is an AsyncBucket, not {type(bucket).__name__}")
    check_text("prefix", prefix)
    if len(prefix.encode()) > MAX_PREFIX_BYTES:
        raise ValueError(f"a prefix has at most {MAX_PREFIX_BYTES} bytes")
    bucket.stream(prefix)  # refuses an invalid name
    if ttl_seconds is not None and not (ttl_seconds >= 1 and ttl_seconds % 1 == 0):
        raise ValueError("ttl_seconds is a positive whole number, or None")


def check_text(name: str, value: object) -> None:
    if not isinstance(value, str):
        raise TypeError(f"{name} is a str, not {type(value).__name__}")


def utf16(text: str) -> bytes:
    return text.encode("utf-16-be", "surrogatepass")


def segment(text: str) -> str:
    """Return a segment of a stream's name that no other text has.

    Other characters than letters, digits, _ and - become ~ and a UTF-16 code unit, so
    "a/b" is "a~002fb". The empty text is "~". A result that would be too long is
    shortened, and ends with its hash.
    """
    check_text("a session ID, project key or subpath", text)
    escaped = re.sub(r"[^A-Za-z0-9_-]+", _escape, text)
    if len(escaped) > MAX_SEGMENT:
        return f"{escaped[:128]}~~{hashlib.sha256(escaped.encode()).hexdigest()}"
    return escaped or "~"


def text_of(name: str) -> str | None:
    """Invert segment. The result is None for a shortened or foreign name."""
    text = "" if name == "~" else re.sub(r"(~[0-9a-f]{4})+", _unescape, name)
    return text if segment(text) == name else None


def _escape(run: re.Match[str]) -> str:
    return "~" + utf16(run[0]).hex("~", 2)


def _unescape(run: re.Match[str]) -> str:
    units = bytes.fromhex(run[0].replace("~", ""))
    return units.decode("utf-16-be", "surrogatepass")


def is_missing(error: UrsulaError) -> bool:
    """Report whether a request failed because its stream does not exist.

    The status alone does not tell: a read of trimmed data gets 410 too, with another
    code. A response to HEAD has no body, so its code is empty.
    """
    codes = "stream-not-found", "stream-gone", ""
    return error.status in (404, 410) and error.code in codes


async def head_of(stream: AsyncStream) -> Head | None:
    """Return the state of a stream, or None if the stream does not exist."""
    try:
        return await stream.head()
    except UrsulaError as error:
        if not is_missing(error):
            raise
        return None


@lru_cache(maxsize=1000)
def warn_of_trim(path: str) -> None:
    """Warn once for each stream, because a request often has a new store."""
    log.warning(
        "%s: retention or a trim has deleted the beginning of the session."
        " Use ttl_seconds instead of the bucket's keep_bytes or keep_days",
        path,
    )


def check_ttl(
    head: Head | None, bucket: AsyncBucket, prefix: str, ttl_seconds: float | None
) -> None:
    """Warn if an existing session has another TTL than its store."""
    if head and head.ttl_seconds != ttl_seconds:
        _warn_of_ttl(bucket.stream(prefix)._path, head.ttl_seconds, ttl_seconds)


@lru_cache(maxsize=1000)
def _warn_of_ttl(prefix: str, stored: int | None, wanted: float | None) -> None:
    """Warn once for all sessions of a prefix, because a change affects them all."""
    log.warning(
        "a session below %s keeps its ttl_seconds=%s, although the store has"
        " ttl_seconds=%s. A TTL is set when the session is created, by the store or by"
        " the bucket's default",
        prefix,
        stored,
        wanted,
    )


async def check_bucket(bucket: AsyncBucket, stream: AsyncStream) -> None:
    """Raise if the bucket is missing, which a listing reports but a read does not."""
    try:
        await anext(bucket.streams(stream.name), None)
    except UrsulaError as error:
        if error.code == "bucket-not-found":
            raise


async def read_range(stream: AsyncStream, start: int, end: int) -> list[Any]:
    """Return the messages from start to end-1, or to the tail if that is earlier."""
    connection, path = stream._connection, stream._path
    messages: list[Any] = []
    while start + len(messages) < end:
        record = start + len(messages)
        query = {"record": record, "max_records": end - record}
        request = read_request(connection, path, query)
        page = Batch.of(await connection.request(request, read_proof(path, query)))
        messages += page.messages
        if page.up_to_date:
            break
    return messages


class Conflicts:
    """The refusals of one call's conditional appends."""

    def __init__(self) -> None:
        self._number = 0
        self._last: tuple[str | None, int] | None = None

    async def pause(self, count: int, identity: str | None = None) -> None:
        """Wait after a refusal, so that the writers do not collide again.

        count and identity are the refused condition. If another writer was the cause,
        the next attempt sees a new count or identity. So the same condition twice
        means that this client cannot see the tail, and pause raises.
        """
        condition = identity, count
        if condition == self._last:
            detail = (
                "reads miss the stream's tail: does the token have the permission read?"
            )
            raise UrsulaError(412, "", detail)
        self._last = condition
        self._number += 1
        await asyncio.sleep(random.uniform(0, 0.002 * min(self._number, 50)))


@dataclass(frozen=True)
class Appended:
    """The JSON array of an append, and the offset after it. A repeat may know neither."""

    body: bytes | None = None
    offset: str | None = None


@dataclass(frozen=True)
class _Attempt:
    """An append that the server may or may not have stored."""

    id: str  # the field "append" of its messages
    digest: bytes  # the hash of its fields
    record: int  # the number of its first message, if it was stored


class Appends:
    """Appends on the condition of a record count, and recognizes repeated calls.

    A framework calls its store again after an error, although the server may have
    stored the first append. For example:

    1. A stream has 7 messages. An append with the ID "a1" times out, and stays noted.
    2. The framework repeats the call. Its equal content marks it as a repeat.
    3. If message 7 now has the ID "a1", the repeat succeeds without writing.
    4. Otherwise the repeat appends, again as "a1". Should the first attempt still
       arrive, the stream no longer has 7 messages, and refuses it.
    """

    def __init__(self, ttl_seconds: float | None) -> None:
        self._ttl_seconds = ttl_seconds
        self._turns = Turns()
        self._lock = threading.Lock()  # for changes of _failed
        self._failed: dict[str, _Attempt] = {}  # by the stream's name, oldest first

    @asynccontextmanager
    async def call(
        self, stream: AsyncStream, session: Hashable = None
    ) -> AsyncIterator[None]:
        """Enclose a call that writes. The calls of a session run in their order.

        An append counts as failed until the block ends without an exception.
        """
        async with self._turns.take(session):
            yield
            self.forget(stream)

    async def append(
        self,
        stream: AsyncStream,
        fields: Fields,
        options: Mapping[str, object] | None = None,
    ) -> tuple[Head | None, Appended]:
        """Append at the tail, whose state is returned too.

        options has the attrs of a new stream, and its ttl_seconds if that differs.
        """
        conflicts = Conflicts()
        while True:
            head = await head_of(stream)
            count = (head.next_record or 0) if head else 0
            identity = head.identity if head else None
            appended = await self.append_at(count, identity, stream, fields, options)
            if appended:
                return head, appended
            await conflicts.pause(count, identity)

    async def append_at(
        self,
        count: int,
        identity: str | None,
        stream: AsyncStream,
        fields: Fields,
        options: Mapping[str, object] | None = None,
    ) -> Appended | None:
        """Append if the stream has this identity and count messages, or return None."""
        digest = hashlib.sha256(encode(fields, stream._default)).digest()
        earlier = self._failed_attempt(stream, digest)
        if earlier and earlier.record < count:
            stored = await _is_stored(earlier, stream)
            if stored:
                return Appended()
        append_id = earlier.id if earlier else secrets.token_hex(8)
        self._note(stream, _Attempt(append_id, digest, count))

        stamp = {"append": append_id, "time": time.time_ns() // 1_000_000}
        body = encode([{**stamp, **message} for message in fields], stream._default)
        create = {"ttl_seconds": self._ttl_seconds, **(options or {})}
        try:
            offset = await stream._append(
                body,
                record_match=count,
                identity=identity,
                create=False if identity else create,
            )
        except UrsulaError as error:
            # The attempt stays noted: its predecessor may have won the race.
            deleted_meanwhile = bool(count or identity) and is_missing(error)
            if error.status == 412 or deleted_meanwhile:
                return None
            raise
        return Appended(body, offset)

    def _failed_attempt(self, stream: AsyncStream, digest: bytes) -> _Attempt | None:
        """Return the stream's last append, if that has failed and had this content."""
        failed = self._failed.get(stream.name)
        return failed if failed and failed.digest == digest else None

    def _note(self, stream: AsyncStream, attempt: _Attempt) -> None:
        """Count an attempt as failed, until forget is called."""
        self.forget(stream)  # so that the new entry is the last
        with self._lock:
            self._failed[stream.name] = attempt
            if len(self._failed) > MAX_FAILURES:
                oldest = next(iter(self._failed))
                del self._failed[oldest]

    def forget(self, stream: AsyncStream) -> None:
        """Make the next append to the stream a new one, whatever its content."""
        with self._lock:
            self._failed.pop(stream.name, None)


async def _is_stored(attempt: _Attempt, stream: AsyncStream) -> bool:
    """Report whether the stream has the attempt's first message."""
    try:
        messages = await read_range(stream, attempt.record, attempt.record + 1)
    except UrsulaError as error:
        if error.status not in (404, 410):  # deleted or trimmed since
            raise
        return False
    return any(isinstance(m, dict) and m.get("append") == attempt.id for m in messages)
