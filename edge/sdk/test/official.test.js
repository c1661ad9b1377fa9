// Documents of the protocol's official Yjs provider, in a bucket with the setting yjs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Bucket, Stream } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import * as Y from "yjs";
import { kinds, memoryStorage, openDocument, openOfficial, read, readAnew } from "./documents.js";
import { backoff, fresh, server, token, until } from "./setup.js";

const { yjs } = kinds;
const contentType = "application/octet-stream";
const bucket = new Bucket(server, { bucket: fresh(), token, backoff });
await bucket.create({ yjs: true });
const newDocument = () => bucket.stream(`docs/${fresh()}/notes`);
// Only a bucket without the setting accepts appends that are no frames.
const lenient = new Bucket(server, { bucket: fresh(), token, backoff });
await lenient.create();

// The recipe of docs/use/yjs-provider.md. Keep the two alike.
async function keepSnapshots(bucket, signal) {
  const open = (name) => {
    try {
      return bucket.stream(name);
    } catch {
      return new Stream(`${server}/v1/buckets/${bucket.name}/stream/${encodeURIComponent(name)}`, { token });
    }
  };
  const providers = new Map();
  for await (const change of bucket.watch("docs/", { signal })) {
    const name = change.stream?.name ?? change.name;
    if (change.type === "deleted" || providers.get(name)?.status.gone) {
      providers.get(name)?.destroy();
      providers.delete(name);
    }
    if (change.type === "stream" && !providers.has(name)) providers.set(name, connectYjs(new Y.Doc(), open(name), { create: false, trim: true }));
  }
  await Promise.all([...providers.values()].map((provider) => provider.destroy()));
}

test("a local copy of frames is verified without a download", async (t) => {
  const [stream, storage, urls] = [newDocument(), memoryStorage(), []];
  await stream.create({ contentType });
  const first = openDocument(t, yjs, stream, { storage, snapshotEvery: Infinity });
  await first.provider.loaded;
  for (let n = 0; n < 100; n++) yjs.type(first.doc, "a");
  await first.provider.flush();
  await first.provider.destroy();
  await openDocument(t, yjs, stream, { storage, snapshotEvery: Infinity, intercept: (url) => void urls.push(url) }).provider.flush();
  assert.doesNotMatch(urls.join(), /bootstrap/);
});

test("a process that only reads publishes snapshots and trims, after which official providers start", async (t) => {
  const [streams, stop] = [[newDocument(), new Stream(`${server}/v1/buckets/${bucket.name}/stream/docs/snapshot`, { token })], new AbortController()];
  const keeping = keepSnapshots(bucket, stop.signal);
  t.after(() => (stop.abort(), keeping));
  for (const stream of streams) {
    const { doc } = await openOfficial(t, stream);
    yjs.type(doc, "first ");
    await until(async () => (await stream.head()).snapshotOffset);
    const first = (await stream.head()).snapshotOffset;
    yjs.type(doc, "x".repeat(2 << 20)); // more than one event of a list
    await until(async () => (await stream.head()).retainedOffset > first);
    yjs.type(doc, " last");
    const late = await openOfficial(t, stream);
    await until(() => read(late.doc) === read(doc));
    assert.equal(await readAnew(t, yjs, stream), read(doc));
  }
});

test("providers of both kinds whose offsets were trimmed while they were away catch up", async (t) => {
  const stream = newDocument();
  const [writer, away] = [await openOfficial(t, stream), await openOfficial(t, stream)];
  const network = { up: Promise.resolve() };
  const ours = openDocument(t, yjs, stream, { snapshotEvery: Infinity, intercept: () => network.up });
  yjs.type(writer.doc, "a");
  await until(() => read(away.doc) === "a" && read(ours.doc) === "a");
  await away.provider.disconnect();
  const held = [];
  network.up = { then: (resolve) => held.push(resolve) };
  await until(() => held.length > 0); // the server has ended its response
  yjs.type(writer.doc, "b");
  const keeper = openDocument(t, yjs, stream, { snapshotEvery: 1, trim: true });
  await until(() => read(keeper.doc) === "ab");
  const { offset } = await stream.head();
  await until(async () => (await stream.head()).retainedOffset >= offset);
  network.up = undefined;
  for (const resolve of held) resolve();
  await away.provider.connect();
  yjs.type(writer.doc, "c");
  await until(() => read(away.doc) === "abc" && read(ours.doc) === "abc");
  assert.deepEqual([ours.errors, keeper.errors], [[], []]);
});

