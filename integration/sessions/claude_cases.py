"""Tests ursula.claude."""

import asyncio
import hashlib
import importlib
import itertools
import json
import os
import subprocess
import sys
import tempfile
import uuid
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from claude_agent_sdk import (
    ClaudeAgentOptions,
    SessionKey,
    fold_session_summary,
    get_session_messages_from_store,
    list_sessions_from_store,
    project_key_for_directory,
)
from claude_agent_sdk.testing import run_session_store_conformance
from store_setup import Case, messages, server
from ursula import AsyncBucket, Bucket, UnknownOutcomeError, UrsulaError, sign_url
from ursula.claude import SessionStore

PROJECT = project_key_for_directory()
KEY = SessionKey(project_key=PROJECT, session_id=str(uuid.uuid4()))


def key_of(session_id: str) -> SessionKey:
    return {"project_key": PROJECT, "session_id": session_id}


def title(text: str) -> Any:
    """The entry has no uuid, so a load cannot hide a duplicate."""
    return {"type": "custom-title", "customTitle": text}


async def titles(store: SessionStore) -> list[str]:
    return [session.summary for session in await list_sessions_from_store(store)]


class ClaudeCase(Case):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.store, self.second = SessionStore(self.bucket), SessionStore(self.other)

    async def assert_listed_cheaply(self, want: list[str]) -> None:
        """The listing reads no transcript, so it renews no TTL either."""
        self.link.reset()
        self.assertEqual(await titles(SessionStore(self.bucket)), want)
        paths = [request.url.path for request in self.link.requests]
        self.assertEqual(paths, [f"/{self.name}/streams"] * 2)


