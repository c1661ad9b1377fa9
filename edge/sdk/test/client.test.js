import assert from "node:assert/strict";
import { test } from "node:test";
import { Bucket, signToken, signUrl, Stream } from "@ursula/sdk";
import { backoff, bucket, collect, create, fresh, json, killNode, secret, server, token, until } from "./setup.js";

const text = (bytes) => new TextDecoder().decode(bytes);

test("a document opens at its snapshot, and starts again when its offset is trimmed", async () => {
  const stream = await create(`${fresh()}/a b?#%`, json, "[1,2]");
  const state = Uint8Array.from([13, 10, 45, 45, 0, 255, 13, 10]);
  const digest = await stream.publishSnapshot((await stream.head()).offset, state);
  await stream.append('[[3],"\\r\\n"]', { contentType: json });
  let cut = false;
  const reader = new Stream(stream.url, {
    token, backoff,
    fetch: async (url, init) => {
      if (String(url).includes("live=sse") && !cut) {
        cut = true;
        const { offset } = await stream.append("4", { contentType: json });
        await assert.rejects(stream.publishSnapshot(offset, "x", { replaces: "0".repeat(64) }), { status: 409, code: "snapshot-mismatch" });
        await stream.publishSnapshot(offset, "newer", { replaces: digest, contentType: "text/plain" });
        await stream.trim(offset);
      }
      return fetch(url, init);
    },
  });
  const events = reader.open();
  const first = (await events.next()).value;
  assert.deepEqual([first.reset, first.snapshot.data, first.snapshot.digest, first.messages], [true, state, digest, [[3], "\r\n"]]);
  const second = (await events.next()).value;
  assert.deepEqual([second.reset, text(second.snapshot.data), second.snapshot.contentType, second.messages], [true, "newer", "text/plain", []]);
  await stream.append("5", { contentType: json, close: true });
  const last = (await events.next()).value;
  assert.deepEqual([last.reset, last.messages, last.closed, (await events.next()).done], [false, [5], true, true]);
});

test("a binary document keeps its bytes", async () => {
  const contentType = "application/octet-stream";
  const stream = await create(fresh(), contentType, Uint8Array.of(0, 13));
  await stream.append(Uint8Array.of(10), { contentType });
  const { snapshot, parts } = await stream.bootstrap();
  assert.deepEqual([snapshot, parts], [undefined, [Uint8Array.of(0, 13), Uint8Array.of(10)]]);
  const all = [];
  for await (const { bytes, reset } of stream.open()) {
    all.push(...bytes);
    if (reset) await stream.append(Uint8Array.of(255), { contentType, close: true });
  }
  assert.deepEqual(all, [0, 13, 10, 255]);
});

test("one of several conditional appends wins", async () => {
  const stream = await create(fresh(), json);
  const { etag } = await stream.head();
  const results = await Promise.allSettled([1, 2, 3].map((n) => stream.append(`${n}`, { contentType: json, ifMatch: etag })));
  assert.deepEqual(results.map((r) => r.reason?.status ?? 204).sort(), [204, 412, 412]);
  const options = { contentType: json, ifMatch: results.find((r) => r.value).value.etag, producer: { id: "p", epoch: 0, seq: 0 } };
  assert.deepEqual([(await stream.append("4", options)).duplicate, (await stream.append("4", options)).duplicate], [false, true]);
  await assert.rejects(stream.append("5", { contentType: json, recordMatch: 1 }), { code: "record-mismatch" });
});

test("a transaction appends to all streams or none, and a listing has every page", async () => {
  const name = `b${fresh()}`;
  await fetch(`${server}/${name}`, { method: "PUT", headers: { Authorization: `Bearer ${token}` } });
  const work = new Bucket(server, { bucket: name, token, backoff, fetch: (url, init) => fetch(String(url).replace("prefix=", "limit=1&prefix="), init) });
  const [a] = [await create("run/a", json, undefined, work), await create("run/b", json, undefined, work)];
  const operations = ["a", "b"].map((stream) => ({ stream, data: "1", contentType: json, producer: { id: "p", epoch: 0, seq: 0 } }));
  await assert.rejects(work.transact("run", [operations[0], { ...operations[1], recordMatch: 7 }]), { status: 412 });
  const [first, again] = [await work.transact("run", operations), await work.transact("run", operations)];
  assert.deepEqual([...first, ...again].map((r) => r.duplicate), [false, false, true, true]);
  assert.deepEqual((await a.bootstrap()).messages, [1]);
  await a.publishSnapshot(first[0].offset, "state");
  const listed = [];
  for await (const stream of work.list("run/")) listed.push([stream.name, stream.offset]);
  assert.deepEqual(listed, [["run/a", first[0].offset], ["run/b", first[1].offset]]);
  assert.throws(() => work.stream("../other/a"), TypeError);
});

