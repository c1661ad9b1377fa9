// Initial content is set exactly once.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Stream } from "@ursula/sdk";
import { LoroDoc } from "loro-crdt";
import * as Y from "yjs";
import { kinds, memoryStorage, openDocument, read, readAnew } from "./documents.js";
import { backoff, bucket, create, fresh, json, token, until } from "./setup.js";

const offline = () => Promise.reject(new TypeError("fetch failed"));
const never = () => assert.fail("the document has had content");

// Returns an `intercept` that holds appends until so many have arrived.
function together(count) {
  let release;
  const all = new Promise((resolve) => (release = resolve));
  return async (_, { method }) => {
    if (method !== "POST") return;
    if (--count <= 0) release();
    await all;
  };
}

for (const [name, kind] of Object.entries(kinds)) {
  const fill = (text) => (draft) => kind.type(draft, text);

  for (const contentType of name === "yjs" ? [json, "application/octet-stream"] : [json]) {
    test(`${name}, ${contentType}: of editors that append at once, one sets the content`, async (t) => {
      const [stream, intercept] = [await create(fresh(), contentType), together(3)];
      const editors = ["a", "b", "c"].map((text) => ({ text, ...openDocument(t, kind, stream, { intercept }) }));
      const won = await Promise.all(editors.map(({ provider, text }) => provider.initialize(fill(text))));
      const { text } = editors[won.indexOf(true)];
      assert.deepEqual([won.filter(Boolean).length, ...editors.map(({ doc }) => read(doc)), await readAnew(t, kind, stream)], [1, text, text, text, text]);
      assert.deepEqual(editors.flatMap(({ errors }) => errors), []);
      await until(async () => (await stream.head()).snapshotOffset); // retention stops only there
    });
  }

  test(`${name}: a lost request and a lost response`, async (t) => {
    const stream = bucket.stream(fresh());
    let [posts, fills] = [0, 0];
    const intercept = async (url, init) => {
      if (init.method !== "POST") return;
      if (++posts > 1) await fetch(url, init);
      await offline();
    };
    const { doc, provider } = openDocument(t, kind, stream, { intercept });
    assert.equal(await provider.initialize((draft) => (fills++, kind.type(draft, "a"))), true);
    assert.deepEqual([read(doc), fills, await readAnew(t, kind, stream)], ["a", 1, "a"]);
  });

  test(`${name}: a request that arrives after a reload changes nothing`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    let late;
    const intercept = (url, init) => (init.method === "POST" ? ((late = () => fetch(url, { ...init, signal: undefined })), offline()) : undefined);
    const before = openDocument(t, kind, stream, { storage, intercept });
    const ended = assert.rejects(before.provider.initialize(fill("a")), { name: "AbortError" });
    await until(() => late);
    await Promise.all([before.provider.destroy(), ended]);
    assert.equal(await openDocument(t, kind, stream, { storage }).provider.initialize(fill("b")), true);
    assert.deepEqual([(await late()).status, await readAnew(t, kind, stream)], [412, "b"]);
  });

  test(`${name}: offline, an empty document waits, and a local copy with content does not`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    let online = false;
    const { doc, provider } = openDocument(t, kind, stream, { intercept: () => (online ? undefined : offline()) });
    const waiting = provider.initialize(never);
    await assert.rejects(provider.initialize(never, { signal: AbortSignal.timeout(1) }), { name: "TimeoutError" });
    const other = openDocument(t, kind, stream, { storage });
    await other.provider.initialize(fill("a"));
    await other.provider.flush();
    await other.provider.destroy();
    online = true;
    assert.deepEqual([await waiting, read(doc)], [false, "a"]);
    assert.equal(await openDocument(t, kind, stream, { storage, intercept: offline }).provider.initialize(never), false);
  });

  test(`${name}: a document that was emptied stays empty, also behind a snapshot`, async (t) => {
    const stream = bucket.stream(fresh());
    const { doc, provider } = openDocument(t, kind, stream, { snapshotEvery: Infinity });
    await provider.initialize(fill("a"));
    doc.getText("t").delete(0, 1);
    await provider.flush();
    assert.equal(await openDocument(t, kind, stream).provider.initialize(never), false);
    const { offset } = await stream.head();
    await stream.publishSnapshot(offset, kind.encode(doc));
    await stream.trim(offset);
    assert.equal(await openDocument(t, kind, stream).provider.initialize(never), false);
  });

  test(`${name}: a refusal, an exception and an empty draft change nothing`, async (t) => {
    const stream = await create(fresh(), json);
    const { doc, provider } = openDocument(t, kind, stream, { intercept: (_, { method }) => method === "POST" && new Response(null, { status: 403 }) });
    await assert.rejects(provider.initialize(fill("a")), { status: 403 });
    await assert.rejects(provider.initialize(() => Promise.reject(new RangeError())), RangeError);
    await assert.rejects(provider.initialize("a"), TypeError);
    assert.deepEqual([await provider.initialize(() => {}), read(doc), provider.status.pending], [false, "", 0]);
    await assert.rejects(openDocument(t, kind, bucket.stream(fresh()), { create: false }).provider.initialize(never), { status: 404 });
  });
}

test("yjs: the mark of history is no content", async (t) => {
  const stream = bucket.stream(fresh());
  const editors = [0, 1].map(() => openDocument(t, kinds.yjs, stream, { keepHistory: true }));
  await Promise.all(editors.map(({ provider }) => provider.initialize((draft) => kinds.yjs.type(draft, "a"))));
  assert.equal(await readAnew(t, kinds.yjs, stream), "a");
});

