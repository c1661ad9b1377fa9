// When writeAnswer appends, with fake timers and a fake server. ai.test.js has the real one.
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { Stream } from "@ursula/sdk";
import { writeAnswer } from "@ursula/sdk/ai";

const delta = (text, type = "text-delta") => ({ type, id: "t", delta: text });
const label = ({ type, delta, last }) => delta?.trimEnd() ?? (type !== "data-ursula" ? type : last ? "end" : "mark");
const refusal = (status, code) => new Response(JSON.stringify({ code }), { status, headers: { "Content-Type": "application/problem+json" } });
const settle = () => new Promise(setImmediate);

// Starts an answer at time 0. `respond` may delay, refuse or lose a request, which the server has only if `store` is called.
function start(t, options, respond = (post, store) => store()) {
  const timers = new Set();
  const answer = { now: 0, timers, posts: [], stored: [], closed: false, cancelled: false };
  const schedule = (repeats) => (callback, ms) => {
    const timer = { callback, due: answer.now + ms, every: repeats && ms };
    timers.add(timer);
    return timer;
  };
  // The timers of node:test cannot tell which are pending.
  t.mock.restoreAll();
  for (const [name, fake] of Object.entries({ setTimeout: schedule(false), setInterval: schedule(true), clearTimeout: (timer) => timers.delete(timer), clearInterval: (timer) => timers.delete(timer) })) {
    t.mock.method(globalThis, name, fake);
  }
  t.mock.method(performance, "now", () => answer.now);
  t.mock.method(Date, "now", () => answer.now);

  const fetch = async (url, { headers, body }) => {
    const text = new TextDecoder().decode(body);
    const post = { at: answer.now, seq: Number(headers.get("Producer-Seq")), text, labels: JSON.parse(text).map(label).join(" ") };
    answer.posts.push(post);
    return respond(post, () => {
      assert.ok(post.seq <= answer.stored.length, "a gap");
      assert.equal((answer.stored[post.seq] ??= text), text, "other data under a used number");
      answer.closed ||= headers.has("Stream-Closed") && post.labels;
      return new Response(null, { headers: { "Stream-Next-Offset": "1", "Producer-Seq": post.seq } });
    });
  };
  const source = new ReadableStream({ start: (controller) => (answer.model = controller), cancel: () => (answer.cancelled = true) });
  const stream = new Stream("http://127.0.0.1/v1/stream/a", { fetch, backoff: { initialDelay: 0 } });
  writeAnswer(stream, source, options).then(() => (answer.result = "done"), (error) => (answer.result = error));

  return Object.assign(answer, {
    // Lets time pass until `time`, and then has the model say the chunks.
    async at(time, ...chunks) {
      for (;;) {
        await settle();
        const [timer] = [...timers].filter(({ due }) => due <= time).sort((a, b) => a.due - b.due);
        answer.now = timer?.due ?? time;
        if (!timer) break;
        if (timer.every) timer.due += timer.every;
        else timers.delete(timer);
        timer.callback();
      }
      for (const chunk of chunks) answer.model.enqueue(typeof chunk === "string" ? delta(chunk) : chunk);
      await settle();
    },
    async end(time, error) {
      await answer.at(time);
      if (error) answer.model.error(error);
      else answer.model.close();
      await answer.at(time);
    },
    log: () => answer.posts.map(({ at, labels }) => `${at}: ${labels}`),
    chunks: () => answer.stored.map((text) => text.slice(1, -1)).join(),
  });
}

const after = (ms) => (post, store) => new Promise((resolve) => setTimeout(() => resolve(store()), ms));

test("the first text and the last chunk do not wait, and the others share an append in 100 ms", async (t) => {
  const answer = start(t);
  await answer.at(5, { type: "start" }, { type: "text-start" }, "");
  for (const [i, word] of [..."abcdefg"].entries()) await answer.at(20 + 33 * i, word);
  await answer.at(230, { type: "finish" });
  await answer.end(231);
  assert.deepEqual(answer.log(), ["0: mark", "20: start text-start  a", "120: b c d", "220: e f g", "231: finish end"]);
  assert.deepEqual([answer.result, answer.closed, answer.timers.size], ["done", "finish end", 0]);
});

