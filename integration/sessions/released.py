"""Writes or checks the sessions in the archives of released_test.go.

typescript/released-claude.test.js has the same IDs and entries.
"""

import asyncio
import os
import sys
from typing import Any

from claude_agent_sdk import SessionKey
from ursula import AsyncBucket
from ursula.claude import SessionStore
from ursula.openai import Session

IDS = ["plain", "é.😀/~", "é" * 100]  # the last one is shortened
SUBPATH = "subagents/agent-1"
PROMPT: Any = {
    "type": "user",
    "uuid": "1",
    "timestamp": "2027-01-01T00:00:00.000Z",
    "cwd": "/a",
    "message": {"content": "Grüße 😀"},
}
REIMPORTED: Any = {**PROMPT, "gitBranch": "main"}
TITLE: Any = {"type": "custom-title", "customTitle": "Plan"}
LATER: Any = {"type": "user", "uuid": "2", "message": {"content": "later"}}

# The texts of the items that write_openai leaves, by session.
OPENAI_SESSIONS = {
    **{name: ["a", "b", "e"] for name in IDS},
    "fork": ["a", "b", "e", "own"],
    "popped": [],
    "cleared": [],
    "cleared and used": ["new"],
    "fork of nothing": [],
}
# The archive of 0.9 has no compactions.
if os.environ.get("URSULA_TEST_ARCHIVE") != "90f6bb6":
    OPENAI_SESSIONS["compacted"] = ["a", "summary", "d"]


def items(*texts: str) -> list[Any]:
    return [{"role": "user", "content": text} for text in texts]


async def write_claude(store: SessionStore) -> None:
    for name in IDS:
        key = SessionKey(project_key="python é", session_id=name)
        await store.append(key, [PROMPT, TITLE])
        await store.append(key, [REIMPORTED])
        await store.append({**key, "subpath": SUBPATH}, [PROMPT])


async def check_claude(store: SessionStore, project: str) -> None:
    listed = await store.list_session_summaries(project)
    titles = {each["session_id"]: each["data"]["custom_title"] for each in listed}
    assert titles == dict.fromkeys(IDS, "Plan"), titles
    for name in IDS:
        key = SessionKey(project_key=project, session_id=name)
        assert await store.load(key) == [REIMPORTED, TITLE]
        assert await store.list_subkeys(key) == [SUBPATH]
        # TypeScript has extended this one.
        assert await store.load({**key, "subpath": SUBPATH}) == [PROMPT, LATER]
        await store.append(key, [LATER])
        assert await store.load(key) == [REIMPORTED, TITLE, LATER]


async def compact(session: Session, count: int) -> None:
    """Replace the last items by a summary, as the framework's compaction does."""
    snapshot = await session._get_compaction_snapshot(count)
    assert snapshot and await snapshot.replace_suffix(0, items("summary"))


async def write_openai(bucket: AsyncBucket) -> None:
    for name in IDS:
        session = Session(name, bucket)
        await session.add_items(items("a", "b", "c"))
        await session.add_items(items("d"))
        await session.pop_item()
        await session.pop_item()
        await session.add_items(items("e"))
    fork = await Session("plain", bucket).fork("fork")
    await fork.add_items(items("own"))
    await Session("missing", bucket).fork("fork of nothing")

    popped = Session("popped", bucket)
    await popped.add_items(items("only"))
    await popped.pop_item()

    for name in ["cleared", "cleared and used"]:
        session = Session(name, bucket)
        await session.add_items(items("old", "older"))
        await session.clear_session()
    await Session("cleared and used", bucket).add_items(items("new"))

    compacted = Session("compacted", bucket)
    await compacted.add_items(items("a", "b", "c"))
    await compact(compacted, 2)
    await compacted.add_items(items("d"))


async def check_openai(session: Session, texts: list[str]) -> None:
    stored, name = items(*texts), session.session_id
    assert await session.stream.head(), name
    assert await session.get_items() == stored, name
    assert await session.get_items(limit=2) == stored[-2:], name
    assert await session.pop_item() == (stored[-1] if stored else None), name
    await session.add_items(items("later"))
    assert await session.get_items() == stored[:-1] + items("later"), name
    await compact(session, 1)
    assert await session.get_items() == stored[:-1] + items("summary"), name
    await session.clear_session()
    assert await session.get_items() == [], name


async def write(bucket: AsyncBucket) -> None:
    await write_claude(SessionStore(bucket))
    await write_openai(bucket)


async def check(bucket: AsyncBucket) -> None:
    for project in ["python é", "typescript é"]:
        await check_claude(SessionStore(bucket), project)
    for name, texts in OPENAI_SESSIONS.items():
        await check_openai(Session(name, bucket), texts)


async def main(phase: str) -> None:
    async with AsyncBucket(os.environ["URSULA_URL"]) as bucket:
        await {"write": write, "check": check}[phase](bucket)


asyncio.run(main(sys.argv[1]))
