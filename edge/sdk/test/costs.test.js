// What an edit or a remote update costs must not depend on how much is unsent, or how long the history is.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Session } from "node:inspector";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { base64, kinds, memoryStorage, openDocument, read } from "./documents.js";
import { randomBytes } from "./random.js";
import { bucket, fresh, json, until } from "./setup.js";

// V8 counts the blocks of functions that it compiles from now on.
const inspector = new Session();
inspector.connect();
inspector.post("Profiler.enable");
inspector.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });

// Returns how many blocks of the provider's code have run since the last call.
function steps() {
  let scripts;
  inspector.post("Profiler.takePreciseCoverage", (_, { result }) => (scripts = result));
  return scripts.filter(({ url }) => url.includes("/dist/provider/")).flatMap(({ functions }) => functions).flatMap(({ ranges }) => ranges).reduce((sum, { count }) => sum + count, 0);
}

// Returns the steps of a keystroke and of the microtasks that follow it. No timer can fire meanwhile.
async function keystrokeCost(kind, doc) {
  await turn();
  steps();
  kind.type(doc, "x");
  for (let n = 0; n < 100; n++) await null;
  return steps();
}

// Returns the steps of the cheapest of three runs, because a sync and a timeout may each add their own to one.
async function leastCost(action) {
  const costs = [];
  for (steps(); costs.length < 3; costs.push(steps())) await action();
  return Math.min(...costs);
}

const many = 1000;
const offline = () => Promise.reject(new TypeError("offline"));

// Returns a storage that records the updates that it is given. Once it is `behind` it saves no state, as if the page were closed before each.
function recordingStorage() {
  const inner = memoryStorage();
  const self = {
    added: [],
    load: inner.load,
    add: (pending) => (self.added.push(pending), self.full ? Promise.reject(new Error("full")) : inner.add(pending)),
    save: (...args) => (self.behind ? Promise.reject(new Error("busy")) : inner.save(...args)),
  };
  return self;
}