test("with messages, an error ends the answer, so that no tool runs after it", async (t) => {
  const chunks = [{ type: "error", errorText: "Malformed." }, { type: "tool-input-available", toolCallId: "c", toolName: "pay", input: {} }];
  const answer = start(t, { messages: [] });
  await answer.at(5, ...chunks);
  assert.deepEqual([answer.result, answer.closed, answer.cancelled], ["done", "error", true]);

  const released = start(t);
  await released.at(5, ...chunks);
  await released.end(6);
  assert.equal(released.closed, "error tool-input-available end");
});

test("the first reasoning does not wait, nor does the first text after it, but a second text does", async (t) => {
  const answer = start(t);
  await answer.at(10, delta("r", "reasoning-delta"));
  await answer.at(20, delta("s", "reasoning-delta"));
  await answer.at(30, "a");
  await answer.at(40, { type: "text-start" }, { ...delta("b"), id: "u" });
  await answer.end(200);
  assert.deepEqual(answer.log(), ["0: mark", "10: r", "30: s a", "130: text-start b", "200: end"]);
});

test("a source that pauses holds nothing back, and a chunk after a pause does not wait", async (t) => {
  const answer = start(t, { gatherMs: 250 });
  await answer.at(1, { type: "start" });
  await answer.at(600, "a", "b");
  await answer.at(1900, "c");
  await answer.end(4500);
  assert.deepEqual(answer.log(), ["0: mark", "250: start", "600: a", "850: b", "1900: c", "2150: mark", "4000: mark", "4500: end"]);
});

test("every interval stores the same bytes, and 0 sends each chunk at once", async (t) => {
  const results = [];
  for (const gatherMs of [0, undefined, 2000]) {
    const answer = start(t, { gatherMs });
    for (let n = 1; n <= 90; n++) await answer.at(33 * n, `“${n}”`);
    await answer.end(2990);
    results.push([answer.posts.length, answer.chunks()]);
  }
  const [[, chunks]] = results;
  assert.deepEqual(results, [[93, chunks], [32, chunks], [4, chunks]]);
  assert.ok(chunks.startsWith('{"type":"data-ursula","transient":true,"data":{"answer":"a"},"seq":0},{"type":"text-delta","id":"t","delta":"“1”","seq":1},'));
});

test("a bad interval is refused before anything is read or sent", async () => {
  const [stream, source] = [new Stream("http://127.0.0.1/v1/stream/a", { fetch: assert.fail, backoff: { maxRetries: 0 } }), new ReadableStream()];
  for (const gatherMs of [-1, 2001, NaN, Infinity, "100", null, true]) {
    await assert.rejects(writeAnswer(stream, source, { gatherMs }), { name: "TypeError", message: /gatherMs must be a number from 0 to 2000/ });
  }
  assert.equal(source.locked, false);
});

test("the time of an append counts towards the interval, and appends never overlap", async (t) => {
  for (const [ms, log] of [[30, ["0: mark", "30: a", "130: b", "200: end"]], [150, ["0: mark", "150: a b", "300: end"]]]) {
    const answer = start(t, {}, after(ms));
    await answer.at(10, "a");
    await answer.at(50, "b");
    await answer.end(200);
    await answer.at(500);
    assert.deepEqual([answer.log(), answer.result], [log, "done"]);
  }
});

test("a source that fails sends what is gathered, and the error, at once", async (t) => {
  const [answer, error] = [start(t), new Error("secret")];
  await answer.at(10, "a", "b");
  await answer.end(20, error);
  assert.deepEqual(answer.log(), ["0: mark", "10: a", "20: b error"]);
  assert.deepEqual([answer.result, answer.closed, answer.timers.size], [error, "b error", 0]);
});

