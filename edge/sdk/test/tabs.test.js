// The provider in a browser, with IndexedDB and several tabs.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { further, load, newDevice, serve } from "./devices.js";
import { kinds, readAnew } from "./documents.js";
import { launch } from "./engines.js";
import { storagesOf } from "./fixtures/storages.js";
import { bucket, create, fresh, json, server, token } from "./setup.js";

// A live read with the server's headers and one message. Unlike the server's, it never ends, so a read that waits for it never arrives.
function endless({ url }, response) {
  if (url !== "/endless") return false;
  response.writeHead(200, { "Content-Type": "text/event-stream", "Cache-Control": "no-cache", "X-Content-Type-Options": "nosniff" });
  response.write('event: data\ndata: ["news"]\n\nevent: control\ndata: {"streamNextOffset":"1"}\n\n');
  return true;
}

const [site, browser] = await Promise.all([serve("tabs.page.js", endless), launch()]);
after(() => browser.close());
const secure = server.startsWith("https:");

async function device(t) {
  const self = await newDevice(t, browser);
  self.tab = async (...document) => {
    const page = await load(await self.newPage(), `${site}?${new URLSearchParams({ server: self.url, token, crdt: document[0] })}`, "Stream");
    if (document.length > 0) await page.evaluate((args) => void window.open(...args), document);
    return page;
  };
  return self;
}

const has = (page, status) => page.waitForFunction((want) => Object.entries(want).every(([key, value]) => window.doc.provider.status[key] === value), status, { polling: 20 });
const shows = (page, text) => page.waitForFunction((want) => window.doc.read() === want, text, { polling: 20 });
const type = async (page, words) => (await page.evaluate((text) => void window.doc.type(text), words), has(page, { unsaved: 0 }));
const flush = (page) => page.evaluate(() => window.flush(window.doc.provider).then(() => "resolved", (error) => error.code));

for (const [name, kind] of Object.entries(kinds)) {
  const main = name === "yjs" ? test : further;

  main(`${name}: initial content and offline edits survive a closed tab, and tabs share them`, async (t) => {
    const [laptop, document] = [await device(t), fresh()];
    laptop.disconnect();
    const first = await laptop.tab(name, document, { initial: "# Title " });
    await has(first, { connection: "offline", localLoaded: true, loaded: false });
    await type(first, "one ");
    await first.close();
    const [stays, closes] = [await laptop.tab(name, document), await laptop.tab(name, document)];
    await shows(closes, "# Title one ");
    await type(closes, "two");
    await shows(stays, "# Title one two");
    await closes.close();
    laptop.online = true;
    await has(stays, { synced: true, pending: 0 });
    assert.equal(await readAnew(t, kind, bucket.stream(document)), "# Title one two");
    assert.equal((await fetch(`${bucket.stream(document).url}?offset=-1`, { headers: { Authorization: `Bearer ${token}` } }).then((r) => r.json())).length, 3);
  });

  further(`${name}: the storages of earlier releases open from IndexedDB`, async (t) => {
    const laptop = await device(t);
    laptop.disconnect();
    const page = await laptop.tab(name, fresh());
    for (const [, fixture] of storagesOf(name)) {
      const document = fresh();
      // The layout is that of docs/internals/formats/document.md.
      await page.evaluate(([db, { state, pending }]) => new Promise((resolve) => {
        const request = indexedDB.open(db, 1);
        const bytes = (text) => Uint8Array.from(atob(text), (c) => c.charCodeAt(0));
        request.onupgradeneeded = () => {
          const [states, updates] = [request.result.createObjectStore("state"), request.result.createObjectStore("pending", { keyPath: ["producer", "seq"] })];
          for (const entry of pending) updates.put({ ...entry, update: bytes(entry.update) });
          if (!state) return;
          const whole = bytes(state);
          states.put(atob(state).endsWith("\0ursula1") ? whole.subarray(0, -12 - new DataView(whole.buffer).getUint32(whole.length - 12)) : whole, 0);
        };
        request.onsuccess = () => resolve(request.result.close());
      }), [document, fixture]);
      await page.evaluate((args) => void window.open(...args), [name, document]);
      await has(page, { localLoaded: true });
      assert.deepEqual(await page.evaluate(() => ({ text: window.doc.read(), map: window.doc.map() })), fixture.content);
    }
  });

  main(`${name}: a deleted document keeps its text locally until it is erased, in all tabs`, async (t) => {
    const [laptop, document] = [await device(t), fresh()];
    const first = await laptop.tab(name, document);
    await type(first, "secret");
    assert.equal(await flush(first), "resolved");
    await bucket.stream(document).handle().delete();
    await has(first, { gone: "missing" });
    await type(first, " unsent");
    await create(document, json);
    const second = await laptop.tab(name, document);
    await has(second, { gone: "replaced" });
    await shows(second, "secret unsent");
    assert.deepEqual([await flush(second), await readAnew(t, kind, bucket.stream(document))], ["stream-replaced", ""]);

    await second.evaluate(() => window.doc.provider.erase());
    // The first tab learns of it by this write, which must not get through.
    await first.evaluate(() => void window.doc.type(" more"));
    await first.waitForFunction(() => window.doc.provider.status.storageError, undefined, { polling: 20 });
    await first.evaluate(() => window.doc.provider.destroy());
    assert.deepEqual(await second.evaluate((db) => window.indexedDbStorage(db).load(), document), { state: undefined, pending: [] });
    await second.evaluate((args) => void window.open(...args), [name, document]);
    assert.deepEqual([await flush(second), await second.evaluate(() => window.doc.read())], ["resolved", ""]);
  });
}