class Contract(ClaudeCase):
    async def test_conformance_with_lost_responses(self) -> None:
        numbers = itertools.count()
        await run_session_store_conformance(
            lambda: SessionStore(self.lossy, prefix=f"suite/{next(numbers)}")
        )

    async def test_load_warns_once_of_retention(self) -> None:
        await self.store.append(KEY, [title("a" * 1000)])
        with self.assertNoLogs("ursula", "WARNING"):
            await self.store.load(KEY)
        patch = {"Content-Type": "application/merge-patch+json"}
        url, settings = f"{server}/{self.name}", {"keep_bytes": 50}
        (await self.http.patch(url, json=settings, headers=patch)).raise_for_status()
        while not (await self.store.stream(KEY).head()).first_record:
            await self.store.append(KEY, [title("b")])
            await asyncio.sleep(1)
        with self.assertLogs("ursula", "WARNING") as logs:
            for store in self.store, self.second:
                await store.load(KEY)
        self.assertEqual(len(logs.output), 1)

    async def test_package_imports_no_framework(self) -> None:
        check = (
            "import sys, ursula;"
            "assert not {'claude_agent_sdk', 'agents', 'openai'} & set(sys.modules)"
        )
        await asyncio.to_thread(subprocess.check_call, [sys.executable, "-c", check])

    async def test_any_key_has_its_own_stream(self) -> None:
        texts = ["", "~", ".", "..", "/", "a/b", "a~002fb", "__ds", "attrs", "*", "\0"]
        texts += ["%2F", "😀", "\ud83d", "x" * 255, "x" * 256, "é" * 1024, "é" * 1023]
        store = SessionStore(self.bucket, prefix="p" * 128)
        keys = [key_of(text) for text in texts]
        keys += [{**KEY, "subpath": text} for text in texts[1:]]
        keys += [{"project_key": text, "session_id": "s"} for text in texts]
        longest = "x" * 255
        keys += [{"project_key": longest, "session_id": longest, "subpath": longest}]
        for n, key in enumerate(keys):
            await store.append(key, [title(str(n))])
        for n, key in enumerate(keys):
            self.assertEqual(await store.load(key), [title(str(n))])
            # A name of two segments would put all sessions in one group.
            self.assertGreater(store.stream(key).name.count("/"), 1)
        listed = await store.list_sessions(PROJECT)
        self.assertCountEqual([s["session_id"] for s in listed], texts)
        self.assertCountEqual(await store.list_subkeys(KEY), texts[1:])

    async def test_names_are_those_of_the_format(self) -> None:
        key = SessionKey(project_key="é.😀", session_id="x" * 256, subpath="a/b_c")
        short = "x" * 128 + "~~" + hashlib.sha256(b"x" * 256).hexdigest()
        want = f"claude/~00e9~002e~d83d~de00/sub/{short}/a~002fb_c"
        self.assertEqual(self.store.stream(key).name, want)

    async def test_bad_input_changes_nothing(self) -> None:
        keys: list[SessionKey] = [key_of("x" * 1025), {**KEY, "subpath": ""}]
        keys += [key_of("x" * 300 + "\ud83d")]
        for key in keys:
            with self.assertRaises(ValueError):
                await self.store.append(key, [title("a")])
        for field in "project_key", "session_id", "subpath":
            numbered: Any = {**KEY, field: 42}
            for call in self.store.load, self.store.delete:
                with self.assertRaisesRegex(TypeError, "is a str, not int"):
                    await call(numbered)
            with self.assertRaisesRegex(TypeError, "is a str, not int"):
                await self.store.append(numbered, [title("a")])
        for prefix in "", "a/", "__ds", "p" * 129:
            with self.assertRaises(ValueError):
                SessionStore(self.bucket, prefix=prefix)
        with self.assertRaises(ValueError):
            SessionStore(self.bucket, ttl_seconds=0)
        with Bucket(server) as blocking, self.assertRaises(TypeError):
            SessionStore(blocking)  # type: ignore[arg-type]
        self.assertEqual(self.link.requests, [])

    async def test_missing_bucket(self) -> None:
        store = SessionStore(AsyncBucket(server, bucket="absent", http=self.http))
        with self.assertRaisesRegex(UrsulaError, "bucket-not-found"):
            await store.append(KEY, [title("a")])
        with self.assertRaisesRegex(UrsulaError, "bucket-not-found"):
            await store.load(KEY)

    async def test_unconfirmed_deletion_fails(self) -> None:
        url = os.environ["SIGNED_URL"]
        token = sign_url(url, os.environ["URL_SECRET"], name="x").split("token=")[1]
        store = SessionStore(AsyncBucket(url, token=token, http=self.http))
        for key in KEY, KEY | {"subpath": "a"}:
            with self.assertRaises(UrsulaError):
                await store.delete(key)
        await self.store.delete(KEY)
        self.assertEqual([listed async for listed in self.bucket.streams()], [])

    async def test_use_renews_the_other_transcripts_once(self) -> None:
        keys: list[Any] = [KEY, KEY | {"subpath": "a"}, KEY | {"subpath": "b"}]
        for key in keys:
            await self.second.append(key, [title("a")])
        for key, loads in itertools.product(keys[:2], [False, True]):
            store = SessionStore(self.bucket, ttl_seconds=4000)
            self.link.reset()
            for _ in range(2):
                await (store.load(key) if loads else store.append(key, [title("b")]))
            urls = [str(request.url) for request in self.link.requests]
            self.assertEqual(
                [url for url in urls if "offset=now" in url],
                [f"{store.stream(k).url}?offset=now" for k in keys if k != key],
            )

    async def test_existing_session_keeps_its_ttl_and_warns_once(self) -> None:
        for created, changed in (4000, None), (None, 4000), (4000, 8000):
            main = key_of(f"{created} {changed}")
            keys: list[Any] = [main, main | {"subpath": "new"}]
            first = SessionStore(self.bucket, ttl_seconds=created)
            with self.assertNoLogs("ursula", "WARNING"):
                for _ in range(2):
                    await first.append(main, [title("a")])
            with self.assertLogs("ursula", "WARNING") as logs:
                for key in keys:
                    store = SessionStore(self.bucket, ttl_seconds=changed)
                    await store.append(key, [title("b")])
                    await store.load(key)
                    head = await store.stream(key).head()
                    self.assertEqual(head.ttl_seconds, created)
            [warning] = logs.output
            self.assertIn(f"keeps its ttl_seconds={created}", warning)

    async def test_store_without_a_ttl_renews_a_session_with_one(self) -> None:
        keys: list[Any] = [KEY, KEY | {"subpath": "a"}]
        for key in keys:
            await SessionStore(self.other, ttl_seconds=4000).append(key, [title("a")])
        for (used, other), loads in itertools.product(
            [keys, keys[::-1]], [False, True]
        ):
            store = SessionStore(self.bucket)
            self.link.reset()
            await (store.load(used) if loads else store.append(used, [title("b")]))
            urls = [str(request.url) for request in self.link.requests]
            self.assertIn(f"{store.stream(other).url}?offset=now", urls)