test("a chunk that readers would not get as it is ends the answer, with an error that names the remedy", async (t) => {
  const bytes = new Uint8Array([1, 2]);
  for (const [remedy, ...chunks] of [
    [/pass result.toUIMessageStream/, "Hello", "", bytes, bytes.buffer, Buffer.from("a"), 1, true, null, undefined, [delta("x")], new Map(), new Date(), Promise.resolve(delta("x"))],
    [/pass a plain object/, Object.create(delta("x")), { ...delta("x"), toJSON: () => ({ last: true }) }],
    [/"last" of a chunk is reserved: rename/, ...[true, "name"].map((last) => ({ ...delta("x"), last }))],
    [/"data-ursula" is reserved: choose another/, { type: "data-ursula", data: 1 }],
  ]) {
    for (const chunk of chunks) {
      const answer = start(t);
      await answer.at(10, "a", "b");
      answer.model.enqueue(chunk);
      await answer.at(10);
      assert.deepEqual([answer.log(), answer.closed, answer.cancelled, answer.timers.size], [["0: mark", "10: a", "10: b error"], "b error", true, 0]);
      assert.ok(answer.result instanceof TypeError);
      assert.match(answer.result.message, remedy);
    }
  }
});

test("other objects are stored with all their fields", async (t) => {
  class Part {
    type = "finish";
  }
  const chunks = [{ type: "data-x", data: { seq: 1, last: true }, transient: true }, { type: "start", last: undefined }, { untyped: 1 }, new Part(), Object.assign(Object.create(null), delta("a"))];
  const answer = start(t);
  await answer.at(10, ...chunks);
  await answer.end(20);
  assert.equal(answer.result, "done");
  assert.ok(answer.chunks().includes(chunks.map((chunk, n) => `${JSON.stringify(chunk).slice(0, -1)},"seq":${n + 1}}`).join()));
});

test("a chunk's own seq is overwritten, and a last that is false does no harm", async (t) => {
  const answer = start(t);
  await answer.at(10, { ...delta("a"), seq: 7, last: false });
  await answer.end(20);
  assert.equal(answer.result, "done");
  assert.ok(answer.chunks().includes(JSON.stringify({ ...delta("a"), seq: 1, last: false })));
});