test("a list and a prefix are followed across the death of a node", async (t) => {
  const prefix = `${fresh()}/`;
  const [log, notes, doomed] = [await create(`${prefix}log`, json), await create(`${prefix}notes`, "text/plain"), await create(`${prefix}doomed`, json)];
  const updates = collect(t, (cancel) => bucket.follow({ [`${prefix}log`]: "-1", [`${prefix}notes`]: "-1", [`${prefix}none`]: "now" }, cancel));
  const changes = collect(t, (cancel) => bucket.watch(prefix, cancel));
  await until(() => changes.some((c) => c.type === "current"));
  for (let seq = 0; seq < 20; seq++) {
    const options = { producer: { id: "p", epoch: 0, seq }, close: seq === 19 };
    await log.append(`${seq}`, { ...options, contentType: json });
    await notes.append("é\r\n", { ...options, contentType: "text/plain" });
    if (seq === 10) await killNode().then(() => doomed.handle().delete().catch((error) => assert.equal(error.status, 404)));
  }
  await updates.done;
  const of = (name) => updates.filter((u) => u.name === prefix + name);
  assert.deepEqual(of("log").flatMap((u) => u.messages), [...Array(20).keys()]);
  assert.equal(of("notes").map((u) => text(u.bytes)).join(""), "é\r\n".repeat(20));
  assert.deepEqual(of("none").map((u) => u.error.code), ["stream-not-found"]);
  await until(() => changes.filter((c) => c.stream?.closed || c.name === `${prefix}doomed`).length === 3);
});

test("a signed URL is renewed, and grants nothing else", async (t) => {
  const prefix = `${fresh()}/`;
  const stream = await create(`${prefix}a`, json, "1");
  let renewals = 0;
  const renew = () => signUrl(server, secret, { prefix, seconds: renewals++ === 0 ? 2 : 3600 });
  const user = new Bucket(server, { renew, backoff });
  const changes = collect(t, (cancel) => user.watch(prefix, cancel));
  await until(() => renewals >= 2);
  const { offset } = await stream.append("2", { contentType: json });
  await until(() => changes.some((c) => c.stream?.offset === offset));
  const writer = new Stream(await signUrl(server, secret, { name: `${prefix}a`, may: ["append"] }));
  await writer.append("3", { contentType: json });
  await assert.rejects(writer.bootstrap(), { status: 403 });
  await assert.rejects(new Bucket(server, { token: await signToken(secret, { prefix }) }).list("").next(), { status: 403 });
  await assert.rejects(signToken(secret, { prefix: "" }), TypeError);
});

test("a mistake in signing is named", async () => {
  for (const mistake of [{ seconds: "600" }, { seconds: Infinity }, { seconds: NaN }, { may: "read" }, { may: ["write"] }, { may: [] }]) {
    await assert.rejects(signToken(secret, { name: "a", ...mistake }), TypeError);
  }
  for (const renew of [() => signToken(secret, { name: "a", seconds: "600" }), () => signToken(null, { name: "a" }), () => undefined, () => "<a href=http://x> Sign in"]) {
    const user = new Bucket(server, { renew, backoff });
    for (const read of [() => user.stream("a").head(), () => user.stream("a").open().next(), () => user.watch("a").next()]) await assert.rejects(read, TypeError);
  }
  const prefix = `${fresh()}/`;
  await create(`${prefix}a`, json);
  const refusal = async (permission, request) => {
    const { status, detail } = await request(new Bucket(server, { token: await signToken(secret, permission) })).catch((error) => error);
    return `${status} ${detail.replaceAll(prefix, "").replaceAll(" of the built-in bucket", "").replace(/.*the signed URL /, "")}`;
  };
  const append = (name) => (user) => user.stream(prefix + name).append("1", { contentType: json });
  assert.equal(await refusal({ prefix }, append("a")), '403 grants read on the prefix "", but the request needs append on the stream "a"');
  assert.equal(await refusal({ name: `${prefix}a` }, (user) => user.list(prefix).next()), '403 grants read on the stream "a", but the request needs read on the prefix ""');
  assert.equal(await refusal({ prefix, may: ["append"] }, (user) => user.stream(`${prefix}a`).head()), '403 grants append on the prefix "", but the request needs read on the stream "a"');
  await assert.rejects(new Stream(await signUrl(server, "x".repeat(32), { name: "a" })).head(), { status: 401, detail: /signature/ });
  for (const name of ["a", "missing"]) {
    assert.equal(await refusal({ name: `${prefix}a`, bucket: "other", may: ["read", "append"] }, append(name)),
      `404 grants read, append on the stream "a" of the bucket "other", but the request needs append on the stream "${name}"`);
  }
});

