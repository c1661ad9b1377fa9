// What it costs a new client to open a document, and what writers pay for that.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { LoroDoc } from "loro-crdt";
import * as Y from "yjs";
import { base64, kinds, openDocument, read, readAnew } from "./documents.js";
import { randomBytes } from "./random.js";
import { bucket, create, fresh, json, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const noise = (length) => randomBytes((length * 3) / 4).toString("base64");

// Returns the sizes of a bootstrap's snapshot and updates, before compression.
async function sizes(stream) {
  const { snapshot, messages } = await stream.bootstrap();
  return { snapshot: snapshot?.data.length ?? Infinity, updates: messages.join("").length };
}

for (const [name, kind] of Object.entries(kinds)) {
  // Opens a new document with this content, and returns after its first snapshot.
  async function begin(t, fill) {
    const [stream, published] = [bucket.stream(fresh()), []];
    const writer = openDocument(t, kind, stream, { intercept: (_, { method, body }) => void (method === "PUT" && body && published.push(body.length)) });
    fill(writer.doc);
    await until(async () => (await writer.provider.flush(), (await stream.head()).snapshotOffset));
    published.length = 0;
    return { stream, published, ...writer };
  }

  async function untilSmall(stream, doc) {
    const encoded = kind.encode(doc).length;
    await until(async () => {
      const { snapshot, updates } = await sizes(stream);
      return updates <= 32 << 10 && snapshot + updates <= Math.max(1.5 * encoded, encoded + (16 << 10));
    });
  }

  test(`${name}: snapshots keep the updates of a large document few, and cost a bounded multiple of them`, async (t) => {
    const { stream, doc, provider, published, traffic } = await begin(t, (empty) => kind.type(empty, noise(300_000)));
    const before = traffic.sent;
    for (let round = 0; round < 5; round++) {
      for (let n = 0; n < 50; n++) kind.type(doc, noise(300));
      await provider.flush();
      await untilSmall(stream, doc);
    }
    const snapshots = published.reduce((sum, size) => sum + size, 0);
    assert.ok(snapshots <= 20 * (traffic.sent - before - snapshots), String(published));
    assert.equal(await readAnew(t, kind, stream), read(doc));
  });

  test(`${name}: a deletion that shrinks the document is followed by a snapshot`, async (t) => {
    const { stream, doc, provider } = await begin(t, (empty) => kind.type(empty, noise(100_000)));
    doc.getText("t").delete(0, 99_000);
    await provider.flush();
    await untilSmall(stream, doc);
  });

  test(`${name}: so is the deletion of one large value, whether its writer stays or leaves`, async (t) => {
    await Promise.all(["flush", "destroy"].map(async (end) => {
      const { stream, doc, provider } = await begin(t, (empty) => empty.getMap("m").set("file", noise(100_000)));
      doc.getMap("m").delete("file");
      await provider[end]();
      await untilSmall(stream, doc);
    }));
  });

  test(`${name}: a writer counts the updates that others have left after their snapshot`, async (t) => {
    const { stream, doc, provider, published } = await begin(t, (empty) => kind.type(empty, "a"));
    const next = openDocument(t, kind, stream);
    await next.provider.loaded;
    kind.type(doc, noise(12_000));
    await until(async () => published.length > 0 && (await sizes(stream)).updates === 0);
    kind.type(doc, noise(6000));
    await provider.flush();
    await provider.destroy();
    await until(() => read(next.doc) === read(doc));
    assert.ok((await sizes(stream)).updates >= 8000);
    kind.type(next.doc, noise(4000));
    await until(async () => (await sizes(stream)).updates === 0);
  });
}

test("destroy uploads the last edits before a snapshot, and also if one fails meanwhile", async (t) => {
  for (const [status, begun] of [[403, false], [403, true], [503, true]]) {
    const [{ yjs }, stream, requests] = [kinds, bucket.stream(fresh()), []];
    let leaving = false;
    // The first snapshot is due from the first edit on. One that has begun fails during `destroy`, and before the last upload.
    const intercept = async (_, { method, body }) => {
      if (!body) return undefined;
      requests.push(method);
      if (method === "PUT") {
        if (begun) await until(() => leaving);
        return new Response("", { status });
      }
      if (leaving && begun) await until(() => requests.includes("PUT")).then(() => stream.head()).then(() => stream.head());
      return undefined;
    };
    const { doc, provider } = openDocument(t, yjs, stream, { intercept });
    await provider.loaded;
    if (begun) yjs.type(doc, "a");
    await until(() => requests.includes("PUT") === begun);
    leaving = true;
    for (let n = 0; n < 3; n++) yjs.type(doc, "x".repeat(300_000)); // a request for each
    await provider.destroy();
    assert.ok((await readAnew(t, yjs, stream)) === read(doc), "an edit is lost");
    assert.deepEqual(requests.slice(begun ? 2 : 0, begun ? 5 : 3), ["POST", "POST", "POST"]);
  }
});

// Returns a stream with this snapshot of the document, and then three keystrokes.
async function withSnapshot(kind, doc, snapshot, contentType) {
  const [stream, updates] = [await create(fresh(), json, `[${base64(kind.encode(doc))}]`), []];
  await stream.publishSnapshot((await stream.head()).offset, snapshot, { contentType });
  kind.record(doc, (update) => updates.push(base64(update)));
  for (const letter of "xyz") kind.type(doc, letter);
  await until(() => updates.length === 3);
  await stream.append(`[${updates.join()}]`, { contentType: json });
  return stream;
}

test("yjs: opening does not encode the document again, and an observer's edit meanwhile is uploaded", async (t) => {
  const { yjs } = kinds;
  const [author, doc] = [yjs.create(), yjs.create()];
  yjs.type(author, noise(4000));
  const stream = await withSnapshot(yjs, author, yjs.encode(author));
  const emit = t.mock.method(doc, "emit");
  doc.getText("t").observe((_, { local }) => local || yjs.type(doc, "!"));
  const { provider } = openDocument(t, yjs, stream, { doc });
  await provider.loaded; // a flush covers only the edits before its call
  await provider.flush();
  const encoded = emit.mock.calls.filter(({ arguments: [event] }) => event === "update").map(({ arguments: [, [update]] }) => update.length < 100);
  assert.deepEqual([encoded, await readAnew(t, yjs, stream)], [[true], `${read(author)}!`]);
});

const mirrorType = "application/octet-stream; mirror=1";

test("yjs: a reader loads the snapshot once, and the mirror only when it publishes", async (t) => {
  const { yjs } = kinds;
  const author = yjs.create();
  yjs.type(author, "abc");
  author.getText("t").delete(0, 1);
  const stream = await withSnapshot(yjs, author, yjs.encode(author), mirrorType);
  const gcFilter = t.mock.fn(() => true); // each document that loads the deletion asks once
  const { doc, provider } = openDocument(t, yjs, stream, { doc: new Y.Doc({ gcFilter }), snapshotEvery: 1 });
  await provider.flush();
  assert.equal(gcFilter.mock.callCount(), 1);
  yjs.type(doc, "!");
  await until(async () => (await sizes(stream)).updates === 0 && (await readAnew(t, yjs, stream)) === "bcxyz!");
  assert.equal(gcFilter.mock.callCount(), 2);
});

test("yjs: a reader's mirror defers a limited number of bytes", async (t) => {
  const { yjs } = kinds;
  const [author, gcFilter] = [yjs.create(), t.mock.fn(() => true)];
  yjs.type(author, "abc");
  author.getText("t").delete(0, 1);
  const stream = await withSnapshot(yjs, author, yjs.encode(author), mirrorType);
  const { doc, provider } = openDocument(t, yjs, stream, { doc: new Y.Doc({ gcFilter }) });
  await provider.loaded;
  const updates = [];
  yjs.record(author, (update) => updates.push(base64(update)));
  for (let n = 0; n < 5; n++) yjs.type(author, "x".repeat(450_000));
  for (const update of updates) await stream.append(update, { contentType: json });
  await until(() => read(doc) === read(author));
  assert.equal(gcFilter.mock.callCount(), 2);
});

test("yjs: the document gets no part of an update or a snapshot that decodes, but cannot be applied", async (t) => {
  const { yjs } = kinds;
  // Client 7 inserts "?", and then "!" after, before or into its own operation 9.
  for (const [place, ...second] of [["message", 0x84, 7, 9], ["message", 0x44, 7, 9], ["message", 4, 0, 7, 9], ["snapshot", 0x84, 7, 9]]) {
    const damaged = Uint8Array.of(1, 2, 7, 0, 4, 1, 1, 0x74, 1, 0x3f, ...second, 1, 0x21, 0);
    assert.equal(Y.decodeUpdate(damaged).structs.length, 2);
    const author = yjs.create();
    yjs.type(author, "abc");
    const stream = await withSnapshot(yjs, author, place === "snapshot" ? damaged : yjs.encode(author), mirrorType);
    if (place === "message") await stream.append(base64(damaged), { contentType: json });
    const { doc, provider, errors } = openDocument(t, yjs, stream);
    await provider.loaded;
    assert.deepEqual([read(doc), errors.map(({ message }) => message.startsWith("skipped"))], ["abcxyz", [true]]);
  }
});

test("yjs: nor does it get an update that fails only because it overlaps the stream's operations", async (t) => {
  const [author, twin] = [new Y.Doc(), new Y.Doc()];
  author.clientID = twin.clientID = 7;
  author.getMap("m").set("key", new Y.Text("ab"));
  author.getMap("m").delete("key");
  twin.getText("t").insert(0, "12345");
  const stream = await create(fresh(), json, `[${[author, twin].map((doc) => base64(kinds.yjs.encode(doc))).join()}]`);
  const { provider, errors } = openDocument(t, kinds.yjs, stream);
  await provider.flush();
  assert.deepEqual([provider.status.readError, errors.map(({ message }) => message.startsWith("skipped"))], [undefined, [true]]);
});

test("yjs: a snapshot is complete after the application has transferred the buffer of a binary value", async (t) => {
  const { yjs } = kinds;
  const author = yjs.create();
  author.getMap("m").set("file", { bytes: Uint8Array.of(1, 2, 3) });
  yjs.type(author, "abc");
  const stream = await withSnapshot(yjs, author, yjs.encode(author), mirrorType);
  const { doc, provider } = openDocument(t, yjs, stream, { snapshotEvery: 1 });
  await provider.loaded;
  const { bytes } = doc.getMap("m").get("file"); // a view of the download
  structuredClone(bytes, { transfer: [bytes.buffer] });
  yjs.type(doc, "!");
  await until(async () => (await sizes(stream)).updates === 0);
  assert.equal(await readAnew(t, yjs, stream), "abcxyz!");
});

test("yjs: a reader does not upload the deletion of a value that lost a conflict", async (t) => {
  const { yjs } = kinds;
  const updates = [yjs.create(), yjs.create()].map((doc) => (doc.getMap("m").set("key", doc.clientID), base64(yjs.encode(doc))));
  const { provider, traffic } = openDocument(t, yjs, await create(fresh(), json, `[${updates.join()}]`));
  await provider.flush();
  assert.equal(traffic.sent, 0);
});

test("loro: the document and its mirror take over a snapshot's state, instead of computing it", async (t) => {
  const { loro } = kinds;
  const [author, imports] = [loro.create(), []];
  loro.type(author, noise(4000));
  const snapshot = loro.encode(author);
  class Doc extends LoroDoc {
    import(bytes) {
      if (bytes.length === snapshot.length) imports.push({ detached: this.isDetached() });
      return super.import(bytes);
    }
  }
  const { doc, provider } = openDocument(t, loro, await withSnapshot(loro, author, snapshot), { doc: new Doc() });
  await provider.loaded;
  assert.deepEqual([imports, read(doc)], [[{ detached: false }, { detached: false }], read(author)]);
});

test("loro: a stranger's shallow snapshot does not make the history count as uploaded", async (t) => {
  const { loro } = kinds;
  const author = loro.create();
  for (const letter of "abc") loro.type(author, letter);
  const stream = await withSnapshot(loro, author, author.export({ mode: "shallow-snapshot", frontiers: author.oplogFrontiers() }));
  const { provider, traffic } = openDocument(t, loro, stream, { doc: author, snapshotEvery: Infinity });
  await provider.flush();
  assert.deepEqual([traffic.sent > 0, await readAnew(t, loro, stream)], [true, "abcxyz"]);
});

test("loro: a shallow snapshot, which waits in the mirror, does not count as a document that has shrunk", async (t) => {
  const { loro } = kinds;
  const author = loro.create();
  for (const text of [noise(30_000), "a"]) loro.type(author, text);
  const shallow = author.export({ mode: "shallow-snapshot", frontiers: author.oplogFrontiers() });
  const stream = await withSnapshot(loro, author, shallow);
  const { doc, provider } = openDocument(t, loro, stream);
  await provider.loaded;
  loro.type(doc, "!");
  await provider.destroy();
  assert.equal((await sizes(stream)).snapshot, shallow.length);
});

for (const [place, isMessage] of [["the stream's snapshot", false], ["a message", true]]) {
  test(`loro: a shallow snapshot in ${place} waits for its history in a document that has edits`, async (t) => {
    const { loro } = kinds;
    const [author, other, doc] = [loro.create(), loro.create(), loro.create()];
    for (const letter of "abc") loro.type(author, letter);
    loro.type(other, "?");
    loro.type(doc, "!");
    const history = author.export({ mode: "update" });
    for (const letter of "de") loro.type(author, letter);
    const shallow = author.export({ mode: "shallow-snapshot", frontiers: [{ peer: author.peerIdStr, counter: 3 }] });
    const stream = await create(fresh(), json, `[${[other.export({ mode: "update" }), ...(isMessage ? [shallow] : [])].map(base64).join()}]`);
    if (!isMessage) {
      await stream.publishSnapshot((await stream.head()).offset, shallow);
      await stream.append(base64(other.export({ mode: "update" })), { contentType: json });
    }
    const { provider, errors } = openDocument(t, loro, stream, { doc, snapshotEvery: Infinity });
    await provider.loaded;
    assert.equal(read(doc).length, 2);
    await stream.append(base64(history), { contentType: json });
    await until(() => read(doc).includes("abcde"));
    assert.deepEqual(errors, []);
  });
}

test("loro: a shallow snapshot that is followed by its history does not make a reader refuse concurrent edits", async (t) => {
  const { loro } = kinds;
  const [author, other] = [loro.create(), loro.create()];
  for (const letter of "abc") loro.type(author, letter);
  loro.type(other, "?");
  const stream = await withSnapshot(loro, author, author.export({ mode: "shallow-snapshot", frontiers: author.oplogFrontiers() }));
  for (const doc of [author, other]) await stream.append(base64(doc.export({ mode: "update" })), { contentType: json });
  const { doc, provider, errors } = openDocument(t, loro, stream);
  await provider.loaded;
  loro.apply(author, loro.encode(other));
  assert.deepEqual([read(doc), errors], [read(author), []]);
});
