// Saved versions of a document outlast its snapshots.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as Y from "yjs";
import { base64, kinds, memoryStorage, openDocument, read, tool } from "./documents.js";
import { bucket, create, fresh, json, until } from "./setup.js";

const { yjs, loro } = kinds;
const draft = "The price is 100 euros.";
const publisher = { snapshotEvery: 1, trim: true };
const editor = () => ({ doc: new Y.Doc({ gc: false }), keepHistory: true, snapshotEvery: Infinity });

async function open(t, stream, options, kind = yjs) {
  const client = openDocument(t, kind, stream, options);
  await client.provider.loaded;
  return client;
}

// Saves a version, and deletes a part of it.
async function revise({ doc, provider }) {
  doc.getText("t").insert(0, draft);
  const version = Y.snapshot(doc);
  doc.getText("t").delete(13, 3);
  await provider.flush();
  return version;
}

// Edits, and returns when the stream is only a snapshot.
async function compact(stream, { doc, provider }, kind = yjs) {
  await provider.flush();
  kind.type(doc, "!");
  await provider.flush();
  await until(async () => {
    const { offset, retainedOffset } = await stream.head();
    return retainedOffset === offset;
  });
}

async function shown(t, stream, version) {
  const { doc, provider, errors } = await open(t, stream, { doc: new Y.Doc({ gc: false }), snapshotEvery: Infinity });
  await provider.destroy();
  assert.deepEqual(errors, []);
  return read(Y.createDocFromSnapshot(doc, version));
}

for (const contentType of [json, "application/octet-stream"]) {
  test(`${contentType}: a publisher with a default document keeps the history, after setAttrs too`, async (t) => {
    const stream = await create(fresh(), contentType);
    const version = await revise(await open(t, stream, editor()));
    await stream.setAttrs({ title: "Offer" });
    const backend = await open(t, stream, publisher);
    await compact(stream, backend);
    assert.equal(await shown(t, stream, version), draft);
    assert.deepEqual([[...backend.doc.share.keys()], backend.errors], [["t"], []]);
  });
}

for (const reloads of [false, true]) {
  test(`a publisher that has discarded content before the mark downloads it again${reloads ? ", after a reload" : ""}`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    const version = await revise(await open(t, stream, { ...editor(), keepHistory: false }));
    let backend = await open(t, stream, { ...publisher, storage });
    await until(async () => (await storage.load()).state);
    if (reloads) await backend.provider.destroy();
    await openDocument(t, yjs, stream, editor()).provider.flush();
    if (reloads) backend = await open(t, stream, { ...publisher, storage });
    await until(() => !backend.doc.gc);
    await compact(stream, backend);
    assert.equal(await shown(t, stream, version), draft);
  });
}

test("the local copy has the history, and resumes without a download", async (t) => {
  const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
  const version = await revise(await open(t, stream, editor()));
  await (await open(t, stream, { storage })).provider.destroy();
  const urls = [];
  const { doc } = await open(t, stream, { storage, intercept: (url) => void urls.push(url) });
  assert.equal(read(Y.createDocFromSnapshot(doc, version)), draft);
  assert.deepEqual(urls.filter((url) => url.includes("bootstrap")), []);
});

test("a state that an earlier release has collected is not published", async (t) => {
  const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
  const author = await open(t, stream, editor());
  const version = await revise(author);
  const [{ offset, identity, createdAt }, collected] = [await stream.head(), new Y.Doc()];
  Y.applyUpdate(collected, yjs.encode(author.doc));
  const [checkpoint, length] = [Buffer.from(JSON.stringify({ identity, createdAt, offset, snapshot: { size: 0, updates: 3, bytes: 0 }, waiting: [] })), Buffer.alloc(4)];
  length.writeUInt32BE(checkpoint.length);
  await storage.save(new Uint8Array(Buffer.concat([yjs.encode(collected), checkpoint, length, Buffer.from("\0ursula1")])), []);
  await compact(stream, await open(t, stream, { ...publisher, storage }));
  assert.equal(await shown(t, stream, version), draft);
});

test("the mark is uploaded first and once, and outlasts a snapshot by a client that ignores it", async (t) => {
  const stream = bucket.stream(fresh());
  const first = openDocument(t, yjs, stream, editor());
  yjs.type(first.doc, "a");
  await first.provider.flush();
  await openDocument(t, yjs, stream, editor()).provider.flush();
  const [{ messages, offset }, earlier] = [await stream.bootstrap(), new Y.Doc()];
  assert.deepEqual([JSON.stringify(messages[0]), messages.length], [base64(Buffer.from("0101f5e6c9ab0700000101f5e6c9ab07010001", "hex")), 2]);
  for (const message of messages) Y.applyUpdate(earlier, Buffer.from(message, "base64"));
  await stream.publishSnapshot(offset, yjs.encode(earlier), { contentType: "application/octet-stream; mirror=1" });
  await stream.trim(offset);
  assert.equal((await open(t, stream)).doc.gc, false);
});

