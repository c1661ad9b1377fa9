// Slow links, in virtual time and with a fake server: whatever keeps arriving gets there, and what is dead is noticed.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { stream as read } from "@durable-streams/client";
import { Bucket } from "@ursula/sdk";
import { chatTransport, closeIfAbandoned, closeIfStale, resumable, writeAnswer } from "@ursula/sdk/ai";
import { connectYjs } from "@ursula/sdk/yjs";
import * as Y from "yjs";
import { tool } from "./documents.js";

const { Awareness } = tool("y-protocols/awareness");

const timers = new Set();
let [time, began] = [0, 0];
const elapsed = () => time - began;
const sleep = (ms, value) => new Promise((resolve) => setTimeout(() => resolve(value), ms));
const never = () => new Promise(() => {});

const schedule = (repeats) => (callback, ms) => {
  const timer = { callback, due: time + ms, every: repeats && ms };
  timers.add(timer);
  return timer;
};
const clear = (timer) => timers.delete(timer);
Object.assign(globalThis, { setTimeout: schedule(false), setInterval: schedule(true), clearTimeout: clear, clearInterval: clear });
performance.now = Date.now = () => time;
Math.random = () => 0.5;

beforeEach(() => {
  timers.clear();
  began = time;
});

// Lets time pass until the work has settled, for an hour at most.
async function run(work) {
  let settled = false;
  work.catch(() => {}).then(() => (settled = true));
  for (const end = time + 3_600_000; ; ) {
    for (let turn = 0; turn < 4; turn++) await new Promise(setImmediate);
    if (settled) return work;
    const [timer] = [...timers].sort((a, b) => a.due - b.due);
    assert.ok(timer?.due < end, "it never ends");
    time = Math.max(time, timer.due);
    if (timer.every) timer.due += timer.every;
    else timers.delete(timer);
    timer.callback();
  }
}

async function until(holds) {
  while (!holds()) await sleep(500);
}

// Returns a function that waits until so many bytes have crossed a link, which its transfers share evenly.
function link(bytesPerSecond) {
  let transfers = 0;
  return async (bytes, signal) => {
    transfers++;
    for (let left = bytes; left > 0 && !signal?.aborted; left -= bytesPerSecond / transfers) await sleep(Math.min(1000, Math.ceil((1000 * left * transfers) / bytesPerSecond)));
    transfers--;
    signal?.throwIfAborted();
  };
}

// A response whose parts arrive at 100 bytes a second, in pieces that are further apart than a poll waits.
function trickle(parts, headers, { open = false } = {}) {
  const pieces = parts.flatMap((part) => part.match(/[^]{1,100}/g));
  const pull = async (to) => (pieces.length > 0 ? to.enqueue(new TextEncoder().encode(await sleep(pieces[0].length * 10, pieces.shift()))) : open ? never() : to.close());
  return new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), { headers });
}

const json = "application/json";
const sse = { "Content-Type": "text/event-stream" };
const event = (type, data) => `event: ${type}\ndata: ${typeof data === "string" ? data : JSON.stringify(data)}\n\n`;
const problem = (status, code) => new Response(JSON.stringify({ code }), { status, headers: { "Content-Type": "application/problem+json" } });
const stored = () => new Response(null, { status: 204, headers: { "Stream-Next-Offset": "1", "Stream-Snapshot-Digest": "d" } });
const bucketOf = (fetch, options) => new Bucket("http://127.0.0.1", { fetch, ...options });

const mark = (seq, more) => ({ type: "data-ursula", transient: true, data: { answer: "a", ...more }, seq });
const file = (seq, size) => ({ type: "file", size, seq });
const end = { ...mark(), last: true };

// Reads an answer. `connect` gets the number of the connection, and yields its chunks. As with the official transport, a cancel stops no download.
async function page(connect, options) {
  const result = { types: [], connections: [], stalls: 0 };
  const reconnectToStream = async () => {
    const chunks = connect(result.connections.push(elapsed()));
    return new ReadableStream({ pull: (to) => chunks.next().then(({ value, done }) => (done ? to.close() : to.enqueue(value))) });
  };
  try {
    const transport = resumable({ reconnectToStream }, { ...options, onStalled: (stalled) => (result.stalls += stalled) });
    for await (const { type, errorText } of await transport.reconnectToStream({ chatId: "c" })) result.types.push(errorText ?? type);
  } catch (error) {
    result.error = error.message;
  }
  return result;
}

