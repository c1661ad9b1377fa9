import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { Bucket, Stream } from "@ursula/sdk";
import { backoff, bucket, create, fresh, json, server, token } from "./setup.js";

const chat = (from = bucket) => create(`${fresh()} é`, json, "[0,1,2]", from);
const target = (from = bucket) => from.stream(fresh());
const messages = async (stream) => (await stream.last(100)).messages;
const remove = (stream) => stream.handle().delete();

async function all(listing) {
  const found = [];
  for await (const entry of listing) found.push(entry);
  return found;
}

// Returns a bucket whose first PUT is sent by `put`, which gets a function that really sends it.
function intercepting(put) {
  let first = true;
  const through = (url, init) => {
    if (init?.method !== "PUT" || !first) return fetch(url, init);
    first = false;
    return put(() => fetch(url, init));
  };
  return new Bucket(server, { token, backoff, fetch: through });
}

for (const messageOffsets of [false, true]) {
  test(`a fork at a number inherits the messages before it, ${messageOffsets ? "with" : "without"} message offsets`, async () => {
    const own = new Bucket(server, { token, backoff, bucket: fresh() });
    await own.create({ messageOffsets });
    const source = await chat(own);
    for (const record of [0, 1, 2, 3]) {
      const fork = await source.fork(target(own), { record });
      await fork.append("9", { contentType: json, recordMatch: record });
      await source.fork(fork, { record });
      const expected = [...[0, 1, 2].slice(0, record), 9];
      assert.deepEqual(await messages(fork), expected);
      for (const again of [Math.max(record - 1, 0), record, record + 1]) {
        assert.deepEqual(await messages(await fork.fork(target(), { record: again })), expected.slice(0, again));
      }
    }
  });
}

test("a fork begins at the tail or at an offset, with attributes and a TTL of its own", async () => {
  const source = await create(fresh(), "text/plain", "a");
  const { offset } = await source.head();
  await source.append("b", { contentType: "text/plain" });
  const fork = await source.fork(target(), { offset, attrs: { title: "é" }, ttlSeconds: 3600 });
  assert.deepEqual([(await fork.head()).offset, await fork.attrs(), (await fork.handle().head()).contentType], [offset, { title: "é" }, "text/plain"]);
  assert.equal((await (await source.fork(target())).head()).offset, (await source.head()).offset);
});

test("a fork at the tail succeeds after a lost response, although the source has grown", async () => {
  const source = await chat();
  const lossy = intercepting(async (send) => {
    await send();
    await source.append("3", { contentType: json });
    throw new TypeError("fetch failed");
  });
  assert.deepEqual(await messages(await source.fork(target(lossy))), [0, 1, 2]);
  assert.deepEqual(await messages(source), [0, 1, 2, 3]);
});

test("a fork can be repeated after its source was trimmed or deleted", async () => {
  const source = await chat();
  const fork = await source.fork(target(), { record: 1 });
  const { offset } = await source.head();
  await source.publishSnapshot(offset, "state");
  await source.trim(offset);
  await source.fork(fork, { record: 1 });
  for (const record of [0, 1, 2]) await assert.rejects(source.fork(target(), { record }), { status: 410, code: "record-gone" });
  assert.equal((await (await source.fork(target(), { record: 3 })).head()).nextRecord, 3);
  await remove(source);
  await source.fork(fork, { record: 1 });
  await assert.rejects(source.fork(fork, { record: 0 }), { status: 409 });
  await assert.rejects(source.fork(target(), { record: 1 }), { status: 410 });
});

test("a source that is replaced after the lookup is not forked", async () => {
  for (const [record, contentType, status] of [[2, json, 400], [0, "text/plain", 409]]) {
    const name = fresh();
    const source = await create(name, json, "[0,1,2]");
    const fork = target(intercepting(async (send) => {
      await remove(source);
      await create(name, contentType, "[7,8,9]");
      return send();
    }));
    await assert.rejects(source.fork(fork, { record }), { status });
    await assert.rejects(fork.head(), { status: 404 });
  }
});

test("a wrong fork point creates nothing", async () => {
  const [source, text, fork] = [await chat(), await create(fresh(), "text/plain", "a"), target()];
  for (const record of [4, 5]) await assert.rejects(source.fork(fork, { record }), { status: 400, code: "record-beyond-tail" });
  for (const record of [0, 1]) await assert.rejects(text.fork(fork, { record }), { status: 400, code: "records-not-numbered" });
  for (const options of [{ record: -1 }, { record: 1.5 }, { record: "1" }, { record: 1, offset: "x" }]) await assert.rejects(source.fork(fork, options), TypeError);
  await assert.rejects(source.fork(fork, { offset: "" }), { status: 400 });
  await assert.rejects(source.fork("name"), /is a Stream/);
  await assert.rejects(source.fork(new Stream("http://127.0.0.1:1/v1/stream/a", { fetch: assert.fail })), /server of its source/);
  await assert.rejects(fork.head(), { status: 404 });
});

test("the path of a proxy is not part of the source's", async () => {
  const proxied = new Bucket(`${server}/api`, { token, backoff, fetch: (url, init) => fetch(String(url).replace("/api/", "/"), init) });
  const name = fresh();
  await create(name, json, "[0,1]");
  assert.deepEqual(await messages(await proxied.stream(name).fork(target(proxied), { record: 1 })), [0]);
});

test("the head of a fork has what an audit needs", async () => {
  const source = await chat();
  const fork = await source.fork(target(), { record: 2 });
  const { offset } = await fork.head();
  await fork.append("9", { contentType: json });
  const { forkedFrom, forkOffset, digest, digestStart, firstRecord, nextRecord } = await fork.head();
  assert.deepEqual({ forkedFrom, forkOffset, digest, digestStart, firstRecord, nextRecord }, {
    forkedFrom: new URL(source.url).pathname, forkOffset: offset, digest: `sha-256=:${createHash("sha256").update("9\n").digest("base64")}:`,
    digestStart: offset, firstRecord: 0, nextRecord: 3,
  });
  assert.equal((await source.head()).forkedFrom, undefined);
});

test("a deleted source is listed with its bytes and forks", async () => {
  const prefix = fresh();
  const source = await create(`${prefix}/source`, json, "[0,1,2]");
  await source.fork(bucket.stream(`${prefix}/fork`), { record: 1 });
  assert.deepEqual(await all(bucket.listDeleted(prefix)), []);
  await remove(source);
  assert.deepEqual(await all(bucket.listDeleted(prefix)), [{ name: `${prefix}/source`, contentType: json, size: 9, forkCount: 1, forks: [`${prefix}/fork`] }]);
  assert.deepEqual((await all(bucket.list(prefix))).map(({ name }) => name), [`${prefix}/fork`]);
});
