"""Compares ursula.openai with SQLiteSession under the framework's wrappers."""

import asyncio
import importlib.util
import json
import logging
import time
import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace
from typing import Any
from unittest import mock

import agents
import httpx
import ursula.openai
from agents.extensions.memory import EncryptedSession
from agents.testing import ScriptedModel, assistant_message
from cryptography.fernet import InvalidToken
from store_setup import Case, messages
from ursula import UnknownOutcomeError
from ursula.openai import Session

logging.getLogger("openai-agents").setLevel(logging.ERROR)  # it warns of each race

# The last two items have a tool's output without its call.
HISTORY: list[Any] = [
    {"role": "user", "content": "one"},
    {"role": "assistant", "content": "two"},
    {"role": "user", "content": "three"},
    {"role": "assistant", "content": "four"},
    {"role": "user", "content": "five"},
    {"type": "function_call", "call_id": "1", "name": "tool", "arguments": "{}"},
    {"type": "function_call_output", "call_id": "1", "output": "six"},
    {"role": "assistant", "content": "seven"},
]
OTHER: Any = {"role": "user", "content": "from another worker"}
SUMMARY: Any = {"type": "compaction", "encrypted_content": "summary"}


@dataclass
class Compactor:
    """An OpenAI client whose summary has all of its input."""

    requests: list[Any] = field(default_factory=list)

    @property
    def responses(self) -> Compactor:
        return self

    async def compact(self, **request: Any) -> Any:
        self.requests.append(request)
        summary = {**SUMMARY, "encrypted_content": json.dumps(request.get("input"))}
        return SimpleNamespace(output=[summary], usage=None)


def compacting(store: Any, client: Any = None, threshold: int = 1, **rest: Any) -> Any:
    return agents.OpenAIResponsesCompactionSession(
        "s",
        store,
        client=client or Compactor(),  # type: ignore[arg-type]
        compaction_mode="input",
        should_trigger_compaction=lambda c: len(c["session_items"]) >= threshold,
        **rest,
    )


def encrypted(store: Any, key: str = "key") -> Any:
    return EncryptedSession("s", store, key)


def wrap(store: Any, wrappers: str, client: Any = None, threshold: int = 1) -> Any:
    """The names in wrappers begin with the outermost."""
    for name in reversed(wrappers.split()):
        if name == "encrypted":
            store = encrypted(store)
        else:
            store = compacting(store, client, threshold)
    return store


def plain_view(store: Any, wrappers: str) -> Any:
    return encrypted(store) if "encrypted" in wrappers else store


async def turn(session: Any, prompt: str = "question", **options: Any) -> Any:
    """Return the model's input."""
    model = ScriptedModel([[assistant_message("answer")]])
    agent = agents.Agent(name="a", model=model)
    await agents.Runner.run(agent, prompt, session=session, **options)
    return model.calls[0].input


async def compact(session: Any) -> None:
    await session.run_compaction({"force": True})


class WrapperCase(Case):
    def stores(self, limit: int | None = None) -> tuple[Any, Any]:
        """Return two empty stores: the reference, and ours."""
        settings = agents.SessionSettings(limit=limit)
        reference = agents.SQLiteSession("s", session_settings=settings)
        self.addCleanup(reference.close)
        name = str(uuid.uuid4())
        return reference, Session(name, self.bucket, session_settings=settings)

    def other_worker(self, session: Session) -> Any:
        return Session(session.session_id, self.other)

    async def stored(self, session: Session) -> list[Any]:
        """Return all items that the server has, including removed ones."""
        batch = await self.other.stream(session.stream.name).last(1000)
        return [message["item"] for message in batch.messages if "item" in message]