test("a large chunk arrives live, also if that takes longer than giveUpMs, and after a reload within that time", async () => {
  for (const [size, live, giveUpMs] of [[1.5e6, true], [16e6, true], [1.5e6, false], [4e6, false], [16e6, false, 900_000]]) {
    const carry = link(125_000);
    const { types, error } = await run(page(async function* (n) {
      if (live && n === 1) yield mark(0);
      await carry(size);
      yield* [mark(0), file(1, size), end];
    }, { giveUpMs }));
    assert.deepEqual([types, error], [["file"], undefined]);
  }
});

test("large chunks do not cost a download of the earlier ones, and a dead connection after them is left in 6 s", async () => {
  const chunks = [mark(0), file(1), file(2)];
  const { types, connections } = await run(page(async function* (n) {
    if (n === 4) yield* [...chunks, end];
    if (n === 1) for (const chunk of chunks) yield await sleep(chunk.seq && 10_000, chunk);
    await never();
  }));
  assert.deepEqual([types, connections], [["file", "file"], [0, 6000, 16_000, 26_000]]);
});

test("a page gives up on a silent or missing writer after giveUpMs, and on the download of what it has seen after ten times that", async () => {
  for (const [first, later, seconds] of [[[mark(0)], [mark(0)], 60], [[], [], 60], [[mark(0)], [], 600]]) {
    began = time;
    const { error } = await run(page(async function* (n) {
      yield* n === 1 ? first : later;
      await never();
    }, { giveUpMs: 60_000 }));
    assert.match(error, /incomplete/);
    assert.ok(elapsed() >= seconds * 850 && elapsed() <= seconds * 1000 + 6000, `it took ${elapsed()} ms`);
  }
});

test("a stop is noticed although a cache has the answer from before it", async () => {
  const { types } = await run(page(async function* () {
    yield mark(0);
    await sleep(50);
  }));
  assert.deepEqual(types, ["The answer was stopped."]);
});

test("live reads that end during a slow download are no stop", async () => {
  const stored = () => [mark(0), ...Array.from({ length: Math.min(elapsed() / 2000, 5) }, (_, n) => mark(n + 1)), ...(elapsed() > 11_000 ? [end] : [])];
  const headers = { "Content-Type": json, "Stream-Next-Offset": "1", "Stream-Up-To-Date": "true" };
  const fetch = async (url) => (url.includes("live=sse") ? new Response("", { headers: sse }) : trickle([JSON.stringify(stored())], headers));
  const { types, error } = await run(page(async function* () {
    yield* (await read({ url: "http://127.0.0.1/a", live: "sse", json: true, fetch, sseResilience: { logWarnings: false } })).jsonStream();
  }));
  assert.deepEqual([types, error], [[], undefined]);
});

test("a stop is noticed after a few downloads of a large answer", async () => {
  for (const size of [1e5, 1.5e6]) {
    const carry = link(125_000);
    const { types, connections } = await run(page(async function* () {
      await carry(size);
      yield* [mark(0), file(1, size)];
    }));
    assert.deepEqual(types, ["file", "The answer was stopped."]);
    assert.ok(connections.length <= 8, `it connected at ${connections}`);
  }
});

test("a question with a large file may take longer than giveUpMs", async () => {
  const sendMessages = () => sleep(30_000, new ReadableStream());
  const ask = (text) => resumable({ sendMessages }, { giveUpMs: 10_000 }).sendMessages({ chatId: "c", messages: [{ role: "user", text }] });
  await (await run(ask("x".repeat(1e6)))).cancel();
  await assert.rejects(run(ask("x")), /incomplete/);
});

