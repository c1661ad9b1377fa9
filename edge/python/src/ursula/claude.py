"""A session store for the Claude Agent SDK. It needs the extra "claude"."""

import json
import re
from collections.abc import AsyncIterator
from typing import Any

from claude_agent_sdk import (
    SessionKey,
    SessionListSubkeysKey,
    SessionStoreEntry,
    SessionStoreListEntry,
    SessionSummaryEntry,
)
from claude_agent_sdk import SessionStore as _Protocol

from ._bucket import AsyncBucket
from ._connection import log
from ._errors import FAILURES, UnavailableError, UrsulaError, describe
from ._renewals import Renewals
from ._responses import Head
from ._stream import AsyncStream
from ._summaries import START, Cache, entries_of, metadata_of
from ._transcripts import (
    Appended,
    Appends,
    check_bucket,
    check_store,
    check_text,
    check_ttl,
    head_of,
    is_missing,
    segment,
    text_of,
    utf16,
    warn_of_trim,
)

__all__ = ["SessionStore"]

_MAX_ID_UNITS = 1024


class SessionStore(_Protocol):
    """A session store for the Claude Agent SDK. Pass it as `session_store`.

    Each transcript is a JSON stream below `prefix`. Tasks may share the store.

    If an append keeps failing, the framework drops its entries, and only emits a
    `MirrorErrorMessage`. docs/use/session-stores.md shows the check and the repair.

    With `ttl_seconds`, a new session expires after that many seconds without use. An
    append or a load renews all its transcripts, at most once in a quarter of the TTL.
    An existing session keeps its TTL, also for new subagents. If that differs, the
    store logs one warning for all such sessions.
    """

    def __init__(
        self,
        bucket: AsyncBucket,
        *,
        prefix: str = "claude",
        ttl_seconds: float | None = None,
    ) -> None:
        check_store(bucket, prefix, ttl_seconds)
        self._bucket, self._prefix = bucket, prefix
        self._ttl_seconds = ttl_seconds
        self._appends, self._renewals = Appends(ttl_seconds), Renewals()

    def stream(self, key: SessionKey) -> AsyncStream:
        """Return the stream of a transcript. Each message has an entry as "entry"."""
        subpath = key.get("subpath")
        if subpath is None:
            name = self._sessions(key["project_key"]) + segment(key["session_id"])
        else:
            name = self._subpaths(key) + segment(subpath)
        return self._bucket.stream(name)

    async def append(self, key: SessionKey, entries: list[SessionStoreEntry]) -> None:
        """Store entries atomically.

        After a failure, if the next append to the transcript has the same entries, it
        counts as a retry, and the entries are stored once.
        """
        attrs = _creation_attrs(key)
        if not all(isinstance(entry, dict) for entry in entries):
            raise TypeError("an entry is a dict")
        if not entries:
            return
        stream, fields = self.stream(key), [{"entry": entry} for entry in entries]
        async with self._appends.call(stream, self._subpaths(key)):
            options: dict[str, object] = {"attrs": attrs}
            if key.get("subpath") is None:
                main, appended = await self._appends.append(stream, fields, options)
                await _refresh(stream, key, main.offset if main else START, appended)
            else:
                main = await head_of(self.stream(_main_key(key)))
                if main:
                    options["ttl_seconds"] = main.ttl_seconds
                await self._appends.append(stream, fields, options)
            check_ttl(main, self._bucket, self._prefix, self._ttl_seconds)
            await self._renew(key, main)

    async def load(self, key: SessionKey) -> list[SessionStoreEntry] | None:
        """Return the entries, or None. A later entry replaces one with its uuid."""
        entries: dict[str | int, SessionStoreEntry] = {}
        try:
            async for batch in self.stream(key).read():
                for entry in entries_of(batch.messages):
                    uuid = entry.get("uuid")
                    named = uuid and isinstance(uuid, str)
                    entries[uuid if named else len(entries)] = entry
        except UrsulaError as error:
            if not is_missing(error):
                raise
            await check_bucket(self._bucket, self.stream(key))
            return None
        if (head := await head_of(self.stream(key))) and head.first_record:
            warn_of_trim(self.stream(key)._path)
        is_main = key.get("subpath") is None
        main = head if is_main else await head_of(self.stream(_main_key(key)))
        check_ttl(main, self._bucket, self._prefix, self._ttl_seconds)
        await self._renew(key, main)
        return list(entries.values()) or None

    async def list_sessions(self, project_key: str) -> list[SessionStoreListEntry]:
        """Return each session with the time of its last append, by the writer's clock."""
        return [
            {"session_id": session_id, "mtime": cache.time}
            async for session_id, cache in self._caches(project_key, summaries=False)
        ]

    async def list_session_summaries(
        self, project_key: str
    ) -> list[SessionSummaryEntry]:
        """Return the summaries, which the listing has in the streams' attributes.

        A summary above 8 KiB takes a read of its transcript, which renews the TTL.
        """
        return [
            {"session_id": session_id, "mtime": cache.time, "data": cache.data or {}}
            async for session_id, cache in self._caches(project_key, summaries=True)
        ]

    async def list_subkeys(self, key: SessionListSubkeysKey) -> list[str]:
        """Return the subpaths of a session."""
        return [subpath async for subpath, _ in self._below(self._subpaths(key))]

    async def delete(self, key: SessionKey) -> None:
        """Delete a transcript, and with a main transcript those of its subpaths."""
        attrs = _creation_attrs(key)
        stream, subpaths = self.stream(key), self._subpaths(key)
        async with self._appends.call(stream, subpaths):
            if key.get("subpath") is None:
                async for listed in self._bucket.streams(subpaths):
                    below = self._bucket.stream(listed["stream_id"])
                    await below.delete(missing_ok=True)
                    self._appends.forget(below)
            # The main transcript goes last, so a failure leaves the session listed.
            if await stream.delete(missing_ok=True):
                return
            # Only a creation tells a missing stream from one the token may not see.
            try:
                await stream.create(attrs=attrs, ttl_seconds=self._ttl_seconds)
            except UrsulaError as error:
                if error.status != 409:
                    raise
            await stream.delete(missing_ok=True)

    async def _renew(self, key: SessionKey, main_head: Head | None) -> None:
        """Renew the session's other transcripts, with reads that return no data."""
        # Release 0.9 gave a new subpath the store's TTL instead of the session's.
        stored = main_head.ttl_seconds if main_head else None
        ttls = [ttl for ttl in (stored, self._ttl_seconds) if ttl is not None]
        if not ttls:
            return
        main = self._sessions(key["project_key"]) + segment(key["session_id"])

        async def renew() -> None:
            below = self._bucket.streams(self._subpaths(key))
            names = [main, *[listed["stream_id"] async for listed in below]]
            for name in names:
                try:
                    if name != self.stream(key).name:
                        await anext(self._bucket.stream(name).read("now"))
                except UrsulaError as error:
                    if not is_missing(error):
                        raise

        await self._renewals.run(main, min(ttls), renew)

    def _sessions(self, project_key: str) -> str:
        return f"{self._prefix}/{segment(project_key)}/main/"

    def _subpaths(self, key: SessionListSubkeysKey) -> str:
        project, session = segment(key["project_key"]), segment(key["session_id"])
        return f"{self._prefix}/{project}/sub/{session}/"

    async def _below(self, prefix: str) -> AsyncIterator[tuple[str, dict[str, Any]]]:
        """Yield the ID and the listing's entry of each readable transcript with data."""
        async for listed in self._bucket.streams(prefix, attrs=True):
            if "attrs" not in listed or not listed["size"]:
                continue
            name = listed["stream_id"].removeprefix(prefix)
            text = metadata_of(listed["attrs"]).get("id") if "~~" in name else None
            if not isinstance(text, str):
                text = text_of(name)
            if text is not None and segment(text) == name:
                yield text, listed

    async def _caches(
        self, project_key: str, *, summaries: bool
    ) -> AsyncIterator[tuple[str, Cache]]:
        async for session_id, listed in self._below(self._sessions(project_key)):
            cache = Cache.of(listed["attrs"])
            if summaries and cache.data is None:
                cache = Cache.empty()
            if cache.offset != listed["next_offset"]:
                key = SessionKey(project_key=project_key, session_id=session_id)
                stream = self.stream(key)
                try:
                    cache = await cache.advanced(stream, key)
                except UrsulaError as error:
                    if not is_missing(error):
                        raise
                    continue
                try:
                    await cache.store(stream, listed["attrs"])
                except (*FAILURES, UnavailableError) as error:  # it may only read
                    log.debug("%s is not repaired: %s", stream.name, describe(error))
            yield session_id, cache


