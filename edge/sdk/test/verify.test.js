// What the checks of a provider do behind relays and caches, and beside other tabs.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { base64, kinds, memoryStorage, openDocument, read, readAnew } from "./documents.js";
import { Gate, Link } from "./model-faults.js";
import { disguise, rollBack, storedSize } from "./model-rollback.js";
import { create, fresh, json, until } from "./setup.js";

const { loro, yjs } = kinds;
const open = (t, stream, options) => openDocument(t, yjs, stream, { snapshotEvery: Infinity, ...options });
const append = (stream, message) => stream.append(`[${message}]`, { contentType: json });
const isCatchUp = (url) => url.includes("offset=") && !url.includes("live=");

// Returns one message for each letter.
function typed(clientID, letters, kind = yjs) {
  const [doc, messages] = [Object.assign(kind.create(), { clientID }), []];
  kind.record(doc, (update) => messages.push(base64(update)));
  for (const letter of letters) kind.type(doc, letter);
  return messages;
}

async function visit(t, stream, options) {
  const { doc, provider } = open(t, stream, options);
  await provider.flush();
  await provider.destroy();
  return read(doc);
}

const withoutLimit = (send) => (url, init) => send(url.replace(/&max_bytes=\d+/, ""), init);
const fronts = {
  "drops max_bytes": withoutLimit,
  "refuses catch-up reads": (send) => (url, init) => (isCatchUp(url) ? Response.json({ code: "not-allowed" }, { status: 403, headers: { "Content-Type": "application/problem+json" } }) : send(url, init)),
  "caches catch-up reads": (send, cache = new Map()) => async (url, init) => {
    if (!isCatchUp(url)) return send(url, init);
    const response = cache.get(url)?.response ?? (await send(url, init));
    if (!cache.has(url)) cache.set(url, { response, body: await response.text() });
    return new Response(cache.get(url).body, response);
  },
};

for (const [name, front] of Object.entries(fronts)) {
  test(`a copy resumes, and repairs a rollback, behind a relay that ${name}`, async (t) => {
    const stream = await create(fresh(), json, `[${typed(1, "a")}]`);
    let send = fetch;
    const [options, shown] = [{ storage: memoryStorage(), intercept: front((url, init) => send(url, init)) }, await stream.head()];
    for (let n = 0; n < 2; n++) assert.equal(await visit(t, stream, options), "a");
    await rollBack(stream, 1, () => stream.create({ contentType: json, identity: shown.identity }));
    await append(stream, typed(2, "b"));
    send = disguise(await stream.head(), shown);
    assert.deepEqual([await visit(t, stream, options), await readAnew(t, yjs, stream)], ["ab", "ab"]);
  });
}

// Opens a writer whose first snapshot is due, but fails until `replaceLastMessage` has rolled the stream back.
async function openBeforeRollback(t, stream, kind = yjs, snapshotEvery = 1) {
  const [gate, shown] = [new Gate(), await stream.head()];
  const network = { link: new Link(gate, "none"), failing: ["PUT"], holdsNextHead: false };
  const intercept = async (url, init) => {
    if (init.method === "POST") await network.beforeAppend?.();
    if (url.includes("live=")) await network.beforeLiveRead?.(init.signal);
    if (init.method === "HEAD" && network.holdsNextHead) {
      network.holdsNextHead = false;
      return once(init.signal, "abort").then(() => init.signal.throwIfAborted());
    }
    return network.failing.includes(init.method) ? new Response(null, { status: 503 }) : network.link.fetch(url, init);
  };
  const { doc, provider } = openDocument(t, kind, stream, { snapshotEvery, intercept });
  await until(() => provider.status.synced);

  // The new message ends at the same offset, and the live read ends without a failure.
  const replaceLastMessage = (message) => gate.alone(async () => {
    network.link.end();
    const [lost] = await rollBack(stream, 1, () => stream.create({ contentType: json, identity: shown.identity }));
    await append(stream, JSON.stringify(JSON.parse(message).padEnd(storedSize([lost]) - storedSize([""]))));
    gate.send = disguise(await stream.head(), shown);
    await pause(2100); // providers assume that a rollback takes over 2 s
    network.failing = [];
  });
  return { doc, provider, network, replaceLastMessage };
}

