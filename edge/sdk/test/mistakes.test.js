// What the SDK does about an application's likely mistakes, and about writes that would be lost or starved.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { Bucket } from "@ursula/sdk";
import { bucket, collect, create, fresh, json, server, token, until } from "./setup.js";

const [text, quick] = ["text/plain", { initialDelay: 0, maxDelay: 0, onFailedAttempt: () => undefined }];
const contentOf = async (stream) => Buffer.from((await stream.bootstrap()).bytes).toString();

const warningsOf = (t) => {
  const { mock } = t.mock.method(console, "warn", () => undefined);
  return () => mock.calls.map((call) => call.arguments.join(" "));
};

test("unknown attributes, and options in the place of a prefix, are refused", async () => {
  const attrs = { owner: "ann" };
  const [name, anew] = [fresh(), (stream) => new Bucket(server, { token }).stream(stream)];
  await assert.rejects(anew(name).append(1, { create: { attrs } }), /put "owner" in the metadata/);
  await assert.rejects(anew(name).create({ contentType: json, attrs }), /put "owner" in the metadata/);
  await anew(name).create({ contentType: json });
  await assert.rejects(anew(name).fork(anew(fresh()), { attrs }), /put "owner" in the metadata/);
  for (const method of ["list", "listDeleted", "watch"]) await assert.rejects(bucket[method]({ prefix: name }).next(), /the prefix is a string/);
});

test("a root in the place of a server, and a TTL of 0, get one warning each", async (t) => {
  const warnings = warningsOf(t);
  for (const path of ["", "/v1", "/v1/streaming", "/p/v1/stream/", "/v1/streams", "/v1/buckets/docs/stream"]) new Bucket(`https://a.test${path}`).stream("a");
  assert.deepEqual(warnings().map((warning) => /new Bucket\((.*)\)/.exec(warning)[1]), ['"https://a.test/p"', '"https://a.test"', '"https://a.test", { bucket: "docs" }']);
  const source = await create(fresh(), text);
  for (const make of [(stream, options) => stream.create(options), (stream, options) => stream.handle().create(options), (stream, options) => new Bucket(server, { token }).stream(source.url.split("/").at(-1)).fork(stream, options)]) {
    const [own, before] = [new Bucket(server, { token }), warnings().length];
    for (const ttlSeconds of [60, 0]) await make(own.stream(fresh()), { contentType: text, ttlSeconds });
    assert.match(warnings().slice(before).join("\n"), /^ursula: ttlSeconds: 0 .*$/);
  }
});

// Returns a bucket whose first request fails, after `change` has run.
function failingOnce(change, options) {
  let failed = false;
  const send = async (url, init) => {
    if (failed) return fetch(url, init);
    failed = true;
    await new Response(init.body).arrayBuffer();
    change();
    throw new TypeError("fetch failed");
  };
  return new Bucket(server, { token, backoff: quick, fetch: send, ...options });
}

test("a retry sends the arguments as they were at the call", async () => {
  for (const form of [(bytes) => bytes, (bytes) => bytes.buffer, (bytes) => new Blob([bytes]).stream()]) {
    const [name, bytes] = [fresh(), new TextEncoder().encode("abc")];
    await failingOnce(() => structuredClone(bytes, { transfer: [bytes.buffer] })).stream(name).handle().create({ contentType: text, body: form(bytes) });
    assert.equal(await contentOf(bucket.stream(name)), "abc");
  }
  const own = new Bucket(server, { token, bucket: fresh() });
  await own.create();
  const [stream, operations] = [await create("key/a", text, undefined, own), [{ stream: "a", contentType: text, data: "abc" }]];
  await failingOnce(() => (operations.pop().stream = "b"), { bucket: own.name }).transact("key", operations);
  assert.equal(await contentOf(stream), "abc");
});

test("a header that cannot be sent fails before the first request", async () => {
  let failures = 0;
  const stream = new Bucket(server, { token, backoff: { ...quick, maxRetries: 1, onFailedAttempt: () => failures++ } }).stream(fresh());
  for (const value of ["a\nb", "a\x01b", "€"]) {
    const handle = stream.handle({ headers: { "X-Note": value } });
    const calls = [handle.head(), handle.create(), handle.stream(), handle.append("a"), stream.create({ contentType: value }), stream.append("a", { contentType: text, producer: { id: value, epoch: 0, seq: 0 } })];
    await Promise.all(calls.map((call) => assert.rejects(call, { name: "TypeError" })));
  }
  assert.equal(failures, 0);
});