// Writes an answer with one large chunk over a slow link. Its responses are slow, too.
function slowAnswer({ last = false } = {}) {
  const [answer, carry] = [{ chunks: [], closed: false }, link(20_000)];
  answer.stream = bucketOf(async (url, { method, headers, body, signal }) => {
    if (method === "HEAD") return new Response(null, { headers: { "Content-Type": json, "Stream-Next-Offset": "1", ETag: `"${answer.chunks.length}"` } });
    await carry(body.length, signal);
    if (answer.closed) return problem(409, "stream-closed");
    answer.chunks.push(...[JSON.parse(new TextDecoder().decode(body))].flat());
    answer.closed = headers.has("Stream-Closed");
    return sleep(answer.closed ? 5000 : 0, stored());
  }).stream("a");
  const source = new ReadableStream({ start: (model) => (model.enqueue({ type: "file", url: "x".repeat(200_000) }), last ? model.close() : setTimeout(() => answer.closed || model.close(), 30_000)) });
  answer.written = writeAnswer(answer.stream, source);
  return answer;
}

test("a writer that uploads a large chunk is neither abandoned nor stalled", async () => {
  for (const last of [false, true]) {
    const answer = slowAnswer({ last });
    const reading = page(async function* () {
      for (let n = 0; ; n++) yield await until(() => answer.chunks[n]).then(() => answer.chunks[n]);
    });
    const [abandoned, { types, stalls }] = await run(Promise.all([sleep(500).then(() => closeIfAbandoned(answer.stream, { seconds: 5 })), reading, answer.written]));
    assert.deepEqual([abandoned, types, stalls], [false, ["file"], 0]);
  }
});

test("a stop ends the upload of a large chunk", async () => {
  const answer = slowAnswer();
  setTimeout(() => (answer.closed = true), 1000);
  await assert.rejects(run(answer.written), { code: "stream-closed" });
  assert.ok(elapsed() < 3000, `it took ${elapsed()} ms`);
});

// An answer on a server whose clock is `skewMs` ahead. A backend whose work ends after 10 s checks it every 5 s, until `seconds` have passed.
// `outage` gets the method of each request, and may hold, fail or answer it. The result is the time at which the answer was closed.
async function checkedAnswer({ skewMs, seconds, outage = () => {}, dies = false }) {
  began = time;
  let [appends, writtenAt, closedAt] = [0, time];
  const clock = (at) => at + skewMs;
  const stream = bucketOf(async (url, { method = "GET", headers }) => {
    const page = await outage(headers.has("If-Match") ? "CLOSE" : method);
    if (page) return page;
    const streams = [{ stream_id: "a", next_offset: String(appends), last_write_at_ms: clock(writtenAt) }];
    if (method === "GET") return Response.json({ streams }, { headers: { Date: new Date(clock(time)).toUTCString() } });
    if (method === "HEAD") return new Response(null, { headers: { "Content-Type": json, "Stream-Next-Offset": appends, ETag: `"${appends}"` } });
    if (headers.has("Stream-Closed")) closedAt ??= elapsed();
    [appends, writtenAt] = [appends + 1, time];
    return stored();
  }).stream("a");
  const endsAfter = (ms, life = new AbortController()) => (setTimeout(() => life.abort(), ms), { signal: life.signal });
  writeAnswer(stream, new ReadableStream(), endsAfter(dies ? 1000 : seconds * 1000)).catch(() => {});
  for (; elapsed() < seconds * 1000; await sleep(5000)) closeIfStale(stream, endsAfter(10_000)).catch(() => {});
  return closedAt;
}

test("short calls close a dead writer's answer, and no live writer's after an outage, whatever the clocks say", async () => {
  const during = (seconds) => elapsed() > 1000 && elapsed() < 2000 + seconds * 1000;
  const refuse = () => Promise.reject(new TypeError("fetch failed"));
  for (const skewMs of [-1e9, 1e9]) {
    const closedAt = await run(checkedAnswer({ skewMs, seconds: 210, dies: true }));
    assert.ok(closedAt >= 180_000 && closedAt <= 205_000, `closed after ${closedAt} ms`);
    for (const outage of [
      () => during(120) && never(),
      () => during(200) && refuse(),
      () => during(120) && new Response(null, { status: 503, headers: { "Retry-After": "300" } }),
      (method) => method === "POST" && during(120) && (during(117) ? refuse() : never()),
    ]) assert.equal(await run(checkedAnswer({ skewMs, seconds: 230, outage })), undefined);
  }
});