async function readAfterSnapshot(t, stream, kind = yjs) {
  await until(async () => (await stream.head()).snapshotOffset !== undefined);
  return readAnew(t, kind, stream);
}

test("a snapshot hides no edit that a rollback has put in the place of a large message", async (t) => {
  const stream = await create(fresh(), json, `[${typed(1, "a")}]`);
  const { doc, replaceLastMessage } = await openBeforeRollback(t, stream);
  yjs.type(doc, "w".repeat(2000));
  await until(async () => (await readAnew(t, yjs, stream)).includes("w"));
  await replaceLastMessage(typed(2, "n")[0]);
  assert.match(await readAfterSnapshot(t, stream), /n/);
});

test("a snapshot's check compares a message of any size that is in doubt", async (t) => {
  const stream = await create(fresh(), json, `[${typed(1, "a")}]`);
  const { doc, network, replaceLastMessage } = await openBeforeRollback(t, stream);
  yjs.type(doc, "w".repeat(40_000));
  await until(async () => (await readAnew(t, yjs, stream)).includes("w"));
  await replaceLastMessage(typed(2, "n")[0]);
  network.failing = ["PUT"]; // the live read may not have reconnected yet
  await until(() => read(doc).includes("n"));
});

for (const event of ["message", "failed request"]) {
  test(`an idle provider notices at the next ${event} that a rollback has replaced a large message`, async (t) => {
    const stream = await create(fresh(), json, `[${typed(1, ["w".repeat(40_000)])}]`);
    const { doc, network, replaceLastMessage } = await openBeforeRollback(t, stream, yjs, Infinity);
    await replaceLastMessage(typed(2, "n")[0]);
    if (event === "message") await append(stream, typed(3, "o"));
    else network.link.cut();
    await until(() => read(doc).includes("n"));
    await until(async () => (await readAnew(t, yjs, stream)).includes("w"));
  });
}

for (const liveRead of ["reconnects late", "hangs"]) {
  test(`flush notices a rollback of a large message in a stream that has grown, if the live read ${liveRead}`, async (t) => {
    const stream = await create(fresh(), json, `[${typed(1, ["w".repeat(40_000)])}]`);
    const { provider, network, replaceLastMessage } = await openBeforeRollback(t, stream, yjs, Infinity);
    const reconnection = new EventTarget();
    network.beforeLiveRead = (signal) => {
      network.beforeLiveRead = undefined;
      return once(reconnection, "due", { signal });
    };
    await replaceLastMessage(typed(2, "n")[0]);
    await append(stream, typed(3, "o"));
    if (liveRead === "reconnects late") setTimeout(() => reconnection.dispatchEvent(new Event("due")), 500);
    await provider.flush();
    const { messages } = await stream.bootstrap();
    assert.ok(messages.some((message) => Buffer.from(message, "base64").includes("w".repeat(40_000))));
  });
}

test("a snapshot hides no edit after a rollback that leaves an earlier, unfinished check valid", async (t) => {
  const stream = await create(fresh(), json, `[${typed(1, "a")}]`);
  const { doc, network, replaceLastMessage } = await openBeforeRollback(t, stream);
  network.holdsNextHead = true;
  network.link.end();
  await until(() => !network.holdsNextHead);
  network.failing.push("HEAD");
  yjs.type(doc, "w");
  await until(async () => (await readAnew(t, yjs, stream)).includes("w"));
  await append(stream, typed(2, "o"));
  await until(() => read(doc).includes("o"));
  await replaceLastMessage(typed(3, "n")[0]);
  assert.match(await readAfterSnapshot(t, stream), /n/);
});

// Loro's snapshots lack the updates that wait for others, so the provider first appends those again.
test("a snapshot hides no edit after a rollback during the append of waiting updates", async (t) => {
  const stream = await create(fresh(), json, `[${typed(1, "a", loro)}]`);
  const { doc, network, replaceLastMessage } = await openBeforeRollback(t, stream, loro);
  loro.type(doc, "w");
  await until(async () => (await readAnew(t, loro, stream)).includes("w"));
  let rollback;
  network.beforeAppend = () => (rollback ??= replaceLastMessage(typed(3, "n", loro)[0]));
  const [, orphan] = typed(2, ["x", "y".repeat(20)], loro);
  await append(stream, orphan);
  await until(() => rollback !== undefined);
  await rollback;
  loro.type(doc, "z"); // another snapshot is due, if the first is abandoned
  assert.match(await readAfterSnapshot(t, stream, loro), /n/);
});

