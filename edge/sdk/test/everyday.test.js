// The calls that need no handle: values, appends that create, plain reads, close and delete.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Bucket, UnknownOutcomeError } from "@ursula/sdk";
import { backoff, bucket, collect, create, fresh, json, server, token, until } from "./setup.js";

async function all(batches) {
  const seen = [];
  for await (const batch of batches) seen.push(batch);
  return seen;
}
const stored = async (name) => (await all(bucket.stream(name).read())).flatMap(({ messages }) => messages);
const assertMissing = (name) => assert.rejects(bucket.stream(name).head(), { status: 404 });

// Returns a bucket whose requests go through `intercept(send, init, number)`, and that records their methods.
function through(intercept) {
  const methods = [];
  const send = (url, init) => intercept((changes) => fetch(url, { ...init, ...changes }), init, methods.push(init.method ?? "GET"));
  return Object.assign(new Bucket(server, { token, backoff: { initialDelay: 1, maxDelay: 1 }, fetch: send }), { methods });
}
const lost = () => Promise.reject(new TypeError("fetch failed"));
const isProducerPut = ({ method, headers }) => method === "PUT" && headers.has("Producer-Id");
const refusal = () => Response.json({ code: "invalid-header" }, { status: 400, headers: { "Content-Type": "application/problem+json" } });
const servers = {
  "a current server": (send) => send(),
  "a server below feature version 8": (send, init) => (isProducerPut(init) ? refusal() : send()),
};

test("a value is one message, and data that may be encoded already is refused", async () => {
  const name = fresh();
  const stream = bucket.stream(name);
  await stream.create();
  for (const value of [{ a: 1 }, [1, 2], [], null, 0, false]) await stream.append(value);
  await stream.appendAll(["a", "", [3]]);
  await stream.append("[4,5]", { contentType: json });
  for (const data of ['{"a":1}', Uint8Array.of(49)]) await assert.rejects(stream.append(data), { name: "TypeError", message: /need a contentType/ });
  for (const value of [undefined, () => 1, Promise.resolve(1), new Map(), 1n]) await assert.rejects(stream.append(value), TypeError);
  for (const values of [[], "ab", [1, undefined], [Uint8Array.of(1)], Array(1)]) await assert.rejects(stream.appendAll(values), TypeError);
  await stream.append("", { close: true });
  assert.deepEqual(await stored(name), [{ a: 1 }, [1, 2], [], null, 0, false, "a", "", [3], 4, 5]);
});

test("an append creates its stream in two requests, with its settings", async () => {
  const [name, counted] = [fresh(), through((send) => send())];
  const stream = counted.stream(name);
  await assert.rejects(stream.append(0), { code: "stream-not-found" });
  await stream.append(1, { create: { ttlSeconds: 600, attrs: { title: "é" } } });
  await stream.append(2, { create: { attrs: { title: "other" } } });
  assert.deepEqual(counted.methods, ["POST", "POST", "PUT", "POST"]);
  const head = await fetch(stream.url, { method: "HEAD", headers: { Authorization: `Bearer ${token}` } });
  assert.deepEqual([await stored(name), (await stream.attrs()).title, head.headers.get("Stream-TTL")], [[1, 2], "é", "600"]);
  await stream.delete();
  await stream.append("a", { contentType: "text/plain", create: true }); // its producer has appended before
  assert.equal(new TextDecoder().decode((await all(stream.read()))[0].bytes), "a");
});