test("a page asks for a dead writer's answer in time for closeIfStale, although the server repeats its position", async (t) => {
  const asks = [];
  const control = event("control", { streamNextOffset: "1", upToDate: true });
  t.mock.method(globalThis, "fetch", async (url) => {
    const query = new URL(url).searchParams;
    const pull = async (to) => to.enqueue(new TextEncoder().encode(await sleep(10_000, control)));
    if (query.has("live")) return new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), { headers: sse });
    const chunks = elapsed() >= 180_000 ? [{ type: "error", errorText: "interrupted", last: true }] : query.get("offset") === "-1" ? [mark(0)] : [];
    return Response.json(chunks, { headers: { "Stream-Next-Offset": "1", "Stream-Up-To-Date": "true" } });
  });
  const fetch = async () => (asks.push(elapsed()), new Response(null, { headers: { Location: "http://127.0.0.1/a" } }));
  const answer = await run(chatTransport({ fetch, backoff: { onFailedAttempt() {} } }).reconnectToStream({ chatId: "c" }));
  assert.equal((await run(answer.getReader().read())).value.errorText, "interrupted");
  assert.deepEqual(asks.map((ms) => Math.round(ms / 6000) * 6), [0, 6, 18, 42, 90, 186]);
});

// Reads an answer whose first URL expires after `first`. `refuse` gets the number of each later request to the backend, and may return its response.
async function renewing(t, refuse, { first = [mark(0), file(1)], ...options } = {}) {
  began = time;
  const [result, headers] = [{ types: [] }, { "Stream-Next-Offset": "1", "Stream-Up-To-Date": "true" }];
  t.mock.method(globalThis, "fetch", async (url) => {
    const { pathname, searchParams } = new URL(url);
    if (pathname === "/expired" || searchParams.has("live")) return problem(401, "unauthorized");
    return Response.json(searchParams.get("offset") === "-1" ? first : [end], { headers });
  });
  let requests = 0;
  const fetch = async () => (requests++ > 0 && (await refuse(requests - 1))) || locate("a");
  const read = async () => {
    for await (const { type } of await chatTransport({ fetch, backoff: { onFailedAttempt() {} }, ...options }).reconnectToStream({ chatId: "c" })) result.types.push(type);
  };
  await run(read()).catch((error) => (result.error = error));
  return result;
}

const locate = (name) => new Response(null, { headers: { Location: `http://127.0.0.1/${name}` } });
const refusals = [...[400, 401, 403, 404].map((status) => [status, () => new Response("no", { status })]), [401, () => locate("expired")]];

test("an answer that has begun outlasts brief refusals and expired URLs, also on both sides of an outage", async (t) => {
  for (const [, refusal] of refusals) {
    assert.deepEqual(await renewing(t, (n) => n <= 5 && refusal()), { types: ["file"] });
    assert.deepEqual(await renewing(t, (n) => (n === 2 ? sleep(9000, problem(503, "")) : n <= 6 && refusal())), { types: ["file"] });
  }
});

test("refusals that go on end an answer with their own error, also before a short giveUpMs", async (t) => {
  for (const [status, refusal] of refusals) for (const giveUpMs of [undefined, 2000]) {
    const { types, error } = await renewing(t, refusal, { giveUpMs });
    assert.deepEqual([types, error.status], [["file"], status]);
    assert.match(error.message, /^no$|^401 unauthorized/);
    assert.ok(elapsed() < (giveUpMs ?? 10_000) + 2000, `it took ${elapsed()} ms`);
  }
});