class Appends(ClaudeCase):
    async def test_repeat_is_stored_once(self) -> None:
        for name, fault in ("lost", self.link.lose), ("late", self.link.hold):
            key = key_of(name)
            await self.store.append(key, [title("a")])
            for _ in range(2 if name == "late" else 1):
                self.link.on("POST", "", fault)
                with self.assertRaises(UnknownOutcomeError):
                    await self.store.append(key, [title("b")])
            await self.second.append(key, [title("c")])
            await self.store.append(key, [title("b")])
            for request in self.link.held:
                await self.link.forward(request)
            await self.store.append(key, [title("b")])  # a new append
            want = "abcb" if name == "lost" else "acbb"
            self.assertEqual(await self.store.load(key), [title(t) for t in want])

    async def test_late_attempt_overtakes_its_repeat(self) -> None:
        await self.store.append(KEY, [title("a")])
        self.link.on("POST", "", self.link.hold)
        with self.assertRaises(UnknownOutcomeError):
            await self.store.append(KEY, [title("b")])
        late = self.link.after(lambda: self.link.forward(self.link.held[0]))
        self.link.on("POST", "", late)
        await self.store.append(KEY, [title("b")])
        self.assertEqual(await self.store.load(KEY), [title("a"), title("b")])

    async def test_concurrent_calls_keep_their_order(self) -> None:
        entries = [title(str(n)) for n in range(10)]
        await asyncio.gather(*(self.store.append(KEY, [entry]) for entry in entries))
        self.assertEqual(await self.store.load(KEY), entries)
        await self.assert_listed_cheaply(["9"])

    async def test_repeat_after_a_cancellation(self) -> None:
        async def cancel(_: object) -> Any:
            call.cancel()
            await asyncio.Event().wait()

        self.link.on("GET", "/attrs/", cancel)  # the entries are stored by then
        call = asyncio.create_task(self.store.append(KEY, [title("a")]))
        with self.assertRaises(asyncio.CancelledError):
            await call
        await self.store.append(KEY, [title("a")])
        self.assertEqual(await self.store.load(KEY), [title("a")])

    async def test_deletion_keeps_its_place_among_appends(self) -> None:
        await asyncio.gather(
            self.store.append(KEY, [title("a")]),
            self.store.append({**KEY, "subpath": "s"}, [title("a")]),
            self.store.delete(KEY),
            self.store.append(KEY, [title("b")]),
        )
        self.assertEqual(await self.store.load(KEY), [title("b")])
        self.assertEqual(await self.store.list_subkeys(KEY), [])

    async def test_late_attempt_spares_a_later_stream(self) -> None:
        await self.store.append(KEY, [title("a")])
        self.link.on("POST", "", self.link.hold)
        with self.assertRaises(UnknownOutcomeError):  # from a new producer
            http = self.client(self.link)
            bucket = AsyncBucket(server, bucket=self.name, http=http, retry_for=0)
            await SessionStore(bucket).append(KEY, [title("deleted")])
        await self.store.delete(KEY)
        await self.store.append(KEY, [title("b")])
        await self.link.forward(self.link.held[0])
        self.assertEqual(await self.store.load(KEY), [title("b")])

    async def test_append_to_a_hidden_stream_ends(self) -> None:
        await self.second.append(KEY, [title("a")])
        for _ in range(5):
            self.link.on("HEAD", "", self.link.hide)
        with self.assertRaisesRegex(UrsulaError, "permission read"):
            await self.store.append(KEY, [title("b")])

    async def test_foreign_messages_are_skipped(self) -> None:
        await self.store.append(KEY, [title("a")])
        await self.store.stream(KEY).append(None, "text", {"entry": 1})
        self.assertEqual(await self.store.load(KEY), [title("a")])
        self.assertEqual(await titles(self.store), ["a"])

    async def test_append_does_not_read_its_entries_back(self) -> None:
        await self.store.append(KEY, [title("a")])
        self.link.reset()
        await self.store.append(KEY, [title("b")])
        methods = [request.method for request in self.link.requests]
        self.assertEqual(methods, ["HEAD", "POST", "GET", "PUT"])
        await self.assert_listed_cheaply(["b"])

    async def test_load_has_each_uuid_once(self) -> None:
        entries: Any = [{"type": "x", "uuid": u, "n": n} for n, u in enumerate("aba")]
        await self.store.append(KEY, entries[:2])
        await self.store.append(KEY, entries[2:])
        self.assertEqual(await self.store.load(KEY), [entries[2], entries[1]])


