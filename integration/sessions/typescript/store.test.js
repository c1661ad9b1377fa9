// What the store promises beyond the framework's suite.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Bucket } from "@ursula/sdk";
import { SessionStore } from "@ursula/sdk/claude";
import * as guide from "./claude-agent.js";
import { bucket, freshKey, server, storeThrough } from "./setup.js";

const store = new SessionStore(bucket);
const titled = (customTitle) => [{ type: "custom-title", customTitle }]; // without a uuid, so that a load would show a duplicate
const titles = async (from, { projectKey }) => (await from.listSessionSummaries(projectKey)).map(({ data }) => data.customTitle);
const streamOf = async (key) => bucket.stream(await store.streamName(key));
const lost = () => Promise.reject(new TypeError("fetch failed"));

test("an append is stored once, whichever response is lost and whoever repeats it", async () => {
  for (const backoff of [{ maxRetries: 0 }, { initialDelay: 1, onFailedAttempt() {} }]) {
    for (let at = 1, requests = Infinity; at <= requests; at++) {
      const [key, batches] = [freshKey(), [titled("a"), titled("a"), titled("b")]];
      const faulty = storeThrough((send) => (faulty.methods.length === at ? send().then(lost) : send()), { backoff });
      for (const batch of batches) await faulty.append(key, batch).catch(() => faulty.append(key, batch));
      assert.deepEqual([await store.load(key), await titles(store, key)], [batches.flat(), ["b"]], `response ${at}`);
      requests = faulty.methods.length;
    }
  }
});

test("an attempt that arrives after its repetition, or just before it, is not stored again", async () => {
  for (const before of [false, true]) {
    const key = freshKey();
    await store.append(key, titled("a"));
    let delayed;
    const faulty = storeThrough(async (send, method) => {
      if (method === "POST" && !delayed) return (delayed = send), lost();
      if (method === "POST" && before) await delayed();
      return send();
    });
    await assert.rejects(faulty.append(key, titled("b")));
    await faulty.append(key, titled("b"));
    await delayed();
    assert.deepEqual(await store.load(key), [...titled("a"), ...titled("b")]);
  }
});

test("a load warns once of a trimmed beginning", async (t) => {
  const [key, warn] = [freshKey(), t.mock.method(console, "warn", () => undefined)];
  await store.append(key, titled("a"));
  await store.load(key);
  assert.equal(warn.mock.callCount(), 0);
  const stream = await streamOf(key);
  const { offset } = await stream.head();
  await store.append(key, titled("b"));
  await stream.publishSnapshot(offset, "[]");
  await stream.trim(offset);
  // Unlike a trim behind a snapshot, retention lets a read begin at what is left.
  const retained = new SessionStore(new Bucket(server, { fetch: (url, init) => fetch(String(url).replace("offset=-1", `offset=${offset}`), init) }));
  await assert.rejects(store.load(key), { status: 410 });
  assert.deepEqual([await retained.load(key), await retained.load(key), warn.mock.callCount()], [titled("b"), titled("b"), 1]);
});

test("a late attempt spares a later stream of the same name", async () => {
  const key = freshKey();
  await store.append(key, titled("a"));
  let delayed;
  await assert.rejects(storeThrough((send, method) => (method === "POST" ? ((delayed = send), lost()) : send())).append(key, titled("deleted")));
  await store.delete(key);
  await store.append(key, titled("b"));
  await delayed();
  assert.deepEqual(await store.load(key), titled("b"));
});

test("concurrent appends keep the order of each store's calls", async () => {
  const [key, numbers] = [freshKey(), [0, 1, 2, 3, 4]];
  await Promise.all([store, new SessionStore(bucket)].flatMap((writer, w) => numbers.map((n) => writer.append(key, [{ type: `${w}`, n }]))));
  const entries = await store.load(key);
  assert.deepEqual(["0", "1"].map((w) => entries.filter(({ type }) => type === w).map(({ n }) => n)), [numbers, numbers]);
});

test("a deletion follows earlier appends, and the session can be used again", async () => {
  const key = freshKey();
  await Promise.all([store.append(key, titled("a")), store.append({ ...key, subpath: "s" }, titled("a")), store.delete(key)]);
  assert.deepEqual([await store.load(key), await store.listSubkeys(key)], [null, []]);
  await store.append(key, titled("b"));
  assert.deepEqual(await store.load(key), titled("b"));
});

test("100 titles take one request", async () => {
  const [{ projectKey }, counted] = [freshKey(), storeThrough()];
  const names = Array.from({ length: 100 }, (_, n) => `${100 + n}`.padEnd(8000, "x"));
  await Promise.all(names.map((name) => store.append({ projectKey, sessionId: name.slice(0, 3) }, titled(name))));
  assert.deepEqual(await titles(counted, { projectKey }), names);
  assert.deepEqual(counted.methods, ["GET"]);
});