test("the lookup of a follow-up outlasts brief refusals too, but takes a 404 for none", async (t) => {
  const call = { type: "tool-input-available", toolCallId: "t", toolName: "pick", input: {}, seq: 2 };
  const first = [mark(0, { continues: null }), { type: "start", messageId: "m", seq: 1 }, call, end];
  let requests;
  const lookup = (refusals) => renewing(t, (n) => new Response("no", { status: (requests = n) <= refusals ? 401 : 404 }), { first });
  assert.deepEqual([await lookup(3), requests], [{ types: ["start", call.type] }, 4]);
  assert.equal((await lookup(Infinity)).error.status, 401);
});

test("live tokens are delivered one by one when they arrive", async () => {
  async function* live() {
    yield mark(0);
    for (let seq = 1; seq <= 60; seq++) {
      if (seq % 3 === 1) await sleep(100);
      yield { type: "text-delta", id: "t", delta: String(elapsed()), seq };
    }
    yield end;
  }
  const delays = [];
  const answer = await resumable({ reconnectToStream: async () => ReadableStream.from(live()) }).reconnectToStream({ chatId: "c" });
  await run(answer.pipeTo(new WritableStream({ write: ({ delta }) => delays.push(elapsed() - delta) })));
  assert.deepEqual(delays, Array(60).fill(0));
});

test("an abandoned answer is closed over a link whose every response is slow", async () => {
  const head = () => new Response(null, { headers: { "Content-Type": json, "Stream-Next-Offset": "1", ETag: '"1"' } });
  assert.equal(await run(closeIfAbandoned(bucketOf((url, { method }) => sleep(2500, method === "HEAD" ? head() : stored())).stream("a"), { seconds: 5 })), true);
});

test("an upload gets more time after each timeout, small requests do not, and a fast upload ends that", async () => {
  let carry = link(1000);
  const send = async (url, { body, signal }) => (await carry(body.length, signal), stored());
  const [data, contentType] = [new Uint8Array(80_000), "application/octet-stream"];
  const stream = bucketOf(send, { timeoutMs: 5000 }).stream("a");
  await run(stream.append(data, { contentType, producer: { id: "p", epoch: 0, seq: 0 } }));

  // Providers and applications repeat their uploads themselves.
  const once = bucketOf(send, { timeoutMs: 5000, backoff: { maxRetries: 0 } }).stream("a");
  const seconds = async (body) => ((began = time), await run(once.append(body, { contentType }).catch(() => {})), Math.round(elapsed() / 1000));
  assert.deepEqual([await seconds(data), await seconds(data), await seconds(data), await seconds(data), await seconds(data)], [15, 25, 45, 80, 80]);
  carry = never;
  assert.equal(await seconds(data.subarray(0, 8000)), 6);
  carry = link(1e9);
  await seconds(data);
  carry = never;
  assert.equal(await seconds(data), 15);
});

test("after any outage, an upload waits no longer than the server would", async () => {
  const stream = bucketOf(never, { timeoutMs: 5000, backoff: { maxRetries: 0 } }).stream("a");
  const fail = (size) => ((began = time), assert.rejects(run(stream.append(new Uint8Array(size), { contentType: "application/octet-stream" })), { name: "UnknownOutcomeError" }));
  for (let n = 0; n < 12; n++) await fail(8 << 10);
  await fail(1e6);
  assert.equal(Math.round(elapsed() / 1000), 605);
});

test("a listing and a bootstrap may take longer than timeoutMs, unless they pause for that long", async () => {
  const name = "n".repeat(1000);
  const listing = JSON.stringify({ streams: [{ stream_id: name }], has_more: false });
  const first = (body, open) => bucketOf(async () => trickle([body], {}, { open }), { timeoutMs: 2000, backoff: { maxRetries: 0 } }).list().next();
  assert.equal((await run(first(listing))).value.name, name);
  await assert.rejects(run(first("{", true)), { name: "TimeoutError" });

  const parts = `--b\r\nContent-Type: ${json}\r\n\r\n"${name}"\r\n--b--\r\n`;
  const headers = { "Content-Type": "multipart/mixed; boundary=b", "Stream-Next-Offset": "1", "Stream-Snapshot-Offset": "1", "Stream-Snapshot-Digest": "d" };
  assert.equal((await run(bucketOf(async () => trickle([parts], headers), { timeoutMs: 2000 }).stream("a").bootstrap())).snapshot.data.length, 1002);
});

