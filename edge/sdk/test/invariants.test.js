// The cases that the model does not reach: sizes, traffic, and what only one of the CRDTs has.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { Bucket, indexedDbStorage, signUrl } from "@ursula/sdk";
import { LoroDoc } from "loro-crdt";
import * as Y from "yjs";
import { base64, kinds, memoryStorage, openDocument, read, readAnew } from "./documents.js";
import { Gate, Link } from "./model-faults.js";
import { randomBytes } from "./random.js";
import { backoff, bucket, create, fresh, json, secret, server, token, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const noise = (length) => randomBytes(length / 2).toString("hex");
const limitTo = (bytes) => (_, init) => (init.method === "POST" && init.body.length > bytes ? new Response("<html>", { status: 413 }) : undefined);
const offline = () => Promise.reject(new TypeError("offline"));

for (const [name, kind] of Object.entries(kinds)) {
  const open = (t, stream, options) => openDocument(t, kind, stream, options);

  test(`${name}: keystrokes in a large document upload no snapshot, and reopening downloads only what is new`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    const writer = open(t, stream, { storage });
    kind.type(writer.doc, noise(400_000));
    await until(async () => (await writer.provider.flush(), (await stream.head()).snapshotOffset));
    const before = writer.traffic.sent;
    for (let n = 0; n < { yjs: 310, loro: 175 }[name]; n++) { // less than 25 KiB of updates
      kind.type(writer.doc, "x");
      if (n % 50 === 0) await writer.provider.flush();
    }
    await writer.provider.destroy();
    assert.ok(writer.traffic.sent - before < 100_000, `${writer.traffic.sent - before} bytes`);

    const other = open(t, stream);
    await other.provider.loaded;
    kind.type(other.doc, "new");
    await other.provider.flush();
    const again = open(t, stream, { storage });
    await again.provider.flush();
    assert.deepEqual([read(again.doc) === read(other.doc), again.traffic.sent, again.traffic.received < 2000], [true, 0, true]);

    const { snapshotOffset } = await stream.head();
    kind.type(again.doc, noise(1_000_000));
    await until(async () => (await stream.head()).snapshotOffset !== snapshotOffset);
    await until(() => read(other.doc) === read(again.doc));
    const received = other.traffic.received;
    await other.provider.flush();
    assert.ok(other.traffic.received - received < 2000, "the snapshot of another provider is not downloaded");
  });

  test(`${name}: of a document that was filled elsewhere, only what the stream lacks is uploaded`, async (t) => {
    const [stream, copy] = [bucket.stream(fresh()), kind.create()];
    const first = open(t, stream);
    kind.type(first.doc, noise(100_000));
    await first.provider.flush();
    kind.apply(copy, kind.encode(first.doc));
    kind.type(copy, "more");
    const second = open(t, stream, { doc: copy, snapshotEvery: Infinity });
    await second.provider.flush();
    assert.deepEqual([second.traffic.sent < 1000, (await readAnew(t, kind, stream)) === read(copy)], [true, true]);
  });

  test(`${name}: an update that is too large is divided between characters`, async (t) => {
    const stream = bucket.stream(fresh());
    const { doc, provider, errors } = open(t, stream, { intercept: limitTo(20_000) });
    const text = `a${"😀".repeat(30_000)}`;
    for (const part of [text, "!"]) kind.type(doc, part);
    await provider.flush();
    assert.deepEqual([(await readAnew(t, kind, stream)) === `${text}!`, errors], [true, []]);
  });

  test(`${name}: a value that is too large is an error, and blocks no other client`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    const { doc, provider, errors } = open(t, stream, { intercept: limitTo(20_000), storage });
    doc.getMap("m").set("file", new Uint8Array(randomBytes(50_000)));
    kind.type(doc, "later");
    await assert.rejects(provider.flush(), { status: 413 });
    assert.deepEqual([provider.status.writeError.status, provider.status.synced, errors.map((e) => e.status)], [413, false, [413]]);
    const other = open(t, stream, { trim: true });
    kind.type(other.doc, "other");
    await other.provider.flush();
    await other.provider.destroy();
    if (name === "yjs") {
      doc.getMap("m").delete("file");
      await provider.flush();
    } else {
      await provider.destroy();
      await open(t, stream, { storage }).provider.flush(); // without the limit
    }
    assert.match(await readAnew(t, kind, stream), /^(laterother|otherlater)$/);
  });

  test(`${name}: a snapshot that is no document is replaced`, async (t) => {
    for (const trimmed of [false, true]) {
      const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
      const first = open(t, stream, { storage, snapshotEvery: Infinity });
      kind.type(first.doc, "a");
      await first.provider.flush();
      await first.provider.destroy();
      const { offset } = await stream.append('"x"', { contentType: "application/json" });
      await stream.publishSnapshot(offset, "junk");
      if (trimmed) await stream.trim(offset);
      if (trimmed) await assert.rejects(readAnew(t, kind, stream), { code: "snapshot-unreadable" });
      const second = open(t, stream, trimmed ? { storage } : {});
      await second.provider.loaded;
      kind.type(second.doc, "b");
      await second.provider.flush();
      await until(async () => (await stream.head()).snapshotOffset > offset);
      assert.equal(await readAnew(t, kind, stream), "ab");
    }
  });

  test(`${name}: flush makes up for a stranger's snapshot that lacks content`, async (t) => {
    for (const snapshot of ["junk", kind.encode(kind.create())]) {
      const stream = bucket.stream(fresh());
      const { doc, provider } = open(t, stream, { snapshotEvery: Infinity });
      kind.type(doc, "a");
      await provider.flush();
      const { offset } = await stream.head();
      await stream.publishSnapshot(offset, snapshot);
      await stream.trim(offset);
      kind.type(doc, "b");
      await provider.flush();
      assert.equal(await readAnew(t, kind, stream), "ab");
    }
  });

  test(`${name}: flush makes up for a stranger's snapshot that repeats the last one at a later offset`, async (t) => {
    for (const snapshot of ["junk", kind.encode(kind.create())]) {
      const stream = bucket.stream(fresh());
      const { doc, provider } = open(t, stream, { snapshotEvery: Infinity });
      for (const letter of "abc") {
        kind.type(doc, letter);
        await provider.flush();
        const { offset } = await stream.head();
        await stream.publishSnapshot(offset, snapshot);
        await stream.trim(offset);
        await provider.flush();
        assert.equal(await readAnew(t, kind, stream), read(doc));
      }
    }
  });

  test(`${name}: flush makes up for an unreadable snapshot that repeats at the offset of the last download`, async (t) => {
    const [stream, offsets] = [bucket.stream(fresh()), []];
    const { doc, provider } = open(t, stream, { snapshotEvery: Infinity });
    for (const letter of "ab") {
      kind.type(doc, letter);
      await provider.flush();
      offsets.push((await stream.head()).offset);
    }
    for (const offset of offsets) {
      await stream.publishSnapshot(offset, "junk");
      await provider.flush();
      await stream.trim(offset);
      await provider.flush();
      assert.equal(await readAnew(t, kind, stream), "ab");
    }
  });

  test(`${name}: flush makes up for a provider's large snapshot that a stranger repeats with its type`, async (t) => {
    const stream = bucket.stream(fresh());
    const first = open(t, stream);
    kind.type(first.doc, Buffer.from(randomBytes(40_000)).toString("hex"));
    await until(async () => first.provider.status.synced && (await stream.head()).snapshotOffset);
    await first.provider.destroy();
    const { snapshot } = await stream.bootstrap();
    const { doc, provider } = open(t, stream, { snapshotEvery: Infinity });
    await provider.loaded;
    kind.type(doc, "!");
    await provider.flush();
    await stream.publishSnapshot((await stream.head()).offset, snapshot.data, { contentType: snapshot.contentType });
    await provider.flush();
    assert.equal((await readAnew(t, kind, stream)).at(-1), "!");
  });

  test(`${name}: waiting updates are reported, and a writer sends the missing ones without a flush`, async (t) => {
    const stream = bucket.stream(fresh());
    let connected = true;
    const writer = open(t, stream, { snapshotEvery: Infinity, intercept: (url) => (url.includes("bootstrap") ? until(() => connected) : undefined) });
    kind.type(writer.doc, "a");
    await writer.provider.flush();
    const { offset } = await stream.head();
    kind.type(writer.doc, "b");
    await until(() => writer.provider.status.synced);
    connected = false;
    await stream.publishSnapshot(offset, kind.encode(kind.create()));
    const { doc, provider, errors } = open(t, stream);
    await provider.flush();
    await until(() => errors.length > 0);
    assert.deepEqual([provider.status.synced, errors], [false, [provider.status.readError]]);
    connected = true;
    await until(() => provider.status.synced);
    assert.equal(read(doc), "ab");
  });

  test(`${name}: updates that retention deletes before any snapshot are an error until there is one`, async (t) => {
    const stream = bucket.stream(fresh());
    // Retention runs too rarely for a test. So the stream is trimmed at a snapshot, which the providers do not get to see.
    let hidden;
    const intercept = async (url, init) => {
      if (init.method !== "HEAD" && !url.includes("bootstrap")) return undefined;
      const real = await fetch(url, init);
      const response = new Response(real.body, real);
      if (response.headers.get("Stream-Snapshot-Digest") !== hidden) return response;
      for (const header of ["Stream-Snapshot-Digest", "Stream-Snapshot-Offset"]) response.headers.delete(header);
      if (init.method !== "HEAD") response.headers.set("Stream-Snapshot-Offset", "-1");
      return response;
    };
    const retain = async () => {
      const { offset } = await stream.head();
      hidden = await stream.publishSnapshot(offset, "hidden");
      await stream.trim(offset);
    };
    const writer = open(t, stream, { intercept, snapshotEvery: Infinity });
    kind.type(writer.doc, "a");
    await writer.provider.flush();
    await retain();
    const reader = open(t, stream, { intercept });
    await reader.provider.loaded;
    assert.deepEqual([read(reader.doc), reader.provider.status.synced], ["", false]);
    await assert.rejects(writer.provider.flush(), /retention/);
    for (const { provider, errors } of [writer, reader]) assert.deepEqual([provider.status.synced, errors], [false, [provider.status.readError]]);
    await reader.provider.destroy();

    await retain();
    const late = open(t, stream, { intercept }); // its snapshot lacks the writer's text
    await late.provider.loaded;
    kind.type(late.doc, "b");
    await until(() => late.provider.status.synced);
    await writer.provider.flush();
    assert.deepEqual([writer.provider.status.readError, [...(await readAnew(t, kind, stream))].sort()], [undefined, ["a", "b"]]);
  });

  test(`${name}: a document of the other kind is left alone`, async (t) => {
    const [stream, other] = [bucket.stream(fresh()), kinds[name === "yjs" ? "loro" : "yjs"]];
    const owner = openDocument(t, other, stream);
    other.type(owner.doc, "a");
    await owner.provider.destroy();
    const { etag } = await stream.head();
    const { doc, provider } = open(t, stream, { trim: true });
    kind.type(doc, "b");
    await assert.rejects(provider.flush(), { code: "snapshot-unreadable" });
    assert.equal((await stream.head()).etag, etag);
  });

  test(`${name}: the documents of a bucket share one live request, and a signed URL has its own`, async (t) => {
    const live = new Set();
    const send = (url, init) => {
      if (String(url).includes("live=sse")) init.signal.addEventListener("abort", () => live.delete(init));
      if (String(url).includes("live=sse")) live.add(init);
      return fetch(url, init);
    };
    const [shared, names] = [new Bucket(server, { token, backoff, fetch: send }), Array.from({ length: 12 }, () => `${fresh()}/a b%`)];
    const docs = names.map(() => kind.create());
    const providers = docs.map((doc, i) => kind.connect(doc, shared.stream(names[i]), { onError() {} }));
    t.after(() => Promise.all(providers.map((provider) => provider.destroy())));
    await Promise.all(providers.map((provider) => provider.loaded));
    await bucket.stream(names[0]).handle().delete();
    const doc = kind.create();
    const single = kind.connect(doc, await signUrl(server, secret, { name: names[1], may: ["read", "append"] }));
    providers.push(single);
    kind.type(doc, "a");
    await until(() => read(docs[1]) === "a" && providers[0].status.gone === "missing" && providers.slice(1).every((p) => p.status.synced));
    assert.ok(live.size <= 1, `${live.size} live requests`);
  });

  test(`${name}: a document in memory does not flow into its successor, which opens after erase`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    const first = open(t, stream, { storage });
    kind.type(first.doc, "old");
    await first.provider.flush();
    await first.provider.destroy();
    await stream.handle().delete();
    await stream.create({ contentType: "application/json" });
    for (const options of [{ doc: first.doc }, { storage }]) {
      const { doc, provider } = open(t, stream, options);
      kind.type(doc, "!");
      await assert.rejects(provider.flush(), { code: "stream-replaced" });
      assert.deepEqual([provider.status.gone, read(doc).includes("old"), provider.unsent().length > 0], ["replaced", true, true]);
      await provider.erase();
    }
    const next = open(t, stream, { storage });
    await next.provider.flush();
    assert.deepEqual([read(next.doc), await readAnew(t, kind, stream)], ["", ""]);
  });

  test(`${name}: an edit is stored with the updates of others that it depends on`, async (t) => {
    for (const count of [1, 300]) {
      const [stream, inner] = [bucket.stream(fresh()), memoryStorage()];
      let crashed = false; // the page is closed before it saves another state
      const storage = { ...inner, save: (...args) => (crashed ? Promise.resolve() : inner.save(...args)) };
      const [ann, bob] = [open(t, stream, { storage }), open(t, stream)];
      await ann.provider.loaded;
      crashed = true;
      for (let n = 0; n < count; n++) kind.type(bob.doc, "b");
      await until(() => read(ann.doc).length === count);
      kind.type(ann.doc, "a");
      await ann.provider.flush();
      const reopened = open(t, stream, { storage, intercept: offline });
      await until(() => reopened.provider.status.localLoaded);
      assert.deepEqual([read(reopened.doc), reopened.provider.status.pending], [read(ann.doc), 1]);
    }
  });

  test(`${name}: an edit is stored with the content of a snapshot that has come without further updates`, async (t) => {
    const [stream, storage, source] = [bucket.stream(fresh()), memoryStorage(), kind.create()];
    await stream.create({ contentType: json });
    const { offset } = await stream.append("0", { contentType: json }); // the filler of `stream copy`
    const { doc, provider } = open(t, stream, { storage, intercept: (_, init) => (init.method === "POST" ? offline() : undefined) });
    await provider.loaded;
    kind.type(source, "copied");
    await stream.publishSnapshot(offset, kind.encode(source));
    await provider.flush();
    kind.type(doc, "!");
    await provider.destroy();
    const reopened = open(t, stream, { storage, intercept: offline });
    await until(() => reopened.provider.status.localLoaded);
    assert.equal(read(reopened.doc), "copied!");
  });

  test(`${name}: a storage that is read late still restores what the stream has lost`, async (t) => {
    const [stream, inner] = [bucket.stream(fresh()), memoryStorage()];
    const first = open(t, stream, { storage: inner, snapshotEvery: Infinity });
    kind.type(first.doc, "only copy");
    await first.provider.flush();
    await first.provider.destroy();
    const { offset } = await stream.append(`[${base64(kind.encode(kind.create()))}]`, { contentType: json });
    await stream.publishSnapshot(offset, kind.encode(kind.create()));
    await stream.trim(offset);
    let broken = true;
    const { provider } = open(t, stream, { storage: { ...inner, load: () => (broken ? Promise.reject(new Error("busy")) : inner.load()) } });
    await provider.loaded;
    broken = false;
    await provider.flush();
    assert.equal(await readAnew(t, kind, stream), "only copy");
  });

  test(`${name}: a damaged state is replaced by the stream's`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    const first = open(t, stream, { storage });
    kind.type(first.doc, "text");
    await first.provider.flush();
    await first.provider.destroy();
    (await storage.load()).state.fill(255, 0, 12);
    const second = open(t, stream, { storage });
    await second.provider.flush();
    await second.provider.destroy();
    const { doc, provider } = open(t, stream, { storage, intercept: offline });
    await until(() => provider.status.localLoaded || provider.status.storageError);
    assert.equal(read(doc), "text");
  });

  for (const refused of [false, true]) {
    test(`${name}: destroy ${refused ? "reports" : "uploads"} the edits that it finds the stream has lost`, async (t) => {
      const stream = await create(fresh(), json);
      const [{ identity }, link] = [await stream.head(), new Link(new Gate(), "none")];
      const uploads = [];
      const intercept = (url, init) => (init.method === "POST" && uploads.push(init.body.length), link.fetch(url, init));
      const { doc, provider, errors } = open(t, stream, { snapshotEvery: Infinity, intercept });
      kind.type(doc, noise(6000));
      await provider.flush();
      link.fault = "offline";
      await until(() => provider.status.connection === "offline");
      await stream.handle().delete();
      await stream.create({ contentType: json, identity });
      kind.type(doc, "!"); // it depends on the lost edit, which exceeds the size limit
      [link.fault, uploads.length] = [refused ? "size limit" : "none", 0];
      await provider.destroy();
      if (refused) assert.match(errors.at(-1).message, /1 update.* neither uploaded nor stored/);
      else assert.deepEqual([await readAnew(t, kind, stream), errors], [read(doc), []]);
      assert.ok(uploads[0] < 1000, "the last edit goes first, and alone");
    });
  }

  test(`${name}: destroy reports edits that it can neither store nor upload`, async (t) => {
    const { doc, provider, errors } = open(t, bucket.stream(fresh()), { intercept: offline });
    kind.type(doc, "a");
    const flushed = assert.rejects(provider.flush(), { name: "AbortError" });
    await assert.rejects(provider.flush({ signal: AbortSignal.timeout(1) }), { name: "TimeoutError" });
    await provider.destroy();
    await flushed;
    assert.match(errors[0].message, /1 update.* neither uploaded nor stored/);
  });
}

