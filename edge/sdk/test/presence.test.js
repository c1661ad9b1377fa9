// Yjs awareness and Loro's ephemeral store.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { Bucket, signUrl } from "@ursula/sdk";
import { EphemeralStore } from "loro-crdt";
import { kinds, openOfficial, read, readAnew, tool } from "./documents.js";
import { crdts } from "./model-crdts.js";
import { Page } from "./model-page.js";
import { backoff, bucket, fresh, secret, server, token, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const { Awareness } = tool("y-protocols/awareness");

// Reports whether Loro ignores an update that was sent before the previous one arrived, as 1.8 does.
async function loroDropsLateUpdates() {
  const [sender, receiver, updates] = [new EphemeralStore(), new EphemeralStore(), []];
  for (const value of [1, 2]) {
    sender.set("key", value);
    updates.push(sender.encode("key"));
    await pause(5);
  }
  for (const update of updates) receiver.apply(update);
  const value = receiver.get("key");
  for (const store of [sender, receiver]) store.destroy();
  return value === 1;
}

// The libraries neither renew nor time out anything, so whatever a test sees is the provider's doing. Loro 1.8 is the exception:
// only a renewal or the timeout corrects an update that it has dropped.
const loroTimeoutMs = (await loroDropsLateUpdates()) ? 30_000 : 3_600_000;
const rosters = {
  yjs(doc, name, awareness = new Awareness(doc)) {
    clearInterval(awareness._checkInterval);
    return {
      options: { awareness }, channel: "default", set: (value) => awareness.setLocalState(value === null ? null : { name, value }),
      all: () => Object.fromEntries([...awareness.getStates().values()].filter((state) => state.name).map((state) => [state.name, state.value])),
    };
  },
  loro(doc, name, ephemeral = new EphemeralStore(loroTimeoutMs)) {
    return {
      options: { ephemeral }, channel: "loro", set: (value) => (value === null ? ephemeral.delete(name) : ephemeral.set(name, value)),
      all: () => ephemeral.getAllStates(), destroy: () => ephemeral.destroy(),
    };
  },
};

const isPresence = (url) => new URL(url).searchParams.has("awareness");
const hasChannel = (init) => typeof init.body === "string" && init.body.includes('"awareness"');
const problem = (status, code) => new Response(JSON.stringify({ code }), { status, headers: { "Content-Type": "application/problem+json" } });
const sees = (client, states) => until(() => isDeepStrictEqual(client.all(), states));

// `client.intercept` may answer a request in the server's place, and `client.cut` breaks the live read. Clients with one `page` share an SDK.
function join(t, crdt, url, name, value, { intercept, holder, page = new Page() } = {}) {
  const doc = kinds[crdt].create();
  let line = new AbortController();
  const client = { doc, page, ...rosters[crdt](doc, name, holder), errors: [], requests: [], intercept, cut: () => (line.abort(), (line = new AbortController())) };
  const send = async (to, init) => {
    client.requests.push({ ...init, url: String(to) });
    if (String(to).includes("live=sse")) init.signal.addEventListener("abort", line.abort.bind(line = new AbortController()));
    return (await client.intercept?.(String(to), init)) ?? fetch(to, String(to).includes("live=sse") ? { ...init, signal: line.signal } : init);
  };
  client.set(value);
  client.posts = () => client.requests.filter(({ url }) => isPresence(url));
  client.provider = crdts[crdt].connectIn(page)(doc, new page.sdk.Stream(url, { token, backoff, fetch: page.network(send) }), { ...client.options, onError: (error) => client.errors.push(error) });
  t.after(async () => (page.thaw(), page.show(), await client.provider.destroy(), client.destroy?.()));
  return client;
}

for (const [crdt, kind] of Object.entries(kinds)) {
  test(`${crdt}: clients see each other come, move and go, on one live read and without a write to the stream`, async (t) => {
    const stream = bucket.stream(fresh());
    const ann = join(t, crdt, stream.url, "ann", 1);
    await until(() => ann.posts().length > 0);
    const before = await stream.head();
    // As on a server that retains no messages: only Ann's answer shows her.
    const fromNow = (url, init) => (hasChannel(init) ? fetch(url, { ...init, body: init.body.replace('"-1","awareness"', '"now","awareness"') }) : undefined);
    const ben = join(t, crdt, await signUrl(server, secret, { name: stream.url.split("/").at(-1), may: ["read", "append"] }), "ben", 2, { intercept: fromNow });
    await Promise.all([ann, ben].map((client) => sees(client, { ann: 1, ben: 2 })));

    const posted = ann.posts().length;
    for (let n = 0; n <= 1000; n++) ann.set(n);
    await sees(ben, { ann: 1000, ben: 2 });
    assert.ok(ann.posts().length - posted < 10, "moves are coalesced");
    ann.set(null);
    await sees(ben, { ben: 2 });
    ann.set(3);
    await sees(ben, { ann: 3, ben: 2 });
    await ben.provider.destroy();
    await sees(ann, { ann: 3 });
    assert.equal(ben.all().ben, 2, "the application keeps its state");

    // A later provider of the same object shows its state again, and does not speak for Ann.
    const again = join(t, crdt, stream.url, "ben", 4, { holder: Object.values(ben.options)[0], page: ben.page });
    await sees(ann, { ann: 3, ben: 4 });
    await again.provider.destroy();
    await sees(ann, { ann: 3 });
    assert.equal((await stream.head()).offset, before.offset);
    assert.deepEqual(ann.requests.filter((request) => request.url.includes("live=") && !hasChannel(request)), []);
    assert.deepEqual([ann.errors, ben.errors, again.errors, ann.provider.status.presenceError], [[], [], [], undefined]);
  });

  test(`${crdt}: a client that was offline sends its latest state, and gets that of the others`, async (t) => {
    const { url } = bucket.stream(fresh());
    const [ann, ben] = [join(t, crdt, url, "ann", 1), join(t, crdt, url, "ben", 1)];
    await sees(ben, { ann: 1, ben: 1 });
    ben.intercept = () => Promise.reject(new TypeError("offline"));
    ben.cut();
    await until(() => ben.provider.status.connection === "offline");
    if (crdt === "yjs") assert.deepEqual(ben.all(), { ben: 1 });
    for (const client of [ann, ben]) client.set(2);
    ben.intercept = undefined;
    await Promise.all([ann, ben].map((client) => sees(client, { ann: 2, ben: 2 })));
  });

  test(`${crdt}: a client says farewell after its live read has ended, as in a page that is closed`, async (t) => {
    const { url } = bucket.stream(fresh());
    const [ann, ben] = [join(t, crdt, url, "ann", 1), join(t, crdt, url, "ben", 1)];
    await sees(ann, { ann: 1, ben: 1 });
    ben.intercept = (to) => (isPresence(to) ? undefined : Promise.reject(new TypeError("aborted")));
    ben.cut();
    await until(() => ben.provider.status.connection === "offline");
    await ben.provider.destroy();
    await sees(ann, { ann: 1 });
  });

  test(`${crdt}: edits pass while presence hangs, is refused or is garbage, and presence recovers`, async (t) => {
    const { url } = bucket.stream(fresh());
    const [ann, ben] = [join(t, crdt, url, "ann", 0), join(t, crdt, url, "ben", 0)];
    await sees(ben, { ann: 0, ben: 0 });
    let release;
    const hung = new Promise((resolve) => (release = resolve));
    for (const [n, answer] of [() => hung, () => problem(429, "too-many-requests"), () => problem(403, "forbidden")].entries()) {
      let asked = false;
      ann.intercept = (to) => (isPresence(to) ? ((asked = true), answer()) : undefined);
      ann.set(n + 1);
      await until(() => asked);
      kind.type(ann.doc, "a");
      await ann.provider.flush();
      release();
    }
    await until(() => ann.provider.status.presenceError?.status === 403);
    for (const body of ["garbage", Uint8Array.of(2, 9, 9)]) await fetch(`${url}?awareness=${ann.channel}`, { method: "POST", headers: { Authorization: `Bearer ${token}` }, body });
    ann.intercept = undefined;
    ann.set(9);
    await sees(ben, { ann: 9, ben: 0 });
    await until(() => read(ben.doc) === "aaa" && ann.provider.status.presenceError === undefined);
    assert.deepEqual([ann.provider.status.error, ben.errors.length], [undefined, 2]);
  });

  test(`${crdt}: a page whose timers never fire renews its state at heartbeats, and reconnects`, async (t) => {
    const [{ url }, page] = [bucket.stream(fresh()), new Page()];
    // The live read is replaced by one that has only heartbeats once it is `quiet`, and ends on demand.
    let line, quiet;
    const intercept = async (to, init) => {
      if (!hasChannel(init)) return undefined;
      const response = await fetch(to, init);
      const body = new ReadableStream({ start: (controller) => (line = controller) });
      const own = line;
      response.body.pipeTo(new WritableStream({ write: (chunk) => quiet || own.enqueue(chunk) })).catch(() => {});
      return new Response(body, response);
    };
    const ann = join(t, crdt, url, "ann", 1, { page, intercept, holder: crdt === "loro" ? new EphemeralStore() : undefined });
    await until(() => ann.provider.status.synced && ann.posts().length > 0);
    page.hide();
    quiet = true;
    for (let n = 0; n < 4; n++) {
      const before = ann.posts().length;
      page.pass(10_000);
      if (n === 2) page.setClock(-3_600_000);
      await until(() => (line.enqueue(Buffer.from(":\n\n")), ann.posts().length > before));
    }
    const first = line;
    quiet = false;
    first.close();
    await until(() => line !== first);
    await sees(join(t, crdt, url, "ben", 2), { ann: 1, ben: 2 });
  });

  for (const shared of [true, false]) {
    test(`${crdt}: a provider takes over from one that is destroyed later, with ${shared ? "the same" : "another"} object`, async (t) => {
      const [{ url }, page] = [bucket.stream(fresh()), new Page()];
      const old = new Page();
      const [ann, ben] = [join(t, crdt, url, "ann", 1, { page: shared ? page : old }), join(t, crdt, url, "ben", 1)];
      await Promise.all([ann, ben].map((client) => sees(client, { ann: 1, ben: 1 })));
      old.freeze(); // it does not hear of its successor
      const holder = shared ? Object.values(ann.options)[0] : crdt === "yjs" ? new Awareness(ann.doc) : undefined;
      const next = join(t, crdt, url, "ann", 2, { page, holder });
      await until(() => next.posts().length > 0);
      ben.set(2);
      await Promise.all([next, ben].map((client) => sees(client, { ann: 2, ben: 2 })));
      const destroyed = ann.provider.destroy();
      old.thaw();
      await destroyed;
      assert.deepEqual(next.all(), { ann: 2, ben: 2 });
      // Whoever has the later message has had the farewell.
      const cat = join(t, crdt, url, "cat", 1);
      await Promise.all([next, ben, cat].map((client) => sees(client, { ann: 2, ben: 2, cat: 1 })));
    });
  }
}

test("a message whose query a relay has dropped is not appended", async (t) => {
  const stream = bucket.stream(fresh());
  await stream.create({ contentType: "application/octet-stream" });
  const { offset } = await stream.head();
  const ann = join(t, "yjs", stream.url, "ann", 1, { intercept: (to, init) => (isPresence(to) ? fetch(stream.url, init) : undefined) });
  await until(() => ann.provider.status.presenceError);
  assert.deepEqual([ann.provider.status.presenceError.status, (await stream.head()).offset], [409, offset]);
});

test("clients see each other through every URL of a stream", async (t) => {
  const [own, name] = [new Bucket(server, { bucket: fresh(), token, backoff }), `${fresh()}/a%20b`];
  await own.create();
  for (const roots of [["/v1/stream/", "/v1/streams/"], [`/${own.name}/`, `/v1/buckets/${own.name}/stream/`]]) {
    const clients = roots.map((root, i) => join(t, "yjs", server + root + name, ["ann", "ben"][i], i));
    await Promise.all(clients.map((client) => sees(client, { ann: 0, ben: 1 })));
  }
});

test("the documents of a bucket share one request, and each has its own people", async (t) => {
  const [lists, names] = [[], [fresh(), fresh()]];
  const shared = new Bucket(server, { token, backoff, fetch: (to, init) => (hasChannel(init) && lists.push(JSON.parse(init.body).streams), fetch(to, init)) });
  const mine = Object.entries(kinds).map(([crdt, kind], i) => {
    const doc = kind.create();
    const roster = rosters[crdt](doc, "ann");
    const provider = kind.connect(doc, shared.stream(names[i]), roster.options);
    t.after(async () => (await provider.destroy(), roster.destroy?.()));
    return roster;
  });
  for (const [i, crdt] of Object.keys(kinds).entries()) {
    mine[i].set(crdt);
    await sees(join(t, crdt, bucket.stream(names[i]).url, crdt, i), { ann: crdt, [crdt]: i });
  }
  await Promise.all([sees(mine[0], { ann: "yjs", yjs: 0 }), sees(mine[1], { ann: "loro", loro: 1 })]);
  assert.equal(lists.at(-1).length, 4);
});

test("loro: a client's keys outlive the store's timeout until it is cut off", async (t) => {
  const { url } = bucket.stream(fresh());
  const [ann, ben] = ["ann", "ben"].map((name) => join(t, "loro", url, name, 1, { holder: new EphemeralStore(1000) }));
  await sees(ben, { ann: 1, ben: 1 });
  await until(() => ann.posts().length > 6);
  await sees(ben, { ann: 1, ben: 1 });
  ann.intercept = () => Promise.reject(new TypeError("offline"));
  await sees(ben, { ben: 1 });
});

test("loro: a client renews its keys after a third of the store's timeout", (t) => {
  const timers = t.mock.method(globalThis, "setTimeout");
  join(t, "loro", bucket.stream(fresh()).url, "ann", 1, { holder: new EphemeralStore(3 * 4321) });
  assert.ok(timers.mock.calls.some(({ arguments: [, ms] }) => Math.round(ms) === 4321));
});

test("loro: a change that is made while the last one is sent is not ignored", async (t) => {
  const { url } = bucket.stream(fresh());
  const [ann, ben] = ["ann", "ben"].map((name) => join(t, "loro", url, name, 0));
  for (let n = 1; n <= 10; n++) {
    await pause(150); // so that the next change is sent at once
    ann.intercept = (to) => void (isPresence(to) && ((ann.intercept = undefined), ann.set(n % 2 ? n : null)));
    ann.set(-n);
    await until(() => ann.intercept === undefined);
    await sees(ben, n % 2 ? { ann: n, ben: 0 } : { ben: 0 });
  }
});

test("yjs: a retained state times out as if the newcomer had been there", async (t) => {
  const { url } = bucket.stream(fresh());
  const [ann, ben] = ["ann", "ben"].map((name) => join(t, "yjs", url, name, 1));
  await sees(ben, { ann: 1, ben: 1 });
  ann.page.freeze();
  const older = (text) => text.replace(/(,"age_ms":\d+)?}$/gm, ',"age_ms":25000}');
  const intercept = async (to, init) => {
    if (!hasChannel(init)) return undefined;
    const response = await fetch(to, init);
    const aged = new TransformStream({ transform: (chunk, out) => out.enqueue(Buffer.from(older(Buffer.from(chunk).toString()))) });
    return new Response(response.body.pipeThrough(aged), response);
  };
  const cat = join(t, "yjs", url, "cat", 1, { intercept });
  await until(() => "ann" in cat.all());
  assert.ok(Date.now() - cat.options.awareness.meta.get(ann.doc.clientID).lastUpdated >= 25_000);
});

