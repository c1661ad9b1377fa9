import assert from "node:assert/strict";
import { test } from "node:test";
import { Bucket, Stream, UnknownOutcomeError, UrsulaError } from "@ursula/sdk";
import { backoff, bucket, collect, create, fresh, json, server, token, until } from "./setup.js";

const options = { contentType: json };
const stored = async (stream) => (await stream.bootstrap()).messages;
const problem = (status, code) => new Response(JSON.stringify({ code }), { status, headers: { "Content-Type": "application/problem+json" } });

// Faults of the next POSTs. Each gets a function that really sends the request.
const pass = (send) => send();
const lose = async (send) => (await send(), Promise.reject(new TypeError("fetch failed")));
const twice = async (send) => (await send(), send()); // as Chromium does when a reused connection closes
const answer = (status, code) => () => problem(status, code);

function faulty(faults, more = {}) {
  const posts = [];
  const send = (url, init) => {
    if (init.method !== "POST") return fetch(url, init);
    posts.push(new Headers(init.headers));
    return (faults.shift() ?? pass)(() => fetch(url, init));
  };
  return Object.assign(new Bucket(server, { token, backoff, fetch: send, ...more }), { posts });
}

const writers = {
  append: (stream) => (data) => stream.append(data, options),
  handle: (stream) => ((handle) => (data) => handle.append(data))(stream.handle(options)),
  "handle without batching": (stream) => (data) => stream.handle({ ...options, batching: false }).append(data),
};

for (const [name, writerOf] of Object.entries(writers)) {
  test(`${name}: lost and repeated requests are stored once`, async () => {
    const page = () => new Response("<html>", { headers: { "Content-Type": "text/html" } });
    const stream = await create(fresh(), json, undefined, faulty([lose, lose, pass, twice, page, answer(429, "too-many-requests"), answer(503, "unavailable")]));
    const write = writerOf(stream);
    for (const n of [1, 1, 2]) await write(`${n}`);
    assert.deepEqual(await stored(stream), [1, 1, 2]);
  });

  test(`${name}: an unknown outcome is reported, and its number is not used again`, async () => {
    const faults = [lose, lose, lose, answer(403, "not-allowed"), async (send) => (await send(), problem(401, "unauthenticated"))];
    const stream = await create(fresh(), json, undefined, faulty(faults, { backoff: { ...backoff, maxRetries: 1 } }));
    const write = writerOf(stream);
    await assert.rejects(write("1"), UnknownOutcomeError);
    await assert.rejects(write("2"), { name: "UnknownOutcomeError", status: 403 });
    await assert.rejects(write("3"), { status: 401 }); // the browser's own repetition was refused
    await write("4");
    assert.deepEqual(await stored(stream), [1, 2, 3, 4]);
  });

  test(`${name}: concurrent calls succeed or fail independently`, async () => {
    const stream = await create(fresh(), json, undefined, faulty([lose]));
    const results = await Promise.allSettled(["1", "2", "{", "3", "4"].map(writerOf(stream)));
    assert.deepEqual(results.map((r) => r.reason?.status), [undefined, undefined, 400, undefined, undefined]);
    assert.deepEqual(name === "handle" ? await stored(stream) : (await stored(stream)).sort(), [1, 2, 3, 4]);
  });

  test(`${name}: a stream that has forgotten the producer takes the next append`, async () => {
    const stream = await create(fresh(), json);
    const write = writerOf(stream);
    await write("1");
    await stream.handle().delete();
    await stream.create(options);
    await write("2");
    assert.deepEqual(await stored(stream), [2]);
  });
}

test("a 412 or 413 uses no number, and a caller's producer is left alone", async () => {
  const client = faulty([pass, pass, answer(413, "body-too-large"), pass, lose]);
  const stream = await create(fresh(), json, undefined, client);
  await stream.append("1", options);
  await assert.rejects(stream.append("0", { ...options, recordMatch: 7 }), { status: 412 });
  await assert.rejects(stream.append("0", options), { status: 413 });
  assert.equal((await stream.append("2", options)).duplicate, false);
  await stream.handle({ ...options, headers: { "Producer-Id": "own", "Producer-Epoch": "3", "Producer-Seq": "0" } }).append("3");
  assert.deepEqual(client.posts.map((h) => h.get("Producer-Seq")), ["0", "1", "1", "1", "0", "0"]);
  assert.deepEqual([new Set(client.posts.map((h) => h.get("Producer-Id"))).size, client.posts[5].get("Producer-Id"), await stored(stream)], [2, "own", [1, 2, 3]]);
});