further("fifty documents of a bucket, and eight with connections of their own in two tabs, stay writable", async (t) => {
  const laptop = await device(t);
  const tabs = [await laptop.tab(), await laptop.tab()];
  const openAll = (page, count, alone) => page.evaluate(async ([names, alone]) => {
    const docs = names.map((name) => window.open("yjs", name, { alone }));
    await Promise.all(docs.map((doc) => doc.provider.loaded));
    window.docs = [...(window.docs ?? []), ...docs];
  }, [Array.from({ length: count }, fresh), alone]);
  await openAll(tabs[0], 50, false);
  for (const page of tabs) await openAll(page, 4, true);
  await openAll(tabs[1], 3, false); // no connection is left for this list
  for (const page of tabs) {
    const synced = await page.evaluate(() => Promise.all(window.docs.map(async ({ type, provider }) => (type("a"), await window.flush(provider), provider.status.pending === 0))));
    assert.ok(synced.every(Boolean));
  }
});

further("eight watches leave room for writes, and see them", async (t) => {
  const [page, prefix] = [await (await device(t)).tab(), fresh()];
  await page.evaluate(async (prefix) => {
    const until = async (changes, type) => { while ((await changes.next()).value.type !== type); };
    const watches = Array.from({ length: 8 }, () => window.bucket.watch(prefix));
    const seen = [];
    await Promise.all(watches.map(async (changes) => (await until(changes, "current"), void seen.push(until(changes, "stream")))));
    await window.bucket.stream(`${prefix}/a`).create({ contentType: "application/json" });
    await Promise.all(seen);
  }, prefix);
  assert.ok(await bucket.stream(`${prefix}/a`).head());
});

further("a document that is opened right after erase() has a new local copy", async (t) => {
  const [laptop, document] = [await device(t), fresh()];
  laptop.disconnect();
  const page = await laptop.tab("yjs", document, { initial: "old" });
  await has(page, { localLoaded: true, unsaved: 0 });
  await page.evaluate((db) => Promise.all([window.doc.provider.erase(), void window.open("yjs", db)]), document);
  await type(page, "new");
  await shows(await laptop.tab("yjs", document), "new");
});

test("a provider that has only just connected does not fill a storage that is erased", async (t) => {
  const page = await (await device(t)).tab();
  for (const how of ["clear", "erase", "deleteDatabase"]) {
    const left = await page.evaluate(async ([db, how]) => {
      const first = window.open("yjs", db, { initial: "secret" }).provider;
      await window.flush(first);
      if (how !== "erase") await first.destroy();
      const late = window.open("yjs", db, { initial: "typed" }).provider;
      if (how === "clear") await window.indexedDbStorage(db).clear();
      else if (how === "erase") await first.erase({ everything: true });
      else await new Promise((resolve) => (indexedDB.deleteDatabase(db).onsuccess = resolve));
      await late.loaded;
      await late.destroy();
      return [await window.indexedDbStorage(db).load(), Boolean(late.status.storageError)];
    }, [fresh(), how]);
    assert.deepEqual(left, [{ state: undefined, pending: [] }, true], how);
  }
});

further("erase() of a replaced document spares the successor that another tab has opened, unless it signs out", async (t) => {
  const [laptop, document] = [await device(t), fresh()];
  const tabs = [];
  for (let n = 0; n < 4; n++) await flush((tabs[n] = await laptop.tab("yjs", document, { initial: "old" })));
  await bucket.stream(document).handle().delete();
  await create(document, json);
  for (const page of tabs) await has(page, { gone: "replaced" });
  const [first, early, late, leaving] = tabs;
  const reopen = (page) => page.evaluate((db) => Promise.all([window.doc.provider.erase(), void window.open("yjs", db)]), document);
  laptop.disconnect();
  await reopen(first);
  await has(first, { localLoaded: true });
  await early.evaluate(() => window.doc.provider.erase()); // the first tab keeps its storage, which is still empty
  await type(first, "new");
  await first.close();
  await reopen(late);
  await has(late, { localLoaded: true });
  assert.equal(await late.evaluate(() => window.doc.read()), "new");
  await leaving.evaluate(() => window.doc.provider.erase({ everything: true }));
  assert.deepEqual(await leaving.evaluate((db) => window.indexedDbStorage(db).load(), document), { state: undefined, pending: [] });
});