test("only an editor with gc: false and no option is warned, and other documents still shrink", async (t) => {
  const { mock } = t.mock.method(console, "warn", () => undefined);
  const stream = bucket.stream(fresh());
  const [warned, silenced, plain] = [await open(t, stream, { doc: new Y.Doc({ gc: false }), snapshotEvery: Infinity }), await open(t, stream, { ...editor(), keepHistory: false }), await open(t, stream, publisher)];
  await revise(warned);
  await until(() => read(plain.doc) === read(warned.doc));
  await compact(stream, plain);
  assert.equal(mock.calls.filter(({ arguments: [text] }) => text.includes(stream.url) && text.includes("keepHistory")).length, 1);
  assert.deepEqual([warned.errors, silenced.errors, plain.errors, plain.doc.gc], [[], [], [], true]);
  assert.ok(!Buffer.from((await stream.bootstrap()).snapshot.data).includes("100"));
});

test("loro: snapshots and the local copy have the whole history", async (t) => {
  const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
  const author = await open(t, stream, { snapshotEvery: Infinity }, loro);
  loro.type(author.doc, draft);
  const version = author.doc.frontiers();
  author.doc.getText("t").delete(13, 3);
  await author.provider.flush();
  const backend = await open(t, stream, { ...publisher, storage }, loro);
  await compact(stream, backend, loro);
  await backend.provider.destroy();
  for (const options of [{}, { storage }]) assert.equal(read((await open(t, stream, options, loro)).doc.forkAt(version)), draft);
});

// Returns a document's state with a version that needs deleted content.
function revised(doc = new Y.Doc({ gc: false })) {
  doc.getText("t").insert(0, draft);
  const version = Y.snapshot(doc);
  doc.getText("t").delete(13, 3);
  return { state: yjs.encode(doc), version };
}

const isMarked = (message) => Y.decodeUpdate(Buffer.from(message, "base64")).structs.some(({ id }) => id.client === 0x75727375);

test("initial content keeps the history that it imports", async (t) => {
  const [stream, { state, version }] = [bucket.stream(fresh()), revised()];
  // The editor's own mark does not arrive, so the content must bring one.
  const intercept = (_, { method, headers }) => method === "POST" && !new Headers(headers).has("If-Match") && new Response(null, { status: 503 });
  await openDocument(t, yjs, stream, { ...editor(), intercept }).provider.initialize((doc) => Y.applyUpdate(doc, state));
  await compact(stream, await open(t, stream, publisher));
  assert.equal(await shown(t, stream, version), draft);
});

for (const initial of [false, true]) {
  test(`a marked document keeps its history when it is imported${initial ? " as initial content" : ""}`, async (t) => {
    const [source, stream] = [await open(t, bucket.stream(fresh()), editor()), bucket.stream(fresh())];
    const version = await revise(source);
    const [{ doc, provider }, fill] = [await open(t, stream), (into) => Y.applyUpdate(into, yjs.encode(source.doc))];
    if (initial) await provider.initialize(fill);
    else fill(doc);
    await provider.flush();
    assert.equal(await shown(t, stream, version), draft);
  });
}

test("offline edits follow the mark, also if a tab without the option uploads them", async (t) => {
  const [stream, storage] = [await create(fresh(), json), memoryStorage()];
  const author = openDocument(t, yjs, stream, { ...editor(), storage, intercept: () => Promise.reject(new TypeError("fetch failed")) });
  const { version } = revised(author.doc);
  await author.provider.destroy();
  await compact(stream, await open(t, stream, { ...publisher, storage }));
  assert.equal(await shown(t, stream, version), draft);
});

test("after a restore has lost the mark, it is uploaded before unsent edits", async (t) => {
  const [stream, before] = [await create(fresh(), json), await create(fresh(), json)];
  // Another stream leaves the editor as a restore does: with the mark, an unsent edit and a stream without either.
  const author = await open(t, before, editor());
  await author.provider.flush();
  await author.provider.destroy();
  const [storage, other] = [memoryStorage(), new Y.Doc()];
  yjs.type(other, "a");
  await storage.add({ producer: "__ds-tmp-1", seq: 0, update: yjs.encode(other) });
  await openDocument(t, yjs, stream, { ...editor(), doc: author.doc, storage }).provider.flush();
  assert.ok(isMarked((await stream.bootstrap()).messages[0]));
});

const offline = () => Promise.reject(new TypeError("fetch failed"));

// Returns a function that counts the warnings about a stream.
function warnings(t, stream) {
  const { mock } = t.mock.method(console, "warn", () => undefined);
  return (pattern) => mock.calls.filter(({ arguments: [text] }) => text.includes(stream.url) && pattern.test(text)).length;
}

