"""A session for the OpenAI Agents SDK. It needs the extra "openai"."""

from typing import Any

from agents import SessionSettings, TResponseInputItem
from agents.memory import coerce_session_settings, resolve_session_limit

from ._bucket import AsyncBucket
from ._errors import UrsulaError
from ._json import JSON
from ._stream import AsyncStream
from ._transcripts import (
    Appends,
    Conflicts,
    Fields,
    check_bucket,
    check_store,
    head_of,
    is_missing,
    read_range,
    segment,
    warn_of_trim,
)
from ._urls import stream_path

__all__ = ["Session"]

_ALL = 2**53 - 1

_Numbered = list[tuple[int, TResponseInputItem]]
"""Items with their record numbers, the newest first."""


class Session:
    """A session for the OpenAI Agents SDK, stored in one JSON stream below `prefix`.

    Several tasks and processes may use the same session. With `ttl_seconds`, a new
    session expires after that many seconds without use.
    """

    session_id: str
    session_settings: SessionSettings | None
    stream: AsyncStream
    """A message has an "item", or a "drop" that removes items from that record on."""

    def __init__(
        self,
        session_id: str,
        bucket: AsyncBucket,
        *,
        prefix: str = "openai",
        ttl_seconds: float | None = None,
        session_settings: SessionSettings | dict[str, Any] | None = None,
    ) -> None:
        check_store(bucket, prefix, ttl_seconds)
        self.session_id = session_id
        self.session_settings = coerce_session_settings(session_settings or {})
        self.stream = bucket.stream(f"{prefix}/items/{segment(session_id)}")
        self._bucket, self._prefix, self._ttl_seconds = bucket, prefix, ttl_seconds
        self._appends = Appends(ttl_seconds)

    async def get_items(self, limit: int | None = None) -> list[TResponseInputItem]:
        """Return the last limit items, or all, the oldest first."""
        limit = resolve_session_limit(limit, self.session_settings)
        if limit is not None and limit <= 0:
            return []
        items, count = await _last(self.stream, min(limit or _ALL, _ALL))
        if not count:
            await check_bucket(self._bucket, self.stream)
        return [item for _, item in reversed(items)]

    async def add_items(self, items: list[TResponseInputItem]) -> None:
        """Store items atomically.

        After a failure, if the next call on this object has the same items, it counts
        as a retry, and the items are stored once.
        """
        if fields := [{"item": item} for item in items]:
            async with self._appends.call(self.stream):
                await self._appends.append(self.stream, fields)

    async def pop_item(self) -> TResponseInputItem | None:
        """Remove and return the last item. It stays stored until clear_session.

        No two callers get the same item. After an UnknownOutcomeError, get_items
        shows whether it is removed.
        """
        conflicts = Conflicts()
        async with self._appends.call(self.stream):
            while True:
                self._appends.forget(self.stream)
                head = await head_of(self.stream)
                items, count = await _last(self.stream, 2)
                if not count:
                    await check_bucket(self._bucket, self.stream)
                if not items:
                    return None
                if not head:  # it was created between the two requests
                    await conflicts.pause(0)
                    continue
                # Readers jump straight to the item that is then the last.
                drop = items[1][0] + 1 if items[1:] else 0
                if await self._appends.append_at(
                    count, head.identity, self.stream, [{"drop": drop}]
                ):
                    return items[0][1]
                await conflicts.pause(count, head.identity)

    async def clear_session(self) -> None:
        """Remove all items, and delete their data. This needs the permission `delete`.

        The stream stays, or is created: only a write tells a missing session from
        one that the token may not see. After a failure or a cancellation, data may
        still be stored, so call it again. A full bucket refuses the call, which
        appends a message: use `stream.delete()` there.
        """
        async with self._appends.call(self.stream):
            await self._clear()

    async def fork(self, session_id: str) -> "Session":
        """Return a new session with these options, which starts with these items.

        The fork gets a copy, in one append, so each session can be cleared or can
        expire without the other. If session_id has items, it raises ValueError.
        A session that does not exist counts as empty, and so is its fork.
        """
        fork = Session(
            session_id,
            self._bucket,
            prefix=self._prefix,
            ttl_seconds=self._ttl_seconds,
            session_settings=self.session_settings,
        )
        items, _ = await _last(self.stream, _ALL)
        # A source that the token may not see looks empty, so always write.
        fields: Fields = [{"item": item} for _, item in items[::-1]] or [{"drop": 0}]
        conflicts, appends = Conflicts(), Appends(self._ttl_seconds)
        while True:
            head = await head_of(fork.stream)
            identity = head.identity if head else None
            present, count = await _last(fork.stream, 1)
            if present:
                raise ValueError(f"the session {session_id!r} already has items")
            if await appends.append_at(count, identity, fork.stream, fields):
                return fork
            await conflicts.pause(count, identity)

    async def _clear(self) -> None:
        stream = self.stream
        self._appends.forget(stream)
        before, _ = await self._appends.append(stream, [{"drop": 0}])
        if before is None or not before.next_record:
            return
        # A later stream of this name refuses the offset.
        for step, body in ("snapshot", b"[]"), ("retention", None):
            path = stream_path(f"{self._bucket._root}/__ds/{step}", stream.name)
            request = stream._connection.build(
                "PUT", path, {"Content-Type": JSON}, {"offset": before.offset}, body
            )
            try:
                await stream._connection.request(
                    request, lambda r: r.status_code == 204
                )
            except UrsulaError as error:
                if step == "snapshot" and error.status in (409, 410):
                    continue  # another clear has published a later one
                head = await head_of(stream)
                if not head:  # deleted or hidden, so the erasure is not confirmed
                    raise
                if head.identity != before.identity:
                    return
                if (head.first_record or 0) < before.next_record:
                    raise


async def _last(stream: AsyncStream, limit: int) -> tuple[_Numbered, int]:
    """Return the last items at one moment, and the number of messages then."""
    first = 0
    while True:
        try:
            return await _last_from(stream, limit, first)
        except UrsulaError as error:
            if is_missing(error):
                return [], 0
            if error.status != 410:
                raise
            # A clear or the bucket's retention has trimmed the stream.
            head = await head_of(stream)
            if head and (head.first_record or 0) <= first:
                raise
            first = (head.first_record or 0) if head else 0


async def _last_from(
    stream: AsyncStream, limit: int, first: int
) -> tuple[_Numbered, int]:
    """Read backwards in growing windows, at most to the record first."""
    batch = await stream.last(limit)
    start, messages, window = batch.first_record or 0, batch.messages, limit
    if len(messages) < limit:
        first = start
    count = end = start + len(messages)  # messages from end on are read or dropped
    items: _Numbered = []
    while True:
        while end > start and len(items) < limit:
            end -= 1
            match messages[end - start]:
                case {"item": item}:
                    items.append((end, item))
                case {"drop": int(record)}:
                    end = min(end, record)
        if len(items) < limit and 0 < end <= first:  # a clear leaves a drop to 0
            warn_of_trim(stream._path)
        if len(items) == limit or end <= first:
            return items, count
        window *= 2
        start = max(end - window, first)
        messages = await read_range(stream, start, end)
        end = start + len(messages)