test("yjs: format marks that the mirror of an earlier release has deleted in its state are uploaded", async (t) => {
  const [author, storage] = [new Y.Doc(), memoryStorage()];
  author.getText("t").insert(0, "a", { bold: true, italic: true });
  const stream = await create(fresh(), json, `[${base64(kinds.yjs.encode(author))}]`);
  author.getText("t").format(0, 1, { bold: null });
  const { identity, createdAt, offset } = await stream.head();
  const [checkpoint, length] = [JSON.stringify({ identity, createdAt, offset, snapshot: { size: 0, updates: 1, bytes: 0 }, waiting: [] }), Buffer.alloc(4)];
  length.writeUInt32BE(checkpoint.length);
  await storage.save(Buffer.concat([kinds.yjs.encode(author), Buffer.from(checkpoint), length, Buffer.from("\0ursula1")]), []);
  await openDocument(t, kinds.yjs, stream, { storage }).provider.flush();
  const { doc, provider } = openDocument(t, kinds.yjs, stream);
  await provider.loaded;
  assert.deepEqual(doc.getText("t").toDelta(), author.getText("t").toDelta());
});

test("a storage that hangs stops no upload", async (t) => {
  const [stream, never, real] = [await create(fresh(), json), () => new Promise(() => {}), setTimeout];
  let waited = false; // the first wait for the storage takes 4.5 s, and then 0.5 s
  t.mock.method(globalThis, "setTimeout", (callback, ms, ...args) => real(callback, ms === 4500 && !waited ? ((waited = true), 50) : ms, ...args));
  const { doc, provider } = openDocument(t, kinds.yjs, stream, { storage: { load: never, add: never, save: never } });
  kinds.yjs.type(doc, "a");
  await until(() => provider.status.storageError);
  await assert.rejects(provider.flush(), /storage cannot be read/);
  assert.deepEqual([await readAnew(t, kinds.yjs, stream), provider.status.localLoaded, provider.status.storageError.name], ["a", false, "TimeoutError"]);
});