class Conversations(WrapperCase):
    async def converse(self, store: Any, wrappers: str, run_limit: int | None) -> Any:
        client = Compactor()
        session = wrap(store, wrappers, client, threshold=4)
        await plain_view(store, wrappers).add_items(HISTORY)
        config = agents.RunConfig(session_settings={"limit": run_limit})
        seen = [await turn(session, prompt, run_config=config) for prompt in "ab"]
        seen.append(await plain_view(store, wrappers).get_items(100))
        seen.append(await session.pop_item())
        if hasattr(session, "run_compaction"):
            await compact(session)
        return seen, client.requests, await plain_view(store, wrappers).get_items(100)

    async def test_each_wrapper_with_each_limit(self) -> None:
        stacks = "", "encrypted", "compacting"
        for wrappers in *stacks, "encrypted compacting", "compacting encrypted":
            for limit, run_limit in (None, None), (0, None), (2, None), (None, 4):
                with self.subTest(wrappers, limit=limit, run_limit=run_limit):
                    reference, ours = self.stores(limit)
                    self.assertEqual(
                        await self.converse(ours, wrappers, run_limit),
                        await self.converse(reference, wrappers, run_limit),
                    )

    async def test_guide(self) -> None:
        session = importlib.import_module("wrapped").open_session("s", self.bucket, "k")
        session.underlying_session._client = Compactor()
        await session.add_items(HISTORY[:4] * 5)
        await turn(session)
        [summary] = await session.get_items()
        self.assertEqual(summary["type"], "compaction")
        [envelope] = await self.stored(Session("s", self.bucket))
        self.assertIn("__enc__", envelope)

    async def test_wrong_key_pops_nothing(self) -> None:
        for store in self.stores():
            await encrypted(store).add_items(HISTORY)
            with self.assertRaises(InvalidToken):
                await encrypted(store, "wrong").pop_item()
            self.assertEqual(await encrypted(store).get_items(), HISTORY)

    async def test_null_is_no_item(self) -> None:
        for store in self.stores():
            await store.add_items([HISTORY[0], None, OTHER, None])
            self.assertEqual(await store.get_items(2), [HISTORY[0], OTHER])
            self.assertEqual(await store.pop_item(), OTHER)

    async def test_compaction_removes_only_the_expired_beginning(self) -> None:
        with mock.patch("time.time", return_value=time.time() - 10_000):
            expired = encrypted(None)._encrypt_items(HISTORY)
        unreadable = encrypted(None, "other key")._encrypt_items([OTHER])
        for store in self.stores(limit=2):
            await store.add_items(expired + unreadable + expired)
            await encrypted(store).add_items(HISTORY[:4])
            await turn(wrap(store, "encrypted compacting"))
            left = await store.get_items(100)
            self.assertEqual(left[:-3], unreadable + expired)
        self.assertEqual(await self.stored(store), left)


Operation = Callable[[Any], Awaitable[object]]
WRITES: dict[str, Operation] = {
    "add": lambda session: session.add_items([OTHER]),
    "pop": lambda session: session.pop_item(),
    "clear": lambda session: session.clear_session(),
}


@dataclass(frozen=True)
class Scenario:
    wrappers: str
    operation: Operation
    limit: int | None = None


