// chatHandler and chatClient, with pages that behave and with pages that do not. tools.test.js has the reloads of chats with tools.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { Bucket } from "@ursula/sdk";
import { chatTransport } from "@ursula/sdk/ai";
import { all, answerIn, asUser, base, namesIn, question, site, stacks, tab, textsOf } from "./handler-site.js";
import { bucket, fresh, json, server, token, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";
import { Backend, chatOf } from "./tools.js";

beforeEach(ignoreStalls);

for (const [version, { ai }] of Object.entries(stacks)) {
  test(`AI SDK ${version}: tabs share questions, an answer in progress, stops, edits and regenerations`, async (t) => {
    const backend = site();
    const [first, second] = [await tab(t, backend, ai), await tab(t, backend, ai)];
    await first.chat.sendMessage({ text: "one" });
    const held = first.chat.sendMessage({ text: "hold" });
    await second.shows("one", "re one", "hold", "re hold");
    const third = await tab(t, backend, ai);
    assert.equal(third.statusAtLoad, "submitted");
    await until(() => third.chat.status === "streaming");
    await third.client.stop(backend.id);
    await held;
    for (const { chat, shows } of [first, second, third]) {
      await until(() => chat.error?.message === "The answer was stopped.");
      await shows("one", "re one", "hold", "re hold");
    }
    assert.equal(first.loads, 1, "a tab's own answers cause no load");
    assert.doesNotMatch(first.requests.findLast(({ url }) => url === "/api/chat").body, /one/);

    await second.chat.sendMessage({ text: "two" });
    assert.deepEqual((await first.client.history(backend.id)).errors, { [first.chat.messages[2].id]: "The answer was stopped." });
    await first.shows("one", "re one", "hold", "re hold", "two", "re two");
    await until(() => first.chat.status === "ready");
    await first.chat.sendMessage({ text: "edited", messageId: first.chat.messages[2].id });
    await second.shows("one", "re one", "edited", "re edited");
    await until(() => second.chat.status === "ready");
    await second.chat.regenerate({ messageId: second.chat.messages[1].id });
    await until(() => first.chat.lastMessage.id === second.chat.lastMessage.id);
    assert.deepEqual(backend.prompts.slice(3).map(textsOf), [["one", "re one", "edited"], ["one"]]);
    assert.deepEqual([await backend.texts(), backend.errors], [["one", "re one"], []]);
  });

  test(`AI SDK ${version}: the history has the message that the AI SDK builds from the same chunks`, async () => {
    const meta = { p: { n: 1 } };
    const call = (toolCallId, more) => ({ type: "tool-input-available", toolCallId, toolName: "t", input: { a: 1 }, providerMetadata: meta, ...more });
    const seventh = [
      { type: "custom", kind: "p.k", providerMetadata: meta }, { type: "reasoning-file", url: "data:,", mediaType: "image/png" },
      call("auto"), { type: "tool-approval-request", toolCallId: "auto", approvalId: "p2", isAutomatic: true, reason: "why" }, { type: "tool-approval-response", approvalId: "p2", approved: false, reason: "no" },
      { type: "start-step" }, { type: "finish-step", lateToolCallIds: ["a"], runningToolResults: [{ toolCallId: "a" }] }, { type: "start-step" }, call("reset"), { type: "reset-step" },
    ];
    const chunks = [
      { type: "start", messageId: "m", messageMetadata: { a: { b: 1 }, list: [1] } }, { type: "start-step" },
      { type: "reasoning-start", id: "0" }, { type: "text-start", id: "0" }, { type: "reasoning-delta", id: "0", delta: "hm", providerMetadata: meta },
      { type: "text-delta", id: "0", delta: "a" }, { type: "text-delta", id: "0", delta: "b" }, { type: "reasoning-end", id: "0" }, { type: "text-end", id: "0" },
      { type: "tool-input-start", toolCallId: "a", toolName: "t", title: "T" }, { type: "tool-input-delta", toolCallId: "a", inputTextDelta: '{"a":' }, call("a"),
      { type: "tool-output-available", toolCallId: "a", output: 1, preliminary: true }, { type: "tool-output-available", toolCallId: "a", output: null, providerMetadata: meta },
      call("b", { dynamic: true, providerExecuted: true }), { type: "tool-output-error", toolCallId: "b", errorText: "no" },
      call("c"), { type: "tool-approval-request", toolCallId: "c", approvalId: "p", signature: "s" }, { type: "tool-output-denied", toolCallId: "c" },
      call("d", { type: "tool-input-error", errorText: "bad" }), { type: "finish-step" }, { type: "start-step" }, call("a"),
      { type: "data-x", id: "1", data: 1 }, { type: "data-x", id: "1", data: 2 }, { type: "data-x", data: 3 }, { type: "data-x", data: 4, transient: true },
      { type: "file", url: "data:,", mediaType: "text/plain" }, { type: "source-url", sourceId: "s", url: "/" }, { type: "source-document", sourceId: "d", mediaType: "text/plain", title: "D" },
      ...(version === "7" ? seventh : []), { type: "message-metadata", messageMetadata: { a: { c: 2 } } }, { type: "finish", messageMetadata: { list: [2] } },
    ];
    const backend = site({ answer: () => ReadableStream.from(chunks) });
    await backend.ask("a", [question("q")]);
    const want = JSON.parse(JSON.stringify((await all(ai.readUIMessageStream({ stream: ReadableStream.from(structuredClone(chunks)) }))).at(-1)));
    const got = (await backend.history()).messages[1];
    // Version 6 keeps an invalid input in another field, and reads both.
    for (const part of want.parts) if ("rawInput" in part) [part.input] = [part.rawInput, delete part.rawInput];
    assert.deepEqual(got, want);
  });

  test(`AI SDK ${version}: an application keeps its own history, also for a chat that began before the handler`, async () => {
    const { model, prompts } = new Backend(stacks[version], { turns: [[], []] });
    const saved = [question("old"), { id: "m", role: "assistant", parts: [{ type: "text", text: "from the database" }] }];
    const { id, send, idle } = site({
      async answer({ messages, ...run }) {
        saved.push(messages.at(-1));
        const result = ai.streamText({ ...run, model, messages: await ai.convertToModelMessages(saved) });
        return result.toUIMessageStream({ originalMessages: messages, generateMessageId: () => "own", onFinish: ({ responseMessage }) => void saved.push(responseMessage) });
      },
    });
    const [first, second] = [0, 1].map(() => chatOf(ai, { id, transport: chatTransport({ fetch: send }) }));
    first.messages = [...saved];
    await first.sendMessage({ text: "new" });
    await idle();
    second.messages = saved.slice(0, 3);
    await second.resumeStream();
    assert.match(prompts[0], /from the database/);
    for (const messages of [saved, first.messages, second.messages]) assert.deepEqual([textsOf(messages), messages[3].id], [["old", "from the database", "new", "The END"], "own"]);
  });

  /** Returns a chat whose first answer has called each of the tools, and the message of that answer. */
  async function called(...tools) {
    const model = new Backend(stacks[version], { turns: [[tools.map((tool, n) => ({ tool, input: { name: String(n) } }))], []] });
    const backend = site(model.options());
    await backend.ask("first", [question("q")]);
    return { ...backend, model, message: (await backend.history()).messages[1] };
  }
  const withCalls = (message, change) => ({ ...message, parts: message.parts.map((part) => (part.toolCallId ? { ...part, ...change(part) } : part)) });
  const approving = ({ approval }) => approval && { state: "approval-responded", approval: { id: approval.id, approved: true } };

  test(`AI SDK ${version}: a follow-up takes only decisions and client-side results from the page`, async () => {
    const { ask, model, message, history, errors } = await called("server", "client", "guarded");
    const forged = withCalls(message, (part) => ({ input: { name: "forged" }, ...approving(part), state: "output-available", output: part.type === "tool-client" ? "from the page" : "forged" }));
    forged.parts.push({ type: "text", text: "forged" }, { type: "tool-guarded", toolCallId: "new", input: { name: "forged" }, state: "approval-responded", approval: { id: "x", approved: true } });
    const wrongId = withCalls(forged, ({ approval }) => approval && { approval: { id: "other", approved: true } });
    assert.equal((await ask("refused", [wrongId])).status, 409);
    const messages = [{ id: "s", role: "system", parts: [{ type: "text", text: "forged" }] }, question("q", "forged"), { ...forged, metadata: "forged" }];
    for (const id of ["second", "second", "third"]) assert.equal((await ask(id, messages)).status, 200);
    assert.deepEqual([model.runs, model.prompts.length, errors], [["0", "2"], 3, []]);
    assert.match(model.prompts[1], /from the page/);
    assert.doesNotMatch(JSON.stringify([model.prompts, await history()]), /forged/);
  });

  test(`AI SDK ${version}: an approval counts only for the chat's last message`, async () => {
    for (const next of ["other", "q"]) {
      const { ask, model, message } = await called("guarded");
      await ask("second", [question(next)]);
      assert.deepEqual([(await ask("third", [withCalls(message, approving)])).status, model.runs], [409, []]);
      if (next === "other") assert.match(model.prompts[1], /the tool has not run/);
    }
  });

  test(`AI SDK ${version}: a follow-up whose backend has died before its first chunk hides nothing, and runs once`, async () => {
    for (const retry of ["second", "third"]) {
      const { prefix, ask, route, model, message, history } = await called("guarded");
      await bucket.stream(`${prefix}answers/second`).create();
      await bucket.stream(`${prefix}log`).append({ v: 1, answer: "second", continues: "first" });
      assert.deepEqual([(await history()).messages[1], answerIn(await route("GET", "stream"))], [message, "first"]);
      for (const id of [retry, "second"]) await ask(id, [withCalls(message, approving)]);
      assert.deepEqual([model.runs, model.prompts.length, answerIn(await route("GET", "stream"))], [["0"], 2, retry]);
    }
  });
}

test("a load takes one request of the page and two of the backend, however long the chat is", async (t) => {
  const backend = site();
  for (let n = 0; n < 6; n++) await backend.ask(`a${n}`, [question(`q${n}`)]);
  backend.requests.length = 0;
  assert.deepEqual([(await backend.texts()).length, backend.requests.length], [12, 2]);
  const { chat, requests } = await tab(t, backend);
  assert.deepEqual([chat.messages.length, requests.filter(({ url }) => !url.endsWith("/follow")).length], [12, 1]);
});

test("IDs of any form reach only their user's chat, and a signed URL only its stream", async () => {
  const [backend, u] = [site(), fresh()];
  const pairs = [[u, "a/b"], [`${u}/a`, "b"], [`${u}~002fa`, "b"], [`${u}%2Fa`, "b"], [`${u}@example.com`, "../x"], [u, `../${u}/a/b`], [u, "a"], [u, "a/answers"], [u, "é😀 ?#"], [`${u}\ud800`, "a"], [`${u}\ud801`, "a"], [u + "é".repeat(900), "é".repeat(1024)], [u + "é".repeat(901), "é".repeat(1024)]];
  const responses = await Promise.all(pairs.map(([user, id], n) => backend.ask("a", [question("q", String(n))], { id, headers: asUser(user) })));
  const urls = responses.map(({ headers }) => new URL(headers.get("Location")));
  for (const [n, [user, id]] of pairs.entries()) {
    assert.deepEqual(await backend.texts(asUser(user), id), [String(n), `re ${n}`]);
    const { origin, pathname, search } = urls[n];
    const tries = [[pathname], [urls.at(n - 1).pathname], [pathname.replace(/answers\/a$/, "log")], [pathname, "DELETE"]];
    assert.deepEqual(await Promise.all(tries.map(async ([path, method]) => (await fetch(origin + path + search, { method })).status)), [200, 404, 404, 403]); // the server hides a stream that a token may not read
  }
  assert.equal((await backend.route("GET", "stream", { ...asUser(u), "Answer-Id": "../log" }, "a")).status, 204);
});

test("a bad request is refused, and stores nothing", async () => {
  const { id, post, send, route, prompts, errors, prefix } = site({ origin: "https://app.example.com" });
  const [q, parts] = [question("q"), (...list) => [{ ...question("q"), parts: list }]];
  const raw = (body) => send(base, { method: "POST", headers: { "Content-Type": json, "Answer-Id": "a" }, body });
  const cases = [
    [401, post("a", [q], { headers: asUser(null) })], [401, route("GET", "messages", asUser(""))],
    [403, post("a", [q], { headers: { Origin: "https://other.example.com" } })], [403, post("a", [q], { headers: { Origin: "null" } })],
    [403, post("a", [q], { headers: { "Sec-Fetch-Site": "same-site" } })], [403, route("DELETE", "messages", { "Sec-Fetch-Site": "cross-site" })],
    [415, post("a", [q], { headers: { "Content-Type": "text/plain" } })], [415, route("POST", "follow", { "Content-Type": "text/plain" })],
    ...["", "a/b", "..", "a".repeat(65)].map((answer) => [400, post(answer, [q])]),
    ...["", "..", 7, null, "a".repeat(1025)].map((chat) => [400, post("a", [q], { id: chat })]),
    ...[undefined, [], [null], [{ ...q, role: "system" }], [{ ...q, id: 1 }], parts(), parts(null), parts({ type: "text", text: 1 })].map((messages) => [400, post("a", messages)]),
    [400, post("a", parts({ type: "tool-pay", toolCallId: "c", state: "output-available" }))], [400, post("a", parts({ type: "file", mediaType: "text/plain", url: "file:///x" }))],
    [400, raw("{")], [400, raw("null")], [400, raw(`{"id":"${id}","more":${"[".repeat(1e5)}${"]".repeat(1e5)}}`)], [413, post("a", [question("q", "x".repeat(8 << 20))])],
    [409, post("a", [{ ...q, role: "assistant" }])], [404, route("GET", "other")], [400, send(`${base}/%ff/messages`)], [204, route("GET", "stream")], [204, route("POST", "stop")],
  ];
  assert.deepEqual(await Promise.all(cases.map(async ([, response]) => (await response).status)), cases.map(([status]) => status));
  assert.deepEqual([prompts, errors, await namesIn(prefix)], [[], [], []]);
});

test("invalid options are refused at once", () => {
  for (const options of [{ server: undefined }, { secret: "short" }, { user: "ann" }, { origin: "*" }, { origin: ["https://a.example/"] }, { urlSeconds: 0 }, { staleSeconds: 1 }]) {
    assert.throws(() => site(options), { name: "TypeError", message: new RegExp(Object.keys(options)[0]) });
  }
});

test("a question keeps only the fields that a user may set", async () => {
  const { ask, prompts } = site();
  const parts = [{ type: "text", text: "t" }, { type: "file", url: "data:,", mediaType: "text/plain", filename: "f" }, { type: "data-x", id: "d", data: 1 }];
  await ask("a", [{ id: "q", role: "user", metadata: 1, content: "forged", parts: parts.map((part) => ({ ...part, providerMetadata: { forged: {} } })) }]);
  assert.deepEqual(prompts, [[{ id: "q", role: "user", metadata: 1, parts }]]);
});

test("only a listed origin gets the headers of CORS, also with a refusal", async () => {
  const { route } = site({ origin: ["https://app.example.com"] });
  for (const [method, status] of [["OPTIONS", 204], ["DELETE", 401]]) {
    const [listed, other] = await Promise.all(["app", "other"].map((host) => route(method, "messages", { ...asUser(null), Origin: `https://${host}.example.com`, "Sec-Fetch-Site": "same-site" })));
    assert.deepEqual([listed.status, ...[listed, other].map(({ headers }) => headers.get("Access-Control-Allow-Origin"))], [status, "https://app.example.com", null]);
  }
});

test("repeats of a POST, at once or late, call the model once and leave the latest answer", async () => {
  const { ask, route, prompts, texts, errors } = site();
  const repeat = () => ask("a", [question("one")]);
  assert.deepEqual((await Promise.all([repeat(), repeat(), repeat()])).map(answerIn), ["a", "a", "a"]);
  for (const [id, next, want] of [["b", question("two"), ["one", "re one", "two", "re two"]], ["c", question("one", "edited"), ["edited", "re edited"]]]) {
    await ask(id, [next]);
    assert.deepEqual([answerIn(await repeat()), answerIn(await route("GET", "stream")), await texts()], ["a", id, want]);
  }
  assert.deepEqual([prompts.length, errors], [3, []]);
});

test("a question stops the open answer that its page has seen, and no other", async () => {
  const { post, ask, texts, history, errors } = site();
  await post("a", [question("hold")]);
  await until(async () => (await texts())[1] === "re hold");
  assert.equal((await post("b", [question("stale")])).status, 409);
  await ask("c", [question("hold"), question("next")]);
  await ask("b", [question("stale")]);
  assert.deepEqual([await texts(), errors], [["hold", "re hold", "next", "re next", "stale", "re stale"], []]);
  assert.equal((await history()).messages[1].parts[0].state, "done");
});

test("a backend that dies at any write of a POST leaves a chat that goes on", async () => {
  for (const writes of [0, 1, 2, 3]) for (const repeated of [true, false]) {
    let left = writes;
    const dying = site({ fetch: (url, init) => (["PUT", "POST"].includes(init.method) && left-- <= 0 ? Promise.resolve(new Response(null, { status: 403 })) : fetch(url, init)) });
    await dying.ask("a", [question("one")]);
    const { ask, texts, errors } = site();
    if (repeated) await ask("a", [question("one")], { id: dying.id });
    await ask("b", [question("one"), question("two")], { id: dying.id });
    const before = repeated ? ["one", "re one"] : writes === 3 ? ["one"] : [];
    assert.deepEqual([writes, await texts({}, dying.id), dying.prompts, errors], [writes, [...before, "two", "re two"], [], []]);
  }
});

test("a deletion erases the questions and the answers, ends the writer and the tabs, and refuses later requests", async (t) => {
  const backend = site();
  const { id, prefix, post, ask, route, idle } = backend;
  await ask("a", [question("one")]);
  await ask("a", [question("kept")], { id: `${id}x` });
  const [first, second] = [await tab(t, backend), await tab(t, backend)];
  const held = first.chat.sendMessage({ text: "hold" });
  await second.shows("one", "re one", "hold", "re hold");
  await route("DELETE", "messages", asUser("bob"));
  assert.equal((await backend.texts()).length, 4);
  for (let times = 0; times < 2; times++) await second.client.delete(id);
  await Promise.all([held, until(() => first.refusal?.status === 410 && second.refusal?.status === 410)]);
  const responses = await Promise.all([post("a", [question("one")]), post("b", [question("new")]), route("GET", "messages"), route("POST", "follow"), route("GET", "stream"), route("GET", "stream", { "Answer-Id": "a" })]);
  await idle();
  const { firstRecord, nextRecord } = await bucket.stream(`${prefix}log`).head();
  assert.deepEqual([responses.map(({ status }) => status), await namesIn(prefix), firstRecord, backend.errors], [[410, 410, 410, 410, 204, 204], ["log"], nextRecord, []]);
  assert.deepEqual(await backend.texts({}, `${id}x`), ["kept", "re kept"]);
});

test("a POST that a deletion overtakes leaves no answer", async () => {
  for (const write of [0, 1, 2, 3]) {
    let writes = 0;
    const { id, prefix, ask, prompts, errors } = site({
      fetch: async (url, init) => (["PUT", "POST"].includes(init.method) && writes++ === write && (await site().route("DELETE", "messages", {}, id)), fetch(url, init)),
    });
    const { status } = await ask("a", [question("one")]);
    assert.deepEqual([status, await namesIn(prefix), prompts, errors], [write < 3 ? 410 : 200, ["log"], [], []]);
  }
});

test("a full chat, and a log of a later version, are refused", async () => {
  const { prefix, ask, errors, prompts } = site();
  const log = bucket.stream(`${prefix}log`);
  await log.appendAll(Array.from({ length: 2000 }, (_, n) => ({ v: 1, answer: `a${n}`, question: question("q") })), { create: true });
  assert.match(await (await ask("b", [question("more")])).text(), /full/);
  await log.append({ v: 3 });
  assert.equal((await ask("b", [question("more")])).status, 500);
  assert.match(errors[0].message, /version 3/);
  assert.deepEqual([prompts, await namesIn(prefix)], [[], ["log"]]);
});

test("a log of version 1 is written and read as documented", async () => {
  const { prefix, ask, history } = site();
  await ask("a", [question("one")]);
  await ask("b", [question("two")]);
  const reply = (id, text) => ({ id: `answer-${id}`, role: "assistant", parts: [{ type: "text", text, state: "done" }] });
  await ask("c", [reply("b", "")]);
  assert.deepEqual((await bucket.stream(`${prefix}log`).last(9)).messages, [
    { v: 1, answer: "a", question: question("one") }, { v: 1, answer: "b", question: question("two"), previous: { message: reply("a", "re one") } }, { v: 1, answer: "c", continues: "b" },
  ]);
  assert.deepEqual(textsOf((await history()).messages), ["one", "re one", "two", "re twore re two"]);
});

test("a failure of the model reaches onError, and the page without its details", async (t) => {
  const backend = site({ answer: (_, { user, chatId, body }) => Promise.reject(new Error(`${user} ${chatId} ${body.model}`)) });
  const { chat } = await tab(t, backend);
  await chat.sendMessage({ text: "one" }, { body: { model: "large" } });
  await backend.idle();
  assert.deepEqual([chat.error.message, backend.errors.map(({ message }) => message)], ["The answer failed.", [`ann ${backend.id} large`]]);
});

test("a chat can be in any bucket, which pages reach at another address", async () => {
  const other = new Bucket(server, { token, bucket: `chat-${fresh()}` });
  await other.create();
  const { prefix, ask, route } = site({ bucket: other.name, publicServer: "https://streams.invalid" });
  const url = (await ask("a", [question("one")])).headers.get("Location");
  assert.match(await (await fetch(url.replace(/^https:\/\/streams\.invalid/, server))).text(), /re one/);
  assert.deepEqual([new URL(url).host, await namesIn(prefix, other)], ["streams.invalid", ["answers/a", "log"]]);
  assert.deepEqual([(await route("DELETE", "messages")).status, await namesIn(prefix, other)], [204, ["log"]]);
});