test("a handle's create waits for room in a full bucket, and otherwise throws the refusal", async (t) => {
  const warnings = warningsOf(t);
  const full = (seconds) => new Response('{"code":"bucket-full"}', { status: 429, headers: { "Content-Type": "application/problem+json", "Retry-After": seconds } });
  const run = (respond, backoff, signal) => new Bucket(server, { token, fetch: respond, backoff: { initialDelay: 0, ...backoff } }).stream(fresh()).handle({ signal }).create({ contentType: text });
  let sent = 0;
  await run((url, init) => (++sent < 4 ? full(0) : fetch(url, init)));
  assert.match(warnings().join("\n"), /^ursula: retrying .*bucket-full.*$/);
  const [refusal, causes, stop] = [{ name: "FetchError", status: 429 }, [], new AbortController()];
  await assert.rejects(run(() => full(0), { maxRetries: 2, onFailedAttempt: ({ code }) => causes.push(code) }), refusal);
  assert.deepEqual(causes, Array(3).fill("bucket-full"));
  await assert.rejects(run(() => full(60)), refusal);
  await assert.rejects(run(() => full(5), { onFailedAttempt: () => setTimeout(() => stop.abort()) }, stop.signal), refusal);
});

for (const [what, change] of Object.entries({ closed: (handle) => handle.close(), replaced: (handle) => handle.delete().then(() => handle.create()) })) {
  test(`a writable fails and warns once its stream is ${what}`, async (t) => {
    const [warnings, stream] = [warningsOf(t), await create(fresh(), text)];
    const writer = stream.handle({ contentType: text }).writable().getWriter();
    await writer.write("a");
    await until(async () => (await contentOf(stream)) === "a");
    await change(stream.handle({ contentType: text }));
    await writer.write("b");
    await assert.rejects(writer.closed, { status: 409 });
    assert.match(warnings().join("\n"), /^ursula: writes to \S+ are dropped .*$/);
  });
}

test("a writable repeats a request that has overtaken another, also in a later epoch", async () => {
  const name = fresh();
  const stream = await create(name, json);
  let [answers, release] = [0];
  const overtaken = new Promise((resolve) => (release = resolve));
  const send = async (url, init) => {
    if (init.headers.get("Producer-Epoch") === "2" && init.headers.get("Producer-Seq") === "1") await overtaken;
    const response = await fetch(url, init);
    if (response.status === 409) release();
    answers += response.ok;
    return response;
  };
  const writer = new Bucket(server, { token, fetch: send }).stream(name).handle({ contentType: json }).writable({ producerId: "p", maxBatchBytes: 1 }).getWriter();
  for (const n of [1, 2]) await writer.write(String(n)).then(() => until(() => answers === n));
  await stream.append("3", { contentType: json, producer: { id: "p", epoch: 1, seq: 0 } });
  await writer.write("4").then(() => until(() => answers === 3));
  await Promise.all([writer.write("5"), writer.write("6")]);
  await writer.close();
  assert.deepEqual((await stream.bootstrap()).messages, [1, 2, 3, 4, 5, 6]);
});

test("a writable that is fenced with several requests in flight fails, and stores none of them", async () => {
  const name = fresh();
  const stream = await create(name, json);
  let [answers, sent] = [0, 0];
  const send = async (url, init) => {
    if (++sent > 1) await until(() => sent >= 4);
    const response = await fetch(url, init);
    answers += response.ok;
    return response;
  };
  const writer = new Bucket(server, { token, fetch: send }).stream(name).handle({ contentType: json }).writable({ producerId: "p", maxBatchBytes: 1, onError() {} }).getWriter();
  await writer.write("1").then(() => until(() => answers === 1));
  await stream.append("2", { contentType: json, producer: { id: "p", epoch: 1, seq: 0 } });
  await Promise.all(["3", "4", "5"].map((message) => writer.write(message)));
  await assert.rejects(writer.close(), { status: 403 });
  assert.deepEqual((await stream.bootstrap()).messages, [1, 2]);
});

test("a writable with a backlog fails if a request is refused while later ones wait for their turn", async () => {
  const [name, gaps] = [fresh(), new Set()];
  await create(name, text);
  let failed = false;
  const send = async (url, init) => {
    const seq = Number(init.headers.get("Producer-Seq"));
    if (seq === 1) await until(() => failed);
    if (seq === 5) return until(() => gaps.size === 3).then(() => new Response("", { status: 413 }));
    const response = await fetch(url, init);
    if (response.status === 409) gaps.add(seq);
    return response;
  };
  const writer = new Bucket(server, { token, fetch: send }).stream(name).handle({ contentType: text }).writable({ maxBatchBytes: 1, onError: () => (failed = true) }).getWriter();
  for (let n = 0; n < 40; n++) await writer.write("a");
  await assert.rejects(writer.close(), { status: 413 });
});