class Interruptions(WrapperCase):
    """Every history that we leave is one that SQLiteSession can leave.

    A step is a request to the server, or a transaction of SQLite. A second worker
    reads the results.
    """

    async def run_steps(
        self, scenario: Scenario, ours: bool, interrupt: Callable[[int, Any], Any]
    ) -> list[Any]:
        """Await interrupt before each step and after the last. Return the history."""
        reference, store = self.stores(scenario.limit)
        second = self.other_worker(store) if ours else reference
        second = plain_view(second, scenario.wrappers)
        await second.add_items(HISTORY)
        steps, interrupting, to_thread = 0, False, asyncio.to_thread

        async def step() -> None:
            nonlocal steps, interrupting
            if not interrupting:
                interrupting = True
                await interrupt(steps, second)
                steps, interrupting = steps + 1, False

        async def transaction(function: Callable[[], object]) -> object:
            await step()
            return await to_thread(function)

        with (
            mock.patch.object(self.link, "before_each", step),
            mock.patch("asyncio.to_thread", to_thread if ours else transaction),
        ):
            session = wrap(store if ours else reference, scenario.wrappers)
            await scenario.operation(session)
        await step()
        history: list[Any] = await second.get_items(100)
        return history

    async def after_crashes(self, scenario: Scenario, ours: bool) -> list[Any]:
        """A worker that dies before a step leaves the history of that moment."""
        histories = []

        async def observe(_: int, second: Any) -> None:
            histories.append(await second.get_items(100))

        await self.run_steps(scenario, ours, observe)
        return histories

    async def after_races(
        self, scenario: Scenario, ours: bool, write: Operation
    ) -> list[Any]:
        histories: list[Any] = []
        written = True

        async def race(step: int, second: Any) -> None:
            nonlocal written
            if step == len(histories):
                written = True
                await write(second)

        while written:
            written = False
            histories.append(await self.run_steps(scenario, ours, race))
        return histories[:-1]

    async def check(self, scenario: Scenario, *writes: str) -> dict[str, list[Any]]:
        """Return our histories by the kind of interruption."""
        got = {"crash": await self.after_crashes(scenario, True)}
        allowed = {"crash": await self.after_crashes(scenario, False)}
        for name in writes:
            got[name] = await self.after_races(scenario, True, WRITES[name])
            allowed[name] = await self.after_races(scenario, False, WRITES[name])
        for name, histories in got.items():
            self.assertEqual(histories[-1], allowed[name][-1], name)
            for step, history in enumerate(histories):
                self.assertIn(history, allowed[name], f"{name} before step {step}")
        self.assertEqual(got["crash"][-1][-1]["type"], "compaction")
        return got

    def assert_all_have(self, histories: list[Any], text: str) -> None:
        """The text may be in an item or in a summary."""
        for step, history in enumerate(histories):
            self.assertIn(text, json.dumps(history), f"before step {step}")

    async def test_automatic_compaction(self) -> None:
        got = await self.check(Scenario("compacting", turn), *WRITES)
        self.assert_all_have(got["crash"], "seven")
        self.assert_all_have(got["add"], OTHER["content"])

    async def test_automatic_compaction_of_encrypted_last_items(self) -> None:
        for wrappers in "encrypted compacting", "compacting encrypted":
            got = await self.check(Scenario(wrappers, turn, limit=4), "add")
            self.assertEqual(got["crash"][-1][:-1], HISTORY[:4])
            self.assert_all_have(got["add"], OTHER["content"])

    async def test_manual_compaction(self) -> None:
        """SQLiteSession clears and adds here, so it may lose what we keep."""
        got = await self.check(Scenario("compacting", compact), *WRITES)
        self.assert_all_have(got["crash"], "seven")
        self.assert_all_have(got["add"], OTHER["content"])
        self.assertNotIn("seven", json.dumps(got["clear"]))

    async def test_manual_compaction_of_encrypted_items(self) -> None:
        got = await self.check(Scenario("encrypted compacting", compact), "add")
        self.assert_all_have(got["crash"], "seven")
        await self.check(Scenario("compacting encrypted", compact))