for (const [name, kind] of Object.entries(kinds)) {
  test(`${name}: of editors that import the same template, one is told that it was first`, async (t) => {
    const [stream, intercept, template] = [await create(fresh(), json), together(2), kind.create()];
    kind.type(template, "a");
    const editors = [0, 1].map(() => openDocument(t, kind, stream, { intercept }));
    const won = await Promise.all(editors.map(({ provider }) => provider.initialize((draft) => kind.apply(draft, kind.encode(template)))));
    assert.deepEqual([won.sort(), await readAnew(t, kind, stream)], [[false, true], "a"]);
  });
}

// A proxy that compresses responses weakens their ETag, or changes it.
const withEtag = (change) => async (url, init) => {
  const response = await fetch(url, init);
  if (init.method !== "HEAD" || !response.ok) return response;
  const changed = new Response(null, response);
  changed.headers.set("ETag", change(response.headers.get("ETag")));
  return changed;
};
const errorPage = async (url, init) => (init.method === "POST" ? new Response("<html>", { status: 404 }) : fetch(url, init));

for (const [cause, proxy, expected] of [["a weak ETag", withEtag((tag) => `W/${tag}`), true], ["a changed ETag", withEtag(() => '"other"'), 412], ["an error page", errorPage, 404]]) {
  test(`behind a proxy with ${cause}, it succeeds or tells why it waits`, async (t) => {
    const [stop, { url }] = [new AbortController(), await create(fresh(), json)];
    let posts = 0;
    const send = (to, init) => (init.method === "POST" && ++posts > 5 && stop.abort("silent"), proxy(to, init));
    const onFailedAttempt = (error) => stop.abort(error.status);
    const provider = kinds.yjs.connect(kinds.yjs.create(), new Stream(url, { token, backoff: { ...backoff, onFailedAttempt }, fetch: send }));
    t.after(() => provider.destroy());
    assert.equal(await provider.initialize((draft) => kinds.yjs.type(draft, "a"), stop).catch((reason) => reason), expected);
  });
}

test("an append that a browser or proxy repeats still counts as the first", async (t) => {
  const intercept = async (url, init) => void (init.method === "POST" && (await fetch(url, init)));
  const { doc, provider } = openDocument(t, kinds.yjs, bucket.stream(fresh()), { intercept });
  assert.deepEqual([await provider.initialize((draft) => kinds.yjs.type(draft, "a")), read(doc)], [true, "a"]);
});

test("with the local copy of another stream, it rejects as loaded does", async (t) => {
  const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
  const source = openDocument(t, kinds.yjs, stream, { storage });
  await source.provider.initialize((draft) => kinds.yjs.type(draft, "a"));
  await source.provider.destroy();
  const { provider } = openDocument(t, kinds.yjs, await stream.fork(bucket.stream(fresh())), { storage });
  await assert.rejects(provider.loaded, { code: "stream-replaced" });
  await assert.rejects(provider.initialize(never), { code: "stream-replaced" });
});

for (const [name, kind] of Object.entries(kinds)) {
  test(`${name}: a 404 that arrives after another tab has created the stream does not make the document gone`, async (t) => {
    const [stream, storage, gone] = [bucket.stream(fresh()), memoryStorage(), []];
    let other;
    const intercept = async (url, init) => {
      if (other) return undefined;
      const response = await fetch(url, init);
      assert.equal(response.status, 404);
      other = openDocument(t, kind, stream, { storage });
      await other.provider.initialize((draft) => kind.type(draft, "first"));
      await other.provider.destroy();
      return response;
    };
    const { doc, provider, errors } = openDocument(t, kind, stream, { storage, intercept, onStatus: (status) => status.gone && gone.push(status.gone) });
    await provider.loaded;
    assert.deepEqual([await provider.initialize((draft) => kind.type(draft, "second")), read(doc), gone, errors], [false, "first", [], []]);
    await provider.destroy();
    const offline = openDocument(t, kind, stream, { storage, intercept: () => Promise.reject(new TypeError("fetch failed")) });
    await until(() => offline.provider.status.localLoaded);
    assert.equal(read(offline.doc), "first");
  });
}

// Each imports a template that has deleted content, with or without the beginning of its history.
const templates = {
  yjs(draft, whole) {
    const source = new Y.Doc();
    source.getMap("m").set("k", 1);
    const since = Y.encodeStateVector(source);
    source.getMap("m").set("k", 2);
    Y.applyUpdate(draft, Y.encodeStateAsUpdate(source, whole ? undefined : since));
  },
  loro(draft, whole) {
    const source = new LoroDoc();
    for (const value of [1, 2]) {
      source.getMap("m").set("k", value);
      source.commit();
    }
    draft.import(source.export(whole ? { mode: "snapshot" } : { mode: "shallow-snapshot", frontiers: source.frontiers() }));
  },
};

for (const [name, template] of Object.entries(templates)) {
  test(`${name}: a draft that lacks part of its history is refused, and the document can still be filled`, async (t) => {
    const { doc, provider } = openDocument(t, kinds[name], bucket.stream(fresh()));
    await assert.rejects(provider.initialize((draft) => template(draft, false)), /history that the draft lacks/);
    assert.deepEqual([await provider.initialize((draft) => template(draft, true)), doc.getMap("m").get("k")], [true, 2]);
  });
}