test("a handle sends the caller's producer, in either form", async () => {
  for (const batching of [true, false]) {
    const stream = await create(fresh(), json);
    const handle = stream.handle({ ...options, batching });
    const [official, own] = [{ producerId: "p", producerEpoch: 0, producerSeq: 0 }, (seq) => ({ producer: { id: "q", epoch: 0, seq } })];
    await Promise.all([["0"], ["1", official], ["2"], ["1", official], ["3", own(0)], ["3", own(0)]].map((args) => handle.append(...args)));
    for (let n = 0; n < 2; n++) await handle.appendStream(new Blob(["4"]).stream(), own(1));
    for (let n = 0; n < 2; n++) await handle.close({ body: "5", ...own(2) });
    assert.deepEqual((await stored(stream)).sort(), [0, 1, 2, 3, 4, 5]);
  }
});

test("options without an effect and data that is no bytes are a TypeError", async () => {
  const stream = await create(fresh(), json, undefined, faulty([lose]));
  const handle = stream.handle(options);
  for (const more of [{ producerId: "p" }, { ifMatch: '"x"' }, { close: true }]) await assert.rejects(handle.append("1", more), { name: "TypeError", message: new RegExp(Object.keys(more)[0]) });
  for (const more of [{ producerId: "p" }, { seq: "a" }]) await assert.rejects(stream.append("1", { ...options, ...more }), { name: "TypeError", message: /no option/ });
  for (const data of [{ a: 1 }, [{ a: 1 }], 3, undefined]) {
    for (const call of [() => stream.append(data, options), () => handle.append(data)]) await assert.rejects(call, { name: "TypeError", message: /JSON.stringify/ });
  }
  await stream.append(new TextEncoder().encode("1").buffer, options);
  assert.deepEqual(await stored(stream), [1]);
});

test("the first failure of writable() fails later writes and close(), and leaves the stream open", async () => {
  const page = (status) => () => new Response("<html>", { status });
  for (const [fault, status] of [[page(403), 403], [page(404), 404], [answer(403, "not-allowed"), 403]]) {
    for (const closes of [false, true]) {
      const stream = await create(fresh(), json, undefined, faulty([pass, fault]));
      const writer = stream.handle(options).writable().getWriter();
      await writer.write("1");
      await until(async () => (await stored(stream)).length > 0);
      await writer.write("2");
      await assert.rejects(closes ? writer.close() : writer.closed, { status });
      if (!closes) for (const call of [() => writer.write("3"), () => writer.close()]) await assert.rejects(call, { status });
      assert.deepEqual([await stored(stream), (await stream.head()).closed], [[1], false]);
    }
  }
});

test("a conditional append whose response is lost reports its success", async () => {
  const stream = await create(fresh(), json, undefined, faulty([lose]));
  const { etag } = await stream.append("1", { ...options, ifMatch: (await stream.head()).etag });
  assert.equal(etag, (await stream.head()).etag);
});

test("closing, streamed appends and writable() are exactly-once, with the credential", async () => {
  const stream = await create(fresh(), "text/plain", undefined, faulty([lose, pass, lose, pass, lose]));
  const handle = stream.handle({ contentType: "text/plain" });
  await handle.appendStream(new Blob(["a", "b"]).stream());
  await handle.close({ body: "c" });
  await handle.close();
  assert.equal(new TextDecoder().decode((await stream.bootstrap()).bytes), "abc");
  const other = await create(fresh(), "text/plain");
  await new Blob(["d"]).stream().pipeTo(other.handle({ contentType: "text/plain" }).writable());
  assert.equal(new TextDecoder().decode((await other.bootstrap()).bytes), "d");
});

test("a proxy's error page leaves the outcome unknown, and a route is no stream", async () => {
  const page = async (send) => (await send(), new Response("<html>", { status: 403, headers: { "Content-Type": "text/html" } }));
  await assert.rejects((await create(fresh(), json, undefined, faulty([page]))).append("1", options), { name: "UnknownOutcomeError", status: 403 });
  for (const name of ["streams", "a/attrs"]) assert.throws(() => new Bucket(server, { bucket: "docs" }).stream(name), TypeError);
});

test("a buffer can be reused as soon as the call has returned", async () => {
  const [stream, buffer] = [await create(fresh(), "application/octet-stream"), new Uint8Array(1)];
  const handle = stream.handle({ contentType: "application/octet-stream" });
  await Promise.all([1, 2, 3].map((n) => handle.append(buffer.fill(n))));
  assert.deepEqual([...(await stream.bootstrap()).bytes], [1, 2, 3]);
});