for (const [own, keepHistory] of [[false], [true], [false, true]]) {
  test(`an editor ${keepHistory ? "with" : "without"} the option that deletes ${own ? "its own" : "stored"} text offline knows whether it has the history`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    const [warned, first] = [warnings(t, stream), await open(t, stream, { storage })];
    yjs.type(first.doc, draft);
    await first.provider.flush();
    assert.equal(first.provider.hasHistory(Y.snapshot(first.doc)), false);
    await first.provider.destroy();
    await openDocument(t, yjs, stream, editor()).provider.flush();
    let online = false;
    const { doc, provider } = openDocument(t, yjs, stream, { storage, keepHistory, intercept: () => (online ? undefined : offline()) });
    await until(() => provider.status.localLoaded);
    if (own) doc.getText("t").insert(0, "new");
    const [version, text] = [Y.snapshot(doc), read(doc)];
    doc.getText("t").delete(0, 3);
    online = true;
    await provider.loaded;
    assert.equal(provider.hasHistory(version), Boolean(keepHistory));
    await provider.flush();
    assert.equal(warned(/discarded/), keepHistory ? 0 : 1);
    await provider.flush();
    assert.deepEqual([provider.hasHistory(version), warned(/discarded/)], keepHistory ? [true, 0] : [false, 1]);
    await provider.destroy();
    const again = await open(t, stream, { storage });
    assert.deepEqual([again.provider.hasHistory(version), read(Y.createDocFromSnapshot(again.doc, version))], [true, text]);
  });
}

test("content that the stream has lost too is no reason for a warning", async (t) => {
  const stream = bucket.stream(fresh());
  const [warned, author] = [warnings(t, stream), await open(t, stream, publisher)];
  const lost = await revise(author);
  await compact(stream, author);
  const { doc, provider } = openDocument(t, yjs, stream, editor());
  await provider.flush();
  assert.deepEqual([provider.hasHistory(lost), provider.hasHistory(Y.snapshot(doc)), warned(/discarded/)], [false, true, 0]);
});

test("hasHistory is false for exactly the versions that a collecting publisher has erased", async (t) => {
  const stream = bucket.stream(fresh());
  const author = await open(t, stream, editor());
  const [erased, kept] = [await revise(author), Y.snapshot(author.doc)];
  author.doc.getMap("m").set("nested", new Y.Text("text"));
  const nested = Y.snapshot(author.doc);
  author.doc.getMap("m").delete("nested");
  await author.provider.flush();
  await author.provider.destroy();
  const collecting = new Y.Doc();
  Y.applyUpdate(collecting, yjs.encode(author.doc));
  await stream.publishSnapshot((await stream.head()).offset, yjs.encode(collecting));
  yjs.type(author.doc, "unsent");
  const { provider } = await open(t, stream, editor());
  assert.deepEqual([erased, kept, nested, Y.snapshot(author.doc)].map(provider.hasHistory), [false, true, false, false]);
});

for (const closed of [false, true]) {
  test(`the mark is no edit of ${closed ? "a closed document" : "a reader"}`, async (t) => {
    const [stream, storage] = [await create(fresh(), json), memoryStorage()];
    if (closed) await stream.handle().close();
    let [allowed, pending] = [closed, 0];
    const intercept = (_, { method }) => method === "POST" && !allowed && new Response(null, { status: 403 });
    const [warned, onStatus] = [warnings(t, stream), (status) => (pending += status.pending)];
    for (const options of [{ ...editor(), storage }, { storage }, editor()]) {
      const { provider, errors } = await open(t, stream, { ...options, intercept, onStatus });
      await provider.flush();
      assert.equal(provider.status.synced, true);
      await provider.destroy();
      assert.deepEqual([errors, pending, (await storage.load()).pending], [[], 0, []]);
    }
    assert.equal(warned(/does not keep its history/), 2);
    if (closed) return;
    const { doc, provider } = await open(t, stream, { ...editor(), intercept });
    await provider.flush();
    yjs.type(doc, "a");
    await assert.rejects(provider.flush(), { status: 403 });
    allowed = true;
    await provider.flush();
    assert.deepEqual((await stream.bootstrap()).messages.map(isMarked), [true, false]);
  });
}

for (const contentType of [json, "application/octet-stream"]) {
  test(`${contentType}: the manual's backend keeps the content and its versions, and skips what is no update`, async (t) => {
    const page = readFileSync(`${process.env.URSULA_TEST_SDK}/../../docs/use/document-snapshots.md`, "utf8");
    const publish = new Function("Y", "decoding", `${/^async function publishSnapshot.*?(?=^```)/ms.exec(page)[0]} return publishSnapshot`)(Y, tool("lib0/decoding"));
    const stream = await create(fresh(), contentType);
    const author = await open(t, stream, editor());
    const version = await revise(author);
    await publish(stream);
    for (const junk of ['{"version":"v1"}', '"text"']) await stream.append(junk, { contentType });
    yjs.type(author.doc, "!");
    await author.provider.flush();
    await author.provider.destroy();
    for (let n = 0; n < 2; n++) await publish(stream);
    const { messages, parts } = await stream.bootstrap();
    assert.deepEqual([messages, parts, await shown(t, stream, version), read((await open(t, stream)).doc)], [[], [], draft, read(author.doc)]);
    const { offset } = await stream.head();
    await stream.append("0", { contentType }); // a copy's filler for updates that are missing
    await publish(stream);
    assert.equal((await stream.head()).snapshotOffset, offset);
  });
}