for (const [kind, serve] of Object.entries(servers)) {
  test(`${kind}: an append that creates is stored once, whichever request fails`, async () => {
    const faults = [lost, (send) => send().then(lost), async (send) => (await send(), send())];
    for (const options of [{}, { recordMatch: 0, close: true }, { producer: { id: "p", epoch: 0, seq: 0 } }]) {
      for (const [fault, at] of faults.flatMap((fault) => [1, 2, 3, 4].map((at) => [fault, at]))) {
        const name = fresh();
        const stream = through((send, init, n) => (n === at ? fault(async () => serve(send, init)) : serve(send, init))).stream(name);
        await stream.append(1, { ...options, create: true });
        const batches = await all(bucket.stream(name).read());
        assert.deepEqual(batches.map(({ messages, closed }) => [messages, closed]), [[[1], Boolean(options.close)]]);
      }
    }
  });

  test(`${kind}: an append goes to the stream of a creator that was first`, async () => {
    for (const [settings, options, want] of [[true, {}, [0, 1]], [{ ttlSeconds: 600 }, { close: true }, [0, 1]], [true, { recordMatch: 0 }, [0]]]) {
      const name = fresh();
      const late = through(async (send, init, n) => {
        if (n === 2) await bucket.stream(name).append(0, { create: settings });
        const response = await serve(send, init);
        return n === 2 && settings === true ? lost() : response;
      });
      const appended = late.stream(name).append(1, { ...options, create: true });
      await (want.length === 1 ? assert.rejects(appended, { name: "UrsulaError", status: 412 }) : appended);
      assert.deepEqual([await stored(name), (await bucket.stream(name).head()).closed], [want, Boolean(options.close)]);
    }
  });

  test(`${kind}: a deletion between the requests does not fail an append that creates`, async () => {
    const name = fresh();
    const stream = through(async (send, init, n) => {
      if (n === 2) await bucket.stream(name).create();
      if (init.method === "POST" && n > 1 && n <= 4) await bucket.stream(name).delete();
      return serve(send, init);
    }).stream(name);
    await stream.append(1, { create: true });
    assert.deepEqual(await stored(name), [1]);
  });
}

test("an append that a relay has stripped of its producer is not sent again after a 201", async () => {
  const name = fresh();
  const stream = through((send, { headers }) => send({ headers: [...headers].filter(([header]) => !header.startsWith("producer-")) })).stream(name);
  for (const n of [1, 2]) await stream.append(n, { create: true });
  assert.deepEqual(await stored(name), [1, 2]);
});

test("a lost PUT whose producer was ignored is an unknown outcome, and is not stored again", async () => {
  const name = fresh();
  const stream = through((send, init, n) => {
    const sent = send(init.method === "PUT" && { headers: [...init.headers].filter(([header]) => !header.startsWith("producer-")) });
    return n === 2 ? sent.then(lost) : sent;
  }).stream(name);
  await assert.rejects(stream.append(1, { create: true }), UnknownOutcomeError);
  assert.deepEqual(await stored(name), [1]);
});

test("a late DELETE of a missing stream spares the one that is created next", async () => {
  const name = fresh();
  let late;
  const stream = through((send, _, n) => (n === 2 ? ((late = send), lost()) : send())).stream(name);
  assert.equal(await stream.delete({ missingOk: true }), false);
  await stream.append(1, { create: true });
  await late({ signal: null });
  assert.deepEqual(await stored(name), [1]);
});

test("an append that cannot succeed creates no stream", async () => {
  const name = fresh();
  const stream = bucket.stream(name);
  for (const options of [{ recordMatch: 1 }, { ifMatch: '"1"' }, { identityMatch: "a" }]) await assert.rejects(stream.append(1, { ...options, create: true }), { status: 404 });
  await assert.rejects(stream.append(1, { producer: { id: "p", epoch: 0, seq: 1 }, create: true }), { code: "producer-sequence-gap" });
  await assert.rejects(stream.append("{", { contentType: json, create: true }), { code: "invalid-json" });
  await assertMissing(name);
});

test("a retry does not restore a stream that was deleted after it had the append", async () => {
  const name = fresh();
  const stream = through((send, _, n) => (n === 3 ? send().then(() => bucket.stream(name).delete()).then(lost) : send())).stream(name);
  await stream.append(1, { create: true });
  await assert.rejects(stream.append(2, { create: true }), UnknownOutcomeError);
  await assertMissing(name);
});

