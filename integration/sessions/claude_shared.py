"""Reads and extends the sessions of typescript/shared.test.js, and writes its own."""

import asyncio
import json
import os
from pathlib import Path
from typing import Any

from claude_agent_sdk import SessionKey, fold_session_summary
from ursula import AsyncBucket
from ursula.claude import SessionStore

IDS = ["plain", "é.😀/~", "é" * 100]
FIRST: list[Any] = [
    {
        "type": "user",
        "uuid": "1",
        "timestamp": "2027-01-01T00:00:00.000Z",
        "cwd": "/a",
        "gitBranch": "main",
        "message": {"content": "Grüße 😀"},
    }
]
SECOND: list[Any] = [
    {"type": "user", "uuid": "2", "message": {"content": "later"}},
    {"type": "custom-title", "customTitle": "Plan"},
]
SUMMARIES = json.loads(
    (Path(__file__).parent / "typescript/summaries.json").read_text()
)


async def check_summaries(store: SessionStore, later: list[Any]) -> None:
    """The converted summaries of TypeScript equal Python's own, except for one field."""
    listed = await store.list_session_summaries("summaries of typescript")
    got = {each["session_id"]: each["data"] for each in listed}
    want = {}
    for name, entries in SUMMARIES["cases"].items():
        key = SessionKey(project_key="summaries of typescript", session_id=name)
        want[name] = fold_session_summary(None, key, entries + later)["data"]
    assert want["relocated"]["cwd"] == "/a", "Python's fold now knows relocations"
    want["relocated"]["cwd"] = "/b"
    assert got == want, (got, want)


async def share_summaries(store: SessionStore) -> None:
    await check_summaries(store, [])
    for name, entries in SUMMARIES["cases"].items():
        key = SessionKey(project_key="summaries of typescript", session_id=name)
        await store.append(key, SUMMARIES["later"])
        await store.append({**key, "project_key": "summaries of python"}, entries)
    await check_summaries(store, SUMMARIES["later"])


async def main() -> None:
    async with AsyncBucket(os.environ["URSULA_URL"]) as bucket:
        store = SessionStore(bucket)
        await share_summaries(store)
        listed = await store.list_session_summaries("typescript é")
        summaries = {each["session_id"]: each["data"] for each in listed}
        for name in IDS:
            key = SessionKey(project_key="typescript é", session_id=name)
            assert summaries[name] == fold_session_summary(None, key, FIRST)["data"]
            assert await store.load(key) == FIRST
            assert await store.list_subkeys(key) == [name]
            await store.append(key, SECOND)

            own = SessionKey(project_key="python é", session_id=name)
            await store.append(own, FIRST)
            await store.append({**own, "subpath": name}, FIRST)


asyncio.run(main())