test("both kinds of provider edit one document, and the SDK's also offline", async (t) => {
  const [stream, storage] = [newDocument(), memoryStorage()];
  await stream.create({ contentType });
  const [ours, theirs] = [openDocument(t, yjs, stream, { storage }), await openOfficial(t, stream)];
  yjs.type(theirs.doc, "a");
  await until(() => read(ours.doc) === "a");
  yjs.type(ours.doc, "b");
  await until(() => read(theirs.doc) === "ab");
  await ours.provider.destroy();

  const network = { up: false };
  const again = openDocument(t, yjs, stream, { storage, intercept: () => (network.up ? undefined : Promise.reject(new TypeError("offline"))) });
  await until(() => read(again.doc) === "ab");
  for (const letter of "cd") yjs.type(again.doc, letter);
  theirs.doc.getText("t").insert(0, "!");
  network.up = true;
  await again.provider.flush();
  await until(() => read(theirs.doc) === "!abcd" && read(again.doc) === "!abcd");
  assert.deepEqual([ours.errors, again.errors], [[], []]);
});

test("a stray append hides no later update from a live read or from a snapshot", async (t) => {
  const [stream, author] = [lenient.stream(fresh()), yjs.create()];
  await stream.create({ contentType });
  const reader = openDocument(t, yjs, stream);
  await reader.provider.loaded;
  yjs.type(author, "kept");
  const update = yjs.encode(author);
  await stream.append(Uint8Array.of(update.length + 2, 255), { contentType }); // as a frame, it includes the next append
  await stream.append(Uint8Array.of(update.length, ...update), { contentType });
  await until(() => read(reader.doc) === "kept");
  const { offset } = await stream.head();
  yjs.type(reader.doc, "x".repeat(16 << 10));
  await until(async () => (await stream.head()).snapshotOffset > offset);
  assert.match(await readAnew(t, yjs, stream), /^keptx+$/);
  assert.match(reader.errors[0].message, /skipped 1 message/);
});

test("an unreadable snapshot of a trimmed document is skipped, although a read from -1 includes it", async (t) => {
  const stream = newDocument();
  await stream.create({ contentType });
  const { offset } = await stream.append(Uint8Array.of(2, 0, 0), { contentType });
  await stream.publishSnapshot(offset, "no document");
  await stream.trim(offset);
  const author = yjs.create();
  yjs.type(author, "later");
  await stream.append(Uint8Array.of(yjs.encode(author).length, ...yjs.encode(author)), { contentType });
  assert.equal(await readAnew(t, yjs, stream), "later");
});

test("a stream without a document gets no snapshot", async (t) => {
  const stream = lenient.stream(fresh());
  await stream.create({ contentType });
  await stream.append(new Uint8Array(30_000).fill(200), { contentType });
  const { provider } = openDocument(t, yjs, stream, { trim: true });
  await provider.loaded;
  await provider.flush();
  await provider.destroy();
  assert.equal((await stream.head()).snapshotOffset, undefined);
});

// These are the steps of `ursula stream copy` after its source was trimmed.
for (const type of [contentType, "application/json"]) {
  test(`a provider that passes the gap of a copy in ${type} publishes nothing, and loads the source's snapshot`, async (t) => {
    const [stream, source] = [newDocument(), yjs.create()];
    await stream.create({ contentType: type });
    const { doc, provider } = openDocument(t, yjs, stream, { snapshotEvery: 1, trim: true });
    await provider.loaded;
    const { offset } = await stream.append("0", { contentType: type, producer: { id: "ursula-stream-copy:1f:filler", epoch: 0, seq: 0 } });
    await until(() => /unfinished copy/.test(provider.status.readError?.message));
    yjs.type(doc, "typed");
    await provider.flush();
    assert.deepEqual([provider.status.synced, (await stream.head()).snapshotOffset], [false, undefined]);

    yjs.type(source, "trimmed");
    await stream.publishSnapshot(offset, yjs.encode(source), { contentType: `${contentType}; mirror=1` });
    await stream.trim(offset);
    await until(() => provider.status.synced);
    assert.match(read(doc), /^(trimmedtyped|typedtrimmed)$/);
    assert.equal(await readAnew(t, yjs, stream), read(doc));
  });
}

test("Loro refuses such a document", async (t) => {
  const stream = newDocument();
  await stream.create({ contentType });
  await assert.rejects(openDocument(t, kinds.loro, stream).provider.loaded, { code: "content-type-mismatch" });
});