// After a rollback, the append of a waiting update can put the lost bytes back at their old offset.
test("a snapshot's check precedes the append of waiting updates", async (t) => {
  const [, orphan] = typed(2, ["x", "y"], loro);
  const [stream, requests] = [await create(fresh(), json, `[${typed(1, "a", loro)}]`), []];
  const intercept = (url, { method = "GET", body }) => {
    if (method === "POST" && Buffer.from(body).toString() === `[${orphan}]`) requests.push("append");
    else if (method === "GET" && isCatchUp(url)) requests.push("compare");
    else requests.push(method);
  };
  const { doc, provider } = openDocument(t, loro, stream, { intercept });
  await until(() => provider.status.synced);
  await append(stream, orphan);
  await until(() => !provider.status.synced);
  requests.length = 0;
  loro.type(doc, "w");
  await until(() => requests.includes("append"));
  assert.ok(requests.slice(0, requests.indexOf("append")).includes("compare"), requests.join());
});

test("flush uploads a large edit again that a rollback has replaced", async (t) => {
  const stream = await create(fresh(), json, `[${typed(1, "a")}]`);
  const { doc, provider, network, replaceLastMessage } = await openBeforeRollback(t, stream, yjs, Infinity);
  yjs.type(doc, "w".repeat(2000));
  await provider.flush();
  await replaceLastMessage(typed(2, "n")[0]);
  // The new live read causes a probe, which leaves the large message unchecked.
  network.holdsNextHead = true;
  await until(() => !network.holdsNextHead || read(doc).includes("n"));
  network.holdsNextHead = false;
  await provider.flush();
  assert.match(await readAnew(t, yjs, stream), /w/);
});

test("flush notices a rollback by another snapshot at the offset of the known one", async (t) => {
  const stream = await create(fresh(), json);
  const shown = await stream.head();
  const write = async (clientID, letter) => {
    const doc = Object.assign(yjs.create(), { clientID });
    yjs.type(doc, letter.repeat(40_000));
    const { offset } = await append(stream, base64(yjs.encode(doc)));
    await stream.publishSnapshot(offset, yjs.encode(doc), { contentType: "application/octet-stream; mirror=1" });
  };
  const gate = new Gate();
  const link = new Link(gate, "none");
  const { doc, provider } = open(t, stream, { intercept: link.fetch });
  await until(() => provider.status.synced);
  await write(1, "w");
  await until(() => read(doc).includes("w"));
  await provider.flush(); // the provider learns of the snapshot
  await gate.alone(async () => {
    link.end();
    await rollBack(stream, 1, () => stream.create({ contentType: json, identity: shown.identity }));
    await write(2, "n");
    gate.send = disguise(await stream.head(), shown);
  });
  await provider.flush();
  assert.deepEqual([...new Set(await readAnew(t, yjs, stream))].sort(), ["n", "w"]);
});

// The stream has "a", a snapshot and "www", which a rollback replaces with "n". The provider's next comparison races
// a trim to that snapshot. Its live read stalls until it downloads the document, so only that check can notice the rollback.
async function openWithRacingTrim(t, snapshotEvery) {
  const stream = await create(fresh(), json);
  const [gate, shown] = [new Gate(), await stream.head()];
  const network = { link: new Link(gate, "none"), failing: [], stalled: false, trims: false };
  const intercept = async (url, init) => {
    if (network.failing.includes(init.method)) return new Response(null, { status: 503 });
    if (url.includes("bootstrap")) network.stalled = false;
    if (url.includes("live=")) await until(() => !network.stalled);
    if (url.includes("max_bytes") && network.trims) {
      network.trims = false;
      await stream.trim((await stream.head()).snapshotOffset);
    }
    return network.link.fetch(url, init);
  };
  const { doc, provider } = open(t, stream, { snapshotEvery, intercept });
  t.after(() => (network.stalled = false));
  await until(() => provider.status.synced);
  yjs.type(doc, "a");
  await until(async () => (await stream.head()).snapshotOffset !== undefined);
  network.failing = ["PUT"];
  yjs.type(doc, "www");
  await provider.flush();

  network.failing = ["PUT", "HEAD"]; // no check begins before the rollback and lasts through it
  await pause(200);
  await gate.alone(async () => {
    network.stalled = true;
    network.link.end();
    const [lost] = await rollBack(stream, 1, () => stream.create({ contentType: json, identity: shown.identity }));
    await append(stream, JSON.stringify(JSON.parse(typed(2, "n")[0]).padEnd(storedSize([lost]) - storedSize([""]))));
    gate.send = disguise(await stream.head(), shown);
    await pause(2100); // providers assume that a rollback takes over 2 s
    Object.assign(network, { failing: [], trims: true });
  });
  return { stream, provider, network };
}