test("the guide lists the titles of its directory's sessions", async () => {
  const key = { ...freshKey(), projectKey: process.cwd().replace(/[^A-Za-z0-9]/g, "-") };
  await store.append(key, titled("Plan"));
  assert.deepEqual(await guide.titles(), [[key.sessionId, "Plan"]]);
});

test("a listing repairs a cache that is outdated, or that belongs to an earlier stream", async () => {
  const key = freshKey();
  await store.append(key, titled("old"));
  const [stream, counted] = [await streamOf(key), storeThrough()];
  const attrs = { ...(await stream.attrs()), title: "kept" };
  for (const title of ["appended", "replaced"]) {
    if (title === "replaced") await store.delete(key);
    await store.append(key, titled(title));
    await stream.setAttrs(attrs);
    assert.deepEqual(await titles(storeThrough((send, method) => (method === "PUT" ? new Response(null, { status: 403 }) : send())), key), [title]);
    assert.deepEqual([await titles(store, key), await titles(counted, key), (await stream.attrs()).title], [[title], [title], "kept"]);
  }
  assert.deepEqual(counted.methods, ["GET", "GET"]);
});

test("a summary that is too large for the attributes comes from the transcript", async () => {
  const [key, title] = [freshKey(), "x".repeat(9000)];
  for (const entries of [titled(title), [{ type: "other" }]]) await store.append(key, entries);
  assert.deepEqual([(await (await streamOf(key)).attrs()).metadata.summary, await titles(store, key)], [null, [title]]);
});

test("a summary that does not fit beside the application's attributes leaves the time cached", async () => {
  const [key, counted] = [freshKey(), storeThrough()];
  await store.append(key, titled("a"));
  await (await streamOf(key)).setAttrs({ metadata: { mine: "m".repeat(12000) } });
  await store.append(key, titled("b".repeat(8000)));
  await counted.listSessions(key.projectKey);
  assert.deepEqual(counted.methods, ["GET"]); // a read would renew the TTL
});

test("a long ID that a listing would change is refused", async () => {
  const id = `${"x".repeat(300)}\ud800`;
  for (const key of [{ sessionId: id }, { subpath: id }]) await assert.rejects(store.append({ ...freshKey(), ...key }, titled("a")), TypeError);
});

test("a read that renews a TTL does not make a session the newest", async () => {
  const [expiring, old] = [new SessionStore(bucket, { ttlSeconds: 40 }), freshKey()];
  await expiring.append(old, titled("old"));
  await expiring.append({ ...old, sessionId: "new" }, titled("new"));
  const before = await expiring.listSessions(old.projectKey);
  const lastWrite = async () => (await bucket.list(await store.streamName(old)).next()).value.lastWriteAtMs;
  for (const first = await lastWrite(); (await lastWrite()) === first; await pause(100)) assert.ok(await expiring.load(old));
  assert.deepEqual(await expiring.listSessions(old.projectKey), before);
  assert.deepEqual((await expiring.listSessionSummaries(old.projectKey)).map(({ sessionId, mtime }) => ({ sessionId, mtime })), before);
});

test("no transcript has an affinity key, which would put all in one group", async () => {
  const created = new Bucket(server, { bucket: "tenant" });
  await created.create();
  const [inBucket, key] = [new SessionStore(created), freshKey()];
  const sharesGroup = async (name) => (await fetch(created.stream(name).url, { method: "HEAD" })).headers.get("Stream-Extensions").includes("path-affinity");
  await created.stream("a/b").create();
  assert.equal(await sharesGroup("a/b"), true);
  for (const each of [key, { ...key, subpath: "s" }, { projectKey: "", sessionId: "" }]) {
    await inBucket.append(each, titled("a"));
    assert.equal(await sharesGroup(await inBucket.streamName(each)), false);
  }
});

test("any text is a session ID or subpath, and bad input stores nothing", async () => {
  const [{ projectKey }, ids] = [freshKey(), ["..", "a/b", "~", "~0041", "é.😀", "\ud800", "é".repeat(1024)]];
  for (const id of ids) for (const key of [{ sessionId: id }, { sessionId: "..", subpath: id }]) await store.append({ projectKey, ...key }, titled(id.slice(1, 2)));
  await assert.rejects(store.append({ projectKey, sessionId: "x".repeat(1025) }, titled("a")), TypeError);
  await assert.rejects(store.append({ projectKey, sessionId: "x", subpath: "" }, titled("a")), TypeError);
  await assert.rejects(store.append({ projectKey, sessionId: "x" }, ["text"]), TypeError);
  assert.deepEqual((await store.listSessions(projectKey)).map(({ sessionId }) => sessionId).sort(), ids.toSorted());
  assert.deepEqual((await store.listSubkeys({ projectKey, sessionId: ".." })).sort(), ids.toSorted());
  assert.equal(await store.streamName({ projectKey: "", sessionId: "é.😀", subpath: "a/b" }), "claude/~/sub/~00e9~002e~d83d~de00/a~002fb");
  for (const options of [{ prefix: "" }, { prefix: "a/" }, { prefix: "é".repeat(65) }, { ttlSeconds: 0 }]) assert.throws(() => new SessionStore(bucket, options), TypeError);
});

