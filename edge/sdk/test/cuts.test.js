// Reads over a link that breaks, and the small batches of `open({ maxBytes })`.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { Bucket } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import { kinds, openDocument, read } from "./documents.js";
import { randomBytes } from "./random.js";
import { bucket, collect, create, fresh, json, server, token, until } from "./setup.js";

const [binary, linkBytes] = ["application/octet-stream", 60_000];
const noise = (length) => randomBytes(length / 2).toString("hex");
const texts = (count) => Array.from({ length: count }, () => noise(1000));

// Returns a bucket whose connections each end after `linkBytes` of responses. `before` runs before each request, and may answer it or return another URL.
async function overBadLink(t, { before, ...options } = {}) {
  const sockets = new Set();
  const proxy = createServer((client) => {
    const origin = connect(new URL(server).port, "127.0.0.1");
    let left = linkBytes;
    for (const socket of [client, origin]) sockets.add(socket.on("error", () => undefined));
    client.on("close", () => origin.destroy()).pipe(origin);
    origin.on("end", () => client.end()).on("data", (data) => {
      client.write(data.subarray(0, left));
      if ((left -= data.length) > 0) return;
      origin.destroy();
      client.end();
    });
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => (proxy.close(), sockets.forEach((socket) => socket.destroy())));
  const send = async (url, init) => {
    const changed = await before?.(new URL(url), init);
    return changed instanceof Response ? changed : fetch(changed ?? url, init);
  };
  const backoff = { initialDelay: 0, maxDelay: 0, maxRetries: 8, onFailedAttempt: () => undefined, ...options.backoff };
  return new Bucket(`http://127.0.0.1:${proxy.address().port}`, { token, fetch: send, ...options, backoff });
}

// Returns a `before` that calls `change` before the third page.
function amidPages(change) {
  let pages = 0;
  return async ({ searchParams }) => void (searchParams.has("max_bytes") && ++pages === 3 && (await change()));
}

async function firstOf(stream, options) {
  for await (const event of stream.open(options)) return event;
}

async function withSnapshot(name, messages) {
  const stream = await create(name, json, '"old"');
  await stream.publishSnapshot((await stream.head()).offset, "state", { contentType: "text/plain" });
  await stream.append(JSON.stringify(messages), { contentType: json });
  return stream;
}

test("open yields the same first batch as over a good link, and progress resets the retries", async (t) => {
  const name = fresh();
  const stream = await withSnapshot(name, texts(1500));
  const expected = await firstOf(stream);
  let failures = 0;
  const bad = await overBadLink(t, { before: amidPages(() => stream.append('"later"', { contentType: json })), backoff: { onFailedAttempt: () => failures++ } });
  assert.deepEqual(await firstOf(bad.stream(name)), expected);
  assert.ok(failures > 8, String(failures));
});

for (const [what, change] of Object.entries({
  "a snapshot and a trim": async (stream) => {
    const { offset } = await stream.head();
    await stream.publishSnapshot(offset, "newer");
    await stream.trim(offset);
    await stream.append(JSON.stringify(texts(200)), { contentType: json });
  },
  "a new stream of the same name": async (stream, name) => {
    await stream.handle().delete();
    await create(name, json, JSON.stringify(texts(400)));
  },
})) {
  test(`a bootstrap starts again after ${what}`, async (t) => {
    const name = fresh();
    const stream = await withSnapshot(name, texts(300));
    const bad = await overBadLink(t, { before: amidPages(() => change(stream, name)) });
    assert.deepEqual(await bad.stream(name).bootstrap(), await stream.bootstrap());
  });

  test(`open with maxBytes resets after ${what}`, async () => {
    const name = fresh();
    const stream = await withSnapshot(name, texts(300));
    const events = stream.open({ maxBytes: 50_000 });
    await events.next();
    await change(stream, name);
    const [{ value }, { snapshot, messages }] = [await events.next(), await stream.bootstrap()];
    await events.return();
    assert.deepEqual([value.reset, value.snapshot, value.messages[0]], [true, snapshot, messages[0]]);
  });
}

test("the first page, which every stream accepts, is not mistaken for that of the stream before", async (t) => {
  for (const load of [(stream) => stream.bootstrap(), (stream) => firstOf(stream, { maxBytes: 10_000 })]) {
    const name = fresh();
    const stream = await create(name, json, JSON.stringify(texts(200)));
    let replaced = false;
    const before = async ({ searchParams }) => {
      if (replaced || !searchParams.has("max_bytes")) return;
      replaced = true;
      await stream.handle().delete();
      await create(name, json, JSON.stringify(texts(300)));
    };
    const [{ identity, messages }, now] = [await load((await overBadLink(t, { before })).stream(name)), await stream.bootstrap()];
    assert.deepEqual([identity, messages[0]], [now.identity, now.messages[0]]);
  }
});

test("the parts of a bootstrap are the appends, also in a fork, and if one exceeds the link", async (t) => {
  const [source, name] = [await create(fresh(), binary, randomBytes(7)), fresh()];
  for (const size of [20_000, 1, 150_000, 30_000]) await source.append(randomBytes(size), { contentType: binary });
  const fork = await source.fork(bucket.stream(name));
  for (const size of [40_000, 2, 40_000]) await fork.append(randomBytes(size), { contentType: binary });
  const [bad, expected] = [(await overBadLink(t)).stream(name), await fork.bootstrap()];
  assert.deepEqual(await bad.bootstrap(), expected);
  assert.deepEqual((await firstOf(bad)).bytes, expected.bytes);
});

test("behind a relay that refuses pages, a cut bootstrap is repeated within the retries", async (t) => {
  const name = fresh();
  await withSnapshot(name, texts(200));
  let bootstraps = 0;
  const before = ({ pathname, searchParams }) => (searchParams.has("max_bytes") ? new Response("", { status: 403 }) : void (bootstraps += pathname.includes("bootstrap")));
  await assert.rejects((await overBadLink(t, { before })).stream(name).bootstrap(), TypeError);
  assert.ok(bootstraps > 1 && bootstraps <= 9, String(bootstraps));
});

test("a fold is joined, or comes in small batches", async (t) => {
  const good = new Bucket(server, { bucket: fresh(), token });
  await good.create({ compactState: true, messageOffsets: true });
  const rows = texts(150).map((text, key) => ({ type: "row", key: String(key), value: { text }, headers: { operation: "upsert" } }));
  const stream = await create("rows", json, JSON.stringify([...rows, ...rows]), good);
  await until(async () => (await stream.head()).compactedOffset);
  const expected = await firstOf(stream, { compacted: true });
  const bad = (await overBadLink(t, { bucket: good.name })).stream("rows");
  assert.deepEqual(await firstOf(bad, { compacted: true }), expected);
  const batches = collect(t, (cancel) => stream.open({ ...cancel, compacted: true, maxBytes: 30_000 }));
  await until(() => batches.at(-1)?.upToDate);
  assert.deepEqual([batches.length > 5, batches.flatMap(({ messages }) => messages)], [true, expected.messages]);
});

test("last and list ask for fewer entries", async (t) => {
  const [name, messages, bad] = [fresh(), texts(400), await overBadLink(t)];
  await create(name, json, JSON.stringify(messages));
  assert.deepEqual((await bad.stream(name).last(300)).messages, messages.slice(100));
  const [names, listed] = [Array.from({ length: 20 }, (_, n) => `${name}-${n + 10}`), []];
  await Promise.all(names.map((each) => bucket.stream(each).create({ contentType: json, attrs: { title: noise(10_000) } })));
  for await (const stream of bad.list(`${name}-`, { attrs: true })) listed.push(stream.name);
  assert.deepEqual(listed, names);
});

for (const contentType of ["text/plain", binary]) {
  test(`a live read of ${contentType} gets an append that exceeds the link`, async (t) => {
    const [name, data] = [fresh(), Buffer.from(`é\r\n${noise(300_000)}`)];
    const stream = await create(name, contentType);
    const bad = (await overBadLink(t)).stream(name);
    const batches = collect(t, (cancel) => bad.open(cancel));
    await until(() => batches.length > 0);
    await stream.append(data, { contentType, close: true });
    await batches.done;
    assert.ok(Buffer.concat(batches.map(({ bytes }) => bytes)).equals(data));
  });
}

test("a handle reads the whole history, and follows by SSE", async (t) => {
  const [name, other, messages, data, bad] = [fresh(), fresh(), texts(300), randomBytes(300_000), await overBadLink(t)];
  const stream = await create(name, json, JSON.stringify(messages));
  await create(other, binary, data);
  assert.deepEqual(await (await bad.stream(name).handle().stream({ live: false })).json(), messages);
  assert.ok((await buffer((await bad.stream(other).handle().stream({ live: false })).bodyStream())).equals(data));

  let connections = 0;
  const event = (n) => `event: data\ndata: [${n}]\n\nevent: control\ndata: {"streamNextOffset":"${n}_1","upToDate":true,"streamClosed":${n === 2}}\n\n`;
  const breaking = (chunks) => new ReadableStream({ pull: (body) => (chunks.length > 0 ? body.enqueue(Buffer.from(chunks.shift())) : body.error(new TypeError("terminated"))) }, { highWaterMark: 0 });
  const before = ({ searchParams }) => (searchParams.has("live") ? new Response(breaking([event(++connections), "event: data\ndata: [9"]), { headers: { "Content-Type": "text/event-stream" } }) : undefined);
  const [live, seen] = [await (await overBadLink(t, { before })).stream(name).handle().stream({ live: "sse", offset: (await stream.head()).offset }), []];
  for await (const message of live.jsonStream()) seen.push(message);
  assert.deepEqual(seen, [1, 2]);
});

test("a provider loads a document whose updates exceed the link", async (t) => {
  const [{ yjs }, name] = [kinds, fresh()];
  const writer = openDocument(t, yjs, bucket.stream(name), { snapshotEvery: Infinity });
  for (let n = 0; n < 60; n++) yjs.type(writer.doc, noise(4000));
  await writer.provider.flush();
  const bad = (await overBadLink(t)).stream(name);
  const doc = yjs.create();
  const reader = connectYjs(doc, bad);
  t.after(() => reader.destroy());
  await reader.loaded;
  assert.ok(read(doc) === read(writer.doc));
});

test("open with maxBytes reads each batch when it is asked for, and limits live ones too", async () => {
  const [name, messages, seen] = [fresh(), texts(40), []];
  const stream = await withSnapshot(name, messages.slice(0, 20));
  let reads = 0;
  const counted = new Bucket(server, { token, fetch: (url, init) => ((reads += String(url).includes("max_bytes")), fetch(url, init)) });
  for await (const event of counted.stream(name).open({ maxBytes: 5000 })) {
    seen.push(event);
    if (seen.length <= 5) assert.equal(reads, seen.length);
    if (seen.length === 5) await stream.append(JSON.stringify(messages.slice(20)), { contentType: json, close: true });
  }
  assert.deepEqual(seen.flatMap((event) => event.messages), messages);
  assert.deepEqual([seen[0].snapshot, seen.filter(({ reset }) => reset).length], [(await stream.bootstrap()).snapshot, 1]);
  assert.ok(seen.every((event) => event.messages.length <= 4));
  await assert.rejects(bucket.stream(fresh()).open({ maxBytes: 1 }).next(), { status: 404, code: "stream-not-found" });
  for (const maxBytes of [0, 1.5, "1"]) assert.throws(() => stream.open({ maxBytes }), TypeError);
});

async function yjsDocument(t, options) {
  const good = new Bucket(server, { bucket: fresh(), token });
  await good.create({ yjs: true });
  return [await create("doc", binary, undefined, good), (await overBadLink(t, { bucket: good.name, ...options })).stream("doc"), good.name];
}

// An update of 2 to 16 KiB, with its length.
const update = (size) => Buffer.concat([Buffer.from([(size & 127) | 128, size >> 7]), randomBytes(size)]);

test("a handle does not complete the read of a Yjs document whose snapshot has moved", async (t) => {
  const [stream, , name] = await yjsDocument(t);
  await stream.append(update(9000), { contentType: binary });
  const [{ offset }, snapshot] = [await stream.head(), randomBytes(100)];
  await stream.publishSnapshot(offset, snapshot);
  await stream.trim(offset);
  await stream.append(update(9000), { contentType: binary });
  let cut = false;
  const send = async (url, init) => {
    const response = await fetch(url, init);
    if (cut) return response;
    cut = true;
    const chunks = [new Uint8Array(await response.arrayBuffer()).subarray(0, 5000)];
    await stream.publishSnapshot((await stream.head()).offset, snapshot);
    return new Response(new ReadableStream({ pull: (body) => (chunks.length > 0 ? body.enqueue(chunks.shift()) : body.error(new TypeError("terminated"))) }, { highWaterMark: 0 }), response);
  };
  const handle = new Bucket(server, { bucket: name, token, fetch: send, backoff: { onFailedAttempt: () => undefined } }).stream("doc").handle();
  await assert.rejects((await handle.stream({ live: false })).body(), { message: "terminated" });
});

test("the bootstrap of a Yjs document goes on after a cut inside an update, also with initial content", async (t) => {
  for (const initial of [false, true]) {
    let starts = 0;
    const [stream, bad] = await yjsDocument(t, { before: ({ searchParams }) => void (starts += searchParams.has("bootstrap_messages")) });
    if (initial) await stream.publishSnapshot((await stream.head()).offset, randomBytes(100));
    for (let n = 0; n < 20; n++) await stream.append(update(16_000), { contentType: binary });
    assert.deepEqual([await bad.bootstrap(), starts], [await stream.bootstrap(), 1]);
  }
});
