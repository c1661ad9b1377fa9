// Pages that are hidden, frozen or asleep, and clocks that jump. The model combines these with other faults.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as Y from "yjs";
import { kinds, memoryStorage, read } from "./documents.js";
import { Page } from "./model-page.js";
import { backoff, bucket, create, fresh, json, server, token, until } from "./setup.js";

const options = { contentType: json };
const stored = async (stream) => (await stream.bootstrap()).messages;
const lose = async (...request) => (await fetch(...request), Promise.reject(new TypeError("fetch failed")));
const offline = () => Promise.reject(new TypeError("offline"));
const bucketIn = (page, send, more) => new page.sdk.Bucket(server, { token, backoff, fetch: page.network(send), ...more });

test("an answer that arrives during a freeze is no timeout", async () => {
  const [page, name] = [new Page(), fresh()];
  const stream = await create(name, json);
  let answered;
  page.freeze();
  const appended = bucketIn(page, (...request) => fetch(...request).finally(() => (answered = true))).stream(name).append("1", options);
  await until(() => answered);
  page.pass(300_000);
  page.thaw();
  await appended;
  assert.deepEqual(await stored(stream), [1]);
});

test("an append is retried after a timer that is a minute late, but not once the server may have forgotten it", async () => {
  const delays = { hidden: (page) => page.pass(61_000), asleep: (page) => page.setClock(120_000), "set back": (page) => (page.pass(120_000), page.setClock(-120_000)) };
  for (const [how, delay] of Object.entries(delays)) {
    const [page, name] = [new Page(), fresh()];
    const stream = await create(name, json);
    let [posts, failed] = [0, false];
    page.hide();
    const more = { backoff: { ...backoff, onFailedAttempt: () => (failed = true) } };
    const appended = bucketIn(page, (...request) => (posts++ === 0 ? lose : fetch)(...request), more).stream(name).append("1", options);
    await until(() => failed);
    delay(page);
    page.show();
    await (how === "hidden" ? appended : assert.rejects(appended, { name: "UnknownOutcomeError" }));
    assert.deepEqual([posts, await stored(stream)], [how === "hidden" ? 2 : 1, [1]], how);
  }
});

test("a retry is not sent if the device has slept while its token was renewed", async () => {
  const [page, name] = [new Page(), fresh()];
  await create(name, json);
  const answers = [lose, async () => new Response(null, { status: 401 })];
  let sent = 0;
  const send = async (url, init) => (init.signal.throwIfAborted(), (answers[sent++] ?? fetch)(url, init));
  const renew = () => (page.setClock(120_000), token);
  await assert.rejects(bucketIn(page, send, { renew }).stream(name).append("1", options), { name: "UnknownOutcomeError" });
  assert.equal(sent, 2);
});

test("a worker does not acknowledge work after its lease, although the clock was set back", async (t) => {
  const [page, id, stop, errors] = [new Page(), fresh(), new AbortController(), []];
  await create(`${id}/a`, json, "1");
  let [acks, called] = [0, false]; // the request before the call records its attempt
  const from = bucketIn(page, (url, init) => ((acks += called && String(url).endsWith("/ack")), fetch(url, init)));
  const done = from.work(id, { streams: [`${id}/a`], start: "tail", wakeStream: `${id}-wakes`, signal: stop.signal, onError: (error) => errors.push(error.message) }, () => {
    called = true;
    page.pass(31_000);
    page.setClock(-31_000);
  });
  t.after(() => (stop.abort(), done));
  await until(async () => errors.length + acks > 0 || (await bucket.stream(`${id}/a`).append("2", options), false));
  assert.deepEqual([errors, acks], [["the lease timed out"], 0]);
});

test("a tab that is frozen after it has read the storage neither times out nor saves over a newer state", async (t) => {
  const [name, storage, errors] = [fresh(), memoryStorage(), []];
  const open = (page, send, own = storage) => {
    const doc = new Y.Doc();
    const provider = page.sdk.connectYjs(doc, bucketIn(page, send).stream(name), { storage: page.storage(own), onError: (error) => errors.push(error) });
    t.after(() => provider.destroy());
    return { doc, provider };
  };
  const page = new Page();
  let [online, freezing] = [true, false];
  const load = () => (freezing && page.freeze(), (freezing = false), storage.load());
  const first = open(page, (...request) => (online ? fetch : offline)(...request), { ...storage, load });
  await first.provider.loaded;
  kinds.yjs.type(first.doc, "a");
  await first.provider.flush();
  [online, freezing] = [false, true];
  const destroyed = first.provider.destroy();
  await until(() => page.frozen);

  const second = open(new Page());
  await second.provider.loaded;
  kinds.yjs.type(second.doc, "b");
  await second.provider.flush();
  await second.provider.destroy();
  page.pass(300_000);
  page.thaw();
  await destroyed;
  const reloaded = open(new Page(), offline);
  await until(() => reloaded.provider.status.localLoaded);
  assert.deepEqual([read(reloaded.doc), errors], ["ab", []]);
});
