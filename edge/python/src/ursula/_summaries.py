"""The time and the summary of a Claude transcript, cached in its attributes.

docs/internals/formats/sessions.md specifies the cache.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Self

from claude_agent_sdk import SessionKey, SessionSummaryEntry, fold_session_summary

from ._errors import UrsulaError
from ._json import encode
from ._stream import AsyncStream

MAX_SUMMARY_BYTES = 8192
START = "-1"


def metadata_of(attrs: Mapping[str, Any]) -> dict[str, Any]:
    metadata = attrs.get("metadata")
    return metadata if isinstance(metadata, dict) else {}


def entries_of(messages: list[Any]) -> list[Any]:
    entries = (m.get("entry") for m in messages if isinstance(m, dict))
    return [entry for entry in entries if isinstance(entry, dict)]


@dataclass(frozen=True)
class Cache:
    """What is known about the messages before an offset."""

    offset: str
    time: int
    data: dict[str, Any] | None
    """The framework's summary, or None if the attributes lack it."""

    @classmethod
    def empty(cls) -> Self:
        return cls(START, 0, {})

    @classmethod
    def of(cls, attrs: Mapping[str, Any]) -> Self:
        match metadata_of(attrs):
            case {"offset": str(offset), "time": int(time), **rest}:
                return cls(offset, time, _data_of(rest.get("summary")))
        return cls.empty()

    def extended(self, key: SessionKey, messages: list[Any], offset: str) -> Cache:
        """Return the cache for offset. The messages lie between the two offsets."""
        times = (m.get("time") for m in messages if isinstance(m, dict))
        time = max([self.time, *(t for t in times if isinstance(t, int))])
        if self.data is None:
            return Cache(offset, time, None)
        before = SessionSummaryEntry(
            session_id=key["session_id"], mtime=time, data=self.data
        )
        after = fold_session_summary(before, key, entries_of(messages))
        return Cache(offset, time, after["data"])

    async def advanced(self, stream: AsyncStream, key: SessionKey) -> Cache:
        """Return the cache for the tail. The read renews the stream's TTL."""
        cache = self
        try:
            async for batch in stream.read(self.offset):
                cache = cache.extended(key, batch.messages, batch.offset)
        except UrsulaError as error:
            if self.offset == START or error.status not in (400, 410):
                raise
            # The offset is trimmed, or belongs to an earlier stream of this name.
            return await Cache.empty().advanced(stream, key)
        return cache

    async def store(self, stream: AsyncStream, attrs: Mapping[str, Any]) -> None:
        """Replace the cache in attrs, which the stream had before the read."""
        summary = {"sdk": "python", "data": self.data}
        if self.data is not None and len(encode(summary)) <= MAX_SUMMARY_BYTES:
            try:
                return await self._put(stream, attrs, summary)
            except UrsulaError as error:
                if error.code != "invalid-attributes":  # others may take the room
                    raise
        await self._put(stream, attrs, None)

    async def _put(
        self, stream: AsyncStream, attrs: Mapping[str, Any], summary: object
    ) -> None:
        cache = {"offset": self.offset, "time": self.time, "summary": summary}
        changed = {**attrs, "metadata": metadata_of(attrs) | cache}
        if changed != attrs:
            await stream.set_attrs(changed)


def _data_of(summary: object) -> dict[str, Any] | None:
    match summary:
        case {"sdk": "python", "data": dict(data)}:
            return data
        case {"sdk": "typescript", "data": dict(data)}:
            return {re.sub("([A-Z])", r"_\1", k).lower(): v for k, v in data.items()}
    return None