test("an abort ends the call at once, and a call that ends leaves its signal", async (t) => {
  for (const respond of [undefined, after(1e6)]) {
    const [stop, reason] = [new AbortController(), new Error("stop")];
    const answer = start(t, { signal: stop.signal }, respond);
    await answer.at(10, "a", "b");
    const sent = answer.log();
    stop.abort(reason);
    await answer.at(10);
    assert.deepEqual([answer.result, answer.cancelled, answer.closed, answer.log()], [reason, true, false, sent]);
    assert.deepEqual([...answer.timers].filter(({ due }) => due < 1e6), []);
  }
  const early = start(t, { signal: AbortSignal.abort("early") });
  await early.at(0);
  assert.deepEqual([early.result, early.cancelled, early.posts, early.timers.size], ["early", true, [], 0]);

  const { signal } = new AbortController();
  await start(t, { signal }).end(10);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("a refusal of gathered chunks cancels a source that pauses", async (t) => {
  const answer = start(t, {}, (post, store) => (post.seq < 2 ? store() : refusal(409, "stream-closed")));
  await answer.at(10, "a", "b");
  await answer.at(110);
  assert.deepEqual([answer.result.status, answer.cancelled, answer.timers.size], [409, true, 0]);
});

test("a retry repeats its append unchanged, though more chunks have arrived", async (t) => {
  const answer = start(t, {}, (post, store) => (post.at === 110 ? after(150)(post, () => (store(), refusal(503, "unavailable"))) : store()));
  await answer.at(10, "a", "b");
  await answer.at(120, "c");
  await answer.end(300);
  assert.deepEqual(answer.log(), ["0: mark", "10: a", "110: b", "260: b", "260: c", "300: end"]);
  assert.deepEqual([answer.posts.map(({ seq }) => seq), answer.result], [[0, 1, 2, 2, 3, 4], "done"]);
});

test("a full batch does not wait, and the source is not read while the server is away", async (t) => {
  const answer = start(t, {}, (post, store) => (post.seq === 0 ? after(50)(post, store) : store()));
  await answer.at(10, ...[..."abcdefghij"].map((word) => word.padEnd(100_000)));
  assert.equal(1 - answer.model.desiredSize, 7);
  await answer.end(60);
  assert.deepEqual(answer.log(), ["0: mark", "50: a b c", "50: d e f", "50: g h i", "60: j end"]);
});

test("an append that is too large is divided, unless it may have been stored", async (t) => {
  const limited = (post, store) => (post.text.length > 2500 ? refusal(413, "body-too-large") : store());
  const words = [..."abcdef"].map((word) => word.padEnd(1000));
  const answer = start(t, {}, limited);
  await answer.at(10, ...words);
  await answer.end(20);
  assert.deepEqual(JSON.parse(`[${answer.chunks()}]`).map(label), ["mark", ..."abcdef", "end"]);
  assert.deepEqual([answer.result, answer.closed], ["done", "e f end"]);

  let requests = 0;
  const lost = start(t, {}, (post, store) => (++requests === 3 ? (store(), refusal(503, "unavailable")) : limited(post, store)));
  await lost.at(10, ...words);
  await lost.end(20);
  assert.deepEqual([lost.result.name, lost.posts.length], ["UnknownOutcomeError", 4]);
});

test("a chunk that the server refuses ends the answer with an error, after the chunks before it", async (t) => {
  const words = [..."abcdef"];
  for (const [status, code] of [[413, "body-too-large"], [400, "json-too-deep"], [400, "invalid-json"]]) {
    for (const [n, bad] of words.entries()) {
      for (const ends of [false, true]) {
        const answer = start(t, {}, (post, store) => (post.labels.split(" ").includes(bad) ? refusal(status, code) : store()));
        await answer.at(10, ...words);
        await (ends && n > 0 ? answer.end(20) : answer.at(110));
        assert.deepEqual(JSON.parse(`[${answer.chunks()}]`).map(label), ["mark", ...words.slice(0, n), "error"]);
        assert.deepEqual([answer.result.code, answer.closed, answer.cancelled, answer.timers.size], [code, "error", !ends || n === 0, 0]);
      }
    }
  }
});

test("a bucket without room for a batch gets the error in its place", async (t) => {
  const answer = start(t, {}, (post, store) => (post.text.length > 500 ? refusal(429, "bucket-full") : store()));
  await answer.at(10, "a", "b", "c".padEnd(500));
  await answer.at(110);
  assert.deepEqual([answer.log().slice(2), answer.closed, answer.result.code], [["110: b c", "110: error"], "error", "bucket-full"]);
});

test("no error is appended if the chunks may have been stored, or the writer may not write", async (t) => {
  for (const refusals of [[[503, "unavailable"], [400, "json-too-deep"]], [[400, ""]], [[400, "body-incomplete"]], [[403, "forbidden"]], [[409, "producer-sequence-gap"]]]) {
    const sent = refusals.map(() => "110: b c");
    const answer = start(t, {}, (post, store) => (post.seq === 2 && refusals.length > 0 ? refusal(...refusals.shift()) : store()));
    await answer.at(10, "a", "b", "c");
    await answer.at(200);
    assert.deepEqual([answer.log().slice(2), answer.closed, answer.cancelled], [sent, false, true]);
  }
});

test("if the error is refused too, the call rejects with the chunk's refusal", async (t) => {
  const answer = start(t, {}, (post, store) => (post.seq === 0 ? store() : post.labels === "a" ? refusal(413, "body-too-large") : refusal(409, "stream-closed")));
  await answer.at(10, "a");
  await answer.at(10);
  assert.deepEqual([answer.log(), answer.result.status, answer.timers.size], [["0: mark", "10: a", "10: error"], 413, 0]);
});