// Returns a stream with "one", and a storage that also has the unsent "two", and fails to load while it is `broken`.
async function unreadableCopy(t, overrides = {}) {
  const [stream, inner] = [bucket.stream(fresh()), { ...memoryStorage(), ...overrides }];
  let online = true;
  const { doc, provider } = openDocument(t, kinds.yjs, stream, { storage: inner, intercept: () => (online ? undefined : offline()) });
  kinds.yjs.type(doc, "one");
  await provider.flush();
  online = false;
  kinds.yjs.type(doc, "two");
  await provider.destroy();
  const storage = { ...inner, broken: true, load: () => (storage.broken ? Promise.reject(new Error("busy")) : inner.load()) };
  return { stream, storage };
}

test("flush rejects while the storage may have edits that it cannot read", async (t) => {
  const { stream, storage } = await unreadableCopy(t);
  const { provider } = openDocument(t, kinds.yjs, stream, { storage });
  await assert.rejects(provider.flush(), /storage cannot be read.*busy/);
  storage.broken = false;
  await provider.flush();
  assert.equal(await readAnew(t, kinds.yjs, stream), "onetwo");
});

test("a stream is created only after the storage was read", async (t) => {
  const { stream, storage } = await unreadableCopy(t);
  await stream.handle().delete();
  const deleted = openDocument(t, kinds.yjs, stream, { storage });
  const empty = memoryStorage();
  const unused = openDocument(t, kinds.yjs, bucket.stream(fresh()), { storage: { ...empty, load: () => (storage.broken ? storage : empty).load() } });
  for (const { provider } of [deleted, unused]) await assert.rejects(provider.flush(), /storage cannot be read/);
  await assert.rejects(stream.head(), { status: 404 });
  storage.broken = false;
  await unused.provider.loaded;
  await until(() => deleted.provider.status.gone === "missing");
  assert.equal(read(deleted.doc), "onetwo");
  await assert.rejects(stream.head(), { status: 404 });
});