test("flush notices a rollback although a trim races its check", async (t) => {
  const { stream, provider } = await openWithRacingTrim(t, 1000);
  await provider.flush();
  assert.match(await readAnew(t, yjs, stream), /www/);
});

test("a snapshot hides no edit after a rollback although a trim races its check", async (t) => {
  const { stream } = await openWithRacingTrim(t, 1);
  const { snapshotOffset } = await stream.head();
  await until(async () => (await stream.head()).snapshotOffset !== snapshotOffset);
  assert.match(await readAnew(t, yjs, stream), /n/);
});

// Opens a writer that has flushed `text` after 20 kB of "a". Its live read stalls until it downloads the document.
async function openWithStalledRead(t, text) {
  const stream = await create(fresh(), json, `[${typed(1, ["a".repeat(20_000)])}]`);
  const [link, beforeComparison] = [new Link(Object.assign(new Gate(), { send: withoutRenewals }), "none"), []];
  let stalled = false;
  const intercept = async (url, init) => {
    if (url.includes("bootstrap")) stalled = false;
    if (url.includes("live=")) await until(() => !stalled);
    if (url.includes("max_bytes")) await beforeComparison.pop()?.();
    return link.fetch(url, init);
  };
  const { doc, provider } = open(t, stream, { intercept });
  t.after(() => (stalled = false));
  await until(() => provider.status.synced);
  const before = yjs.encode(doc);
  yjs.type(doc, text);
  await provider.flush();
  stalled = true;
  link.end();
  const shown = await stream.head();
  const loseLastMessage = () => rollBack(stream, 1, () => stream.create({ contentType: json, identity: shown.identity }));
  return { stream, provider, gate: link.gate, before, shown, loseLastMessage, during: (work) => beforeComparison.push(work) };
}

test("flush notices a rollback by a trim inside the last message", async (t) => {
  const { stream, provider, gate, before, shown, loseLastMessage } = await openWithStalledRead(t, "w".repeat(100));
  await gate.alone(async () => {
    const [lost] = await loseLastMessage();
    const [first, second] = typed(2, "no").map((message) => JSON.parse(message));
    const { offset } = await append(stream, JSON.stringify(first));
    await append(stream, JSON.stringify(second.padEnd(storedSize([lost]) - storedSize([first, ""]))));
    const copy = yjs.create();
    for (const update of [before, Buffer.from(first, "base64")]) yjs.apply(copy, update);
    await stream.publishSnapshot(offset, yjs.encode(copy), { contentType: "application/octet-stream; mirror=1" });
    await stream.trim(offset);
    gate.send = disguise(await stream.head(), shown);
  });
  await provider.flush();
  assert.deepEqual([...new Set(await readAnew(t, yjs, stream))].sort(), ["a", "n", "o", "w"]);
});

test("flush notices a restore during its comparison of a message of more than 1 KiB", async (t) => {
  const { stream, provider, loseLastMessage, during } = await openWithStalledRead(t, "w".repeat(2000));
  during(loseLastMessage);
  await provider.flush();
  assert.match(await readAnew(t, yjs, stream), /w/);
});

test("a provider reads a stranger's snapshot that a trim reveals during the check of its own", async (t) => {
  const [stream, beforeComparison] = [await create(fresh(), json), []];
  const intercept = async (url, init) => {
    if (url.includes("max_bytes")) await beforeComparison.pop()?.();
    return withoutRenewals(url, init);
  };
  const { doc, provider } = open(t, stream, { snapshotEvery: 2, intercept });
  yjs.type(doc, "a");
  await until(async () => (await stream.head()).snapshotOffset !== undefined);
  yjs.type(doc, "b");
  await provider.flush();
  const [{ offset }, copy] = [await stream.head(), yjs.create()];
  yjs.apply(copy, yjs.encode(doc));
  yjs.type(copy, "n");
  beforeComparison.push(() => stream.publishSnapshot(offset, yjs.encode(copy)).then(() => stream.trim(offset)));
  yjs.type(doc, "c");
  await until(() => read(doc).includes("n"));
  assert.match(await readAnew(t, yjs, stream), /n/);
});

