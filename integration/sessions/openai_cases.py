"""Tests ursula.openai."""

import asyncio
import importlib
import multiprocessing
import os
import random
import unittest
import uuid
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import aclosing
from typing import Any

import agents
from agents.testing import ScriptedModel, assistant_message, function_call
from store_setup import Case, lossy, server
from ursula import (
    AsyncBucket,
    UnavailableError,
    UnknownOutcomeError,
    UrsulaError,
    sign_url,
)
from ursula.openai import Session


def items(*texts: object) -> list[Any]:
    return [{"role": "user", "content": str(text)} for text in texts]


class OpenAICase(Case):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.session = Session("a/b", self.bucket)
        self.second = Session("a/b", self.other)

    async def stored_bytes(self) -> int:
        listing = await self.http.get(f"{server}/{self.name}/streams?usage=true")
        return sum(stream["stored_bytes"] for stream in listing.json()["streams"])


class Runs(OpenAICase):
    async def test_runner_with_lost_responses(self) -> None:
        @agents.function_tool
        def weather() -> str:
            return "sunny"

        async def prompts(session: agents.Session) -> list[Any]:
            call = function_call("weather", {}, call_id="1")
            model = ScriptedModel(
                [[call], [assistant_message("one")], [assistant_message("two")]]
            )
            agent = agents.Agent(name="a", model=model, tools=[weather])
            await agents.Runner.run(agent, "first", session=session)
            streamed = agents.Runner.run_streamed(agent, "second", session=session)
            async for _ in streamed.stream_events():
                pass
            self.assertEqual(streamed.final_output, "two")
            return [*(c.input for c in model.calls), await session.get_items()]

        reference = agents.SQLiteSession("s")
        self.addCleanup(reference.close)
        got = await prompts(Session("s", self.lossy))
        self.assertEqual(got, await prompts(reference))
        self.assertEqual(len(got[-1]), 6)

    async def test_guide(self) -> None:
        guide = importlib.import_module("openai_agent")
        self.addAsyncCleanup(guide.bucket.aclose)
        model = ScriptedModel([[assistant_message(text)] for text in "123"])
        guide.agent.model = model
        self.assertEqual(await guide.ask("a", "guide"), "1")
        await guide.branch("guide", "branch")
        await guide.ask("b", "guide")
        await guide.ask("c", "branch")
        self.assertEqual(len(model.calls[1].input), 3)
        self.assertEqual(model.calls[2].input, items("a", "c"))


class Items(OpenAICase):
    async def test_random_calls_match_a_list(self) -> None:
        session, dice = Session("s", self.lossy), random.Random(1)
        want: list[Any] = []
        for n in range(60):
            roll = dice.random()
            if roll < 0.4:
                want += (added := items(*range(n * 9, n * 9 + dice.randrange(5))))
                await session.add_items(added)
            elif roll < 0.93:
                self.assertEqual(await session.pop_item(), want.pop() if want else None)
            else:
                await session.clear_session()
                want.clear()
            limit = dice.choice([None, 1, 2, 5])
            got = await Session("s", self.other).get_items(limit)
            self.assertEqual(got, want[-(limit or 0) :])

    async def test_limits(self) -> None:
        await self.session.add_items(items(1, 2, 3))
        session = Session("a/b", self.bucket, session_settings={"limit": 2})
        self.assertEqual(await session.get_items(), items(2, 3))
        for limit, want in (0, []), (-1, []), (10**30, items(1, 2, 3)):
            self.assertEqual(await session.get_items(limit), want)
        self.assertGreater(session.stream.name.count("/"), 1)  # so sessions spread

    async def test_id_is_text(self) -> None:
        with self.assertRaisesRegex(TypeError, "session_id is a str, not int"):
            Session(42, self.bucket)  # type: ignore[arg-type]

    async def test_existing_sessions_keep_their_ttl_and_warn_once(self) -> None:
        with self.assertNoLogs("ursula", "WARNING"):
            for name in "aabb":
                await Session(name, self.bucket, ttl_seconds=4000).add_items(items(1))
        with self.assertLogs("ursula", "WARNING") as logs:
            for name in "aabb":
                session = Session(name, self.bucket)
                await session.add_items(items(2))
                self.assertEqual((await session.stream.head()).ttl_seconds, 4000)
        self.assertEqual(len(logs.output), 1)

    async def test_long_session_is_cheap(self) -> None:
        added = items(*(f"{n:0300}" for n in range(5000)))  # more than a page
        await self.session.add_items(added)
        for _ in range(30):
            await self.session.add_items(items("x"))
            await self.session.pop_item()
            await self.session.pop_item()
            added.pop()
        self.link.reset()
        self.assertEqual(await self.session.pop_item(), added.pop())
        self.assertEqual(await self.session.get_items(5), added[-5:])
        self.assertLessEqual(len(self.link.requests), 6)
        self.assertLess(self.link.received, 10_000)
        self.assertEqual(await self.session.get_items(), added)

    async def test_repeat_is_stored_once(self) -> None:
        await self.session.add_items(items(1))
        self.link.on("POST", "", self.link.lose)
        with self.assertRaises(UnknownOutcomeError):
            await self.session.add_items(items(2))
        await self.session.add_items(items(2))
        self.assertEqual(await self.session.get_items(), items(1, 2))

    async def test_pop_that_loses_a_race(self) -> None:
        await self.session.add_items(items(1, 2, 3))
        self.link.on("POST", "", self.link.after(self.second.pop_item))
        self.assertEqual([await self.session.pop_item()], items(2))
        self.link.on("POST", "", self.link.after(self.second.clear_session))
        self.assertIsNone(await self.session.pop_item())

    async def test_pop_spares_a_later_stream(self) -> None:
        async def replace() -> None:
            await self.second.stream.delete()
            await self.second.add_items(items(3, 4))

        await self.second.add_items(items(1, 2))
        self.link.on("POST", "", self.link.after(replace))
        self.assertEqual([await self.session.pop_item()], items(4))
        self.assertEqual(await self.session.get_items(), items(3))

    async def test_fork_into_a_hidden_session_ends(self) -> None:
        await self.session.add_items(items(1))
        await self.session.fork("hidden")
        for _ in range(5):
            self.link.on("GET", "hidden", self.link.hide)
        with self.assertRaisesRegex(UrsulaError, "permission read"):
            await self.session.fork("hidden")

    async def test_cancelled_call_gives_up_its_turn(self) -> None:
        calls = [asyncio.create_task(self.session.add_items(items(n))) for n in "abc"]
        await asyncio.sleep(0)
        calls[1].cancel()
        await asyncio.wait(calls)
        self.assertEqual(await self.session.get_items(), items("a", "c"))

    async def test_read_that_a_clear_overtakes(self) -> None:
        await self.session.add_items(items(1, 2, 3))
        await self.session.pop_item()
        await self.session.add_items(items(4))
        self.link.on("GET", "max_records", self.link.after(self.second.clear_session))
        self.assertEqual(await self.session.get_items(2), [])


