"""The items of an OpenAI session: which of its messages count, and their erasure.

docs/internals/formats/sessions.md specifies both.
"""

from dataclasses import dataclass
from typing import Any

from ._errors import UrsulaError
from ._json import JSON
from ._responses import Head
from ._stream import AsyncStream
from ._transcripts import head_of, is_missing, read_range, warn_of_trim
from ._urls import stream_path

ALL = 2**53 - 1

Version = tuple[int, object] | None
"""The record number and the append ID of a history's last item, or None without items.

An item is removed only with all later ones, so equal versions mean equal histories.
"""


@dataclass(frozen=True)
class Item:
    record: int
    append_id: object
    value: Any


@dataclass(frozen=True)
class History:
    """The last items of a session at one moment."""

    items: list[Item]
    """The oldest comes first."""
    next_record: int
    """The number of messages in the stream, which is 0 if it is missing."""

    @property
    def version(self) -> Version:
        if not self.items:
            return None
        return self.items[-1].record, self.items[-1].append_id


async def read_history(stream: AsyncStream, limit: int = ALL) -> History:
    """Return the last limit items."""
    first = 0
    while True:
        try:
            return await _read_backwards(stream, min(limit, ALL), first)
        except UrsulaError as error:
            if is_missing(error):
                return History([], 0)
            if error.status != 410:
                raise
            # A clear, a replacement or the bucket's retention has trimmed the stream.
            head = await head_of(stream)
            if head and (head.first_record or 0) <= first:
                raise
            first = (head.first_record or 0) if head else 0


async def _read_backwards(stream: AsyncStream, limit: int, first: int) -> History:
    """Read in growing windows, at most to the record first."""
    batch = await stream.last(limit)
    start, messages, window = batch.first_record or 0, batch.messages, limit
    if len(messages) < limit:
        first = start
    count = end = start + len(messages)  # messages from end on are read or dropped
    items: list[Item] = []
    while True:
        while end > start and len(items) < limit:
            end -= 1
            match messages[end - start]:
                case {"item": value, **stamp} if value is not None:
                    items.append(Item(end, stamp.get("append"), value))
                case {"drop": int(record)}:
                    end = min(end, record)
        if len(items) < limit and 0 < end <= first:  # a clear leaves a drop to 0
            warn_of_trim(stream._path)
        if len(items) == limit or end <= first:
            return History(items[::-1], count)
        window *= 2
        start = max(end - window, first)
        messages = await read_range(stream, start, end)
        end = start + len(messages)


async def erase(stream: AsyncStream, root: str, before: Head | None) -> None:
    """Delete the messages that the stream had in the state before.

    The caller has appended a drop to 0 directly after them.
    """
    if before is None or not before.next_record:
        return
    # A later stream of this name refuses the offset.
    for step, body in ("snapshot", b"[]"), ("retention", None):
        path = stream_path(f"{root}/__ds/{step}", stream.name)
        request = stream._connection.build(
            "PUT", path, {"Content-Type": JSON}, {"offset": before.offset}, body
        )
        try:
            await stream._connection.request(request, lambda r: r.status_code == 204)
        except UrsulaError as error:
            if step == "snapshot" and error.status in (409, 410):
                continue  # another writer has published a later one
            head = await head_of(stream)
            if not head:  # deleted or hidden, so the erasure is not confirmed
                raise
            if head.identity != before.identity:
                return
            if (head.first_record or 0) < before.next_record:
                raise
