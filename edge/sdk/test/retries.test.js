// Which failures are retried, and how the application learns of them. The answers are made up, so no server takes part.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Bucket, UrsulaError } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import * as Y from "yjs";

const table = JSON.parse(readFileSync(`${process.env.URSULA_TEST_SDK}/../../integration/contract/scenarios.json`, "utf8"));
const [server, contentType, quick] = ["https://ursula.test", "application/json", { initialDelay: 0, maxDelay: 0 }];

const answer = ({ status, code }) => (code
  ? new Response(JSON.stringify({ type: `urn:ursula:problem:${code}`, code, status }), { status, headers: { "Content-Type": "application/problem+json" } })
  : new Response("<h1>Sorry</h1>", { status, headers: { "Content-Type": "text/html" } }));

// Node's fetch throws these.
const fetchFailed = (message) => Promise.reject(new TypeError("fetch failed", { cause: new Error(message) }));
const transports = {
  "connection-refused": () => Promise.reject(new TypeError("fetch failed", { cause: Object.assign(new AggregateError([]), { code: "ECONNREFUSED" }) })),
  "connection-reset": () => fetchFailed("read ECONNRESET"),
  "untrusted-certificate": () => fetchFailed("self-signed certificate"),
  "body-cut": () => new Response(new ReadableStream({ pull: (body) => body.error(new TypeError("terminated")) }), { headers: { "Stream-Next-Offset": "1", "Producer-Seq": "0" } }),
  "timeout": () => new Promise(() => undefined),
};
const untrusted = transports["untrusted-certificate"];

const calls = {
  create: (bucket, signal) => bucket.stream("a").create({ contentType, signal }),
  append: (bucket, signal) => bucket.stream("a").append("1", { contentType, signal }),
  "append with a producer": (bucket, signal) => bucket.stream("a").append("1", { contentType, producer: { id: "p", epoch: 0, seq: 0 }, signal }),
  watch: (bucket, signal) => bucket.watch("", { signal }).next(),
  "a handle's create": (bucket, signal) => bucket.stream("a").handle({ signal }).create({ contentType }),
  "a handle's append": (bucket, signal) => bucket.stream("a").handle({ signal, contentType }).append("1"),
  "a handle's read": (bucket, signal) => bucket.stream("a").handle().stream({ signal }),
};

const warningsOf = (t) => {
  const { mock } = t.mock.method(console, "warn", () => undefined);
  return () => mock.calls.map((call) => call.arguments.join(" "));
};

// Returns how a call ends if all requests get the same, and two retries are allowed.
async function outcome(call, respond, more = {}) {
  const [causes, sent] = [[], []];
  const backoff = { ...quick, maxRetries: 2, onFailedAttempt: (error) => causes.push(error) };
  const error = await call(new Bucket(server, { backoff, fetch: async (url) => (sent.push(url), respond()), ...more })).then(assert.fail, (thrown) => thrown);
  return { error, causes, requests: sent.length };
}

for (const [name, call] of Object.entries(calls)) {
  test(`${name} ends at the table's non-retryable answers, and retries the others`, async (t) => {
    const warnings = warningsOf(t);
    for (const row of table.answers) {
      const { error, causes, requests } = await outcome(call, () => answer(row));
      assert.deepEqual([requests, error.status], [row.retryable || (name === "a handle's create" && row.retriedBy?.includes("handle/create")) ? 3 : 1, row.status], JSON.stringify(row));
      if (row.retryable) assert.deepEqual(causes.map(({ status, code }) => [status, code]), Array(3).fill([row.status, row.code]), JSON.stringify(row));
    }
    assert.deepEqual(warnings(), []);
  });

  test(`${name} ends at a refusal of the backend that renews the token`, async () => {
    let renewals = 0;
    const { error } = await outcome(call, assert.fail, { renew: () => (renewals++, Promise.reject(new UrsulaError(403, "", "signed out"))) });
    assert.deepEqual([renewals, error.status], [1, 403]);
  });

  test(`${name} warns once without a hook, and ends when its signal aborts`, async (t) => {
    const [warnings, stop, reason] = [warningsOf(t), new AbortController(), new Error("enough")];
    let sent = 0;
    const bucket = new Bucket(server, { backoff: quick, fetch: () => (++sent === 12 && stop.abort(reason), untrusted()) });
    const ends = await Promise.allSettled([call(bucket, stop.signal), call(bucket, stop.signal)]);
    if (!name.includes("handle") && name !== "watch") assert.equal(ends[0].reason, reason);
    assert.equal(warnings().length, 1);
    assert.match(warnings()[0], /retrying https:\/\/ursula.test\/\S+ after a failure: fetch failed: self-signed certificate/);
  });
}