test("without IndexedDB, a provider creates its stream and flushes", async (t) => {
  const stream = bucket.stream(fresh());
  const { doc, provider } = openDocument(t, kinds.yjs, stream, { storage: indexedDbStorage("none") });
  kinds.yjs.type(doc, "a");
  await provider.flush();
  assert.deepEqual([await readAnew(t, kinds.yjs, stream), Boolean(provider.status.storageError)], ["a", true]);
});

test("a provider that has opened a successor before it could read the storage reports that its document is gone", async (t) => {
  for (const overrides of [{}, { save: () => Promise.reject(new Error("full")) }]) {
    const { stream, storage } = await unreadableCopy(t, overrides);
    await stream.handle().delete();
    await stream.create({ contentType: json });
    const { doc, provider } = openDocument(t, kinds.yjs, stream, { storage });
    await provider.loaded;
    storage.broken = false;
    await assert.rejects(provider.flush());
    await until(() => provider.status.gone === "replaced");
    kinds.yjs.type(doc, "typed");
    await assert.rejects(provider.flush(), { code: "stream-replaced" });
    await provider.destroy();
    const reloaded = openDocument(t, kinds.yjs, stream, { storage });
    await until(() => reloaded.provider.status.gone === "replaced");
    assert.deepEqual([read(reloaded.doc), await readAnew(t, kinds.yjs, stream)], ["onetwo", ""]);
  }
});