test("a large event arrives in a live read, and in the poll of a page that has no connection to spare", async (t) => {
  const message = "m".repeat(1000);
  const events = [event("data", { stream_id: "a", next_offset: "1" }), event("data", { stream_id: "b", next_offset: "1", messages: [message] })];
  const receive = async () => {
    for await (const { messages } of bucketOf(async () => trickle(events, sse, { open: true }), { timeoutMs: 2000 }).follow({ a: "-1", b: "-1" })) if (messages.length > 0) return messages;
  };
  assert.deepEqual(await run(receive()), [message]);

  events[0] += events.pop(); // so that the first piece has the beginning of the large event
  const navigator = Object.getOwnPropertyDescriptor(globalThis, "navigator");
  Object.defineProperty(globalThis, "navigator", { configurable: true, value: { locks: { request: async (name, options, granted) => granted(null) } } });
  globalThis.document = {};
  t.after(() => (delete globalThis.document, navigator ? Object.defineProperty(globalThis, "navigator", navigator) : delete globalThis.navigator));
  assert.deepEqual(await run(receive()), [message]);
});

// Connects an empty document with presence. `answer` gets the live reads and the presence messages.
function provider(t, answer) {
  const doc = new Y.Doc();
  const awareness = new Awareness(doc);
  const headers = { "Content-Type": "application/octet-stream", "Stream-Next-Offset": "1_0", ETag: '"1"', "Stream-Up-To-Date": "true", "Stream-Snapshot-Offset": "-1", "Stream-Retained-Offset": "0_0" };
  const send = async (url, init) => {
    if (init.method === "HEAD") return new Response(null, { headers });
    if (String(url).includes("/bootstrap")) return new Response("--b\r\nContent-Type: application/octet-stream\r\n\r\n\r\n--b--\r\n", { headers: { ...headers, "Content-Type": "multipart/mixed; boundary=b" } });
    return answer(new URL(url), init);
  };
  const connected = connectYjs(doc, bucketOf(send).stream("a"), { awareness, onError: () => {} });
  t.after(() => run(connected.destroy()));
  return { doc, awareness };
}

test("a large update arrives while presence keeps failing", async (t) => {
  const author = new Y.Doc();
  author.getText().insert(0, "x".repeat(1000));
  const update = Y.encodeStateAsUpdate(author);
  const framed = Buffer.from([(update.length & 127) | 128, update.length >> 7, ...update]).toString("base64");
  let tries = 0;
  const { doc } = provider(t, (url, { method }) =>
    (method === "POST" ? (tries++, problem(503, "unavailable")) : trickle([event("data", framed), event("control", { streamNextOffset: "1_9", upToDate: true })], sse, { open: true })));
  await run(until(() => doc.getText().length === 1000));
  await run(until(() => tries > 1));
  assert.ok(elapsed() < 20_000, `presence was tried again after ${elapsed()} ms`);
});

test("a large presence state arrives", async (t) => {
  const carry = link(4000);
  let arrived = 0;
  const { awareness } = provider(t, async (url, { body, signal }) => {
    const events = [event("data", { stream_id: "a", next_offset: "1_0", up_to_date: true }), event("awareness", { stream_id: "a", awareness: "default", next_offset: "0" })];
    if (!url.searchParams.has("awareness")) return trickle(events, sse, { open: true });
    await carry(body.length, signal);
    arrived = Math.max(arrived, body.length);
    return stored();
  });
  awareness.setLocalState({ selection: "x".repeat(50_000) });
  await run(until(() => arrived > 50_000));
});