class Listings(ClaudeCase):
    async def test_first_listing_of_100_sessions(self) -> None:
        want = [f"{n} " + "x" * 8000 for n in range(100)]
        for text in want:
            await self.store.append(key_of(str(uuid.uuid4())), [title(text)])
        await self.assert_listed_cheaply(want[::-1])

    async def test_crash_before_the_summary(self) -> None:
        for session_id, texts in ("new", "a"), ("old", "bc"):
            for text in texts:
                if text != "b":
                    self.link.on("PUT", "/attrs/", self.link.hold)
                await self.store.append(key_of(session_id), [title(text)])
        self.assertEqual(len(self.link.held), 2)
        self.assertEqual(await titles(self.second), ["c", "a"])
        await self.assert_listed_cheaply(["c", "a"])

    async def test_late_summary_of_another_writer(self) -> None:
        for deleted in False, True:
            self.link.on("PUT", "/attrs/", self.link.hold)
            await self.store.append(KEY, [title("old")])
            if deleted:
                await self.second.delete(KEY)
            # After the deletion, the stream grows to the same size.
            for text in ["one", "two", "new"] if deleted else ["new"]:
                await self.second.append(KEY, [title(text)])
            late = await self.link.forward(self.link.held.pop())
            self.assertEqual(late.status_code, 204)
            self.assertEqual(await titles(self.second), ["new"])
            await self.assert_listed_cheaply(["new"])

    async def test_summary_larger_than_attributes(self) -> None:
        for text in "small", "x" * 20_000, "y" * 20_000, "<" * 8000, "small again":
            await self.store.append(KEY, [title(text)])
            self.assertEqual(await titles(self.second), [text])
        await self.assert_listed_cheaply(["small again"])
        await self.store.append(KEY, [title("half \ud83d")])
        await self.assert_listed_cheaply(["half \ufffd"])

    async def test_attributes_of_the_application_stay(self) -> None:
        await self.store.append(KEY, [title("a")])
        stream, mine = self.store.stream(KEY), "m" * 12_000
        await stream.set_attrs({"title": "Mine", "metadata": {"mine": mine}})
        await self.store.append(KEY, [title("b" * 8000)])
        attrs = await stream.attrs()
        self.assertEqual((attrs["title"], attrs["metadata"]["mine"]), ("Mine", mine))
        self.assertEqual(attrs["metadata"]["offset"], (await stream.head()).offset)
        self.assertEqual(await titles(self.store), ["b" * 8000])

    async def test_summary_of_typescript(self) -> None:
        stream = self.store.stream(KEY)
        message = {"append": "1", "time": 5, "entry": title("a")}
        offset = await stream.append(message, create=True)
        data = {"isSidechain": False, "customTitle": "a"}
        summary = {"sdk": "typescript", "data": data}
        cache = {"offset": offset, "time": 5, "summary": summary}
        await stream.set_attrs({"metadata": cache})
        await self.assert_listed_cheaply(["a"])
        want = {**fold_session_summary(None, KEY, [title("a")]), "mtime": 5}
        self.assertEqual(await self.store.list_session_summaries(PROJECT), [want])

    async def test_read_leaves_the_newest_session(self) -> None:
        store = SessionStore(self.bucket, ttl_seconds=40)
        for name in "old", "new":
            await store.append(key_of(name), [title(name)])
        before = await store.list_sessions(PROJECT)
        while True:  # a read renews the TTL after an eighth of it
            await store.load(key_of("old"))
            new, old = [listed async for listed in self.bucket.streams()]
            if old["last_write_at_ms"] > new["last_write_at_ms"]:
                break
            await asyncio.sleep(0.2)
        self.assertEqual(await store.list_sessions(PROJECT), before)
        await self.assert_listed_cheaply(["new", "old"])
        await store.stream(key_of("old")).set_attrs({})
        self.assertEqual(await store.list_sessions(PROJECT), before)