for (const [name, kind] of Object.entries(kinds)) {
  const open = (t, stream, options) => openDocument(t, kind, stream, { snapshotEvery: Infinity, ...options });

  // Returns another client, which types into the same text. `send` returns when the provider of `doc` has read the updates.
  function remote(stream, doc) {
    const [author, made] = [kind.create(), []];
    kind.record(author, (update) => made.push(update));
    const make = (count) => Array.from({ length: count }, () => (kind.type(author, "r"), made.pop()));
    async function send(updates) {
      const [marker, key] = [kind.create(), fresh()];
      marker.getMap("m").set(key, true);
      await stream.append(`[${[...updates, kind.encode(marker)].map(base64)}]`, { contentType: json });
      await until(() => doc.getMap("m").get(key));
    }
    return { make, send };
  }

  async function reopen(t, stream, { load }) {
    const { doc, provider } = open(t, stream, { storage: { load, add: async () => {}, save: async () => {} }, intercept: offline });
    await until(() => provider.status.localLoaded);
    return read(doc);
  }

  test(`${name}: a keystroke and a remote update cost no more with many unsent edits`, async (t) => {
    let [release, holding] = [undefined, false];
    const [stream, held] = [bucket.stream(fresh()), new Promise((resolve) => (release = resolve))];
    const inner = memoryStorage();
    const storage = { ...inner, load: async () => (holding && (await held), inner.load()) }; // so that only one sync starts
    const { doc, provider } = open(t, stream, { storage, intercept: (_, init) => (init.method === "POST" ? held : undefined) });
    await provider.loaded;
    holding = true;
    const { make, send } = remote(stream, doc);
    const costs = async () => [await keystrokeCost(kind, doc), await leastCost(() => send(make(1)))];
    const few = await costs();
    for (let n = 0; n < many; n++) kind.type(doc, "x");
    await until(() => provider.status.unsaved === 0);
    const late = await costs();
    release();
    assert.ok(late.every((count, at) => count > 0 && count < few[at] + many), `${late} steps, and before ${few}`);
    await until(() => provider.status.synced);
  });

  test(`${name}: a keystroke costs no more after many authors`, async (t) => {
    const costs = [];
    for (const authors of [1, 200]) {
      const doc = kind.create();
      for (let n = 0; n < authors; n++) {
        const other = kind.create();
        other.getMap("m").set(`${n}`, n);
        kind.apply(doc, kind.encode(other));
      }
      const { provider } = open(t, bucket.stream(fresh()), { doc, storage: memoryStorage(), intercept: offline });
      await until(() => provider.status.localLoaded);
      costs.push(await keystrokeCost(kind, doc));
    }
    assert.ok(costs[1] < costs[0] + 200, `${costs} steps`);
  });

  test(`${name}: an edit after remote ones takes two writes, which have only what the storage lacks`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), recordingStorage()];
    const first = open(t, stream, { storage });
    kind.type(first.doc, randomBytes(25_000).toString("hex"));
    await first.provider.flush();
    await first.provider.destroy();
    storage.behind = true;
    const { doc, provider } = open(t, stream, { storage });
    await provider.loaded;
    const { make, send } = remote(stream, doc);
    for (const count of [190, 300]) {
      await send(make(count));
      storage.added = [];
      kind.type(doc, "a");
      assert.deepEqual(storage.added.map(({ update }) => update.length < 5000), [true, true]);
      assert.equal(await reopen(t, stream, storage), read(doc));
    }
  });

  test(`${name}: an edit is stored with remote updates that waited for others at the previous edit`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), recordingStorage()];
    const { doc, provider } = open(t, stream, { storage });
    await provider.loaded;
    storage.behind = true;
    const { make, send } = remote(stream, doc);
    const [a, b, c] = make(3);
    for (const updates of [[a, c], [b]]) {
      await send(updates);
      kind.type(doc, "a");
    }
    assert.deepEqual([await reopen(t, stream, storage), read(doc).length], [read(doc), 5]);
  });

  test(`${name}: a full storage gets remote updates again at the next sync, and not at each keystroke`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), recordingStorage()];
    const { doc, provider } = open(t, stream, { storage, intercept: (_, init) => (init.method === "POST" ? new Response(null, { status: 503 }) : undefined) });
    await provider.loaded;
    storage.behind = true;
    const { make, send } = remote(stream, doc);
    await send(make(3));
    storage.full = true;
    kind.type(doc, "a");
    await turn();
    storage.added = [];
    kind.type(doc, "b");
    assert.equal(storage.added.length, 1);
    storage.full = false;
    await provider.destroy();
    assert.equal(await reopen(t, stream, storage), read(doc));
  });

  test(`${name}: the edits of tabs that took turns offline are uploaded in the order in which they were made`, async (t) => {
    const [stream, storage] = [bucket.stream(fresh()), memoryStorage()];
    const tabs = [0, 1].map(() => open(t, stream, { storage, intercept: offline }));
    for (const [at, letter] of [..."abc"].entries()) {
      const time = Date.now();
      await until(() => Date.now() > time && read(tabs[at % 2].doc).length === at); // producers sort by milliseconds
      kind.type(tabs[at % 2].doc, letter);
    }
    for (const { provider } of tabs) await provider.destroy();
    await open(t, stream, { storage }).provider.flush();
    const reader = kind.create();
    assert.deepEqual((await stream.bootstrap()).messages.map((text) => (kind.apply(reader, Buffer.from(text, "base64")), read(reader))), ["a", "ab", "abc"]);
  });
}

test("a tab that gets the focus does not wait for its next sync to read another's edits", async (t) => {
  const [stream, storage, window] = [bucket.stream(fresh()), memoryStorage(), new EventTarget()];
  const other = openDocument(t, kinds.yjs, stream, { storage, intercept: offline });
  let loads = 0;
  globalThis.addEventListener = window.addEventListener.bind(window);
  const channels = t.mock.method(globalThis, "BroadcastChannel");
  const { doc, provider } = openDocument(t, kinds.yjs, stream, { storage: { ...storage, load: () => (loads++, storage.load()) }, intercept: offline });
  delete globalThis.addEventListener;
  await until(() => provider.status.connection === "offline" && other.provider.status.localLoaded);

  // No timer can fire meanwhile.
  async function focus() {
    loads = 0;
    window.dispatchEvent(new Event("focus"));
    for (let n = 0; n < 100; n++) await null;
    return [loads, read(doc)];
  }
  assert.deepEqual(await focus(), [0, ""]);
  kinds.yjs.type(other.doc, "a");
  await once(channels.mock.calls[0].result, "message");
  assert.deepEqual(await focus(), [1, "a"]);
});