test("a silent connection is replaced", async () => {
  const stream = await create(fresh(), json, "1");
  let calls = 0;
  const silent = (signal) => new ReadableStream({ start: (c) => signal.addEventListener("abort", () => c.error(signal.reason)) });
  const user = new Bucket(server, {
    token, backoff, timeoutMs: 1000,
    fetch: async (url, init) => (calls++ === 0 ? new Response(silent(init.signal), { headers: { "Content-Type": "text/event-stream" } }) : fetch(url, init)),
  });
  for await (const update of user.follow(new Map([[stream.url.split("/").at(-1), "-1"]]))) return assert.deepEqual(update.messages, [1]);
  assert.fail("no update");
});

test("a text document keeps its bytes when they arrive live", async (t) => {
  const stream = await create(fresh(), "text/plain; charset=iso-8859-1");
  const events = collect(t, (cancel) => stream.open(cancel));
  await until(() => events.length > 0);
  const bytes = Uint8Array.of(0x61, 0x0d, 0x0a, 0xe9);
  await stream.append(bytes, { contentType: "text/plain; charset=iso-8859-1", close: true });
  await events.done;
  assert.deepEqual([events[0].truncated, events.flatMap((e) => [...e.bytes])], [false, [...bytes]]);
});

test("a failed renewal is repeated, also for a list", async () => {
  const name = fresh();
  await create(name, json, "1");
  const answers = ["<html>\r\n502</html>", "Bad Gateway", `${token}\n`];
  for await (const update of new Bucket(server, { backoff, renew: () => answers.shift() }).follow({ [name]: "-1" })) return assert.deepEqual(update.messages, [1]);
  assert.fail("no update");
});

test("a full bucket is a refusal", async () => {
  const name = `b${fresh().slice(0, 8)}`;
  await fetch(`${server}/${name}`, { method: "PUT", headers: { Authorization: `Bearer ${token}`, "Content-Type": json }, body: '{"max_bytes":1}' });
  const stream = await create("a", json, undefined, new Bucket(server, { token, backoff, bucket: name }));
  const fill = async () => {
    for (let seq = 0; ; seq++) await stream.append("12345", { contentType: json, producer: { id: "p", epoch: 0, seq } });
  };
  await assert.rejects(fill(), { status: 429, code: "bucket-full" });
});

test("in a page, a poll gives up its connection while the caller takes no events", async (t) => {
  const [prefix, signals] = [`${fresh()}/`, []];
  const names = [`${prefix}a`, `${prefix}b`];
  for (const name of names) await create(name, json);
  const inOtherTabs = { locks: { request: async (_name, _options, granted) => granted(null) } }; // they have all slots
  for (const [name, value] of Object.entries({ document: {}, navigator: inOtherTabs })) {
    Object.defineProperty(globalThis, name, { value, configurable: true });
    t.after(() => delete globalThis[name]);
  }
  const changes = new Bucket(server, { token, backoff, fetch: (url, init) => (signals.push(init.signal), fetch(url, init)) }).watch(prefix);
  const next = async () => (await changes.next()).value;
  const first = await next();
  await until(() => signals.at(-1).aborted);
  assert.deepEqual([first.stream.name, (await next()).stream.name, (await next()).type], [...names, "current"]);
  await changes.return();
});