test("a handle's SSE outlasts the pause between heartbeats whatever timeoutMs is, and notices a dead connection", async () => {
  const follow = async (pause) => {
    const events = [event("control", { streamNextOffset: "1", upToDate: true }), event("data", [1]) + event("control", { streamNextOffset: "2", upToDate: true, streamClosed: true })];
    const pull = async (to) => (events.length > 0 ? to.enqueue(new TextEncoder().encode(await (events.length > 1 ? events.shift() : pause(events.shift())))) : to.close());
    const send = async (url) =>
      (new URL(url).searchParams.has("live") ? new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), { headers: sse }) : Response.json([], { headers: { "Stream-Next-Offset": "1", "Stream-Up-To-Date": "true" } }));
    const [live, seen] = [await bucketOf(send, { timeoutMs: 2000, backoff: { maxRetries: 0 } }).stream("a").handle().stream({ live: "sse" }), []];
    live.closed.catch(() => {});
    for await (const message of live.jsonStream()) seen.push(message);
    return seen;
  };
  assert.deepEqual(await run(follow((next) => sleep(15_000, next))), [1]);
  await assert.rejects(run(follow(never)), { name: "TimeoutError" });
});

const atTail = { "Content-Type": json, "Stream-Next-Offset": "1", "Stream-Up-To-Date": "true" };
const control = (offset, more) => event("control", { streamNextOffset: offset, upToDate: true, ...more });
const lastBatch = event("data", [1]) + control("2", { streamClosed: true });

// Returns a handle, with the causes of its failed attempts and the signals of its requests. `answer` also gets the request's number.
function handleOf(answer, { timeoutMs, maxRetries }) {
  const [causes, signals] = [[], []];
  const send = (url, init) => answer(new URL(url), init, signals.push(init.signal));
  const backoff = { initialDelay: 0, maxRetries, onFailedAttempt: (error) => causes.push(error.name) };
  return { handle: bucketOf(send, { timeoutMs, backoff }).stream("a").handle(), causes, signals };
}

// Is `sleep` for a fake `fetch`, which fails when its signal aborts.
const respondAfter = (ms, signal, response) => new Promise((resolve, reject) => {
  signal.addEventListener("abort", () => reject(signal.reason));
  if (ms < Infinity) setTimeout(() => resolve(response), ms);
});

async function messagesOf(handle, live) {
  const [response, seen] = [await handle.stream({ live }), []];
  response.closed.catch(() => {});
  for await (const message of response.jsonStream()) seen.push(message);
  return seen;
}

// Each call of a handle that `timeoutMs` limits, with the server's response and the call's result.
const handleCalls = {
  read: [(handle) => messagesOf(handle, false), () => new Response("[1]", { headers: atTail }), [1]],
  SSE: [(handle) => messagesOf(handle, "sse"), (url) => (url.searchParams.has("live") ? new Response(lastBatch, { headers: sse }) : new Response("[]", { headers: atTail })), [1]],
  head: [async (handle) => (await handle.head()).offset, () => new Response(null, { headers: atTail }), "1"],
  create: [async (handle) => (await handle.create({ contentType: json })).contentType, () => new Response(null, { status: 201, headers: atTail }), json],
  delete: [(handle) => handle.delete(), () => new Response(null, { status: 204 }), undefined],
};

for (const [name, [call, respond, result]] of Object.entries(handleCalls)) {
  test(`a handle's ${name} succeeds although every response takes longer than timeoutMs`, async () => {
    for (const [latency, options] of [[1500, { timeoutMs: 1000 }], [3500, { timeoutMs: 1000, maxRetries: 3 }], [100_000, {}]]) {
      const { handle, signals } = handleOf((url, { signal }) => respondAfter(latency, signal, respond(url)), options);
      assert.deepEqual(await run(call(handle)), result);
      assert.ok(signals.every(({ aborted }) => aborted), "a request is still open");
    }
  });

  test(`a handle's ${name} gives up on a silent server after timeoutMs for each attempt`, async () => {
    for (const maxRetries of [0, 3]) {
      const open = [];
      const silent = (url, { signal }) => {
        open.push(signals.filter(({ aborted }) => !aborted).length);
        return respondAfter(Infinity, signal);
      };
      const { handle, signals } = handleOf(silent, { timeoutMs: 1000, maxRetries });
      began = time;
      await assert.rejects(run(call(handle)), { name: "TimeoutError" });
      assert.deepEqual([Math.round(elapsed() / 1000), open], [maxRetries + 1, [1, 2, 2, 2].slice(0, maxRetries + 1)]);
      assert.ok(signals.every(({ aborted }) => aborted), "a request is still open");
    }
  });
}