def _main_key(key: SessionKey) -> SessionKey:
    return {"project_key": key["project_key"], "session_id": key["session_id"]}


def _creation_attrs(key: SessionKey) -> dict[str, object] | None:
    """Return what a listing needs besides the name. Refuse a key that it would miss."""
    subpath = key.get("subpath")
    check_text("session_id", key["session_id"])
    if subpath is not None:
        check_text("subpath", subpath)
    if subpath == "":
        raise ValueError("a subpath is not empty: omit it for the main transcript")
    last = subpath or key["session_id"]
    if max(len(utf16(key["session_id"])), len(utf16(last))) > 2 * _MAX_ID_UNITS:
        raise ValueError(
            f"a session ID or subpath has at most {_MAX_ID_UNITS} UTF-16 code units"
        )
    if text_of(segment(last)) is not None:
        return None
    if re.search("[\ud800-\udfff]", last):
        raise ValueError("a long session ID or subpath cannot have a lone surrogate")
    return {"metadata": {"id": last}}


async def _refresh(
    stream: AsyncStream, key: SessionKey, start: str, appended: Appended
) -> None:
    """Never fail the append, which the framework would then store again."""
    try:
        attrs = await stream.attrs()
        cache = Cache.of(attrs)
        if cache.offset == start and appended.body and appended.offset:
            cache = cache.extended(key, json.loads(appended.body), appended.offset)
        else:
            cache = await cache.advanced(stream, key)
        await cache.store(stream, attrs)
    except Exception as error:  # noqa: BLE001
        log.warning(
            "the next listing has to read %s for its summary: %s",
            stream.name,
            describe(error),
        )
