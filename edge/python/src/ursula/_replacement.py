"""Replaces items of an OpenAI session in one conditional append, as a compaction does.

docs/internals/formats/sessions.md specifies the messages.
"""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import dropwhile
from typing import Any

from ._connection import log
from ._errors import FAILURES, UnavailableError, UrsulaError, describe
from ._items import ALL, History, Version, erase, read_history
from ._responses import Head
from ._stream import AsyncStream
from ._transcripts import Appends, Conflicts, Fields, head_of


@dataclass(frozen=True)
class Replacement:
    """Puts output in place of the last items of one version of a history."""

    version: Version
    output: list[Any]
    start: int = 0
    """The record number of the first replaced item. Earlier items are kept."""
    is_expired: Callable[[Any], bool] | None = None
    """Selects kept items that are removed too, if no other item precedes them."""

    async def apply(self, stream: AsyncStream, root: str, appends: Appends) -> bool:
        """Return False, and change nothing, if the history has another version."""
        conflicts = Conflicts()
        async with appends.call(stream):
            while True:
                appends.forget(stream)
                head = await head_of(stream)
                history = await read_history(stream, ALL if self.start else 1)
                if history.version != self.version:
                    return False
                # The condition is older than the read, so it also covers the read.
                count = (head.next_record or 0) if head else 0
                identity = head.identity if head else None
                kept = self._kept(history)
                try:
                    fields = _fields(0, kept + self.output)
                    if await appends.append_at(count, identity, stream, fields):
                        await _erase_or_warn(stream, root, head)
                        return True
                except UrsulaError as error:
                    if error.status != 413 or not kept:
                        raise
                    fields = _fields(self.start, self.output)
                    if await appends.append_at(count, identity, stream, fields):
                        _warn_of_remains(stream, "the kept items exceed one request")
                        return True
                await conflicts.pause(count, identity)

    def _kept(self, history: History) -> list[Any]:
        """A trim deletes only a stream's beginning, so these items are copied."""
        values = [item.value for item in history.items if item.record < self.start]
        if self.is_expired is None:
            return values
        return list(dropwhile(self.is_expired, values))


def _fields(drop: int, values: list[Any]) -> Fields:
    return [{"drop": drop}, *({"item": value} for value in values)]


async def _erase_or_warn(stream: AsyncStream, root: str, before: Head | None) -> None:
    """Raise no failure, which the framework would take for a failed replacement."""
    try:
        await erase(stream, root, before)
    except (*FAILURES, UnavailableError) as error:
        _warn_of_remains(stream, describe(error))


def _warn_of_remains(stream: AsyncStream, cause: str) -> None:
    log.warning(
        "%s is compacted, but the replaced items are not erased: %s", stream.name, cause
    )
