// Buckets whose reads differ from what was appended: those with the settings message_offsets and compact_state.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Bucket } from "@ursula/sdk";
import { kinds, openDocument, read, readAnew } from "./documents.js";
import { backoff, collect, fresh, json, server, token, until } from "./setup.js";

async function newStream(settings) {
  const bucket = new Bucket(server, { bucket: fresh(), token, backoff });
  await bucket.create({ messageOffsets: true, compactState: true, ...settings });
  const stream = bucket.stream("rows");
  await stream.create({ contentType: json });
  const write = async (...rows) => {
    const messages = rows.map(([key, n]) => ({ type: "row", key, value: { n }, headers: { operation: "upsert" } }));
    return (await stream.append(JSON.stringify(messages), { contentType: json })).offset;
  };
  return { bucket, stream, write };
}

const messagesOf = (batches) => batches.flatMap(({ messages = [] }) => messages);
const rowsOf = (batches) => Object.fromEntries(messagesOf(batches).map(({ key, value }) => [key, value.n]));

test("every reader gets each message once, with the end of its append", async (t) => {
  const { bucket, stream, write } = await newStream();
  const first = await write(["a", 0], ["b", 1], ["c", 2]);
  const readers = [collect(t, (cancel) => stream.open(cancel)), collect(t, (cancel) => bucket.follow({ rows: "-1" }, cancel))];
  await until(() => readers.every((batches) => batches.at(-1)?.offset === first));
  const second = await write(["a", 3], ["d", 4]);
  await until(() => readers.every((batches) => batches.at(-1).offset === second));
  for (const batches of [...readers, [await stream.last(5)]]) {
    assert.deepEqual(messagesOf(batches).map(({ value, headers }) => [value.n, headers.offset]), [[0, first], [1, first], [2, first], [3, second], [4, second]]);
  }
});

test("after retention has trimmed up to the fold, open and follow still give every row", async (t) => {
  const { bucket, stream, write } = await newStream({ keepBytes: 1 });
  const start = (await stream.head()).offset;
  const old = await write(["old", 0]);
  for (let n = 0; n < 3; n++) await write(...Array.from({ length: 1000 }, () => ["busy", n]));
  await until(async () => (await stream.head()).retainedOffset > old);
  assert.equal((await stream.bootstrap()).truncated, true);
  const [opened, listed] = [collect(t, (cancel) => stream.open(cancel)), collect(t, (cancel) => bucket.follow({ rows: "-1" }, cancel))];
  await until(() => opened.length > 0 && listed.length > 0);
  const last = await write(["new", 9]);
  await until(() => opened.at(-1).offset === last && listed.at(-1).offset === last);
  for (const batches of [opened, listed]) assert.deepEqual(rowsOf(batches), { old: 0, busy: 2, new: 9 });
  assert.deepEqual([opened[0].reset, opened[0].truncated], [true, false]);
  assert.ok((await stream.head()).compactedOffset > start);
  await assert.rejects(stream.fork(bucket.stream("fork"), { record: 0 }), { status: 410, code: "record-gone" });
  const fork = await stream.fork(bucket.stream("fork"), { record: (await stream.head()).nextRecord });
  const inherited = collect(t, (cancel) => fork.open(cancel));
  await until(() => inherited.at(-1)?.upToDate);
  assert.deepEqual(rowsOf(inherited), { old: 0, busy: 2, new: 9 });
  for (const compacted of [false, true]) assert.deepEqual((await openFirst(bucket, { compacted }, true)).reads, ["?offset=-1"]);
});

// Returns the first event of `open`, and the last path segment or the query of each GET before it. With `unneeded`, a
// bootstrap gets no answer, and must have been cancelled by the next GET.
async function openFirst({ name }, options, unneeded = false) {
  const [reads, held] = [[], []];
  const spy = (url, init) => {
    if (unneeded && String(url).includes("bootstrap")) return new Promise(() => held.push(init.signal));
    if (init.method !== "HEAD") reads.push(held.every(({ aborted }) => aborted) ? new URL(url).search || String(url).split("/").at(-1) : "too early");
    return fetch(url, init);
  };
  for await (const event of new Bucket(server, { bucket: name, token, fetch: spy }).stream("rows").open(options)) return { ...event, reads };
}

test("open with compacted starts from the fold, and plain open from the history", async (t) => {
  const { bucket, stream, write } = await newStream();
  await assert.rejects(bucket.stream("missing").open({ compacted: true }).next(), { code: "stream-not-found" });
  await write(["old", 0]);
  assert.deepEqual(rowsOf([await openFirst(bucket, { compacted: true })]), { old: 0 });
  await write(...Array.from({ length: 1000 }, (_, n) => ["busy", n]));
  await until(async () => (await stream.head()).compactedOffset);
  const [folded, plain] = [await openFirst(bucket, { compacted: true }), await openFirst(bucket)];
  assert.deepEqual([folded.reset, folded.truncated, folded.messages.length, folded.reads], [true, false, 2, ["?offset=-1"]]);
  assert.deepEqual([plain.messages.length, plain.reads, plain.offset], [1001, ["?bootstrap_format=gzip&bootstrap_messages=lines"], folded.offset]);
  const opened = collect(t, (cancel) => stream.open({ ...cancel, compacted: true }));
  await until(() => opened.length > 0);
  const last = await write(["new", 1]);
  await until(() => opened.at(-1).offset === last);
  assert.deepEqual(rowsOf(opened), { old: 0, busy: 999, new: 1 });
});

for (const [crdt, kind] of Object.entries(kinds)) {
  test(`${crdt}: a document syncs, with several updates in an append, snapshots and trims`, async (t) => {
    const { stream } = await newStream();
    const [writer, reader] = [openDocument(t, kind, stream, { snapshotEvery: 5, trim: true }), openDocument(t, kind, stream)];
    for (let round = 0; round < 3; round++) {
      for (const letter of "abcdef") kind.type(writer.doc, letter);
      await writer.provider.flush();
    }
    await until(async () => read(reader.doc) === "abcdef".repeat(3) && (await stream.head()).snapshotOffset);
    assert.deepEqual([await readAnew(t, kind, stream), writer.errors, reader.errors], [read(reader.doc), [], []]);
  });
}
