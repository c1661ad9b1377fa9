import assert from "node:assert/strict";
import { test } from "node:test";
import { Stream } from "@ursula/sdk";
import { base64, kinds, memoryStorage, read, readAnew } from "./documents.js";
import { backoff, bucket, create, fresh, json, lossy, server, token, until } from "./setup.js";

for (const [name, kind] of Object.entries(kinds)) {
  // A client whose network can be switched off, and which loses every third response to an append.
  function open(t, stream, options = {}, doc = kind.create(), network = { up: true }) {
    const errors = [];
    const send = async (url, init) => {
      if (!network.up) throw new TypeError("offline");
      if (network.refuses) return new Response(null, { status: 401 });
      if (init.method === "POST") return fetch(String(url).replace(server, lossy), init);
      return fetch(url, { ...init, signal: AbortSignal.any([init.signal, network.cut?.signal].filter(Boolean)) });
    };
    const provider = kind.connect(doc, new Stream(stream.url, { token, backoff, fetch: send }), { onError: (error) => errors.push(error), snapshotEvery: Infinity, ...options });
    t.after(() => provider.destroy());
    return { doc, provider, errors, network };
  }

  test(`${name}: offline edits survive a restart, and two pages upload each once`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    const first = open(t, stream, { storage });
    for (const letter of "abcdef") {
      kind.type(first.doc, letter);
      await first.provider.flush();
    }
    first.network.up = false;
    for (const letter of "ghi") kind.type(first.doc, letter);
    await first.provider.destroy();

    const network = { up: false };
    const pages = [0, 1].map(() => open(t, stream, { storage }, undefined, network));
    await until(() => pages.every((page) => read(page.doc) === "abcdefghi"));
    network.up = true;
    await Promise.all(pages.map((page) => page.provider.flush()));
    assert.equal((await stream.bootstrap()).messages.length, 9);
    await pages[0].provider.destroy();
    assert.deepEqual([(await storage.load()).pending, first.errors, ...pages.map((page) => page.errors)], [[], [], [], []]);

    await pages[1].provider.destroy();
    await stream.handle().delete();
    await assert.rejects(open(t, stream, { storage }).provider.loaded, { status: 404 });
  });

  test(`${name}: earlier content is uploaded once, and snapshots replace the history`, async (t) => {
    const [stream, doc] = [bucket.stream(fresh()), kind.create()];
    kind.type(doc, "old!");
    doc.getText("t").delete(3, 1);
    const before = open(t, stream, {}, doc).provider;
    kind.type(doc, ".");
    await before.flush();
    await before.destroy();
    const writer = open(t, stream, { snapshotEvery: 5, trim: true }, doc);
    await writer.provider.flush();
    assert.equal((await stream.bootstrap()).messages.length, 2);
    for (let n = 0; n < 12; n++) kind.type(doc, ".");
    await until(async () => (await stream.bootstrap()).snapshot);
    const late = open(t, stream);
    await until(() => read(late.doc) === `old${".".repeat(13)}`);
    assert.deepEqual([writer.errors, late.errors], [[], []]);
  });

  test(`${name}: a snapshot skips a stray message, and keeps an update that waits for another`, async (t) => {
    const [author, updates] = [kind.create(), []];
    kind.record(author, (update) => updates.push(update));
    for (const letter of "xy") kind.type(author, letter);
    await until(() => updates.length === 2);
    const stream = await create(fresh(), json, `[${base64(updates[1])},{"no":"update"},"bm9uZQ=="]`);
    const writer = open(t, stream, { snapshotEvery: 1, trim: true });
    kind.type(writer.doc, "a");
    await until(async () => (await fetch(`${stream.url}?offset=-1`, { headers: { Authorization: `Bearer ${token}` } })).status === 410);
    await writer.provider.destroy();
    await stream.append(base64(updates[0]), { contentType: json });
    assert.deepEqual([[...(await readAnew(t, kind, stream))].sort().join(""), writer.errors.filter((error) => !/wait for others/.test(error)).length], ["axy", 1]);
  });

  test(`${name}: an expired credential is reported only if the renewed one has expired too, and the edit arrives once`, async (t) => {
    const [stream, doc, errors] = [bucket.stream(fresh()), kind.create(), []];
    let expiries = 0;
    const send = async (url, init) => (init.method === "POST" && expiries-- > 0 ? new Response(null, { status: 401 }) : fetch(url, init));
    const options = { onError: (error) => errors.push(error.status), snapshotEvery: Infinity };
    const provider = kind.connect(doc, new Stream(stream.url, { renew: () => token, backoff, fetch: send }), options);
    t.after(() => provider.destroy());
    await provider.loaded;
    for (const [count, reported] of [[1, []], [2, [401]]]) {
      expiries = count;
      kind.type(doc, "a");
      await provider.flush();
      await until(() => !provider.status.error); // the live read can confirm an edit before its response does
      assert.deepEqual([errors, (await stream.bootstrap()).messages.length], [reported, count]);
    }
  });

  test(`${name}: reading resumes after a refused credential, and stops at a deletion`, async (t) => {
    const [stream, network] = [bucket.stream(fresh()), { up: true, cut: new AbortController() }];
    await assert.rejects(open(t, stream, { create: false }).provider.loaded, { status: 404 });
    const [reader, writer] = [open(t, stream, {}, undefined, network), open(t, stream, { snapshotEvery: 200 })];
    await reader.provider.loaded;
    const { cut } = network;
    Object.assign(network, { refuses: true, cut: undefined });
    cut.abort();
    await until(() => reader.provider.status.error?.status === 401);
    writer.doc.getText("t").insert(0, "a"); // not committed
    await writer.provider.flush();
    network.refuses = false;
    await until(() => read(reader.doc) === "a");
    assert.equal(reader.provider.status.error, undefined);
    await until(async () => (await stream.head()).snapshotOffset); // the first one, which stops a bucket's retention

    await stream.handle().delete();
    await until(() => reader.provider.status.error);
    kind.type(reader.doc, "b");
    await assert.rejects(reader.provider.flush(), { status: 404 });
  });

  test(`${name}: a stream that has lost updates gets them again`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    const first = open(t, stream, { storage });
    kind.type(first.doc, "a");
    await first.provider.flush();
    first.network.up = false;
    kind.type(first.doc, "b");
    await first.provider.destroy();
    const { identity } = await stream.head();
    await stream.handle().delete();
    await stream.create({ contentType: json, identity });
    await open(t, stream, { storage }).provider.flush();
    const reader = open(t, stream);
    await reader.provider.loaded;
    assert.equal(read(reader.doc), "ab");
  });
}