test("yjs: an observer's exception is reported, and the state is applied", async (t) => {
  const [{ url }, failure] = [bucket.stream(fresh()), new Error("the observer has failed")];
  const ann = join(t, "yjs", url, "ann", 1);
  let updates = 0;
  ann.options.awareness.on("change", ({ added }) => added.length > 0 && assert.fail(failure));
  ann.options.awareness.on("update", ({ added }) => (updates += added.length));
  join(t, "yjs", url, "ben", 1);
  await sees(ann, { ann: 1, ben: 1 });
  assert.deepEqual([ann.errors, updates], [[failure], 1]);
});

test("yjs: the official provider and the SDK's see each other", async (t) => {
  const docs = new Bucket(server, { bucket: fresh(), token, backoff });
  await docs.create({ yjs: true });
  const stream = docs.stream("docs/a/b");
  await stream.create({ contentType: "application/octet-stream" });
  const ann = join(t, "yjs", stream.url, "ann", "é😀");
  await until(() => ann.posts().length > 0);
  const official = await openOfficial(t, stream, { name: "ben", value: "x".repeat(300) });
  const ben = rosters.yjs(official.doc, "ben", official.awareness);
  await until(() => "ann" in ben.all() || (ann.set("é😀"), false)); // the official provider subscribes after its first message, and may miss the answer
  await Promise.all([ann, ben].map((client) => sees(client, { ann: "é😀", ben: "x".repeat(300) })));
  ben.set(2);
  await sees(ann, { ann: "é😀", ben: 2 });
  await ann.provider.destroy();
  await sees(ben, { ben: 2 });
  const cat = join(t, "yjs", stream.url, "cat", 3);
  await sees(cat, { ben: 2, cat: 3 });
  await official.provider.disconnect();
  await sees(cat, { cat: 3 });
  assert.deepEqual([await readAnew(t, kinds.yjs, stream), ann.errors, cat.errors], ["", [], []]);
});