test("a snapshot leaves out a message that arrives during its check", async (t) => {
  const stream = await create(fresh(), json, `[${typed(1, "a")}]`);
  let [late, published] = [undefined, undefined];
  const intercept = async (url, { method }) => {
    if (method === "PUT") published ??= new URL(url).searchParams.get("offset");
    if (!isCatchUp(url) || method === "PUT" || late) return;
    late = append(stream, typed(2, "o"));
    await until(() => read(doc).includes("o"));
  };
  const { doc, provider } = open(t, stream, { snapshotEvery: 1, intercept });
  await until(() => provider.status.synced);
  yjs.type(doc, "w");
  await until(() => published);
  assert.ok(published < (await late).offset, published);
});

// Is `fetch`, but joins the responses of a live read. The server ends one every 2 s, which would cause a check at a random step.
async function withoutRenewals(url, init) {
  const first = await fetch(url, init);
  const next = new URL(url);
  if (!next.searchParams.has("live")) return first;
  async function* join() {
    for (let response = first; ; response = await fetch(next, init)) {
      const chunks = [];
      for await (const chunk of response.body) {
        chunks.push(chunk);
        yield chunk;
      }
      const offsets = [...Buffer.concat(chunks).toString().matchAll(/"streamNextOffset":"([^"]+)"/g)];
      next.searchParams.set("offset", offsets.at(-1)[1]);
    }
  }
  return new Response(join(), first);
}

// Opens a document whose live read `renew` ends in the regular way, which puts the last message in doubt.
async function openRenewable(t, stream, front = (send) => send) {
  const [link, requests] = [new Link(Object.assign(new Gate(), { send: withoutRenewals }), "none"), []];
  const send = front(link.fetch);
  const opened = open(t, stream, { intercept: (url, init) => (requests.push({ url, method: init.method }), send(url, init)) });
  await until(() => opened.provider.status.synced);
  async function renew() {
    requests.length = 0;
    link.end();
    await until(() => requests.some(({ method }) => method === "HEAD"));
  }
  const count = (matches) => requests.filter(({ url }) => matches(url)).length;
  return { ...opened, renew, count };
}

const isDownload = (url) => url.includes("bootstrap");

// On a slow link, a second download would exceed the time that flush and destroy have needed for the edit itself.
test("the first snapshot of an import does not download the import again", async (t) => {
  const [stream, urls] = [await create(fresh(), json), []];
  const intercept = (url, init) => (init.method === "PUT" || urls.push(url), withoutRenewals(url, init));
  const { doc, provider } = openDocument(t, yjs, stream, { intercept });
  await until(() => provider.status.synced);
  yjs.type(doc, "w".repeat(40_000));
  await until(async () => (await stream.head()).snapshotOffset !== undefined);
  assert.deepEqual(urls.filter(isCatchUp), []);
});

test("an idle provider does not download a last message of more than 1 KiB at each reconnect", async (t) => {
  const stream = await create(fresh(), json, `[${typed(1, ["w".repeat(2000)])}]`);
  const { renew, count } = await openRenewable(t, stream);
  await renew();
  await pause(200);
  assert.equal(count(isCatchUp), 0);
});

test("flush does not download a last message of more than 16 KiB", async (t) => {
  const stream = await create(fresh(), json, `[${typed(1, ["w".repeat(40_000)])}]`);
  const { provider, renew, count } = await openRenewable(t, stream);
  await renew();
  await provider.flush();
  assert.equal(count(isCatchUp), 0);
});