test("erase() rejects if the storage is silent", async (t) => {
  const { provider } = openDocument(t, kinds.yjs, bucket.stream(fresh()), { storage: { ...memoryStorage(), clear: () => new Promise(() => {}) } });
  await provider.flush();
  const real = setTimeout;
  t.mock.method(globalThis, "setTimeout", (callback, ms, ...args) => real(callback, ms === 9000 ? 1 : ms, ...args));
  await assert.rejects(provider.erase({ everything: true }), { name: "TimeoutError" });
});

test("edits do not count as saved in a storage that has another document", async (t) => {
  const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
  const old = openDocument(t, kinds.yjs, stream);
  await old.provider.flush();
  await old.provider.destroy();
  await stream.handle().delete();
  await openDocument(t, kinds.yjs, stream, { storage }).provider.flush();
  const { provider } = openDocument(t, kinds.yjs, stream, { doc: old.doc, storage });
  kinds.yjs.type(old.doc, "a");
  await until(() => provider.status.gone);
  kinds.yjs.type(old.doc, "b");
  await assert.rejects(provider.flush(), { code: "stream-replaced" });
  assert.deepEqual([provider.status.unsaved, provider.status.storageError.message], [2, "the storage has the copy of another document"]);
});

test("erase() of a replaced document spares its successor in a storage without clear", async (t) => {
  const [stream, storage, kind] = [bucket.stream(fresh()), memoryStorage(), kinds.yjs];
  const old = openDocument(t, kind, stream, { storage });
  kind.type(old.doc, "old");
  await old.provider.flush();
  await stream.handle().delete();
  await stream.create({ contentType: "application/json" });
  await until(() => old.provider.status.gone === "replaced");
  await storage.save(new Uint8Array(), (await storage.load()).pending); // as another tab's erase() does
  const next = openDocument(t, kind, stream, { storage, intercept: (_, init) => (init.method === "POST" ? offline() : undefined) });
  await next.provider.loaded;
  kind.type(next.doc, "new");
  await next.provider.destroy();
  await old.provider.erase();
  await openDocument(t, kind, stream, { storage }).provider.flush();
  assert.equal(await readAnew(t, kind, stream), "new");
});