test("a proxy's page with status 200 is no success, and ends no live read", async (t) => {
  let pages = Infinity;
  const cut = new AbortController();
  const send = (url, init) => {
    if (pages-- > 0) return new Response("<html>", { headers: { "Content-Type": "text/html" } });
    return fetch(url, cut.signal.aborted ? init : { ...init, signal: AbortSignal.any([init.signal, cut.signal]) });
  };
  const [name, behind] = [fresh(), (more) => new Bucket(server, { token, backoff, fetch: send, ...more })];
  const { offset } = await (await create(name, json, "1")).head();
  const stream = behind().stream(name);
  const calls = [stream.setAttrs({}), stream.trim(offset), stream.create(options), behind({ bucket: "none" }).create(), behind().watch(name).next()];
  calls.push(stream.handle({ backoffOptions: { ...backoff, maxRetries: 1 } }).delete());
  await Promise.all(calls.map((call) => assert.rejects(call, /web page/)));
  pages = 0;
  const updates = collect(t, (cancel) => behind().follow({ [name]: "-1" }, cancel));
  await until(() => updates.length > 0);
  pages = 8;
  cut.abort();
  await bucket.stream(name).append("2", options);
  await until(() => updates.some((update) => update.messages.includes(2)));
});

test("retries end after a minute, also when the device has slept", async (t) => {
  const stream = await create(fresh(), json, undefined, faulty([lose, (send) => (t.mock.method(Date, "now", () => performance.timeOrigin + performance.now() + 61_000), lose(send))]));
  await assert.rejects(stream.append("1", options), UnknownOutcomeError);
});

test("a server without room for the producer gets one attempt without it", async () => {
  const client = faulty([answer(429, "too-many-producers"), pass, answer(429, "too-many-producers"), lose]);
  const stream = await create(fresh(), json, undefined, client);
  await stream.append("1", options);
  await assert.rejects(stream.append("2", options), UnknownOutcomeError);
  assert.deepEqual([client.posts.map((h) => h.has("Producer-Id")), await stored(stream)], [[true, false, true, false], [1, 2]]);
});

test("a transaction is stored once, also beside a caller's producer", async () => {
  const work = faulty([lose, pass, twice], { bucket: `b${fresh()}` });
  assert.deepEqual([await work.create({ maxStreams: 5 }), await work.create()], [true, false]);
  const [a, b] = [await create("k/a", json, undefined, work), await create("k/b", json, undefined, work)];
  const operation = (stream, data, more) => ({ stream, data, ...options, ...more });
  await work.transact("k", [operation("a", "1"), operation("a", "2"), operation("b", "3")]);
  await work.transact("k", [operation("a", "4"), operation("b", "5", { producer: { id: "own", epoch: 0, seq: 0 } })]);
  await assert.rejects(work.transact("k", [operation("a", "0"), operation("b", "0", { producer: { id: "own", epoch: 0, seq: 5 } })]), { code: "producer-sequence-gap" });
  assert.deepEqual([await stored(a), await stored(b)], [[1, 2, 4], [3, 5]]);
});

test("timeouts and signals cover renew, whose failure is no unknown outcome", async () => {
  const { url } = await create(fresh(), json);
  const never = () => new Promise(() => {});
  const answers = [never(), token];
  await new Stream(url, { backoff, timeoutMs: 1000, renew: () => answers.shift() }).head();
  const stop = new AbortController();
  const stream = new Stream(url, { timeoutMs: 1000, renew: () => (stop.abort(), never()) });
  for (const call of [stream.head(stop), stream.append("1", { ...options, signal: stop.signal }), stream.handle().head(stop)]) await assert.rejects(call, { name: "AbortError" });
  const signedOut = new Error("signed out");
  await assert.rejects(new Stream(url, { backoff: { maxRetries: 0 }, renew: () => Promise.reject(signedOut) }).append("1", options), (error) => error === signedOut);
});

test("attributes, the last messages and the time of the last write", async (t) => {
  const prefix = `${fresh()}/`;
  const stream = bucket.stream(`${prefix}a`);
  await stream.create({ ...options, attrs: { title: "Grüße 😀" } });
  const changes = collect(t, (cancel) => bucket.watch(prefix, { ...cancel, attrs: true }));
  await until(() => changes.some((c) => c.stream?.attrs.title === "Grüße 😀"));
  await stream.setAttrs({ metadata: { n: 1 } });
  await assert.rejects(stream.setAttrs({ name: "x" }), TypeError);
  const large = [..."abcd"].map((letter) => letter.repeat(600_000));
  assert.deepEqual((await stream.last(3)).messages, []);
  const { offset } = await stream.append(JSON.stringify(large), options);
  assert.deepEqual([(await stream.last(3)).messages, (await stream.last(9)).messages, (await stream.last(1)).offset], [large.slice(1), large, offset]);
  const { value: listed } = await bucket.list(prefix, { attrs: true }).next();
  assert.deepEqual([listed.attrs, await stream.attrs(), listed.lastWriteAtMs >= listed.createdAtMs], [{ metadata: { n: 1 } }, { metadata: { n: 1 } }, true]);
  await assert.rejects(bucket.stream(fresh()).attrs(), UrsulaError);
});