class Clearing(OpenAICase):
    async def test_clear_deletes_what_no_fork_has(self) -> None:
        await self.session.clear_session()
        self.assertEqual(await self.session.get_items(), [])
        await self.session.add_items(items("a" * 1000, "b" * 10_000))
        await self.session.pop_item()
        fork = await self.session.fork("fork")
        await self.session.add_items(items("c" * 10_000))
        await self.session.clear_session()
        self.assertLess(await self.stored_bytes(), 1500)
        self.assertEqual(await fork.get_items(), items("a" * 1000))
        await self.session.add_items(items("d"))
        await fork.clear_session()
        self.assertLess(await self.stored_bytes(), 500)
        self.assertEqual(await self.second.get_items(), items("d"))
        await self.session.fork("fork")
        for taken in "fork", "a/b":
            with self.assertRaises(ValueError):
                await self.session.fork(taken)
        self.assertEqual(await fork.get_items(), items("d"))

    async def test_clear_of_a_forked_stream(self) -> None:
        await self.session.add_items(items(1))
        fork = Session("fork", self.bucket)
        await self.session.stream.fork(fork.stream)
        await self.session.clear_session()
        await self.session.add_items(items(2))
        self.assertEqual(await self.second.get_items(), items(2))
        self.assertEqual(await fork.get_items(), items(1))

    async def test_clears_that_race_or_fail(self) -> None:
        for step in "/snapshot/", "/retention/":
            await self.session.add_items(items("a" * 1000))
            self.link.on("PUT", step, self.link.after(self.second.clear_session))
            await self.session.clear_session()
            self.assertLess(await self.stored_bytes(), 100)
            await self.session.add_items(items("a" * 1000))
            self.link.on("PUT", step, self.link.hold)
            with self.assertRaises(UnavailableError):
                await self.session.clear_session()
            self.assertEqual(await self.session.get_items(), [])
            await self.session.clear_session()
            self.assertLess(await self.stored_bytes(), 100)

    async def test_unconfirmed_calls_fail(self) -> None:
        token = sign_url(os.environ["SIGNED_URL"], os.environ["URL_SECRET"], name="x")
        denied = AsyncBucket(
            os.environ["SIGNED_URL"], token=token.split("token=")[1], http=self.http
        )
        absent = Session("s", AsyncBucket(server, bucket="absent", http=self.http))
        for session in Session("s", denied), absent:
            with self.assertRaises(UrsulaError):
                await session.clear_session()
            with self.assertRaises(UrsulaError):
                await session.fork("fork")
        for read in absent.get_items, absent.pop_item:
            with self.assertRaises(UrsulaError):
                await read()

    async def test_clear_spares_a_later_stream(self) -> None:
        async def replace() -> None:
            await self.second.stream.delete()
            await self.second.add_items(items(2))
            await self.second.add_items(items(3))

        for step in "/snapshot/", "/retention/":
            await self.second.stream.delete(missing_ok=True)
            await self.second.add_items(items(1))
            self.link.on("PUT", step, self.link.after(replace))
            await self.session.clear_session()
            self.assertEqual(await self.second.get_items(), items(2, 3))
            url = f"{server}/v1/buckets/{self.name}/stream/__ds/snapshot/"
            snapshot = await self.http.get(url + self.second.stream.name)
            self.assertEqual(snapshot.status_code, 404)

    async def test_cancelled_clear_ends_and_can_be_repeated(self) -> None:
        await self.session.add_items(items("a" * 1000))

        async def cancel() -> None:
            clear.cancel()
            await asyncio.Event().wait()

        self.link.on("PUT", "/retention/", self.link.after(cancel))
        clear = asyncio.create_task(self.session.clear_session())
        await asyncio.wait([clear])
        self.assertTrue(clear.cancelled())
        await self.session.clear_session()
        self.assertLess(await self.stored_bytes(), 100)

    async def test_only_a_foreign_trim_warns_and_only_once(self) -> None:
        with self.assertNoLogs("ursula", "WARNING"):
            await self.session.add_items(items(0))
            await self.session.clear_session()
            await self.session.add_items(items(1))
            self.assertEqual(await self.session.get_items(), items(1))
            offset = (await self.session.stream.head()).offset
            await self.session.add_items(items(2))
            for step, body in ("snapshot", b"[]"), ("retention", None):
                url = f"{server}/v1/buckets/{self.name}/stream/__ds/{step}/"
                url += f"{self.session.stream.name}?offset={offset}"
                (await self.http.put(url, content=body)).raise_for_status()
            self.assertEqual(await self.session.get_items(1), items(2))
        with self.assertLogs("ursula", "WARNING") as logs:
            for session in self.session, self.second:
                self.assertEqual(await session.get_items(), items(2))
        self.assertEqual(len(logs.output), 1)

    async def test_guide_waits_for_the_first_item(self) -> None:
        live = importlib.import_module("follow_items").follow(self.session.stream)
        await self.enterAsyncContext(aclosing(live))

        async def missing(request: Any) -> Any:
            response = await self.link.forward(request)
            await self.second.add_items(items(1))
            return response

        self.link.on("HEAD", "", missing)
        self.assertEqual([(await anext(live))["item"]], items(1))

    async def test_guide_follows_from_before_a_clear(self) -> None:
        await self.session.add_items(items(1))
        live = importlib.import_module("follow_items").follow(self.second.stream)
        await self.enterAsyncContext(aclosing(live))
        await anext(live)
        await self.session.add_items(items(2))
        await self.session.clear_session()
        await self.session.add_items(items(3))
        self.assertEqual((await anext(live))["drop"], 0)
        self.assertEqual([(await anext(live))["item"]], items(3))

    async def test_reader_follows_through_a_clear(self) -> None:
        await self.session.add_items(items(1))
        live = self.second.stream.read(live=True)
        await anext(live)
        await self.session.clear_session()
        await self.session.add_items(items(2))
        drop, added = (await anext(live)).messages
        self.assertEqual((drop["drop"], [added["item"]]), (0, items(2)))