test("erase() of a replaced document without a stored state covers the edits of a tab that has not been online", async (t) => {
  const [stream, inner, kind] = [bucket.stream(fresh()), memoryStorage(), kinds.yjs];
  let broken = true;
  const storage = { ...inner, save: (...args) => (broken ? Promise.reject(new Error("full")) : inner.save(...args)) };
  const old = openDocument(t, kind, stream, { storage });
  kind.type(old.doc, "old");
  await old.provider.flush();
  await stream.handle().delete();
  await stream.create({ contentType: "application/json" });
  await until(() => old.provider.status.gone === "replaced");
  const other = kind.create();
  kind.type(other, "offline");
  await inner.add({ producer: "closed-tab", seq: 0, update: kind.encode(other) });
  broken = false;
  await old.provider.erase();
  assert.deepEqual((await inner.load()).pending, []);
});

test("erase() of a missing document covers a copy that the provider could not load", async (t) => {
  const [stream, inner, kind] = [bucket.stream(fresh()), memoryStorage(), kinds.yjs];
  const first = openDocument(t, kind, stream, { storage: inner });
  kind.type(first.doc, "old");
  await first.provider.flush();
  await first.provider.destroy();
  await stream.handle().delete();
  let broken = true;
  const { provider } = openDocument(t, kind, stream, { create: false, storage: { ...inner, load: () => (broken ? Promise.reject(new Error("busy")) : inner.load()) } });
  await until(() => provider.status.gone === "missing");
  broken = false;
  await provider.erase();
  assert.deepEqual(await inner.load(), { state: new Uint8Array(), pending: [] });
});