test("transport failures are retried, and an append that gives up names them", async () => {
  const named = { "connection-refused": /ECONNREFUSED/, "connection-reset": /ECONNRESET/, "untrusted-certificate": /self-signed/, "body-cut": /terminated/, "timeout": /timed out/ };
  for (const name of Object.keys(transports)) {
    for (const call of [calls.create, calls.append]) {
      const { error, causes, requests } = await outcome(call, transports[name], name === "timeout" ? { timeoutMs: 1 } : {});
      assert.deepEqual([requests, causes.length], [3, 3], name);
      if (call === calls.create) assert.equal(error, causes[2], name);
      else assert.match(error.message, named[name]);
    }
  }
});

test("a warning has no credential", async (t) => {
  const warnings = warningsOf(t);
  const fetch = (url, { headers }) => fetchFailed(`${url} and https://me:SECRET@other.test/x?sig=SECRET with ${headers.get("Authorization")}`);
  const stream = new Bucket(server, { token: "SECRET", fetch, backoff: { ...quick, maxRetries: 1 } }).stream("a");
  await assert.rejects(stream.handle({ params: { token: "SECRET" } }).head());
  assert.equal(warnings().length, 1);
  assert.doesNotMatch(warnings()[0], /SECRET/);
});

test("a live read warns of an outage, but not of a rotation or a single broken connection", async (t) => {
  const warnings = warningsOf(t);
  const events = (end) => () => {
    const chunks = [new TextEncoder().encode("event: other\ndata: {}\n\n")];
    const pull = (body) => (chunks.length > 0 ? body.enqueue(chunks.pop()) : end(body));
    return new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), { headers: { "Content-Type": "text/event-stream" } });
  };
  const [rotated, broken] = [events((body) => body.close()), events((body) => body.error(new TypeError("terminated")))];
  const warned = [];
  const answers = [rotated, rotated, broken, untrusted, untrusted, () => answer({ status: 403, code: "not-allowed" })];
  const bucket = new Bucket(server, { backoff: quick, fetch: async () => (warned.push(warnings().length), answers.shift()()) });
  await assert.rejects(calls.watch(bucket), { status: 403 });
  assert.deepEqual(warned, [0, 0, 0, 0, 1, 1]);
});

// Each returns a function that stops it.
const loops = {
  provider: (bucket) => {
    const provider = connectYjs(new Y.Doc(), bucket.stream("a"));
    return () => provider.destroy();
  },
  worker: (bucket) => {
    const stop = new AbortController();
    const done = bucket.work("w", { pattern: "*", start: "tail", signal: stop.signal }, assert.fail);
    return () => (stop.abort(), done);
  },
};

for (const [name, start] of Object.entries(loops)) {
  test(`a ${name} gives each failure to the hook once, or else warns once`, async (t) => {
    const [warnings, errors, causes] = [warningsOf(t), t.mock.method(console, "error"), []];
    for (const onFailedAttempt of [(error) => causes.push(error), undefined]) {
      let sent = 0;
      const stop = start(new Bucket(server, { backoff: { ...quick, onFailedAttempt }, fetch: () => (sent++, untrusted()) }));
      while (sent < 10) await pause(1);
      await stop();
      assert.equal(warnings().length, onFailedAttempt ? 0 : 1);
    }
    assert.match(warnings()[0], /self-signed certificate/);
    assert.ok(causes.length >= 3 && causes.every(({ cause }) => cause.message === "self-signed certificate"));
    assert.deepEqual([new Set(causes).size, errors.mock.callCount()], [causes.length, 0]);
  });
}

test("a provider takes a proxy's 501 for an outage, and does not call onError", async () => {
  const [causes, errors] = [[], []];
  let sent = 0;
  const backoff = { ...quick, onFailedAttempt: (error) => causes.push(error) };
  const bucket = new Bucket(server, { backoff, fetch: async () => (sent++, answer({ status: 501 })) });
  const provider = connectYjs(new Y.Doc(), bucket.stream("a"), { onError: (error) => errors.push(error) });
  while (sent < 5) await pause(1);
  await provider.destroy();
  assert.deepEqual([causes[0].status, errors], [501, []]);
});

test("a deletion keeps its condition in each attempt, or makes only one", async () => {
  for (const maxRetries of [0, 2]) {
    const sent = [];
    const fetch = (_, { headers }) => {
      sent.push(headers.get("Stream-Identity-Match"));
      return transports["connection-reset"]();
    };
    const stream = new Bucket(server, { fetch, backoff: { ...quick, maxRetries, onFailedAttempt: () => undefined } }).stream("a");
    await assert.rejects(stream.handle({ headers: { "Stream-Identity-Match": "old" } }).delete(), /fetch failed/);
    assert.deepEqual(sent, Array(maxRetries + 1).fill("old"));
  }
});