class Guide(Case):
    async def test_titles_and_a_page_that_follows(self) -> None:
        guide, follow = map(importlib.import_module, ["claude_agent", "follow"])
        self.addAsyncCleanup(guide.store._bucket.aclose)
        await guide.store.append(KEY, [title("a")])
        self.assertEqual(await guide.titles(), {KEY["session_id"]: "a"})

        signed, secret = os.environ["SIGNED_URL"], os.environ["URL_SECRET"]

        def granted(*may: Any) -> SessionStore:
            url = sign_url(signed, secret, prefix=f"claude/{PROJECT}/", may=may)
            token = url.partition("token=")[2]
            return SessionStore(AsyncBucket(signed, token=token, http=self.http))

        writer = granted("read", "append", "create", "delete")
        await writer.append(KEY, [title("a")])
        await writer.append(key_of("other"), [title("other")])
        url = follow.url_for_page(KEY["session_id"], secret).replace(server, signed)
        page = AsyncBucket(signed, http=self.http)
        live = page.stream_at(url).read(live=True)
        self.assertEqual((await anext(live)).messages[0]["entry"], title("a"))
        waiting = asyncio.ensure_future(anext(live))
        await writer.append(KEY, [title("b")])
        self.assertEqual((await waiting).messages[0]["entry"], title("b"))
        with self.assertRaises(UrsulaError):
            await messages(page.stream_at(url.replace(KEY["session_id"], "other")))

        await writer.stream(KEY).set_attrs({})  # which a reader cannot repair
        self.assertEqual(await titles(granted("read")), ["b", "other"])


class DroppedEntries(ClaudeCase):
    """Runs the guide with the real framework and fake_claude.py."""

    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.guide = importlib.import_module("claude_agent")
        self.repair = importlib.import_module("repair")
        fake = Path(__file__).with_name("fake_claude.py")
        environment = {
            "CLAUDE_CONFIG_DIR": self.enterContext(tempfile.TemporaryDirectory()),
            "CLAUDE_AGENT_SDK_SKIP_VERSION_CHECK": "1",
        }
        options = partial(ClaudeAgentOptions, cli_path=fake)
        self.enterContext(mock.patch.dict(os.environ, environment))
        self.enterContext(mock.patch.object(self.guide, "ClaudeAgentOptions", options))
        for module in self.guide, self.repair:
            self.enterContext(mock.patch.object(module, "store", self.store))
        self.last: str | None = None

    async def turn(self, text: str, resume: str | None = None) -> Any:
        entry = {"type": "user", "uuid": str(uuid.uuid4()), "parentUuid": self.last}
        self.last = entry["uuid"]
        entries = [{**entry, "message": {"content": text}}]
        turn = {"session": KEY["session_id"], "project": PROJECT, "entries": entries}
        return await self.guide.ask(json.dumps(turn), resume)

    async def dropped_turn(self, text: str, resume: str | None = None) -> None:
        for _ in range(3):
            self.link.on("POST", "", self.link.hold)
        with (
            self.assertLogs("claude_agent_sdk", "ERROR"),
            self.assertRaisesRegex(RuntimeError, f"{KEY['session_id']} lacks entries"),
        ):
            await self.turn(text, resume)

    async def conversation(self, session_id: str) -> list[str]:
        read = await get_session_messages_from_store(self.store, session_id)
        return [each.message["content"] for each in read]

    async def test_ask_raises_and_restore_fills_the_gap(self) -> None:
        session_id = KEY["session_id"]
        self.assertEqual(await self.turn("a"), (session_id, "answer"))
        await self.dropped_turn("b")
        await self.turn("c")
        self.assertEqual(await self.conversation(session_id), ["c"])
        await self.repair.restore(session_id)
        self.assertEqual(await self.conversation(session_id), ["a", "b", "c"])
        self.assertEqual(await self.repair.rewind(session_id), session_id)

    async def test_resumed_run_has_no_local_copy_and_is_rewound(self) -> None:
        session_id = KEY["session_id"]
        await self.turn("a")
        await self.dropped_turn("b", session_id)
        self.assertEqual(await self.repair.rewind(session_id), session_id)
        await self.turn("c", session_id)
        await self.repair.restore(session_id)
        self.assertEqual(await self.conversation(session_id), ["c"])
        fork = await self.repair.rewind(session_id)
        self.assertEqual(await self.conversation(fork), ["a"])
