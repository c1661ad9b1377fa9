// @ursula/sdk/ai. The chat example's tests run it with the AI SDK and the official transport.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { beforeEach, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { stream as read } from "@durable-streams/client";
import { Bucket, signUrl } from "@ursula/sdk";
import { answerHeader, chatTransport, closeIfAbandoned, closeIfStale, resumable, writeAnswer } from "@ursula/sdk/ai";
import { backoff, bucket, create, fresh, json, lossy, secret, server, token, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const delta = (text) => ({ type: "text-delta", id: "t", delta: text });
const words = ["a", "b", "c", "d"].map(delta);

// Ends with `error`, if there is one.
function streamOf(chunks, error) {
  const left = [...chunks];
  return new ReadableStream({ pull: (to) => (left.length > 0 ? to.enqueue(left.shift()) : error ? to.error(error) : to.close()) }, { highWaterMark: 0 });
}

async function all(stream) {
  const chunks = [];
  for await (const chunk of stream) chunks.push(chunk);
  return chunks;
}

const storedIn = async (stream) => (await all(stream.open())).flatMap((batch) => batch.messages);

async function written(source) {
  const stream = await create(fresh(), json);
  await writeAnswer(stream, source);
  return storedIn(stream);
}

// A transport whose requests get `results` in turn, and then the last one. It records the answers that they name.
function scripted(...results) {
  const asked = [];
  const next = async ({ headers }) => {
    asked.push(new Headers(headers).get(answerHeader));
    const result = results.length > 1 ? results.shift() : results[0];
    if (result instanceof Error) throw result;
    return result;
  };
  return { asked, sendMessages: next, reconnectToStream: next };
}

const resume = (transport, options) => resumable(transport, options).reconnectToStream({ chatId: "c" });

// A transport that reads as the official one does.
function official(stream, send = fetch) {
  const transport = {
    asked: 0,
    async reconnectToStream() {
      transport.asked++;
      const response = await read({ url: stream.url, headers: { Authorization: `Bearer ${token}` }, live: "sse", json: true, fetch: send, sseResilience: { logWarnings: false } });
      response.closed.catch(() => {});
      return response.jsonStream();
    },
  };
  return transport;
}

// Starts an answer whose model says one word and falls silent, and a page that has read that word.
async function begun(send) {
  const answer = { stream: await create(fresh(), json), cancelled: false, stop: new AbortController() };
  const source = new ReadableStream({ start: (model) => (answer.model = model).enqueue(words[0]), cancel: () => (answer.cancelled = true) });
  answer.written = writeAnswer(answer.stream, source, { signal: answer.stop.signal }).catch((error) => error);
  answer.transport = official(answer.stream, send);
  answer.page = (await resume(answer.transport)).values();
  assert.deepEqual((await answer.page.next()).value, words[0]);
  return answer;
}

const stopped = { type: "error", errorText: "The answer was stopped." };

test("a large answer is stored once, though responses are lost", async () => {
  const name = fresh();
  const stream = await create(name, json);
  const chunks = Array.from({ length: 40 }, (_, n) => delta(String(n).padEnd(100_000)));
  await writeAnswer(new Bucket(lossy, { token, backoff }).stream(name), streamOf(chunks));
  assert.deepEqual(await all(await resume(scripted(streamOf(await storedIn(stream))))), chunks);
});

test("30 tokens a second take ten appends a second, with no needless header, and are stored as they are", async (t) => {
  const name = fresh();
  const stream = await create(name, json);
  const chunks = [{ type: "start" }, { type: "text-start", id: "t" }, ...Array.from({ length: 30 }, (_, n) => delta(`é${n} `)), { type: "finish" }];
  const paced = new TransformStream({ transform: async (chunk, to) => to.enqueue(await pause(1000 / 30, chunk)) });
  const posts = [];
  const counting = new Bucket(server, { token, backoff, fetch: (url, init) => (posts.push(init.headers), fetch(url, init)) });
  const began = performance.now();
  await writeAnswer(counting.stream(name), streamOf(chunks).pipeThrough(paced));
  // A slow machine only raises the bound. The first chunk, the first text and the last chunk are extra, and a timer may be 1 ms early.
  const [appends, most] = [new Set(posts.map((headers) => headers.get("Producer-Seq"))).size, 3 + (performance.now() - began) / 99];
  t.diagnostic(`${posts.length} POSTs for ${chunks.length} chunks`);
  assert.ok(appends <= most, `${appends} appends, want at most ${most}`);

  assert.deepEqual([...posts.at(-1).keys()], ["authorization", "content-type", "producer-epoch", "producer-id", "producer-seq", "stream-closed"]);
  assert.equal(posts[0].get("Producer-Id").length, 11);

  const text = await (await fetch(`${stream.url}?offset=-1`, { headers: { Authorization: `Bearer ${token}` } })).text();
  const [mark, left] = [{ type: "data-ursula", transient: true, data: { answer: name } }, [...chunks]];
  const numbered = JSON.parse(text).slice(0, -1).map(({ type }, seq) => ({ ...(type === mark.type ? mark : left.shift()), seq }));
  assert.deepEqual([text.slice(1, -1).trim().split(",\n"), left], [[...numbered, { ...mark, last: true }].map((chunk) => JSON.stringify(chunk)), []]);
});

test("a reader gets each chunk once, wherever its connection breaks, ends or repeats itself", async () => {
  const stored = await written(streamOf(words));
  for (let cut = 1; cut < stored.length; cut++) {
    const part = stored.slice(0, cut);
    for (const first of [streamOf(part), streamOf(part, new TypeError("network error")), streamOf([...part, ...part.slice(-2)])]) {
      const transport = scripted(first, new Error("502"), streamOf(stored));
      assert.deepEqual(await all(await resume(transport)), words);
      assert.deepEqual(transport.asked, [null, stored[0].data.answer, stored[0].data.answer]);
    }
  }
});

test("a reader fails if it cannot get the whole answer", async () => {
  const [stored, other] = [await written(streamOf(words)), await written(streamOf(words))];
  const after = async (result, options) => all(await resume(scripted(streamOf(stored.slice(0, 2)), result), options));
  await assert.rejects(after(null), /no longer exists/);
  await assert.rejects(after(streamOf(other)), /another answer/);
  await assert.rejects(after(streamOf(stored.slice(3))), /lacks chunks/);
  await assert.rejects(after(streamOf(words)), /writeAnswer did not write it/);
  await assert.rejects(after(new Error("502"), { giveUpMs: 50 }), /incomplete/);
  await assert.rejects(resumable(scripted(new Error("502"))).reconnectToStream({ chatId: "c", abortSignal: AbortSignal.timeout(10) }), { name: "TimeoutError" });
});

test("a refused question fails at once, and one that never arrived keeps its error", async () => {
  const refusing = scripted(new Error("refused"));
  await assert.rejects(resumable(refusing).sendMessages({ chatId: "c" }), /refused/);
  assert.equal(refusing.asked.length, 1);
  const offline = scripted(new TypeError("offline"), null);
  await assert.rejects(resumable(offline).sendMessages({ chatId: "c" }), /offline/);
  assert.match(offline.asked.join(), /^(\w{32}),\1$/);
});

test("the time that a page sleeps does not count towards giving up", async (t) => {
  const stored = await written(streamOf(words));
  const transport = scripted(streamOf(stored.slice(0, 2)), ...Array(3).fill(new TypeError("offline")), streamOf(stored));
  const { reconnectToStream } = transport;
  const [running, wall] = [performance.now.bind(performance), Date.now];
  const slept = () => (transport.asked.length > 1 ? 3_600_000 : 0);
  t.mock.method(performance, "now", () => running() + slept());
  t.mock.method(Date, "now", () => wall() + slept());
  transport.reconnectToStream = async (request) => (await null, reconnectToStream(request));
  assert.deepEqual(await all(await resume(transport)), words);
});

test("a follow-up with a tool's result is a new answer, though it repeats the question's headers", async () => {
  const transport = scripted(new Error("refused"));
  const chat = resumable(transport);
  for (const [role, id] of [["user", "q1"], ["user", "q1"], ["assistant", "q1"], ["assistant", "q1"], ["assistant", "own"]]) {
    await assert.rejects(chat.sendMessages({ chatId: "c", headers: { "answer-id": id }, messages: [{ role }] }), /refused/);
  }
  assert.match(transport.asked.join(), /^q1,q1,(\w{32}),(?!\1)\w{32},own$/);
});

test("a follow-up has the same ID in every page, and a new one when it is retried at a backend that resumes nothing", async () => {
  const asked = [];
  const backend = { reconnectToStream: async () => null, sendMessages: async ({ headers }) => (asked.push(headers[answerHeader]), streamOf([{ type: "error", last: true }])) };
  const followUp = (toolCallId, output) => ({ chatId: "c", messages: [{ id: "m", role: "assistant", parts: [{ type: "tool-t", toolCallId, state: "output-available", output }] }] });
  const page = resumable(backend);
  for (const [transport, request] of [[resumable(backend), followUp("a", 1)], [page, followUp("a", 2)], [page, followUp("a", 2)], [page, followUp("b", 2)]]) await all(await transport.sendMessages(request));
  // Pages of later releases must find these follow-ups, so the ID is part of the format.
  assert.match(asked.join(), /^(a967a90d8c10d92bb2afc5d325ff645d),\1,\1-1,(?!\1)\w{32}$/);
});

// A backend that stores no messages. Its answers name what was posted, and it runs the approved calls. With `resumes`, it finds answers that have ended.
function backendWithoutMessages(resumes = true) {
  const [answers, runs] = [new Map(), []];
  const replay = (id) => streamOf([{ type: "data-ursula", data: { answer: id } }, ...answers.get(id), { type: "data-ursula", last: true }].map((chunk, seq) => ({ ...chunk, seq })));
  function generate({ parts }) {
    const decided = parts.filter(({ state }) => state === "approval-responded");
    runs.push(...decided.filter(({ approval }) => approval.approved).map(({ toolCallId }) => toolCallId));
    const results = decided.map(({ toolCallId, approval }) => ({ type: approval.approved ? "tool-output-available" : "tool-output-denied", toolCallId }));
    return [...results, { type: "start-step" }, delta(`${answers.size}:${parts.flatMap(({ output }) => output?.day ?? [])}`)];
  }
  return {
    runs,
    reconnectToStream: async ({ headers }) => (resumes && answers.has(headers?.[answerHeader]) ? replay(headers[answerHeader]) : null),
    async sendMessages({ headers: { [answerHeader]: id }, messages }) {
      if (!answers.has(id)) answers.set(id, generate(messages.at(-1)));
      return replay(id);
    },
  };
}

const picked = (day, toolCallId = "pick") => ({ type: "tool-t", toolCallId, state: "output-available", output: { day, hour: 9 } });
const decided = (approved) => ({ type: "tool-t", toolCallId: "book", state: "approval-responded", approval: { id: "a", approved } });

// Sends a follow-up with the calls, and returns the text of its answer.
async function followUp(transport, ...calls) {
  const chunks = await all(await transport.sendMessages({ chatId: "c", messages: [{ id: "m", role: "assistant", parts: [{ type: "step-start" }, ...calls] }] }));
  return chunks.map((chunk) => chunk.delta ?? "").join("");
}

test("a backend that stores no messages gets each changed result, and no repeated one", async (t) => {
  const [backend, warn] = [backendWithoutMessages(), t.mock.method(console, "warn", () => {})];
  const [page, part] = [resumable(backend), picked("Mon")];
  assert.equal(await followUp(page, part), "0:Mon");
  assert.equal(await followUp(page, { ...part, output: { hour: 9, day: "Mon" } }), "0:Mon");
  assert.equal(await followUp(resumable(backend), part), "0:Mon");
  part.output.day = "Fri";
  for (const [call, want] of [[part, "1:Fri"], [part, "1:Fri"], [picked("Mon"), "2:Mon"], [{ ...part, state: "output-error", output: undefined, errorText: "no" }, "3:"]]) {
    assert.equal(await followUp(page, call), want);
  }
  // Only the second page could not compare its result.
  assert.deepEqual(warn.mock.calls.map(({ arguments: [text] }) => text.includes("pass messages to writeAnswer")), [true]);
});

test("a result that changes after a later step is posted, also if the backend resumes no ended answer", async () => {
  for (const resumes of [true, false]) {
    const page = resumable(backendWithoutMessages(resumes));
    await followUp(page, picked("Mon"));
    await followUp(page, picked("Mon"), { type: "step-start" }, picked("Tue", "later"));
    assert.equal(await followUp(page, picked("Fri")), "2:Fri");
  }
});

test("a result that is added, or that changes after an aborted request, is posted", async () => {
  const backend = backendWithoutMessages();
  let failure = new Error("aborted");
  const page = resumable({ ...backend, sendMessages: (request) => backend.sendMessages(request).then((answer) => (failure ? Promise.reject(failure) : answer)) });
  await assert.rejects(followUp(page, picked("Mon"), { type: "tool-t", toolCallId: "second", state: "input-available" }), /aborted/);
  failure = undefined;
  assert.equal(await followUp(page, picked("Mon"), picked("Fri", "second")), "1:Mon,Fri");
});

test("a changed result or approval runs an approved tool only once", async () => {
  const backend = backendWithoutMessages();
  const page = resumable(backend);
  for (const [day, approved, want, runs] of [["Mon", false, "0:Mon", 0], ["Mon", true, "1:Mon", 1], ["Mon", true, "1:Mon", 1], ["Fri", true, "2:Fri", 1], ["Fri", false, "3:Fri", 1], ["Fri", true, "4:Fri", 1]]) {
    assert.deepEqual([await followUp(page, picked(day), decided(approved)), backend.runs.length], [want, runs]);
  }
});

test("a stored answer is a source, whether it is complete or has failed", async () => {
  const failed = await create(fresh(), json);
  await assert.rejects(writeAnswer(failed, streamOf(words, new Error("secret"))), /secret/);
  for (const [stored, want] of [[await written(streamOf(words)), words], [await storedIn(failed), [...words, { type: "error", errorText: "The answer failed." }]]]) {
    const copy = await written(streamOf(stored));
    assert.notEqual(copy[0].data.answer, stored[0].data.answer);
    assert.deepEqual(await all(await resume(scripted(streamOf(copy)))), want);
  }
});

test("only the writer of an answer starts its model", async () => {
  const [stream, signals] = [await create(fresh(), json), []];
  const generate = (signal) => (signals.push(signal), streamOf(words));
  const results = await Promise.allSettled([writeAnswer(stream, generate), writeAnswer(stream, generate)]);
  assert.deepEqual([results.map(({ status }) => status).sort(), signals.map(({ aborted }) => aborted)], [["fulfilled", "rejected"], [true]]);
  const broken = await create(fresh(), json);
  await assert.rejects(writeAnswer(broken, () => Promise.reject(new Error("secret"))), /secret/);
  assert.equal((await storedIn(broken)).at(-1).errorText, "The answer failed.");
});

test("a failing source ends its answer with an error that has no details", async () => {
  const stream = await create(fresh(), json);
  await assert.rejects(writeAnswer(stream, streamOf(words, new Error("secret"))), /secret/);
  assert.deepEqual(await all(await resume(scripted(streamOf(await storedIn(stream))))), [...words, { type: "error", errorText: "The answer failed." }]);
});

test("a chunk that is nested too deeply ends its answer with an error, after the chunks before it", async () => {
  const stream = await create(fresh(), json);
  const deep = { type: "data-x", data: JSON.parse("[".repeat(600) + "]".repeat(600)) };
  await assert.rejects(writeAnswer(stream, streamOf([...words, deep, ...words])), { code: "json-too-deep" });
  assert.ok((await stream.head()).closed);
  assert.deepEqual(await all(await resume(scripted(streamOf(await storedIn(stream))))), [...words, { type: "error", errorText: "The answer failed." }]);
});

test("a writer that waits for its model keeps its answer, and no second one gets in", async () => {
  const stream = await create(fresh(), json);
  let model, cancelled;
  const writing = writeAnswer(stream, new ReadableStream({ start: (controller) => (model = controller) }));
  await until(async () => (await stream.bootstrap()).messages.length > 0);
  await assert.rejects(writeAnswer(stream, new ReadableStream({ cancel: () => (cancelled = true) })), { status: 412 });
  assert.ok(cancelled);
  assert.equal(await closeIfAbandoned(stream), false);
  model.enqueue(words[0]);
  model.close();
  await writing;
  assert.deepEqual(await all(await resume(scripted(streamOf(await storedIn(stream))))), [words[0]]);
});

test("an abandoned answer is closed once, and refuses a late writer", async () => {
  const stream = await create(fresh(), json);
  await assert.rejects(closeIfAbandoned(stream, { seconds: 1 }), TypeError);
  const closed = await Promise.all([closeIfAbandoned(stream, { seconds: 3 }), closeIfAbandoned(stream, { seconds: 3 })]);
  assert.deepEqual(closed.sort(), [false, true]);
  await assert.rejects(writeAnswer(stream, streamOf(words)), { status: 409 });
  assert.deepEqual(await all(await resume(scripted(streamOf(await storedIn(stream))))), [{ type: "error", errorText: "The answer was interrupted." }]);
});

test("an answer that is closed or deleted ends its pages, and cancels its silent model", async () => {
  const [closed, deleted, queued] = [await begun(), await begun(), await create(fresh(), json)];
  await fetch(closed.stream.url, { method: "POST", headers: { Authorization: `Bearer ${token}`, "Stream-Closed": "true" } });
  await deleted.stream.handle().delete();
  await queued.handle().close();
  assert.deepEqual(await all(closed.page), [stopped]);
  assert.deepEqual(await all(await resume(official(closed.stream))), [words[0], stopped]);
  assert.deepEqual(await all(await resume(official(queued))), [stopped]);
  await assert.rejects(all(deleted.page), /no longer exists/);
  assert.deepEqual([(await closed.written).code, (await deleted.written).code], ["stream-closed", "stream-not-found"]);
  assert.ok(closed.cancelled && deleted.cancelled);
  await assert.rejects(writeAnswer(queued, streamOf(words)), { code: "stream-closed" });
});

test("live reads that end at once are no stop", async () => {
  const answer = await begun(async (url, init) => (url.includes("live=sse") ? pause(5, new Response("", { headers: { "Content-Type": "text/event-stream" } })) : fetch(url, init)));
  const rest = all(answer.page);
  await Promise.race([rest, until(() => answer.transport.asked > 2)]);
  answer.model.enqueue(words[1]);
  answer.model.close();
  assert.deepEqual(await rest, [words[1]]);
});

test("a page waits for an answer that is yet to be created", async () => {
  const name = fresh();
  const transport = official(bucket.stream(name));
  const page = resume(transport).then(all);
  await Promise.race([page, until(() => transport.asked > 1)]);
  await writeAnswer(await create(name, json), streamOf(words));
  assert.deepEqual(await page, words);
});

test("an aborted writer leaves its answer open, and its successor can tell that and end it", async () => {
  const answer = await begun();
  answer.stop.abort("deploy");
  assert.deepEqual([await answer.written, answer.cancelled, (await answer.stream.head()).closed], ["deploy", true, false]);
  await assert.rejects(writeAnswer(answer.stream, streamOf(words)), { code: "record-mismatch" });
  await answer.stream.handle().close();
  assert.deepEqual(await all(answer.page), [stopped]);
});

test("a heartbeat overtakes a large chunk, and readers skip it", async () => {
  const name = fresh();
  const stream = await create(name, json);
  const overtaken = async () => (await stream.bootstrap()).messages.some(({ data }) => data?.beat);
  const slow = new Bucket(server, { token, backoff, fetch: async (url, init) => (init.body.length > 10_000 && (await until(overtaken)), fetch(url, init)) });
  const chunks = [delta("a".repeat(10_000)), words[1]];
  await writeAnswer(slow.stream(name), streamOf(chunks));
  assert.deepEqual(await all(await resume(official(stream))), chunks);
});

test("a stale answer is closed by the server's time of its last write, whatever its neighbours do", async () => {
  const name = `${fresh()}/answers/é 1`;
  const neighbour = await create(`${name}0`, json);
  await assert.rejects(closeIfStale(bucket.stream(name)), { status: 404 });
  const stream = await create(name, json);
  await assert.rejects(closeIfStale(stream, { seconds: 1 }), TypeError);
  assert.equal(await closeIfStale(stream, { seconds: 3600 }), false);
  await until(async () => (await neighbour.append("1", { contentType: json }), closeIfStale(stream, { seconds: 2.1 })));
  assert.deepEqual(await all(await resume(official(stream))), [{ type: "error", errorText: "The answer was interrupted." }]);
  assert.equal(await closeIfStale(stream, { seconds: 2.1 }), false);
});

test("closeIfStale names what it needs if the listing is refused", async () => {
  const relayed = new Bucket(server, { fetch: async () => new Response(null, { status: 403 }) });
  await assert.rejects(closeIfStale(relayed.stream("a/1")), { status: 403, message: /GET \/v1\/stream\/__ds\/streams.*read on the prefix "a\/1"/ });
});

test("chatTransport asks a backend as the official transport does", async () => {
  const name = fresh();
  await writeAnswer(await create(name, json), streamOf(words));
  const streamUrl = await signUrl(server, secret, { name, seconds: 3600 });
  const [asked, responses] = [[], [Response.json({ streamUrl }), new Response(null, { status: 204 }), new Response("refused", { status: 403 }), new Response()]];
  const fetchClient = async (url, { method, headers, body }) => (asked.push([method, url, headers.key, body]), responses.shift());
  const transport = chatTransport({ api: "/chat", headers: { Key: "common" }, fetchClient });
  assert.deepEqual(await all(await transport.sendMessages({ chatId: "c", messages: [], body: { n: 1 }, headers: { [answerHeader]: name, key: "own" } })), words);
  assert.equal(await transport.reconnectToStream({ chatId: "c" }), null);
  assert.deepEqual(asked, [["POST", "/chat", "own", '{"n":1,"id":"c","messages":[]}'], ["GET", "/chat/c/stream", "common", undefined]]);
  await assert.rejects(transport.sendMessages({ chatId: "c" }), /refused/);
  await assert.rejects(transport.sendMessages({ chatId: "c" }), /lacks the answer's URL/);
});

test("chatTransport honours the options of the default transport", async () => {
  const asked = [];
  const send = async (url, { headers: { "answer-id": id, ...headers }, body, credentials }) => (asked.push([url, id, headers, body, credentials]), new Response("no", { status: 403 }));
  const request = { chatId: "c", messages: [], metadata: "m", body: { own: 1 }, headers: { [answerHeader]: "a" } };
  let tokens = 0;
  const common = { fetch: send, headers: async () => ({ Key: `k${++tokens}`, None: undefined }), body: () => ({ model: "x" }), credentials: "include" };
  const prepare = ({ api, id, body, headers, requestMetadata }) => ({ api: `${api}/${id}/${requestMetadata}`, headers: { was: headers.key }, body, credentials: "omit" });
  for (const transport of [chatTransport({ ...common, api: "/chat?v=1" }), chatTransport({ ...common, prepareSendMessagesRequest: prepare, prepareReconnectToStreamRequest: prepare })]) {
    for (const method of ["sendMessages", "reconnectToStream"]) await assert.rejects(transport[method](request), { message: "no", status: 403 });
  }
  assert.deepEqual(asked, [
    ["/chat?v=1", "a", { "content-type": json, key: "k1" }, '{"model":"x","own":1,"id":"c","messages":[]}', "include"],
    ["/chat/c/stream?v=1", "a", { key: "k2" }, undefined, "include"],
    ["/api/chat/c/m", "a", { "content-type": json, was: "k3" }, '{"model":"x","own":1}', "omit"],
    ["/api/chat/c/m", "a", { was: "k4" }, undefined, "omit"],
  ]);
  assert.throws(() => chatTransport({ fetch, fetchClient: send }), /pass one/);
  await assert.rejects(chatTransport({ prepareSendMessagesRequest: () => ({ headers: { [answerHeader]: "b" } }) }).sendMessages(request), /must not change/);
});

test("a non-retryable refusal ends a resume with its status, and any other is reported, retried and named", async (t) => {
  const { answers } = JSON.parse(readFileSync(`${process.env.URSULA_TEST_SDK}/../../integration/contract/scenarios.json`));
  const refusal = ({ status, code }) => new Response(code ? JSON.stringify({ code }) : "page", { status, headers: { "Content-Type": code ? "application/problem+json" : "text/html" } });
  t.mock.method(globalThis, "fetch", async (url) => refusal(answers[new URL(url).pathname.slice(1)]));
  await Promise.all(answers.flatMap((answer, index) => ["backend", "Ursula"].map(async (from) => {
    const [{ status, code, retryable }, causes] = [answer, []];
    let requests = 0;
    const send = async () => (requests++, from === "backend" ? refusal(answer) : new Response(null, { headers: { Location: `${server}/${index}` } }));
    const error = await chatTransport({ fetch: send, giveUpMs: 0, backoff: { onFailedAttempt: (cause) => causes.push(cause.status) } }).reconnectToStream({ chatId: "c" }).catch((thrown) => thrown);
    // A stream may be yet to be created, and a URL may have expired on its way.
    const [retried, renewed] = [retryable || (from === "Ursula" && code === "stream-not-found"), from === "Ursula" && status === 401];
    const want = retried ? [status, 2, [status, status]] : renewed ? [status, 2, [status]] : [status, 1, []];
    assert.deepEqual([retried ? error.cause.status : error.status, requests, causes], want, `${status} ${code} from ${from}`);
    if (retried) assert.match(error.message, new RegExp(`incomplete.*${status}`));
  })));
  const warn = t.mock.method(console, "warn", () => {});
  await assert.rejects(chatTransport({ fetch: () => Promise.reject(new TypeError("untrusted")), giveUpMs: 0 }).reconnectToStream({ chatId: "c" }), /untrusted/);
  assert.deepEqual(warn.mock.calls.map(({ arguments: [text] }) => text.includes("untrusted")), [true]);
});

test("chatTransport reads in a hidden tab, continues at its offset, and starts over only if that is gone", async (t) => {
  globalThis.document = Object.assign(new EventTarget(), { hidden: true, visibilityState: "hidden" });
  t.after(() => delete globalThis.document);
  const added = Object.getOwnPropertyDescriptor(globalThis, "navigator") ? undefined : (globalThis.navigator = {});
  t.after(() => added && delete globalThis.navigator);
  const [name, real, reads] = [fresh(), fetch, []];
  let model, cut, gone;
  const writing = writeAnswer(await create(name, json), new ReadableStream({ start: (controller) => (model = controller) }), { gatherMs: 0 });
  t.mock.method(globalThis, "fetch", async (url, init) => {
    const query = new URL(url).searchParams;
    if (!query.has("token")) return real(url, init);
    if (query.has("live")) return real(url, { ...init, signal: AbortSignal.any([init.signal, (cut = new AbortController()).signal]) });
    reads.push(query.get("offset") === "-1" ? "start" : "offset");
    if (gone && reads.at(-1) === "offset") return new Response('{"code":"offset-gone"}', { status: 410, headers: { "Content-Type": "application/problem+json" } });
    return real(url, init);
  });
  const send = async () => new Response(null, { headers: { Location: await signUrl(server, secret, { name, seconds: 3600 }) } });
  const page = (await chatTransport({ fetch: send, backoff: { onFailedAttempt() {} } }).reconnectToStream({ chatId: "c" })).values();
  for (const word of words) {
    model.enqueue(word);
    assert.deepEqual((await page.next()).value, word);
    if (word === words[0] || word === words[3]) continue;
    await until(() => cut && !cut.signal.aborted);
    gone = word === words[2];
    cut.abort(new TypeError("network error"));
  }
  model.close();
  assert.deepEqual([await all(page), await writing, reads], [[], undefined, ["start", "offset", "offset", "start"]]);
});

test("chatTransport reads a long answer over a link that breaks every 3 MB", async (t) => {
  const [name, real] = [fresh(), fetch];
  const chunks = Array.from({ length: 70 }, (_, n) => delta(String(n).padEnd(100_000)));
  await writeAnswer(await create(name, json), streamOf(chunks));
  const [limit, hopeless] = [3e6, new AbortController()];
  let [bytes, breaks] = [0, 0];
  function transform(part, to) {
    const room = limit - bytes;
    to.enqueue(part.subarray(0, room));
    if ((bytes += part.length) < limit) return;
    bytes = 0;
    if (++breaks > 20) hopeless.abort(new Error("no progress"));
    throw new TypeError("terminated");
  }
  t.mock.method(globalThis, "fetch", (url, init) => real(url, init).then((response) => new Response(response.body?.pipeThrough(new TransformStream({ transform })), response)));
  const send = async () => new Response(null, { headers: { Location: await signUrl(server, secret, { name, seconds: 3600 }) } });
  const transport = chatTransport({ fetch: send, merge: false, backoff: { onFailedAttempt() {} } });
  assert.deepEqual(await all(await transport.reconnectToStream({ chatId: "c", abortSignal: hopeless.signal })), chunks);
  assert.ok(breaks >= 2);
});