class Replacements(WrapperCase):
    async def filled(self, limit: int | None = None) -> Any:
        _, store = self.stores(limit)
        await self.other_worker(store).add_items(HISTORY)
        return store

    async def test_one_append_replaces_and_then_erases(self) -> None:
        for limit, operation, appends in (
            (None, turn, 3),  # the prompt, the answer and the replacement
            (4, turn, 3),
            (None, compact, 1),
        ):
            store = await self.filled(limit)
            self.link.reset()
            with self.assertNoLogs("ursula", "WARNING"):
                await operation(compacting(store))
                left = await store.get_items(100)
            methods = [request.method for request in self.link.requests]
            self.assertEqual(methods.count("POST"), appends)
            self.assertEqual(left[:-1], HISTORY[: limit or 0])
            self.assertEqual(await self.stored(store), left)

    async def test_item_that_is_added_and_popped_prevents_nothing(self) -> None:
        for store in self.stores():
            await store.add_items(HISTORY)
            snapshot = await store._get_compaction_snapshot(2)
            await store.add_items([OTHER])
            await store.pop_item()
            self.assertFalse(await snapshot.replace_suffix(2, [SUMMARY]))
            self.assertTrue(await snapshot.replace_suffix(1, [SUMMARY]))
            self.assertFalse(await snapshot.replace_suffix(0, [OTHER]))
            self.assertEqual(await store.get_items(), [*HISTORY[:-1], SUMMARY])

    async def test_later_stream_of_the_same_length_is_spared(self) -> None:
        store = await self.filled()
        later = [OTHER] * len(HISTORY)

        async def recreate() -> None:
            await self.other.stream(store.stream.name).delete()
            await self.other_worker(store).add_items(later)

        self.link.on("POST", "", self.link.after(recreate))
        with self.assertLogs("ursula", "WARNING"):
            await compact(compacting(store))
        self.assertEqual(await store.get_items(), later)

    async def test_compaction_that_another_one_overtakes(self) -> None:
        for method, part in ("POST", ""), ("PUT", "/snapshot/"), ("PUT", "/retention/"):
            store = await self.filled()
            second = compacting(self.other_worker(store))
            self.link.on(method, part, self.link.after(partial(compact, second)))
            await compact(compacting(store))
            [summary] = await self.stored(store)
            self.assertEqual(await store.get_items(), [summary])
            self.assertIn("seven", summary["encrypted_content"])

    async def test_read_that_a_compaction_overtakes(self) -> None:
        store = await self.filled()
        await store.pop_item()  # so that a read takes a second request
        second = compacting(self.other_worker(store))
        self.link.on("GET", "max_records", self.link.after(partial(compact, second)))
        with self.assertNoLogs("ursula", "WARNING"):
            [summary] = await store.get_items(2)
        self.assertEqual(summary["type"], "compaction")

    async def test_unknown_outcome_leaves_the_old_or_the_new_history(self) -> None:
        for fault, count in (self.link.lose, 1), (self.link.hold, len(HISTORY)):
            store = await self.filled()
            self.link.on("POST", "", fault)
            with self.assertRaises(UnknownOutcomeError):
                await compact(compacting(store))
            self.assertEqual(len(await store.get_items()), count)
        await self.other_worker(store).add_items([OTHER])
        await self.link.forward(self.link.held[0])
        self.assertEqual(await store.get_items(), [*HISTORY, OTHER])

    async def test_failed_erasure_warns_and_the_next_one_completes_it(self) -> None:
        store = await self.filled()
        self.link.on("PUT", "/retention/", self.link.hold)
        with self.assertLogs("ursula", "WARNING") as logs:
            await compact(compacting(store))
        self.assertIn("not erased", logs.output[-1])
        self.assertEqual(len(await store.get_items()), 1)
        await compact(compacting(store))
        self.assertEqual(await self.stored(store), await store.get_items())

    async def test_kept_items_that_exceed_a_request_are_not_copied(self) -> None:
        async def refuse(_: httpx.Request) -> httpx.Response:
            return httpx.Response(413)

        store = await self.filled()
        snapshot = await store._get_compaction_snapshot(2)
        self.link.on("POST", "", refuse)
        with self.assertLogs("ursula", "WARNING"):
            self.assertTrue(await snapshot.replace_suffix(0, [SUMMARY]))
        self.assertEqual(await store.get_items(), [*HISTORY[:-2], SUMMARY])
        self.assertEqual(len(await messages(store.stream)), len(HISTORY) + 2)

    async def test_override_of_a_subclass_is_not_bypassed(self) -> None:
        added: list[Any] = []

        class Indexed(Session):
            async def add_items(self, items: list[Any]) -> None:
                added.extend(items)
                await super().add_items(items)

        class Named(Session):
            pass

        for operation in turn, compact:
            store = Indexed(str(uuid.uuid4()), self.bucket)
            await store.add_items(HISTORY)
            await operation(compacting(store))
            self.assertEqual(await store.get_items(), added[-1:])
        self.assertIsNotNone(await Named("s", self.bucket)._get_compaction_snapshot(1))

    async def test_framework_without_the_private_names(self) -> None:
        spec = ursula.openai.__spec__
        assert spec and spec.loader
        module = importlib.util.module_from_spec(spec)
        with (
            mock.patch.dict(vars(agents.memory.session)) as names,
            mock.patch("agents.memory.SessionABC", object),
        ):
            for name in list(names):
                if name.startswith("_") and not name.startswith("__"):
                    del names[name]
            spec.loader.exec_module(module)
        for operation in turn, compact:
            store = module.Session(str(uuid.uuid4()), self.bucket)
            await store.add_items([*HISTORY, OTHER])
            self.assertEqual(await store.pop_item(), OTHER)
            await operation(compacting(store))
            [summary] = await self.stored(store)
            self.assertIn("seven", summary["encrypted_content"])
            self.assertEqual(await store.get_items(), [summary])