test("of two saves over one state only the first takes effect, and a wrapper's save is not bypassed", async (t) => {
  const page = await (await device(t)).tab();
  const outcome = await page.evaluate(async (name) => {
    const [storage, pending] = [window.indexedDbStorage(name), { producer: "p", seq: 0, update: Uint8Array.of(0) }];
    await storage.add(pending);
    const saved = await Promise.all([storage.saveIf(undefined, Uint8Array.of(1), []), storage.saveIf(undefined, Uint8Array.of(2), [pending])]);
    const stored = await storage.load();
    return [saved, [...stored.state], stored.pending.length, typeof { ...storage, save() {} }.saveIf];
  }, fresh());
  assert.deepEqual(outcome, [[true, false], [1], 1, "undefined"]);
});

further("a tab that never closes its database blocks neither opening nor erasing", async (t) => {
  const [laptop, document] = [await device(t), fresh()];
  await (await laptop.tab()).evaluate((db) => new Promise((resolve) => {
    const request = (window.kept = indexedDB.open(db, 1));
    request.onupgradeneeded = () => (request.result.createObjectStore("state"), request.result.createObjectStore("pending", { keyPath: ["producer", "seq"] }));
    request.onsuccess = () => resolve();
  }), document);
  const page = await laptop.tab("yjs", document, { initial: "a" });
  await has(page, { localLoaded: true, synced: true });
  assert.deepEqual(await page.evaluate((db) => window.doc.provider.erase().then(() => window.indexedDbStorage(db).load()), document), { state: undefined, pending: [] });
});

if (!secure) test("an append that the browser repeats is stored once", async (t) => {
  const [laptop, stream] = [await device(t), await create(fresh(), json)];
  const page = await laptop.tab();
  laptop.dropPosts = 1;
  await page.evaluate(async ([url, token]) => {
    const payments = new window.Stream(url, { token });
    await payments.head(); // the POST reuses this connection
    await payments.append('"pay"', { contentType: "application/json" });
  }, [stream.url.replace(server, laptop.url), token]);
  assert.deepEqual([(await stream.bootstrap()).messages, laptop.dropPosts < 0], [["pay"], true]);
});

test(`live reads of one URL in two tabs do not wait for each other, over ${secure ? "HTTP/2" : "HTTP/1.1"}`, async (t) => {
  const [laptop, stream] = [await device(t), await create(fresh(), json)];
  const tabs = [await laptop.tab(), await laptop.tab()];
  for (const page of tabs) {
    const messages = await page.evaluate(async ([url, token]) => {
      // The SDK has no credential here, as for a public stream.
      const send = (to, init) => (String(to).includes("live=sse") ? fetch("/endless", init) : fetch(to, { ...init, headers: { Authorization: `Bearer ${token}` } }));
      window.endless = new window.Stream(url, { fetch: send, timeoutMs: 3_600_000 }).open();
      await window.endless.next();
      return (await window.endless.next()).value.messages;
    }, [stream.url, token]);
    assert.deepEqual(messages, ["news"]);
  }
  for (const page of tabs) {
    await page.evaluate(async (name) => {
      const batches = window.bucket.stream(name).open();
      await batches.next();
      window.news = batches.next();
    }, stream.url.split("/").at(-1));
  }
  await stream.append('"news"', { contentType: json });
  for (const page of tabs) assert.deepEqual(await page.evaluate(async () => (await window.news).value.messages), ["news"]);
  await tabs[0].goto(`${laptop.url}/console/sign-in`);
  assert.equal(await tabs[0].evaluate(() => performance.getEntriesByType("navigation")[0].nextHopProtocol), secure ? "h2" : "http/1.1");
});

test("a write that fails halfway stores nothing, and is reported", async (t) => {
  const page = await (await device(t)).tab();
  const outcome = await page.evaluate(async (db) => {
    const [storage, update] = [window.indexedDbStorage(db), { producer: "p", seq: 0, update: Uint8Array.of(1) }];
    await storage.add(update);
    await storage.save(Uint8Array.of(1), []);
    const { put } = IDBObjectStore.prototype;
    IDBObjectStore.prototype.put = IDBObjectStore.prototype.add; // the state exists, so its request fails, as on a full disk
    const saved = await storage.save(Uint8Array.of(2), [update]).then(() => true, () => false);
    IDBObjectStore.prototype.put = put;
    const { state, pending } = await window.indexedDbStorage(db).load();
    return { saved, state: [...state], pending: pending.length, uncaught: window.uncaught ?? null };
  }, fresh());
  assert.deepEqual(outcome, { saved: false, state: [1], pending: 1, uncaught: null });
});