// Opens a reader of a large message. Its live read then delivers nothing more until `deliver` is called.
async function openStalled(t) {
  const stream = await create(fresh(), json, `[${typed(1, ["w".repeat(40_000)])}]`);
  const [delivery, urls] = [Promise.withResolvers(), []];
  const network = { send: withoutRenewals, stalled: false, heldChunks: 0 };
  async function transform(chunk, out) {
    if (network.stalled) {
      network.heldChunks++;
      await delivery.promise;
    }
    out.enqueue(chunk);
  }
  const intercept = async (url, init) => {
    if (network.stalled) urls.push(url);
    const response = await network.send(url, init);
    if (init.method === "HEAD") await network.afterHead?.();
    return url.includes("live=") ? new Response(response.body.pipeThrough(new TransformStream({ transform })), response) : response;
  };
  t.after(delivery.resolve);
  const { doc, provider } = open(t, stream, { intercept });
  await until(() => provider.status.synced);
  network.stalled = true;
  const count = (matches) => urls.filter(matches).length;
  return { doc, provider, stream, network, count, deliver: () => void setTimeout(delivery.resolve, 20) };
}

const asMirror = { contentType: "application/octet-stream; mirror=1" };

test("flush does not download a large message if the live read catches up after the probe", async (t) => {
  const { doc, provider, count, stream, network, deliver } = await openStalled(t);
  await append(stream, typed(2, "n"));
  await until(() => network.heldChunks > 0);
  network.afterHead = deliver;
  await provider.flush();
  assert.deepEqual([read(doc).includes("n"), count((url) => isCatchUp(url) && /max_bytes=\d{5}/.test(url))], [true, 0]);
});

test("concurrent flushes share the download of a large message", async (t) => {
  const { provider, count, stream, network } = await openStalled(t);
  await append(stream, typed(2, "n"));
  let probes = 0;
  network.afterHead = () => (probes++, until(() => probes >= 10));
  await Promise.all(Array.from({ length: 10 }, () => provider.flush()));
  assert.equal(count(isCatchUp), 1);
});

test("flush does not wait for the live read if a large message was trimmed", async (t) => {
  const { doc, provider, stream, network } = await openStalled(t);
  const { offset } = await stream.head();
  await stream.publishSnapshot(offset, yjs.encode(doc), asMirror);
  await stream.trim(offset);
  await provider.flush();
  await append(stream, typed(2, "n"));
  let probes = 0;
  network.afterHead = () => probes++;
  await provider.flush();
  assert.equal(probes, 1);
});

test("flush does not download the document because a snapshot is replaced while it waits for the live read", async (t) => {
  const { doc, provider, count, stream, network, deliver } = await openStalled(t);
  const [[message], later] = [typed(2, "n"), yjs.create()];
  for (const update of [yjs.encode(doc), Buffer.from(JSON.parse(message), "base64")]) yjs.apply(later, update);
  await stream.publishSnapshot((await stream.head()).offset, yjs.encode(doc), asMirror);
  const { offset } = await append(stream, message);
  await until(() => network.heldChunks > 0);
  network.afterHead = async () => {
    network.afterHead = undefined;
    await stream.publishSnapshot(offset, yjs.encode(later), asMirror);
    deliver();
  };
  await provider.flush();
  assert.equal(count(isDownload), 0);
});

test("flush notices a rollback of a large message although the old response still delivers a message", async (t) => {
  const { provider, stream, network, deliver } = await openStalled(t);
  const shown = await stream.head();
  await append(stream, typed(2, "x"));
  await until(() => network.heldChunks > 0);
  // The held response stays open, as if its end were still in transit.
  const [lost] = await rollBack(stream, 2, () => stream.create({ contentType: json, identity: shown.identity }));
  await append(stream, JSON.stringify(JSON.parse(typed(3, "n")[0]).padEnd(storedSize([lost]) - storedSize([""]))));
  await append(stream, typed(4, "opq"));
  [network.send, network.afterHead] = [disguise(await stream.head(), shown), deliver];
  await provider.flush();
  assert.match(await readAnew(t, yjs, stream), /w/);
});

test("flush does not download the document because a relay refuses to read a large message", async (t) => {
  const stream = await create(fresh(), json, `[${typed(1, ["w".repeat(2000)])}]`);
  const { provider, renew, count } = await openRenewable(t, stream, fronts["refuses catch-up reads"]);
  await renew();
  await provider.flush();
  assert.deepEqual([count(isCatchUp), count(isDownload)], [1, 0]);
});