test("a writable names the refusal of its first write", async () => {
  const writer = (await create(fresh(), text)).handle({ contentType: json }).writable({ onError() {} }).getWriter();
  await writer.write("1");
  await assert.rejects(writer.closed, /content-type-mismatch/);
});

test("a writable takes empty writes, and a character that is divided between two", async () => {
  const stream = await create(fresh(), text);
  const writer = stream.handle({ contentType: text }).writable({ maxBatchBytes: 1 }).getWriter();
  for (const piece of ["", ..."a😀b".split(""), new Uint8Array()]) await writer.write(piece);
  await writer.close();
  assert.equal(await contentOf(stream), "a😀b");
});

test("a writable warns if an earlier writer has used its producerId", async (t) => {
  const [warnings, stream] = [warningsOf(t), await create(fresh(), text)];
  await stream.append("a", { contentType: text, producer: { id: "p", epoch: 0, seq: 0 } });
  const writer = stream.handle({ contentType: text }).writable({ producerId: "p" }).getWriter();
  await writer.write("b");
  await writer.close();
  assert.match(warnings().join("\n"), /^ursula: .* dropped as duplicates\. .*$/);
});

test("an append whose conflict is cut off asks again", async () => {
  const name = fresh();
  await (await create(name, json)).handle().close();
  let requests = 0;
  const send = async (url, init) => {
    const response = await fetch(url, init);
    return ++requests > 1 ? response : new Response(new ReadableStream({ pull: (body) => body.error(new TypeError("terminated")) }), response);
  };
  const stream = new Bucket(server, { token, fetch: send, backoff: { onFailedAttempt() {} } }).stream(name);
  await assert.rejects(stream.append("1", { contentType: json }), { name: "UrsulaError", code: "stream-closed" });
});

test("a writable's writes are stored before a program ends, and process.exit warns of them", async () => {
  for (const [end, stored, warned] of [["", "a", false], ["await writer.close(); process.exit();", "a", false], ["process.exit();", "", true]]) {
    const stream = await create(fresh(), text);
    const program = `import { Stream } from "@ursula/sdk";
      const writer = new Stream("${stream.url}", { token: process.env.URSULA_TEST_TOKEN }).handle({ contentType: "${text}" }).writable().getWriter();
      await writer.write("a"); ${end}`;
    const { stderr } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
    assert.deepEqual([await contentOf(stream), stderr.includes("may be lost")], [stored, warned]);
  }
});

test("a write that waits behind a live read in the application's own pool gets a warning", async (t) => {
  const [warnings, name] = [warningsOf(t), fresh()];
  await create(name, json);
  let live = false;
  const send = async (url, init) => {
    live ||= String(url).includes("live=");
    if (init.method === "POST") await until(() => warnings().length > 0);
    return fetch(url, init);
  };
  const stream = new Bucket(server, { token, fetch: send }).stream(name);
  collect(t, (cancel) => stream.open(cancel));
  await until(() => live);
  await stream.append("1", { contentType: json });
  assert.match(warnings().join("\n"), /^ursula: .*allow more connections, or use HTTP\/2\.$/);
});

test("in a page, long-polls and the live reads of handles leave connections for writes", async (t) => {
  Object.assign(globalThis, { document: { addEventListener() {}, removeEventListener() {} } });
  if (!globalThis.navigator) globalThis.navigator = {};
  const stop = new AbortController();
  t.after(() => (stop.abort(), delete globalThis.document));
  const [name, seen] = [fresh(), Array(9).fill("")];
  const writer = await create(name, text, "a");
  let [open, mostOpen] = [0, 0]; // a long-poll that times out is followed by another, so their total depends on time
  const send = (url, init) => {
    if (!String(url).includes("long-poll")) return fetch(url, init);
    mostOpen = Math.max(mostOpen, ++open);
    return fetch(url, init).finally(() => open--);
  };
  const stream = new Bucket(server, { token, fetch: send }).stream(name);
  const opened = async (i) => { for await (const { bytes } of stream.open(stop)) seen[i] += Buffer.from(bytes); };
  const handled = async (i, live) => (await stream.handle({ warnOnHttp: false }).stream({ live, signal: stop.signal })).subscribeText((chunk) => void (seen[i] += chunk.text));
  for (let i = 0; i < 6; i++) void (i % 2 ? opened(i) : handled(i, "long-poll"));
  await until(() => mostOpen >= 4 && seen.slice(0, 6).every(Boolean));
  for (let i = 6; i < 9; i++) await handled(i, "sse");
  for (const letter of "bc") {
    await writer.append(letter, { contentType: text });
    await until(() => seen.every((all) => all.endsWith(letter)));
  }
  assert.deepEqual(seen, Array(9).fill("abc"));
  assert.equal(mostOpen, 4);
});