test("a read begins at an offset or a number, and ends at the tail", async () => {
  const stream = bucket.stream(fresh());
  const { offset } = await stream.appendAll([10, 11], { create: true });
  await stream.appendAll([12, 13, 14]);
  const read = async (options) => (await all(stream.read(options))).map(({ firstRecord, messages }) => [firstRecord, ...messages]);
  assert.deepEqual(await read({ offset }), [[undefined, 12, 13, 14]]);
  assert.deepEqual(await read({ record: 1 }), [[1, 11, 12, 13, 14]]);
  assert.deepEqual(await read({ record: 2, maxBytes: 1 }), [[2, 12], [3, 13], [4, 14]]);
  assert.deepEqual([await read({ record: 5 }), await read({ offset: "now" })], [[[5]], [[undefined]]]);
  assert.deepEqual([(await stream.last(2)).firstRecord, (await stream.last(9)).firstRecord], [3, 0]);
  await assert.rejects(read({ record: 6 }), { code: "record-beyond-tail" });
  await assert.rejects(read({ signal: AbortSignal.abort() }), { name: "AbortError" });
  for (const options of [{ offset, record: 0 }, { record: -1 }, { maxBytes: 0 }]) assert.throws(() => stream.read(options), TypeError);
});

test("a read by number does not go on in a later stream of the same name", async () => {
  const stream = bucket.stream(fresh());
  await stream.appendAll([1, 2], { create: true });
  const batches = stream.read({ record: 0, maxBytes: 1 });
  await batches.next();
  await stream.delete();
  await stream.appendAll([3, 4], { create: true });
  await assert.rejects(batches.next(), { name: "UrsulaError" });
});

test("a live read numbers its messages, keeps the bytes of a text, and ends at a close", async (t) => {
  const [numbers, text] = [await create(fresh(), json, "[0,1]"), await create(fresh(), "text/plain")];
  const [batches, texts] = [collect(t, (cancel) => numbers.read({ record: 1, live: true, ...cancel })), collect(t, (cancel) => text.read({ live: true, ...cancel }))];
  await until(() => batches.length > 0 && texts.length > 0);
  const { offset } = await numbers.appendAll([2, 3]);
  await text.append("a\r\n", { contentType: "text/plain" });
  assert.deepEqual([await numbers.close(), await numbers.close()], [{ offset }, { offset }]);
  await Promise.all([text.close(), batches.done, texts.done]);
  assert.deepEqual(batches.flatMap(({ firstRecord, messages }) => messages.map((n, i) => [firstRecord + i, n])), [[1, 1], [2, 2], [3, 3]]);
  assert.equal(Buffer.concat(texts.map(({ bytes }) => bytes)).toString(), "a\r\n");
});

test("a deletion reports whether there was a stream, and its retry spares a later one", async () => {
  const name = fresh();
  await assert.rejects(bucket.stream(name).delete(), { code: "stream-not-found" });
  assert.equal(await through((send, _, n) => (n === 2 ? send().then(lost) : send())).stream(name).delete({ missingOk: true }), false);
  await bucket.stream(name).create();
  const replacing = through((send, _, n) => (n === 2 ? send().then(() => bucket.stream(name).append(1, { create: true })).then(lost) : send()));
  assert.equal(await replacing.stream(name).delete(), true);
  assert.deepEqual(await stored(name), [1]);
  await assert.rejects(new Bucket(server, { token: "wrong", backoff }).stream(name).delete({ missingOk: true }), { status: 401 });
  assert.equal(await bucket.stream(name).delete({ missingOk: true }), true);
  await assertMissing(name);
});

test("a listing has the attributes in one request", async () => {
  const [prefix, counted] = [fresh(), through((send) => send())];
  for (const attrs of [{ title: "a" }, undefined]) await bucket.stream(`${prefix}-${attrs?.title}`).append(1, { create: { attrs } });
  assert.deepEqual((await all(counted.list(prefix, { attrs: true }))).map(({ attrs }) => attrs), [{ title: "a" }, {}]);
  assert.deepEqual(counted.methods, ["GET"]);
});