test("flush does not download the document because a large message in doubt was trimmed", async (t) => {
  const stream = await create(fresh(), json);
  const writer = openDocument(t, yjs, stream);
  yjs.type(writer.doc, "w".repeat(40_000));
  await until(async () => (await stream.head()).snapshotOffset !== undefined);
  await writer.provider.destroy();
  const { doc, provider, renew, count } = await openRenewable(t, stream);
  const { offset } = await append(stream, typed(2, ["x".repeat(2000)]));
  await until(() => read(doc).includes("x"));
  await renew();
  await stream.publishSnapshot(offset, yjs.encode(doc), { contentType: "application/octet-stream; mirror=1" });
  await stream.trim(offset);
  await provider.flush();
  assert.equal(count(isDownload), 0);
});

// Opens a writer with a large snapshot, and a last message of this length. `during` and `afterHead` interrupt its next check.
async function openAfterPaste(t, length = 2000) {
  const [stream, urls] = [await create(fresh(), json), []];
  const [beforeComparison, afterHead] = [[], []];
  const intercept = async (url, init) => {
    urls.push(url);
    if (url.includes("max_bytes")) await beforeComparison.pop()?.();
    const response = await withoutRenewals(url, init);
    if (init.method === "HEAD") await afterHead.pop()?.();
    return response;
  };
  const opened = openDocument(t, yjs, stream, { intercept });
  const paste = async () => {
    const { snapshotOffset } = await stream.head();
    yjs.type(opened.doc, "w".repeat(40_000));
    await until(async () => (await stream.head()).snapshotOffset !== snapshotOffset);
  };
  await paste();
  yjs.type(opened.doc, "x".repeat(length));
  await opened.provider.flush();
  urls.length = 0;
  return { ...opened, stream, urls, paste, during: (work) => beforeComparison.push(work), afterHead: (work) => afterHead.push(work) };
}

for (const length of [1, 2000]) {
  test(`flush does not download the document because its message of ${length} characters is trimmed during the check`, async (t) => {
    const { doc, provider, stream, urls, during } = await openAfterPaste(t, length);
    during(async () => {
      const { offset } = await stream.head();
      await stream.publishSnapshot(offset, yjs.encode(doc), { contentType: "application/octet-stream; mirror=1" });
      await stream.trim(offset);
    });
    await provider.flush();
    assert.deepEqual([urls.some(isCatchUp), urls.some(isDownload)], [true, false]);
  });
}

test("flush does not download the document because the provider publishes a snapshot during the check", async (t) => {
  const { provider, urls, paste, during } = await openAfterPaste(t);
  during(() => paste().then(() => pause(100))); // until the provider has the response
  await provider.flush();
  assert.deepEqual([urls.some(isCatchUp), urls.some(isDownload)], [true, false]);
});

test("flush does not download the document because the provider publishes a snapshot before a HEAD arrives", async (t) => {
  const { provider, urls, paste, afterHead } = await openAfterPaste(t);
  afterHead(() => paste().then(() => pause(100))); // until the provider has the response
  await provider.flush();
  assert.ok(!urls.some(isDownload));
});

test("an edit gets its snapshot although flush sees the previous snapshot before its publisher does", async (t) => {
  const stream = await create(fresh(), json);
  let answered = false;
  const intercept = async (url, init) => {
    const response = await fetch(url, init);
    if (init.method === "PUT") await until(() => answered);
    return response;
  };
  const { doc, provider } = open(t, stream, { snapshotEvery: 1, intercept });
  yjs.type(doc, "a");
  await until(async () => (await stream.head()).snapshotOffset !== undefined);
  yjs.type(doc, "b");
  await provider.flush();
  await provider.flush(); // this one begins after the mirror has read the edit
  answered = true;
  const { offset } = await stream.head();
  await until(async () => (await stream.head()).snapshotOffset === offset);
});

test("flush ends although another client replaces each snapshot before the provider has asked for its type", async (t) => {
  const stream = await create(fresh(), json);
  const publisher = open(t, stream, { snapshotEvery: 1 });
  async function publish() {
    const { snapshotOffset } = await stream.head();
    yjs.type(publisher.doc, "a");
    await until(async () => (await stream.head()).snapshotOffset !== snapshotOffset);
  }
  await publish();
  const intercept = async (url, init) => {
    if (init.method === "HEAD") await publish();
    return withoutRenewals(url, init);
  };
  const { doc, provider } = open(t, stream, { intercept });
  await until(() => provider.status.synced);
  yjs.type(doc, "b");
  await provider.flush();
  assert.match(await readAnew(t, yjs, stream), /b/);
});