test("the deletion of a closed document shows without a flush", async (t) => {
  const stream = bucket.stream(fresh());
  const { provider } = openDocument(t, kinds.yjs, stream);
  await provider.loaded;
  await stream.handle().close();
  await until(() => provider.status.closed);
  await stream.handle().delete();
  await until(() => provider.status.gone === "missing" && !provider.status.synced);
});

test("loro: a document that is freed too early is reported", async (t) => {
  const { doc, provider, errors } = openDocument(t, kinds.loro, bucket.stream(fresh()));
  await provider.loaded;
  doc.free();
  assert.equal(provider.status.pending, 0);
  await provider.destroy();
  assert.ok(errors.length > 0);
});

test("yjs: an observer's exception reaches onError, and syncing goes on", async (t) => {
  const [stream, failure] = [bucket.stream(fresh()), new Error("the observer has failed")];
  const [writer, reader] = [0, 1].map(() => openDocument(t, kinds.yjs, stream));
  reader.doc.getText("t").observe(() => assert.fail(failure));
  for (const text of ["a", "ab"]) {
    kinds.yjs.type(writer.doc, text.at(-1));
    await until(() => read(reader.doc) === text && reader.provider.status.synced);
  }
  assert.deepEqual(reader.errors, [failure, failure]);
});

