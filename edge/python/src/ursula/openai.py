"""A session for the OpenAI Agents SDK. It needs the extra "openai"."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from agents import SessionSettings, TResponseInputItem
from agents.memory import SessionABC
from agents.memory.session_settings import (
    coerce_session_settings,
    resolve_session_limit,
)

from ._bucket import AsyncBucket
from ._connection import log
from ._items import ALL, Version, erase, read_history
from ._replacement import Replacement
from ._stream import AsyncStream
from ._transcripts import (
    Appends,
    Conflicts,
    Fields,
    check_bucket,
    check_store,
    check_text,
    check_ttl,
    head_of,
    segment,
)

# These two names are private in the framework, so any version may lack them.
try:
    from agents.memory.session import _CompactionSnapshot
except ImportError:
    _CompactionSnapshot = None  # type: ignore[assignment, misc]
_take_history_window = getattr(SessionABC, "_take_history_window", None)

__all__ = ["Session"]

_last_read: ContextVar[tuple[str, Version]] = ContextVar("ursula.openai.last_read")
"""The URL and the version of the history that the current task has read last."""


class Session:
    """A session for the OpenAI Agents SDK, stored in one JSON stream below `prefix`.

    Several tasks and processes may use the same session. With `ttl_seconds`, a new
    session expires after that many seconds without use. An existing session keeps its
    TTL. If that differs, `add_items` logs one warning for all such sessions.

    Under `OpenAIResponsesCompactionSession`, one append replaces the history, unless
    another writer has changed it since the framework read it. A manual compaction below
    `EncryptedSession` does not read it first. The replaced items are erased. If a
    subclass overrides `get_items`, `add_items`, `pop_item` or `clear_session`, the
    framework calls `clear_session` and `add_items` instead, which is not atomic.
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
        check_text("session_id", session_id)
        self.session_id = session_id
        self.session_settings = coerce_session_settings(session_settings or {})
        self.stream = bucket.stream(f"{prefix}/items/{segment(session_id)}")
        self._bucket, self._prefix, self._ttl_seconds = bucket, prefix, ttl_seconds
        self._appends = Appends(ttl_seconds)

    async def get_items(self, limit: int | None = None) -> list[TResponseInputItem]:
        """Return the last limit items, or all, the oldest first. Below 1, return none."""
        limit = resolve_session_limit(limit, self.session_settings)
        window = _take_history_window(self) if _take_history_window else None
        if window is not None:  # the runner then removes tool outputs without a call
            window.limit = limit
        if limit is not None and limit <= 0:
            return []
        history = await read_history(self.stream, limit or ALL)
        if not history.next_record:
            await check_bucket(self._bucket, self.stream)
        _last_read.set((self.stream.url, history.version))
        return [item.value for item in history.items]

    async def add_items(self, items: list[TResponseInputItem]) -> None:
        """Store items atomically.

        After a failure, if the next call on this object has the same items, it counts
        as a retry, and the items are stored once.
        """
        if fields := [{"item": item} for item in items]:
            async with self._appends.call(self.stream):
                head, _ = await self._appends.append(self.stream, fields)
            check_ttl(head, self._bucket, self._prefix, self._ttl_seconds)

    async def pop_item(self) -> TResponseInputItem | None:
        """Remove and return the last item.

        It stays stored until clear_session or a compaction. No two callers get the same
        item. After an UnknownOutcomeError, get_items shows whether it is removed.
        """
        return await self._pop_item_with_validation()

    async def clear_session(self) -> None:
        """Remove all items, and delete their data. This needs the permission `delete`.

        The stream stays, or is created: only a write tells a missing session from
        one that the token may not see. After a failure or a cancellation, data may
        still be stored, so call it again. A full bucket refuses the call, which
        appends a message: use `stream.delete()` there.
        """
        async with self._appends.call(self.stream):
            self._appends.forget(self.stream)
            before, _ = await self._appends.append(self.stream, [{"drop": 0}])
            await erase(self.stream, self._bucket._root, before)

    async def fork(self, session_id: str) -> Session:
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
        items = (await read_history(self.stream)).items
        # A source that the token may not see looks empty, so always write.
        fields: Fields = [{"item": item.value} for item in items] or [{"drop": 0}]
        conflicts, appends = Conflicts(), Appends(self._ttl_seconds)
        while True:
            head = await head_of(fork.stream)
            identity = head.identity if head else None
            present = await read_history(fork.stream, 1)
            count = present.next_record
            if present.items:
                raise ValueError(f"the session {session_id!r} already has items")
            if await appends.append_at(count, identity, fork.stream, fields):
                return fork
            await conflicts.pause(count, identity)

    # The framework finds the members below by their names, as on its own stores.

    _preserves_history_on_append = True
    _windowed_get_items = get_items
    _validatable_pop = pop_item

    async def _pop_item_with_validation(
        self, validate: Callable[[TResponseInputItem], None] | None = None
    ) -> TResponseInputItem | None:
        """Keep the item if validate raises, as it does for a wrong encryption key."""
        conflicts = Conflicts()
        async with self._appends.call(self.stream):
            while True:
                self._appends.forget(self.stream)
                head = await head_of(self.stream)
                history = await read_history(self.stream, 2)
                count = history.next_record
                if not count:
                    await check_bucket(self._bucket, self.stream)
                if not history.items:
                    return None
                if not head:  # it was created between the two requests
                    await conflicts.pause(0)
                    continue
                popped: TResponseInputItem = history.items[-1].value
                if validate:
                    validate(popped)
                # Readers jump straight to the item that is then the last.
                drop = history.items[0].record + 1 if len(history.items) == 2 else 0
                if await self._appends.append_at(
                    count, head.identity, self.stream, [{"drop": drop}]
                ):
                    return popped
                await conflicts.pause(count, head.identity)

    async def _get_compaction_snapshot(
        self,
        limit: int,
        *,
        prune_prefix: Callable[[TResponseInputItem], bool] | None = None,
    ) -> _CompactionSnapshot | None:
        """Return the last items for an automatic compaction, which may replace them."""
        if _CompactionSnapshot is None or _overrides_methods(self):
            return None
        history = await read_history(self.stream, limit + 1)
        complete = len(history.items) <= limit
        items = history.items if complete else history.items[1:]

        async def replace_suffix(start: int, output: list[TResponseInputItem]) -> bool:
            if start >= len(items):
                return False
            record = 0 if complete and start == 0 else items[start].record
            change = Replacement(history.version, output, record, prune_prefix)
            return await change.apply(self.stream, self._bucket._root, self._appends)

        values = [item.value for item in items]
        return _CompactionSnapshot(values, complete, replace_suffix)

    async def _atomic_replace_items(self, items: list[TResponseInputItem]) -> bool:
        """Replace the history that the framework has just read, in a manual compaction.

        After False, the framework clears the session. So a replacement that another
        writer has prevented returns True too.
        """
        if _overrides_methods(self):
            return False
        url, version = _last_read.get(("", None))
        if url != self.stream.url:  # a framework that replaces without reading
            version = (await read_history(self.stream, 1)).version
        change = Replacement(version, items)
        if not await change.apply(self.stream, self._bucket._root, self._appends):
            log.warning(
                "%s is not compacted, because another writer has changed it",
                self.stream.name,
            )
        return True


def _overrides_methods(session: Session) -> bool:
    """A replacement would bypass an override, which may transform or index items."""
    for name in "get_items", "add_items", "pop_item", "clear_session":
        function = getattr(getattr(session, name), "__func__", None)
        if function is not getattr(Session, name):
            return True
    return False