test("flush notices a stranger's snapshot that arrives during the download of another", async (t) => {
  const [stream, afterDownload] = [await create(fresh(), json), []];
  const intercept = async (url, init) => {
    const response = await withoutRenewals(url, init);
    if (isDownload(url)) await afterDownload.pop()?.();
    return response;
  };
  const { doc, provider } = open(t, stream, { intercept });
  yjs.type(doc, "a");
  await provider.flush();
  await stream.publishSnapshot((await stream.head()).offset, yjs.encode(doc));
  afterDownload.push(async () => {
    const [message] = typed(2, "x");
    await stream.publishSnapshot((await append(stream, message)).offset, Buffer.from(JSON.parse(message), "base64"));
  });
  await provider.flush();
  assert.match(await readAnew(t, yjs, stream), /a/);
});

test("a copy repairs a rollback after which a provider has published an equal large snapshot at the copy's offset", async (t) => {
  const [large, a, b] = typed(1, ["w".repeat(20_000), "a", "b"]);
  const [stream, state] = [await create(fresh(), json, `[${large},${a}]`), yjs.create()];
  for (const message of [large, a]) yjs.apply(state, Buffer.from(JSON.parse(message), "base64"));
  const publish = async () => stream.publishSnapshot((await stream.head()).offset, yjs.encode(state), { contentType: "application/octet-stream; mirror=1" });
  await publish();
  await append(stream, b);
  let send = fetch;
  const [options, shown] = [{ storage: memoryStorage(), intercept: (url, init) => send(url, init) }, await stream.head()];
  await visit(t, stream, options);
  await rollBack(stream, 1, () => stream.create({ contentType: json, identity: shown.identity }));
  await append(stream, a); // a duplicate, which is as long as the lost update
  await publish();
  send = disguise(await stream.head(), shown);
  await visit(t, stream, options);
  assert.equal((await readAnew(t, yjs, stream)).slice(-2), "ab");
});

test("a relay that drops max_bytes causes no download", async (t) => {
  const [[first, second], storage, urls] = [typed(1, "ab"), memoryStorage(), []];
  const stream = await create(fresh(), json, `[${first}]`);
  await visit(t, stream, { storage });
  await append(stream, second);
  assert.equal(await visit(t, stream, { storage, intercept: withoutLimit((url, init) => (urls.push(url), fetch(url, init))) }), "ab");
  assert.doesNotMatch(urls.join(), /bootstrap/);
});

test("waiting updates clear synced at once, and are no error before onError hears of them", async (t) => {
  const [stream, [first, second], seen] = [await create(fresh(), json), typed(1, "ab"), []];
  const { provider, errors } = open(t, stream, { onStatus: ({ synced, readError }) => seen.push({ synced, early: readError && !errors.includes(readError) }) });
  await until(() => seen.at(-1)?.synced);
  await append(stream, second);
  await until(() => !seen.at(-1).synced);
  await append(stream, first);
  await until(() => provider.status.synced);
  assert.ok(!seen.some(({ early }) => early));
});

test("a state that was overwritten just before erase() is not stored again", async (t) => {
  const [stream, other, disk] = [await create(fresh(), json, `[${typed(1, "a")}]`), memoryStorage(), memoryStorage()];
  await visit(t, stream, { storage: other });
  await append(stream, typed(2, "b"));
  const { state } = await other.load();
  let [saving, erased] = [false, undefined];
  const storage = {
    ...disk,
    // The load that accompanies the first save finds another tab's state.
    load: (before = saving) => disk.load().then((stored) => (saving && !before ? { ...stored, state } : stored)),
    async save(...args) {
      const first = !saving;
      saving = true;
      await disk.save(...args);
      if (first) erased = provider.erase();
    },
    clear: async () => disk.save(undefined, []),
    add: (pending) => (erased ? late.push(pending) : disk.add(pending)),
  };
  const [{ provider }, late] = [open(t, stream, { storage }), []];
  await until(() => erased !== undefined);
  await erased;
  assert.equal(late.length, 0);
});

test("a storage may return null for a missing state", async (t) => {
  const [stream, disk] = [await create(fresh(), json, `[${typed(1, "a")}]`), memoryStorage()];
  await visit(t, stream, { storage: { ...disk, load: () => disk.load().then(({ state = null, pending }) => ({ state, pending })) } });
  assert.ok((await disk.load()).state);
});
