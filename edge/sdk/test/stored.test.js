// What earlier releases have stored opens whole. fixtures/write-storages.js says how the fixtures were made.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Stream } from "@ursula/sdk";
import { storagesOf } from "./fixtures/storages.js";
import { contentOf, crdts } from "./model-crdts.js";
import { Disk } from "./model-faults.js";
import { disguise, storedSize } from "./model-rollback.js";
import { backoff, bucket, fresh, json, token, until } from "./setup.js";

const bytes = (text) => text && new Uint8Array(Buffer.from(text, "base64"));

// Returns the stream and the storage as the release has left them.
async function load({ identity, appends, state, pending }) {
  const [stream, disk] = [bucket.stream(fresh()), Object.assign(new Disk(), { state: bytes(state) })];
  await stream.create({ contentType: json, identity });
  for (const { headers, body } of appends) assert.ok((await fetch(stream.url, { method: "POST", headers: { ...headers, Authorization: `Bearer ${token}` }, body })).ok);
  for (const entry of pending) await disk.storage().add({ ...entry, update: bytes(entry.update) });
  return { stream, disk };
}

for (const [name, crdt] of Object.entries(crdts)) {
  function open(t, stream, disk, send = fetch) {
    const doc = crdt.create();
    const provider = crdt.connect(doc, new Stream(stream.url, { token, backoff, fetch: send }), { storage: disk?.storage(), snapshotEvery: Infinity, onError() {} });
    t.after(() => provider.destroy());
    return { doc, provider };
  }

  for (const [title, fixture] of storagesOf(name)) {
    const edits = fixture.pending.filter(({ producer }) => !producer.includes("~")); // the others came from the stream, or are claims
    const claims = fixture.pending.filter(({ producer }) => producer.startsWith("~"));
    const counted = edits.filter(({ producer }) => !producer.startsWith("__ds-tmp-0")); // status.pending leaves out the mark of history, which has the time 0

    test(`${name}: ${title} opens whole, and is uploaded once`, async (t) => {
      const { stream, disk } = await load(fixture);
      let online = false;
      const tabs = [0, 1].map(() => open(t, stream, disk, (url, init) => (online ? fetch(url, init) : Promise.reject(new TypeError("offline")))));
      await until(() => tabs.every(({ provider }) => provider.status.localLoaded));
      for (const { doc, provider } of tabs) assert.deepEqual([contentOf(doc), provider.status.pending >= counted.length], [fixture.content, true]);

      online = true;
      await Promise.all(tabs.map(({ provider }) => provider.flush()));
      for (const { provider } of tabs) await provider.destroy();
      await open(t, stream, disk).provider.flush();
      const updates = new Set([...fixture.appends.flatMap(({ body }) => JSON.parse(body)), ...edits.map(({ update }) => update)]);
      assert.deepEqual((await stream.bootstrap()).messages, [...updates]);
      const reader = open(t, stream);
      await reader.provider.loaded;
      assert.deepEqual(contentOf(reader.doc), fixture.content);
    });

    test(`${name}: ${title} keeps to the first identity`, async (t) => {
      const { stream, disk } = await load(fixture);
      const first = open(t, stream, disk).provider;
      await first.flush();
      await first.destroy();
      await stream.handle().delete();
      await stream.create({ contentType: json });
      const { doc, provider } = open(t, stream, disk);
      await until(() => provider.status.gone || provider.status.synced);
      assert.deepEqual([provider.status.gone, contentOf(doc), (await stream.bootstrap()).messages], ["replaced", fixture.content, []]);
    });

    if (fixture.identity === undefined) continue;
    for (const rolledBack of fixture.state ? [false, true] : []) {
      test(`${name}: ${title} ${rolledBack ? "notices other bytes before its offset" : "resumes without a download"}`, async (t) => {
        const state = Buffer.from(fixture.state, "base64");
        const checkpoint = JSON.parse(state.subarray(-12 - state.readUInt32BE(state.length - 12), -12));
        const other = crdt.create(1);
        const update = Buffer.from(crdt.change(other, () => other.getText("t").insert(0, "?")).update).toString("base64");
        const body = JSON.stringify([update.padEnd(checkpoint.snapshot.bytes - storedSize([""]))]);
        const { stream, disk } = await load(rolledBack ? { ...fixture, appends: [{ headers: { "Content-Type": json }, body }] } : fixture);
        const [send, urls] = [disguise(await stream.head(), checkpoint), []];
        const { doc, provider } = open(t, stream, disk, (url, init) => (urls.push(url), send(url, init)));
        await provider.flush();
        const reader = open(t, stream);
        await reader.provider.loaded;
        assert.deepEqual(contentOf(reader.doc), contentOf(doc));
        assert.ok(rolledBack || !urls.join().includes("bootstrap"));
      });
    }

    test(`${name}: ${title} knows its stream's identity without its edits`, async (t) => {
      const { stream, disk } = await load({ state: fixture.state, appends: [], pending: claims });
      const { provider } = open(t, stream, disk);
      await until(() => provider.status.gone || provider.status.synced);
      assert.deepEqual([provider.status.gone, (await stream.bootstrap()).messages], ["replaced", []]);
    });
  }
}