def add_and_pop(session_id: str, name: str) -> list[Any]:
    async def work() -> list[Any]:
        async with AsyncBucket(lossy) as bucket:
            session, popped = Session(session_id, bucket), []
            for n in range(15):
                await session.add_items(items(f"{name}{n:02}a", f"{name}{n:02}b"))
                popped.append(await session.pop_item())
            return popped

    return asyncio.run(work())


class Loops(unittest.TestCase):
    def test_event_loops_share_a_session(self) -> None:
        """Runner.run_sync has a loop for each thread."""
        session = Session(str(uuid.uuid4()), AsyncBucket(server))

        async def add() -> None:
            await asyncio.gather(*(session.add_items(items("x")) for _ in range(3)))

        for _ in range(2):
            asyncio.run(add())
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(asyncio.run, [add(), add()]))
        self.assertEqual(asyncio.run(session.get_items()), items("x") * 12)


class Processes(unittest.TestCase):
    def test_two_processes_on_one_session(self) -> None:
        session_id = str(uuid.uuid4())
        with ProcessPoolExecutor(2, multiprocessing.get_context("fork")) as pool:
            first, second = pool.map(add_and_pop, [session_id] * 2, "pq")

        async def rest() -> list[Any]:
            async with AsyncBucket(server) as bucket:
                return await Session(session_id, bucket).get_items()

        left = asyncio.run(rest())
        added = [f"{name}{n:02}{k}" for name in "pq" for n in range(15) for k in "ab"]
        self.assertCountEqual(first + second + left, items(*added))
        for name in "pq":
            own = [item["content"] for item in left if item["content"][0] == name]
            self.assertEqual(own, sorted(own))