test("yjs: a subdocument is an error until it has a provider", async (t) => {
  const { doc, provider } = openDocument(t, kinds.yjs, bucket.stream(fresh()));
  const subdoc = doc.getMap("m").set("sub", new Y.Doc());
  await provider.flush();
  kinds.yjs.type(subdoc, "a");
  await assert.rejects(provider.flush(), /subdocument/);
  assert.match(provider.status.writeError.message, /subdocument/);
  const own = openDocument(t, kinds.yjs, bucket.stream(fresh()), { doc: subdoc });
  await own.provider.destroy();
  await provider.flush();
  kinds.yjs.type(subdoc, "b");
  await assert.rejects(provider.flush(), /subdocument/);
});

test("loro: a shallow snapshot is an error unless the stream has its history", async (t) => {
  const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
  const full = openDocument(t, kinds.loro, stream);
  for (const word of ["one ", "two "]) kinds.loro.type(full.doc, word);
  await full.provider.flush();
  const shallow = () => {
    const doc = LoroDoc.fromSnapshot(full.doc.export({ mode: "shallow-snapshot", frontiers: full.doc.oplogFrontiers() }));
    kinds.loro.type(doc, "three");
    return doc;
  };
  const empty = bucket.stream(fresh());
  const alone = openDocument(t, kinds.loro, empty, { doc: shallow(), storage });
  kinds.loro.type(alone.doc, "!");
  await assert.rejects(alone.provider.flush(), /shallow/);
  await alone.provider.destroy();
  const reopened = openDocument(t, kinds.loro, empty, { storage });
  await assert.rejects(reopened.provider.flush(), /shallow/);
  assert.equal(read(reopened.doc), "one two three!");
  await openDocument(t, kinds.loro, stream, { doc: shallow() }).provider.flush();
  assert.equal(await readAnew(t, kinds.loro, stream), "one two three");
});

test("loro: an uncommitted edit and an import without a visible change are uploaded without a flush", async (t) => {
  const [stream, author] = [bucket.stream(fresh()), new LoroDoc()];
  const [writer, reader] = [openDocument(t, kinds.loro, stream), openDocument(t, kinds.loro, stream)];
  await writer.provider.flush();
  kinds.loro.type(author, "gone");
  author.getText("t").delete(0, 4);
  writer.doc.import(author.export({ mode: "update" }));
  await until(() => reader.doc.opCount() === author.opCount());
  writer.doc.getText("t").push("a");
  assert.equal(writer.provider.status.synced, false);
  await until(() => read(reader.doc) === "a");
});