test("an append or a load renews the session's other transcripts once", async () => {
  const main = freshKey();
  const keys = [main, { ...main, subpath: "a" }, { ...main, subpath: "b" }];
  for (const key of keys) await store.append(key, titled("a"));
  for (const key of keys.slice(0, 2)) {
    for (const method of ["append", "load"]) {
      const renewed = [];
      const send = (url, init) => (String(url).includes("offset=now") && renewed.push(String(url).split("?")[0]), fetch(url, init));
      const expiring = new SessionStore(new Bucket(server, { fetch: send }), { ttlSeconds: 4000 });
      for (const text of "bc") await expiring[method](key, titled(text));
      assert.deepEqual(renewed, await Promise.all(keys.filter((other) => other !== key).map(async (other) => (await streamOf(other)).url)));
    }
  }
});

test("an existing session keeps its TTL, also in a new subpath, and the store warns once", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  for (const [created, changed] of [[4000, undefined], [undefined, 4000], [4000, 8000]]) {
    const [main, first, second] = [freshKey(), new SessionStore(bucket, { ttlSeconds: created }), new SessionStore(bucket, { ttlSeconds: changed })];
    warn.mock.resetCalls();
    for (const text of "ab") await first.append(main, titled(text));
    assert.equal(warn.mock.callCount(), 0);
    for (const key of [main, { ...main, subpath: "new" }]) {
      await second.append(key, titled("c"));
      await second.load(key);
      assert.equal((await (await streamOf(key)).head()).ttlSeconds, created);
    }
    assert.equal(warn.mock.callCount(), 1);
  }
});

test("a store without a TTL renews a session that has one", async (t) => {
  t.mock.method(console, "warn", () => undefined);
  const main = freshKey();
  const keys = [main, { ...main, subpath: "a" }];
  for (const key of keys) await new SessionStore(bucket, { ttlSeconds: 4000 }).append(key, titled("a"));
  for (const [used, other] of [keys, keys.toReversed()]) {
    for (const method of ["append", "load"]) {
      const urls = [];
      function send(url, init) {
        urls.push(String(url));
        return fetch(url, init);
      }
      await new SessionStore(new Bucket(server, { fetch: send }))[method](used, titled("b"));
      const renewed = urls.filter((url) => url.includes("offset=now")).map((url) => url.split("?")[0]);
      assert.deepEqual(renewed, [(await streamOf(other)).url]);
    }
  }
});

test("a number in a key is refused", async () => {
  for (const field of ["projectKey", "sessionId", "subpath"]) {
    for (const method of ["append", "load", "delete"]) {
      await assert.rejects(store[method]({ ...freshKey(), [field]: 42 }, titled("a")), /is a string, not number/);
    }
  }
});

test("a deletion fails if the credential may not see the transcript", async () => {
  const refusal = (status, code) => Response.json({ code }, { status, headers: { "Content-Type": "application/problem+json" } });
  const send = async (_, { method }) => (method === "PUT" ? refusal(403, "not-allowed") : refusal(404, "stream-not-found"));
  await assert.rejects(new SessionStore(new Bucket(server, { fetch: send })).delete({ ...freshKey(), subpath: "a" }), { status: 403 });
});

test("a missing bucket is an error", async () => {
  const nowhere = new SessionStore(new Bucket(server, { bucket: "missing" }));
  await assert.rejects(nowhere.append(freshKey(), titled("a")), { status: 404 });
  await assert.rejects(nowhere.load(freshKey()), { status: 404 });
  await assert.rejects(nowhere.listSessions("p"), { status: 404 });
});

test("a load merges entries by uuid and skips foreign messages, and a reader follows the appends", async () => {
  const key = freshKey();
  await store.append(key, [{ type: "a", uuid: "1" }, { type: "b", uuid: "" }]);
  const stream = await streamOf(key);
  await stream.appendAll([null, "text", { entry: 1 }]);
  const live = stream.read({ offset: "now", live: true });
  await live.next();
  const again = [{ type: "c", uuid: "1" }, { type: "b", uuid: "" }];
  await store.append(key, again);
  assert.deepEqual((await live.next()).value.messages.map(({ entry }) => entry), again);
  await live.return();
  assert.deepEqual(await store.load(key), [...again, again[1]]);
});
