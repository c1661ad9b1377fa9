// Sources that begin and end in every way, and what the model gets after an answer was cut.
import assert from "node:assert/strict";
import { once } from "node:events";
import { beforeEach, describe, test } from "node:test";
import { question, site, stacks, tab, textsOf } from "./handler-site.js";
import { bucket, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const [interrupted, stopped] = ["The answer was interrupted.", "The answer was stopped."];
const begun = (kind, delta, providerMetadata) => [{ type: `${kind}-start`, id: kind, providerMetadata }, { type: `${kind}-delta`, id: kind, delta }];
const whole = (kind, ...rest) => [...begun(kind, ...rest), { type: `${kind}-end`, id: kind }];
const start = (messageId, messageMetadata) => ({ type: "start", messageId, messageMetadata });
const status = (data) => ({ type: "data-status", id: "s", data });
const call = { type: "tool-input-available", toolCallId: "c", toolName: "city", input: {} };
const plain = (value) => JSON.parse(JSON.stringify(value));
const typesOf = ({ parts }) => parts.map(({ type }) => type);
const isIdle = ({ status }) => status === "ready" || status === "error";

function latch() {
  let open;
  return Object.assign(new Promise((resolve) => (open = resolve)), { open });
}

/** Yields the chunks, and awaits the promises between them. */
async function* play(script) {
  for (const step of script) {
    if (step instanceof Promise) await step;
    else if (step instanceof Error) throw step;
    else yield step;
  }
}
const playing = (...script) => ReadableStream.from(play(script));

/** Returns a model that streams the chunks, and then waits for its signal, as a provider's `fetch` does. */
function hangingModel(chunks) {
  async function* stream(signal) {
    yield* chunks;
    if (chunks.at(-1).type === "finish") return;
    if (!signal.aborted) await once(signal, "abort");
    throw signal.reason;
  }
  return { specificationVersion: "v3", provider: "mock", modelId: "mock", supportedUrls: {}, doStream: async ({ abortSignal }) => ({ stream: ReadableStream.from(stream(abortSignal)) }) };
}

const beginnings = {
  "data before the start": [[status(1), status(2), start("m"), ...whole("text", "Hi")], "m", ["data-status", "text"]],
  "transient data before the start": [[{ ...status(1), transient: true }, start("m"), ...whole("text", "Hi")], "m", ["text"]],
  "metadata before the start": [[{ type: "message-metadata", messageMetadata: { a: 1, b: 1 } }, start("m", { b: 2 }), ...whole("text", "Hi")], "m", ["text"], { a: 1, b: 2 }],
  "no start": [[status(1), ...whole("text", "Hi")], undefined, ["data-status", "text"]],
  "only data": [[status(1)], undefined, ["data-status"]],
  "a start without an ID before one with an ID": [[start(), status(1), start("m"), ...whole("text", "Hi")], "m", ["data-status", "text"]],
  "several starts": [[start("m"), ...whole("text", "Hi"), start("n"), start(), ...whole("text", "Ho")], "m", ["text", "text"]],
  "data before an error": [[status(1), { type: "error", errorText: "no" }], undefined, ["data-status"]],
  "data before an exception": [[status(1), new Error("no")], undefined, ["data-status"]],
};

for (const [version, { ai }] of Object.entries(stacks)) {
  describe(`AI SDK ${version}`, { concurrency: true }, () => {
    for (const [name, [script, id, types, metadata]] of Object.entries(beginnings)) {
      test(`an answer with ${name} is one message in every tab`, async (t) => {
        // An open call makes a new tab replay the answer.
        const replays = !name.startsWith("data before an");
        const backend = site({ answer: () => playing(...script, ...(replays && name !== "only data" ? [call] : [])) });
        const first = await tab(t, backend, ai);
        await first.chat.sendMessage({ text: "one" });
        await backend.idle();
        const [second, { messages }] = [await tab(t, backend, ai), await backend.history()];
        await until(() => isIdle(second.chat));
        assert.equal(messages.length, 2);
        assert.match(messages[1].id, id ? /^m$/ : /^answer-/);
        assert.deepEqual([typesOf(messages[1]).filter((type) => type !== "tool-city"), messages[1].metadata], [types, metadata]);
        for (const { chat } of [first, second]) assert.deepEqual(plain(chat.messages), messages);
      });
    }

    test("early data is shown before a late start, whose ID the message then gets", async (t) => {
      const [search, model] = [latch(), latch()];
      let answers = 0;
      const answer = () => (answers++ === 0 ? playing(status(1), { type: "data-note", data: 1 }, search, start("m"), ...whole("text", "Hi"), model, call) : playing(status(3), start("other"), ...whole("text", "Oslo")));
      const backend = site({ answer, tools: { city: {} } });
      const tabs = [await tab(t, backend, ai), await tab(t, backend, ai)];
      const sent = tabs[0].chat.sendMessage({ text: "one" });
      await until(() => tabs.every(({ chat }) => chat.messages[1]?.parts.length === 2));
      search.open();
      await until(async () => (await backend.texts())[1] === "Hi");
      tabs.push(await tab(t, backend, ai));
      model.open();
      await sent;
      const agree = async (...types) => {
        await backend.idle();
        const { messages } = await backend.history();
        assert.deepEqual([messages.length, messages[1].id, typesOf(messages[1])], [2, "m", types]);
        for (const { chat } of tabs) {
          await until(() => isIdle(chat) && chat.messages.some(({ parts }) => parts.length === types.length));
          assert.deepEqual(plain(chat.messages), messages);
        }
      };
      await agree("data-status", "data-note", "text", "tool-city");
      await tabs[2].chat.addToolOutput({ tool: "city", toolCallId: "c", output: "Oslo" });
      await tabs[2].chat.sendMessage();
      await agree("data-status", "data-note", "text", "tool-city", "text");
    });

    /** Returns a backend whose model hangs, and what its `onFinish` and `onError` have seen. */
    function hanging(chunks, optionsOf = () => ({})) {
      const seen = { errors: [] };
      const answer = ({ messages, ...run }) => ai
        .streamText({ ...run, model: hangingModel(chunks), prompt: "one", onError: ({ error }) => seen.errors.push(error), ...optionsOf(run) })
        .toUIMessageStream({ originalMessages: messages, onFinish: ({ isAborted }) => (seen.isAborted = isAborted) });
      return { backend: site({ answer }), seen };
    }

    async function assertEnd(t, { backend, seen }, chat, error) {
      await backend.idle();
      const reloaded = (await tab(t, backend, ai)).chat;
      await until(() => isIdle(reloaded) && isIdle(chat));
      assert.deepEqual([chat.error?.message, reloaded.error?.message, ...Object.values((await backend.history()).errors)], [error, error, error]);
      assert.deepEqual([seen, backend.errors], [{ isAborted: true, errors: [] }, []]);
    }

    test("an answer that a timeout has cut is interrupted", async (t) => {
      const run = hanging(begun("text", "Hi"), () => ({ timeout: 50 }));
      const { chat } = await tab(t, run.backend, ai);
      await chat.sendMessage({ text: "one" });
      await assertEnd(t, run, chat, interrupted);
    });

    test("a shutdown interrupts an answer, and waitUntil lasts until that is stored", async (t) => {
      const shutdown = new AbortController();
      const run = hanging(begun("text", "Hi"), ({ abortSignal }) => ({ abortSignal: AbortSignal.any([abortSignal, shutdown.signal]) }));
      const { chat, shows } = await tab(t, run.backend, ai);
      void chat.sendMessage({ text: "one" });
      await shows("one", "Hi");
      shutdown.abort();
      await run.backend.idle();
      assert.deepEqual(Object.values((await run.backend.history()).errors), [interrupted]);
      await assertEnd(t, run, chat, interrupted);
    });

    test("onFinish sees a stop as aborted, and nothing reports an error", async (t) => {
      const run = hanging(begun("text", "Hi"));
      const { chat, client, shows } = await tab(t, run.backend, ai);
      void chat.sendMessage({ text: "one" });
      await shows("one", "Hi");
      await client.stop(run.backend.id);
      await assertEnd(t, run, chat, stopped);
    });

    test("onFinish sees a stop during a tool that is slow to return", async (t) => {
      const running = latch();
      const execute = async (_, { abortSignal }) => {
        running.open();
        await once(abortSignal, "abort");
        await new Promise((resolve) => setTimeout(resolve, 1200));
        return "Oslo";
      };
      const chunks = [{ type: "tool-call", toolCallId: "c", toolName: "city", input: "{}" }, { type: "finish", finishReason: { unified: "tool-calls" }, usage: { inputTokens: {}, outputTokens: {} } }];
      const run = hanging(chunks, () => ({ tools: { city: { inputSchema: ai.jsonSchema({ type: "object" }), execute } } }));
      const { chat, client } = await tab(t, run.backend, ai);
      void chat.sendMessage({ text: "one" });
      await running;
      await client.stop(run.backend.id);
      await assertEnd(t, run, chat, stopped);
    });
  });
}

test("a source without finish is interrupted only if it ends inside a part of a step", async () => {
  const step = { type: "start-step" };
  const endings = [
    [whole("text", "Hi"), undefined],
    [begun("text", "Hi"), undefined],
    [[step, ...begun("text", "Hi"), { type: "finish" }], undefined],
    [[step, ...begun("text", "Hi")], interrupted],
    [[step, ...begun("reasoning", "Hm")], interrupted],
    [[step, { type: "tool-input-start", toolCallId: "c", toolName: "city" }], interrupted],
    [[...whole("text", "Hi"), { type: "abort" }, { type: "finish" }], interrupted],
  ];
  for (const [script, error] of endings) {
    const { ask, history, errors } = site({ answer: () => playing(start(), ...script) });
    await ask("a", [question("q")]);
    assert.deepEqual([(await history()).errors.q, errors], [error, []]);
  }
});

test("an application's fallback after an abort completes the answer", async () => {
  const script = [{ type: "start-step" }, ...begun("reasoning", "Hm"), { type: "abort" }, ...whole("text", "Sorry")];
  const { ask, history } = site({ answer: () => playing(start(), ...script) });
  await ask("a", [question("q")]);
  const { messages, errors } = await history();
  assert.deepEqual([messages[1].parts.at(-1).text, errors], ["Sorry", {}]);
});

test("the model gets the last reasoning of a complete answer", async () => {
  const prompts = [];
  const { ask } = site({ answer: ({ messages }) => (prompts.push(messages), playing(start(), ...whole("text", "Hi"), ...whole("reasoning", "Hm"))) });
  for (const id of ["q1", "q2"]) await ask(id, [question(id)]);
  assert.deepEqual(prompts[1][1].parts.map(({ text }) => text), ["Hi", "Hm"]);
});

test("an error before any part adds no message", async () => {
  const { ask, history } = site({ answer: () => playing({ type: "error", errorText: "no" }) });
  await ask("a", [question("q")]);
  const { messages, errors } = await history();
  assert.deepEqual([messages, errors], [[question("q")], { q: "no" }]);
});

test("waitUntil lasts until an open answer is whole", async () => {
  const rest = latch();
  const { post, idle, texts } = site({ answer: () => playing(start(), ...whole("text", "Hi"), rest, ...whole("text", "!")) });
  await post("a", [question("q")]);
  const atExit = idle().then(() => texts());
  await until(async () => (await texts())[1] === "Hi");
  rest.open();
  assert.deepEqual(await atExit, ["q", "Hi!"]);
});

test("a source that ignores a stop is cancelled", async () => {
  let isCancelled = false;
  const source = new ReadableStream({ pull: async (to) => (await new Promise((resolve) => setTimeout(resolve, 20)), isCancelled || to.enqueue(status(1))), cancel: () => (isCancelled = true) });
  const { post, route, idle, errors, texts } = site({ answer: () => source });
  await post("a", [question("q")]);
  await until(async () => (await texts()).length === 2);
  await route("POST", "stop");
  await until(() => isCancelled);
  await idle();
  assert.deepEqual(errors, []);
});

const item = (itemId) => ({ openai: { itemId } });
const [step, signed] = [{ type: "start-step" }, { anthropic: { signature: "s" } }];
const result = { type: "tool-output-available", toolCallId: "c", output: "Oslo" };
const summaryOf = ({ parts }) => parts.filter(({ type }) => type !== "step-start").map(({ type, providerMetadata }) => (providerMetadata ? `${type}+` : type));

/** The chunks before a cut, and the parts that the model gets of them. "+" marks a part with the provider's metadata. */
const cuts = {
  "unfinished reasoning": [begun("reasoning", "Hm", item("rs")), []],
  "whole reasoning that nothing follows": [whole("reasoning", "Hm", signed), []],
  "reasoning before an empty text": [[...whole("reasoning", "Hm", item("rs")), ...begun("text", "", item("msg"))], []],
  "reasoning before an unfinished text": [[...whole("reasoning", "Hm", item("rs")), ...begun("text", "Hi", item("msg"))], ["text"]],
  "reasoning before an unfinished call": [[...whole("reasoning", "Hm", item("rs")), { type: "tool-input-start", toolCallId: "c", toolName: "city" }], []],
  "a call that the provider was running": [[...whole("reasoning", "Hm", item("rs")), { ...call, providerExecuted: true }], []],
  "blank text": [begun("text", "\n\n"), []],
  "signed reasoning before a call": [[...whole("reasoning", "Hm", signed), call], ["reasoning+", "tool-city"]],
  "a whole step before the cut one": [[...whole("reasoning", "Hm", item("rs")), ...whole("text", "Hi", item("msg")), call, result, step, ...begun("reasoning", "So", item("rs2"))], ["reasoning+", "text+", "tool-city"]],
};

/** Returns a backend whose first answer is the script, and the messages of its runs. */
function scripted(script) {
  const runs = [];
  const answer = ({ messages }) => (runs.push(messages) === 1 ? playing(start("m"), step, ...script) : playing(start(), step, ...whole("text", "Ok")));
  return { ...site({ answer }), runs };
}

for (const [name, [script, kept]] of Object.entries(cuts)) {
  test(`after a cut, a question and a follow-up give the model what it accepts of ${name}`, async () => {
    for (const next of [question("r"), { id: "m", role: "assistant", parts: [] }]) {
      const { ask, runs, history } = scripted([...script, { type: "abort" }]);
      await ask("a", [question("q")]);
      const shown = textsOf((await history()).messages)[1];
      await ask("b", [question("q"), next]);
      assert.deepEqual(summaryOf(runs[1][1]), kept);
      assert.ok(textsOf((await history()).messages)[1].startsWith(shown), "pages keep the text");
    }
  });
}

test("the model gets a whole answer unchanged", async () => {
  const { ask, runs, history } = scripted([...whole("reasoning", "", item("rs")), ...whole("text", "Hi", item("msg")), ...whole("text", "", signed)]);
  await ask("a", [question("q")]);
  await ask("b", [question("r")]);
  assert.deepEqual(plain(runs[1][1]), (await history()).messages[1]);
  assert.deepEqual(summaryOf(runs[1][1]), ["reasoning+", "text+", "text+"]);
});

test("the cut turns that release 0.9 has stored reach the model without their provider's IDs", async () => {
  const { prefix, ask, prompts, history } = site();
  const part = (type) => ({ type, text: "Hm", state: "done", providerMetadata: item(type) });
  const cut = (id, ...parts) => ({ message: { id, role: "assistant", parts }, error: stopped });
  await bucket.stream(`${prefix}log`).appendAll([
    { v: 1, answer: "a", question: question("q") },
    { v: 1, answer: "b", question: question("r"), previous: cut("m", part("reasoning")) },
    { v: 1, answer: "c", question: question("s"), previous: cut("n", part("reasoning"), part("text")) },
  ], { create: true });
  const mark = { type: "data-ursula", transient: true, data: { answer: "c", continues: null } };
  const answer = bucket.stream(`${prefix}answers/c`);
  await answer.appendAll([mark, start("o"), ...begun("reasoning", "Hm", item("rs")), { type: "abort" }, { ...mark, last: true }], { create: true });
  await answer.close();
  assert.equal((await history()).errors.s, interrupted);
  await ask("d", [question("t")]);
  assert.deepEqual(prompts[0].filter(({ role }) => role === "assistant").map(summaryOf), [[], ["text"], []]);
});

test("a follow-up gives the model what it accepts of an earlier turn's cut answer", async () => {
  const { ask, runs } = scripted([...whole("reasoning", "Hm", item("rs")), { type: "abort" }]);
  await ask("a", [question("q")]);
  await ask("b", [question("r")]);
  await ask("c", [{ id: "answer-b", role: "assistant", parts: [] }]);
  assert.deepEqual(summaryOf(runs[2][1]), []);
});