for (const name of ["create", "delete"]) {
  const [call, respond, result] = handleCalls[name];

  test(`a handle's ${name} does not return while its retry can still arrive in time`, async () => {
    const { handle } = handleOf((url, { signal }, number) => respondAfter(number === 1 ? 1200 : 900, signal, respond()), { timeoutMs: 1000 });
    assert.deepEqual([await run(call(handle)), elapsed()], [result, 1900]);
  });

  test(`a handle's ${name} succeeds if either of its requests has succeeded`, async () => {
    for (const [first, retry] of [[respond(), problem(404, "not-found")], [problem(503, "unavailable"), respond()]]) {
      const answer = (url, { signal }, number) => (number === 1 ? respondAfter(1200, signal, first) : respondAfter(900, signal, retry));
      assert.deepEqual(await run(call(handleOf(answer, { timeoutMs: 1000, maxRetries: 1 }).handle)), result);
    }
  });
}

test("a handle's dead request neither delays a retry nor keeps a slow one from succeeding", async () => {
  const [call, respond] = handleCalls.read;
  const afterDead = (latency) => handleOf((url, { signal }, number) => respondAfter(number === 1 ? Infinity : latency, signal, respond()), { timeoutMs: 1000 });
  const fast = afterDead(0);
  assert.deepEqual([await run(call(fast.handle)), fast.causes], [[1], ["TimeoutError"]]);
  assert.deepEqual(await run(call(afterDead(1500).handle)), [1]);
});

test("the late failure of a handle's request does not fail its retry", async () => {
  const [call, respond] = handleCalls.read;
  const answer = (url, { signal }, number) => (number === 1 ? sleep(1200).then(() => Promise.reject(new TypeError("fetch failed"))) : respondAfter(500, signal, respond()));
  assert.deepEqual(await run(call(handleOf(answer, { timeoutMs: 1000, maxRetries: 1 }).handle)), [1]);
});

test("a handle's read succeeds although every body pauses for longer than timeoutMs, and repeats no byte", async () => {
  const text = "0123456789".repeat(25);
  const headers = { ...atTail, "Content-Type": "text/plain" };
  const read = async ({ handle }) => (await handle.stream({ live: false })).text();
  assert.equal(await run(read(handleOf(async () => trickle([text], headers), { timeoutMs: 400 }))), text);

  const stalled = () => trickle([text.slice(0, 10)], headers, { open: true });
  const recovering = handleOf(async (url, init, number) => (number === 1 ? stalled() : new Response(text, { headers })), { timeoutMs: 400 });
  assert.deepEqual([await run(read(recovering)), recovering.causes], [text, ["TimeoutError"]]);

  began = time;
  await assert.rejects(run(read(handleOf(async () => stalled(), { timeoutMs: 400, maxRetries: 0 }))), { name: "TimeoutError" });
  assert.equal(elapsed(), 500);
});

test("a handle's idle SSE reconnects without a failure, unless the server is silent or an event is due", async () => {
  // Each of `responses` answers one request for SSE.
  const follow = (...responses) => {
    const answer = async (url) => (url.searchParams.has("live") ? responses.shift()() : new Response("[]", { headers: atTail }));
    return run(messagesOf(handleOf(answer, { maxRetries: 0 }).handle, "sse"));
  };
  const idleAfter = (...parts) => () => trickle(parts, sse, { open: true });
  const [idle, news] = [idleAfter(control("1")), () => new Response(lastBatch, { headers: sse })];
  assert.deepEqual(await follow(idle, idleAfter(control("1"), "id:1:open\n\n"), idleAfter(control("1").replaceAll("\n", "\r\n")), news), [1]);
  for (const dead of [[idle, never], [idle, idleAfter()], [idleAfter(control("1"), event("data", [1]))], [idleAfter(control("1"), "event: da")]]) {
    await assert.rejects(follow(...dead, news), { name: "TimeoutError" });
  }
});
