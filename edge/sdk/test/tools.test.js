// A chat with tools that is reloaded at any chunk equals the undisturbed chat, with each supported version of the AI SDK.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { chatTransport } from "@ursula/sdk/ai";
import { bucket, create, json, token, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";
import { behaviour, converse } from "./tools-user.js";
import { Backend, chatOf, scriptOf, stackOf, withHandler } from "./tools.js";

beforeEach(ignoreStalls);

// Each is a seed, the number of its calls, and the distance between two reloads.
const long = process.env.URSULA_TEST_LONG === "1";
const chats = long ? [0, 1, 2, 3].map((seed) => [seed, 6, 1]) : [[0, 2, 3], [1, 6, 29], [2, 3, 19, "pasted"]];

/** Opens a page. It calls `onChunk` before each chunk, and makes a new transport for each request, as a render may. */
function open(backend, { onChunk = () => {}, merge = backend.id < "8", options } = {}) {
  const { ai } = backend.stack;
  const page = { runs: [], gone: false };
  const send = (url, init) => (page.gone ? Promise.resolve(new Response(null, { status: 403 })) : backend.handle(new Request(new URL(url, "http://backend.invalid"), { ...init, signal: undefined })));
  const call = (method) => async (request) => {
    const chunks = await chatTransport({ fetch: send, merge })[method](request);
    return chunks?.pipeThrough(new TransformStream({ transform: (chunk, to) => (onChunk(), page.gone || to.enqueue(chunk)) })) ?? null;
  };
  const transport = { resumeStreamIsReplay: true, sendMessages: call("sendMessages"), reconnectToStream: call("reconnectToStream") };
  const chat = chatOf(ai, { id: backend.id, transport, ...behaviour(ai, () => chat, page.runs), ...options });
  chat.setMessages = (messages) => (chat.messages = structuredClone(messages));
  return Object.assign(page, {
    chat,
    leave: () => ((page.gone = true), void chat.stop()),
    converse: async (saved) => converse(() => chat, await backend.load(saved), { runs: page.runs, stop: backend.stop, gone: () => page.gone }),
  });
}

/** Runs a chat, and reloads it before the page's chunk number `shown`, or while the backend waits before its step number `held`. */
async function run(stack, script, { saved = false, shown, held, merge } = {}) {
  let [chunks, second] = [0];
  const backend = new Backend(stack, script, async (step) => {
    if (step !== held) return;
    first.leave();
    await until(() => second && second.chat.status !== "ready");
  });
  const first = open(backend, { merge, onChunk: () => chunks++ === shown && first.leave() });
  const result = await first.converse(saved);
  if (!first.gone && shown === undefined) return { backend, chunks, outcome: backend.outcome(result, first.runs) };
  await backend.load();
  const before = backend.received(first.runs);
  const unexpected = ({ toolCall }) => assert.fail(`a finished chat has delivered ${toolCall.toolCallId}`);
  second = open(backend, { options: first.gone ? {} : { onToolCall: unexpected } });
  return { outcome: backend.outcome(await second.converse(saved), [...before, ...second.runs]) };
}

const oneStep = (...calls) => ({ turns: [[calls.map((tool, n) => ({ tool, input: { name: String(n) } }))]] });
const textOf = ({ messages }) => messages.flatMap(({ parts }) => parts.map(({ text }) => text ?? "")).join("");
const approve = ({ chat }) => chat.addToolApprovalResponse({ id: chat.lastMessage.parts.find(({ approval }) => approval).approval.id, approved: true });
const ended = ({ chat }) => until(() => chat.error || (chat.status === "ready" && textOf(chat).endsWith("END")));
const named = { headers: { "Answer-Id": "q0" } };

// The backend is chatHandler. The pasted handlers get all tests in a long run, and otherwise one chat.
for (const [version, name, isPasted] of [[6, "ai"], [7, "ai7"], ...(long ? [[6, "ai", true], [7, "ai7", true]] : [])]) {
  const pasted = await stackOf(name, (code) => code.replace("streamText({", "streamText({ onError() {},"));
  const [stack, label] = isPasted ? [pasted, `AI SDK ${version}, pasted handlers`] : [withHandler(pasted), `AI SDK ${version}`];

  for (const [seed, count, distance, pastes] of chats.map(([n, ...rest]) => [5 * version + n, ...rest])) {
    const used = pastes ? pasted : stack;
    test(`${label}, seed ${seed}: a reload at any chunk changes no message and no run`, async (t) => {
      const script = scriptOf(seed, count);
      const { backend, chunks, outcome: want } = await run(used, script);
      const calls = script.turns.flat(2);
      const names = (matches) => calls.filter(matches).map(({ input }) => input.name).sort();
      assert.deepEqual([want.pageRuns, want.serverRuns], [names(({ tool }) => tool !== "server"), names(({ tool, input }) => tool !== "client" && !input.denied)]);
      assert.deepEqual([want.prompts.length, want.error], [script.turns.flat().length + 2, script.stops ? "The answer was stopped." : undefined]);
      // The last of the page's reloads comes after the chat has ended.
      const reloads = [...Array.from({ length: chunks + 1 }, (_, shown) => ({ shown })), ...Array.from({ length: backend.steps }, (_, held) => ({ held }))];
      const cases = reloads.filter(({ shown }, n) => shown === chunks || n % distance === 0).map((reload, n) => ({ ...reload, saved: reload.shown !== chunks && (n + seed) % 2 === 0 }));
      t.diagnostic(`${cases.length} reloads`);
      await Promise.all(Array.from({ length: 12 }, async () => {
        for (let reload; (reload = cases.pop()); ) assert.deepEqual({ reload, ...(await run(used, script, reload)).outcome }, { reload, ...want });
      }));
    });
  }

  test(`${label}: a replay delivers no server-side call that has ended, and shows it as it was`, async () => {
    const step = (n) => [{ tool: "server", input: { name: `${n}a`, fails: true } }, { tool: "server", input: { name: `${n}b` } }];
    const script = { turns: [[step(0), step(1)]] };
    assert.deepEqual((await run(stack, script, { shown: Infinity })).outcome, (await run(stack, script)).outcome);
  });

  test(`${label}: tabs that approve one call, at once or later, run it once and see the same`, async () => {
    const backend = new Backend(stack, { turns: [[...oneStep("guarded").turns[0], [{ tool: "server", input: { name: "next" } }]]] });
    const tabs = [open(backend), open(backend), open(backend)];
    await tabs[0].chat.sendMessage(backend.questions[0], named);
    for (const { chat } of tabs.slice(1)) await (chat.setMessages(backend.questions), chat.resumeStream(named));
    for (const group of [tabs.slice(0, 2), tabs.slice(2)]) await Promise.all(group.map((tab) => approve(tab).then(() => ended(tab))));
    const [want, ...others] = tabs.map(({ chat }) => backend.outcome(chat, []));
    assert.deepEqual([others, want.error, want.serverRuns, want.prompts.length], [[want, want], undefined, ["0", "next"], 3]);
  });

  test(`${label}: a follow-up that has failed can be retried, and a reload finds the retry`, async () => {
    for (const tool of ["client", "guarded"]) {
      const backend = new Backend(stack, oneStep(tool));
      const { doStream } = backend.model;
      let calls = 0;
      backend.model.doStream = (request) => (++calls === 2 ? Promise.reject(new Error("overloaded")) : doStream(request));
      const [first, second] = [open(backend), open(backend)];
      await first.chat.sendMessage(backend.questions[0], named);
      if (tool === "guarded") await approve(first);
      await until(() => first.chat.error);
      await first.chat.sendMessage();
      assert.ifError(first.chat.error);
      assert.deepEqual(backend.outcome(await second.converse(false), second.runs), backend.outcome(first.chat, []));
      assert.deepEqual([calls, first.runs.length + backend.runs.length], [3, 1]);
    }
  });

  /** Returns a backend, and tabs that have read its first answer. */
  async function asked(script, count, options, used = stack) {
    const backend = new Backend(used, script);
    const tabs = Array.from({ length: count }, () => open(backend, { options }));
    await tabs[0].chat.sendMessage(backend.questions[0], named);
    for (const { chat } of tabs.slice(1)) await (chat.setMessages(backend.questions.slice(0, 1)), chat.resumeStream(named));
    return [backend, ...tabs];
  }

  async function reloaded(backend, request) {
    const page = open(backend);
    page.chat.setMessages(backend.questions.slice(0, 1));
    await page.chat.resumeStream(request);
    return backend.outcome(page.chat, page.runs);
  }

  test(`${label}: after a stop during an approved tool, no retry, tab or question runs it again`, async () => {
    for (const next of ["retry", "tab", "question"]) {
      const [backend, first, second] = await asked({ turns: [...oneStep("guarded").turns, []] }, 2);
      backend.tools.guarded.execute = async () => (backend.runs.push("0") === 1 ? (await backend.stop(), new Promise(() => {})) : 1);
      await approve(first);
      await until(() => first.chat.error);
      const page = next === "tab" ? second : first;
      await (next === "tab" ? approve(page) : page.chat.sendMessage(next === "question" ? backend.questions[1] : undefined));
      await ended(page);
      assert.deepEqual([page.chat.error, backend.runs], [undefined, ["0"]]);
      assert.match(backend.prompts.at(-1), /outcome is unknown/);
      if (next !== "question") assert.deepEqual(backend.outcome(page.chat, []), await reloaded(backend, named));
    }
  });

  const steps = (...tools) => ({ turns: [tools.map((tool, n) => [{ tool, input: { name: String(n) } }])] });

  test(`${label}: a tab that retries after another gets that one's answer`, async () => {
    const [backend, first, second] = await asked(steps("guarded", "server", "server"), 2);
    const { doStream } = backend.model;
    const broken = [{ type: "text-start", id: "0" }, { type: "text-delta", id: "0", delta: "Cut" }, { type: "error", error: "broken" }];
    backend.model.doStream = async () => ((backend.model.doStream = doStream), { stream: ReadableStream.from(broken) });
    await approve(first);
    await until(() => first.chat.error);
    await second.chat.resumeStream();
    for (const { chat } of [first, second]) await chat.sendMessage();
    const want = await reloaded(backend);
    assert.deepEqual([want.error, want.serverRuns, want.prompts.length], [undefined, ["0", "2"], 3]);
    for (const { chat } of [first, second]) assert.deepEqual(backend.outcome(chat, []), want);
  });

  test(`${label}: a page that stops at any chunk and sends again forks nothing`, async () => {
    const script = steps("server", "client", "server", "server");
    const { chunks, outcome: want } = await run(stack, script, { merge: false }); // the number of merged chunks depends on timing
    // Before its third chunk, the page has no message to continue.
    const stops = Array.from({ length: chunks - 3 }, (_, n) => n + 3).filter((n) => long || n % 4 === version % 4);
    const codes = await Promise.all(stops.map(async (shown) => {
      let count = 0;
      const backend = new Backend(stack, script);
      const page = open(backend, { merge: false, onChunk: () => count++ === shown && void page.chat.stop() });
      await page.chat.sendMessage(backend.questions[0], named);
      await until(() => count > shown && page.chat.status === "ready");
      if (!textOf(page.chat).endsWith("END")) await page.chat.sendMessage();
      const code = page.chat.error?.code;
      await page.chat.resumeStream();
      await ended(page);
      assert.deepEqual({ shown, ...backend.outcome(page.chat, want.pageRuns) }, { shown, ...want });
      return code;
    }));
    assert.ok(codes.includes("message-outdated"));
  });

  test(`${label}: a page that has stopped within a call is outdated, also if another tab has answered it`, async () => {
    for (const [tool, state] of [["client", "input-streaming"], ["guarded", "input-streaming"], ["guarded", "input-available"]]) for (const answered of [false, true]) {
      const [backend, other, { chat }] = await asked(oneStep(tool), 2, { onToolCall() {} });
      const { type, toolCallId, input } = chat.lastMessage.parts.at(-1);
      const parts = chat.lastMessage.parts.with(-1, { type, toolCallId, state, input: state === "input-available" ? input : {} });
      chat.setMessages(chat.messages.with(-1, { ...chat.lastMessage, parts }));
      if (answered) {
        await (tool === "guarded" ? approve(other) : other.chat.addToolOutput({ tool, toolCallId, output: 1 }));
        await ended(other);
      }
      await chat.sendMessage();
      assert.deepEqual([tool, state, answered, chat.error?.code, backend.prompts.length], [tool, state, answered, "message-outdated", answered ? 2 : 1]);
      await chat.resumeStream();
      assert.deepEqual(backend.outcome(chat, []), backend.outcome(other.chat, []));
    }
  });

  test(`${label}: a slow check for a newer answer lets no retry run a tool again`, async () => {
    await Promise.all([[1, undefined, /gone on without/], [Infinity, 1, /connection is lost/]].map(async ([slow, giveUpMs, error]) => {
      const [backend, first] = await asked(oneStep("server"), 1);
      const send = (url, init) => (!init.headers["answer-id"] && slow-- > 0 ? new Promise(() => {}) : backend.handle(new Request(new URL(url, "http://backend.invalid"), init)));
      const { chat } = open(backend, { options: { transport: chatTransport({ fetch: send, giveUpMs, backoff: { onFailedAttempt() {} } }) } });
      chat.setMessages(first.chat.messages.with(-1, { ...first.chat.lastMessage, parts: [] }));
      await chat.sendMessage();
      assert.deepEqual(backend.runs, ["0"]);
      assert.match(chat.error.message, error);
    }));
  });

  test(`${label}: a failed check for a newer answer lets no retry run a tool again`, async () => {
    for (const fail of [() => new Response("deploying", { status: 500 }), () => Promise.reject(new TypeError("fetch failed"))]) {
      const [backend, first] = await asked(oneStep("server"), 1);
      let failures = 0;
      const send = async (url, init) => (!init.headers["answer-id"] && failures-- > 0 ? fail() : backend.handle(new Request(new URL(url, "http://backend.invalid"), init)));
      const { chat } = open(backend, { options: { transport: chatTransport({ fetch: send, backoff: { onFailedAttempt() {} } }) } });
      await chat.resumeStream();
      chat.setMessages(first.chat.messages.with(-1, { ...first.chat.lastMessage, parts: [] }));
      failures = 1;
      await chat.sendMessage();
      assert.deepEqual([backend.runs, chat.error?.code], [["0"], "message-outdated"]);
    }
  });

  test(`${label}: a page that lacks the rest of a text that began before a call is outdated`, async () => {
    for (const kind of ["text", "reasoning"]) for (const answered of [false, true]) {
      const backend = new Backend(stack, oneStep("client"));
      const { doStream } = backend.model;
      const text = (phase, delta) => ({ type: `${kind}-${phase}`, id: "late", delta });
      const around = (chunk) => (chunk.type === "tool-call" ? [chunk, text("delta", " and after"), text("end")] : [chunk]);
      backend.model.doStream = async (call) => {
        backend.model.doStream = doStream;
        const chunks = [text("start"), text("delta", "Before")];
        for await (const chunk of (await doStream(call)).stream) chunks.push(...around(chunk));
        return { stream: ReadableStream.from(chunks) };
      };
      const [other, page] = [0, 1].map(() => open(backend, { options: { onToolCall() {} } }));
      const answer = async (tab) => (await tab.chat.addToolOutput({ tool: "client", toolCallId: "call-0", output: 1 }), ended(tab));
      await other.chat.sendMessage(backend.questions[0], named);
      const parts = other.chat.lastMessage.parts.map((part) => (part.text === "Before and after" ? { ...part, text: "Before", state: "streaming" } : part));
      page.chat.setMessages(other.chat.messages.with(-1, { ...other.chat.lastMessage, parts }));
      if (answered) await answer(other);
      await answer(page);
      assert.deepEqual([kind, answered, page.chat.error?.code, backend.prompts.length], [kind, answered, "message-outdated", answered ? 2 : 1]);
      await page.chat.resumeStream();
      if (!answered) await answer(page);
      assert.match(textOf(page.chat), /Before and after.*END$/s);
    }
  });

  test(`${label}: a retry gives an interrupted server-side call an error`, async () => {
    for (const tools of [["server"], ["client", "server"]]) {
      const backend = new Backend(stack, steps(...tools));
      backend.tools.server.execute = () => (backend.runs.push("server"), new Promise(() => {}));
      const page = open(backend);
      void page.chat.sendMessage(backend.questions[0], named);
      await until(() => backend.runs.length > 0 && page.chat.lastMessage.parts.some(({ type, state }) => type === "tool-server" && state === "input-available"));
      await backend.stop();
      await until(() => page.chat.error);
      await page.chat.sendMessage();
      assert.deepEqual([page.chat.error, backend.runs], [undefined, ["server"]]);
      assert.match(backend.prompts.at(-1), /outcome is unknown/);
      assert.deepEqual(backend.outcome(page.chat, []), await reloaded(backend));
    }
  });

  test(`${label}: no tool starts after an error between a model's calls`, async () => {
    for (const before of ["call-0", "call-1", "finish"]) {
      const backend = new Backend(stack, oneStep("server", "server"));
      const { doStream } = backend.model;
      backend.model.doStream = async (request) => {
        backend.model.doStream = doStream;
        const transform = (chunk, to) => ((chunk.toolCallId ?? chunk.type) === before && to.enqueue({ type: "error", error: "broken" }), to.enqueue(chunk));
        return { stream: (await doStream(request)).stream.pipeThrough(new TransformStream({ transform })) };
      };
      const { chat } = open(backend);
      await chat.sendMessage(backend.questions[0], named);
      assert.ok(chat.error);
      assert.deepEqual(await reloaded(backend), backend.outcome(chat, []));
      await chat.sendMessage();
      assert.deepEqual([before, chat.error, backend.runs, backend.prompts.length], [before, undefined, [], 2]);
      assert.deepEqual(await reloaded(backend), backend.outcome(chat, []));
    }
  });

  test(`${label}: the model does not get an interrupted tool's preliminary output as its result`, async () => {
    for (const retry of [true, false]) {
      const backend = new Backend(stack, { turns: [...steps("server").turns, []] });
      backend.tools.server.execute = async function* () {
        yield "halfway";
        await new Promise(() => {});
      };
      const { chat } = open(backend);
      const answered = chat.sendMessage(backend.questions[0], named);
      await until(() => chat.lastMessage?.parts.at(-1)?.preliminary);
      await Promise.all([backend.stop(), answered]);
      await chat.sendMessage(retry ? undefined : backend.questions[1]);
      assert.ifError(chat.error);
      assert.deepEqual(backend.prompts.at(-1).match(/halfway|outcome is unknown/g), ["outcome is unknown"]);
      if (retry) assert.deepEqual(backend.outcome(chat, []), await reloaded(backend));
    }
  });

  test(`${label}: with the pasted handlers, a follow-up to an earlier message leaves the later ones as they are`, async () => {
    for (const interrupted of [true, false]) {
      const [backend, page] = await asked({ turns: [...steps("guarded").turns, []] }, 1, undefined, pasted);
      const { chat } = page;
      const { id } = chat.lastMessage.parts.at(-1).approval;
      if (interrupted) {
        backend.tools.guarded.execute = async () => (backend.runs.push("0") === 1 ? (await backend.stop(), new Promise(() => {})) : 1);
        await approve(page);
        await until(() => chat.error);
      }
      await chat.sendMessage(backend.questions[1]);
      const later = chat.messages.slice(2);
      if (!interrupted) await chat.addToolApprovalResponse({ id, approved: true });
      await chat.sendMessage();
      assert.deepEqual([chat.error, chat.messages.slice(2), backend.runs], [undefined, later, ["0"]]);
      assert.deepEqual(backend.outcome({ messages: chat.messages.slice(0, 2) }, []), await reloaded(backend, named));
    }
  });

  test(`${label}: a retry starts nothing while a call awaits the page, and says why`, async () => {
    for (const tools of [["guarded"], ["client"], ["guarded", "guarded"]]) {
      const [backend, page] = await asked(oneStep(...tools), 1, { onToolCall() {} });
      const { chat } = page;
      const want = await reloaded(backend, { metadata: { earlier: true } });
      for (const { toolCallId, approval } of chat.lastMessage.parts.slice(-tools.length)) {
        await chat.sendMessage();
        assert.deepEqual([chat.error.status, chat.error.message, backend.runs], [409, "A tool call awaits your approval or answer.", []]);
        assert.deepEqual(await reloaded(backend, { metadata: { earlier: true } }), want);
        await (approval ? chat.addToolApprovalResponse({ id: approval.id, approved: true }) : chat.addToolOutput({ tool: "client", toolCallId, output: 1 }));
      }
      await until(() => chat.status === "ready" && textOf(chat).endsWith("END"));
      assert.deepEqual(backend.outcome(chat, []), await reloaded(backend));
    }
  });

  test(`${label}: a tab that retries without another's decision is outdated`, async () => {
    const [backend, first, { chat }] = await asked(steps("guarded"), 2);
    await approve(first);
    await ended(first);
    await chat.sendMessage();
    assert.equal(chat.error?.code, "message-outdated");
    await chat.resumeStream();
    assert.deepEqual([backend.outcome(chat, []), backend.runs], [backend.outcome(first.chat, []), ["0"]]);
  });

  test(`${label}: a stale tab's approval leaves the latest answer as it is`, async () => {
    for (const next of [(chat, { questions }) => chat.sendMessage(questions[1]), (chat) => chat.regenerate()]) {
      const [backend, first, second] = await asked({ turns: [...oneStep("guarded").turns, []] }, 2);
      await next(first.chat, backend);
      await approve(second);
      await ended(second);
      const { chat } = open(backend);
      await chat.resumeStream();
      assert.equal(chat.lastMessage.id, first.chat.lastMessage.id);
    }
  });

  test(`${label}: a tab that loses gets the stored result, or an error for the opposite approval`, async () => {
    for (const tool of ["client", "guarded"]) for (const together of [false, true]) {
      const [backend, ...tabs] = await asked(oneStep(tool), 2, { onToolCall() {} });
      const answer = async ({ chat }, n) => {
        const { toolCallId, approval } = chat.lastMessage.parts.at(-1);
        await (approval ? chat.addToolApprovalResponse({ id: approval.id, approved: n === 0 }) : chat.addToolOutput({ tool, toolCallId, output: n }));
        await ended({ chat });
      };
      if (together) await Promise.all(tabs.map(answer));
      else for (const [n, tab] of tabs.entries()) await answer(tab, n);
      const failed = tabs.filter(({ chat }) => chat.error);
      assert.deepEqual(failed.map(({ chat }) => chat.error.code), tool === "client" ? [] : ["approval-conflict"]);
      for (const { chat } of failed) await chat.resumeStream();
      for (const { chat } of tabs) assert.deepEqual(backend.outcome(chat, []), await reloaded(backend));
    }
  });

  test(`${label}: a tab joins a follow-up that is posted between its lookups`, async () => {
    const [backend, first, second] = await asked(steps("guarded", "server"), 2);
    const handle = backend.handle.bind(backend);
    backend.handle = async (request) => {
      if (request.headers.has("Answer-Id")) return handle(request);
      backend.handle = handle;
      await approve(first);
      await ended(first);
      return handle(request);
    };
    await approve(second);
    await ended(second);
    assert.deepEqual([backend.outcome(second.chat, []), backend.runs], [await reloaded(backend), ["0", "1"]]);
  });

  test(`${label}: an outdated page can resume from onError`, async () => {
    const backend = new Backend(stack, steps("server"));
    let [count, codes] = [0, []];
    const onError = ({ code }) => void (codes.push(code), page.chat.resumeStream());
    const page = open(backend, { onChunk: () => count++ === 4 && void page.chat.stop(), options: { onError } });
    await page.chat.sendMessage(backend.questions[0], named);
    await until(() => backend.prompts.length === 2);
    await page.chat.sendMessage();
    await until(() => page.chat.status === "ready" && textOf(page.chat).endsWith("END"));
    assert.deepEqual([codes, backend.outcome(page.chat, [])], [["message-outdated"], await reloaded(backend)]);
  });

  test(`${label}: tabs that retry a message without calls get one answer`, async () => {
    const cut = [{ type: "text-start", id: "0" }, { type: "error", error: "broken" }];
    for (const fail of [() => Promise.reject(new Error("overloaded")), async () => ({ stream: ReadableStream.from(cut) })]) {
      const backend = new Backend(stack, steps("server"));
      const { doStream } = backend.model;
      // The script counts the assistant's messages, of which the failed step may leave one.
      const retried = ({ prompt }) => doStream({ prompt: prompt.filter(({ role, content }) => role !== "assistant" || content.some(({ type }) => type === "tool-call")) });
      backend.model.doStream = () => ((backend.model.doStream = retried), fail());
      const chats = [open(backend), open(backend), open(backend)].map(({ chat }) => chat);
      await chats[0].sendMessage(backend.questions[0], named);
      for (const chat of chats.slice(1)) await (chat.setMessages(backend.questions), chat.resumeStream());
      for (const group of [chats.slice(0, 2), chats.slice(2)]) await Promise.all(group.map((chat) => chat.sendMessage()));
      const want = await reloaded(backend, named);
      assert.deepEqual([want.error, want.serverRuns, want.prompts.length], [undefined, ["0"], 2]);
      for (const chat of chats) assert.deepEqual([chat.error, textOf(chat)], [undefined, textOf(want)]);
    }
  });

  test(`${label}: a tool starts only when its call is stored, and not after a stop`, async () => {
    const backend = new Backend(stack, steps("server", "server"));
    const { doStream } = backend.model;
    const sameId = (chunk) => (chunk.type === "tool-call" ? { ...chunk, toolCallId: "same" } : chunk);
    backend.model.doStream = async (request) => {
      const transform = (chunk, to) => chunk.type.startsWith("tool-input-") || to.enqueue(sameId(chunk));
      return { stream: (await doStream(request)).stream.pipeThrough(new TransformStream({ transform })) };
    };
    const found = [];
    backend.tools.server.execute = async ({ name }) => {
      const response = await fetch(bucket.stream(`chats/ann/${backend.id}/answers/q0`).url, { headers: { Authorization: `Bearer ${token}` } });
      return found.push((await response.json()).some(({ input }) => input?.name === name));
    };
    await open(backend).chat.sendMessage(backend.questions[0], named);
    assert.deepEqual(found, [true, true]);

    // The model's last chunk, which starts the tool, is its step number 7.
    const stopped = new Backend(stack, steps("server"), (step) => step === 7 && stopped.stop());
    const { chat } = open(stopped);
    await chat.sendMessage(stopped.questions[0], named);
    assert.deepEqual([chat.error.message, stopped.runs], ["The answer was stopped.", []]);
  });

  test(`${label}: a stale tab's approval runs nothing again after the streams with a TTL are gone`, async () => {
    const backend = new Backend(await stackOf(name, (code) => code.replace("ttlSeconds = undefined", "ttlSeconds = 3600")), oneStep("guarded"));
    const [first, second, ids] = [open(backend), open(backend), []];
    const handle = backend.handle.bind(backend);
    backend.handle = (request) => (request.method === "POST" && ids.push(request.headers.get("Answer-Id")), handle(request));
    await first.chat.sendMessage(backend.questions[0], named);
    await (second.chat.setMessages(backend.questions), second.chat.resumeStream());
    await approve(first);
    await ended(first);
    const [expired, headers] = [[], { Authorization: `Bearer ${token}` }];
    for (const id of ids) {
      const { url } = bucket.stream(`chats/ann/${backend.id}/answers/${id}`);
      if ((await fetch(url, { method: "HEAD", headers })).headers.has("Stream-TTL")) expired.push([id, (await fetch(url, { method: "DELETE", headers })).ok]);
    }
    await approve(second);
    await ended(second);
    assert.deepEqual([expired, backend.runs, backend.outcome(second.chat, [])], [[["q0", true]], ["0"], backend.outcome(first.chat, [])]);
  });

  test(`${label}: an earlier message runs no tool and sends no follow-up`, async () => {
    const [backend, first] = await asked(oneStep("client"), 1, { onToolCall() {} });
    const page = open(backend, { options: { sendAutomaticallyWhen: () => true } });
    page.chat.setMessages(backend.questions);
    await page.chat.resumeStream({ ...named, metadata: { earlier: true } });
    assert.deepEqual([backend.outcome(page.chat, page.runs), backend.prompts.length], [backend.outcome(first.chat, []), 1]);
  });

  test(`${label}: a follow-up without a first chunk hides nothing`, async () => {
    const [backend] = await asked(oneStep("guarded"), 1);
    const want = await reloaded(backend);
    const page = open(backend);
    await page.chat.resumeStream();
    const handle = backend.handle.bind(backend);
    let stream;
    backend.handle = async (request) => {
      if (request.method === "GET") return handle(request);
      stream = await create(`chats/ann/${backend.id}/answers/${request.headers.get("Answer-Id")}`, json);
      if (version === 7) await stream.handle().close(); // an open one takes seconds, so one version waits for it
      return version === 7 ? handle(request) : new Response("died", { status: 502 });
    };
    await approve(page);
    await until(() => page.chat.error);
    assert.deepEqual(await reloaded(backend), want);
  });

  test(`${label}: a regenerate or an edit with a used ID fails`, async () => {
    const [backend, { chat }] = await asked({ turns: [[]] }, 1);
    for (const replace of [(request) => chat.regenerate(request), (request) => chat.sendMessage({ text: "new", messageId: "q0" }, request)]) {
      await replace(named);
      assert.match(chat.error.message, /old answer/);
      await replace();
      assert.ifError(chat.error);
    }
    assert.equal(backend.prompts.length, 3);
  });

  test(`${label}: a page that stops reading, and then sends a result, loses no call that it has missed`, async () => {
    const backend = new Backend(stack, oneStep("client", "server"));
    const first = open(backend, { options: { onToolCall: () => void first.chat.stop() } });
    await first.chat.sendMessage(backend.questions[0], named);
    await first.chat.stop();
    await first.chat.addToolOutput({ tool: "client", toolCallId: "call-0", output: 1 });
    await ended(first);
    assert.equal(first.chat.error.code, "message-outdated");
    const second = open(backend);
    assert.deepEqual(backend.outcome(await second.converse(false), second.runs), (await run(stack, oneStep("client", "server"))).outcome);
  });

  test(`${label}: with a backend that stores no messages, a reload loses no text and runs nothing again`, async () => {
    const withoutMessages = await stackOf(name, (code) => code.replace("generate, { messages }", "generate"));
    for (const [tool, saved] of [["client", false], ["guarded", false], ["guarded", true]]) {
      const backend = new Backend(withoutMessages, oneStep(tool));
      const [first, second] = [open(backend), open(backend)];
      const want = await first.converse(saved);
      const got = await second.converse(saved);
      assert.deepEqual([textOf(got), got.error, second.runs, backend.prompts.length], [textOf(want), undefined, [], 2]);
    }
  });
}
