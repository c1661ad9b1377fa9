// Compaction by key: both official clients get the same state from a fold as from the history.
import { createStateSchema, isChangeEvent, MaterializedState } from "@durable-streams/state";
import { createStreamDB } from "@durable-streams/state/db";
import { expect, test, vi } from "vitest";
import { json, serverUrl } from "./setup.js";

const anything = { "~standard": { version: 1, vendor: "ursula", validate: (value) => ({ value }) } };
const types = ["user", "room"];
const state = createStateSchema(Object.fromEntries(types.map((type) => [type, { schema: anything, type, primaryKey: "id" }])));

async function send(method, url, body, type = json) {
  const response = await fetch(url, { method, headers: { "Content-Type": type }, body: body && JSON.stringify(body) });
  if (!response.ok) throw new Error(`${method} ${url}: ${response.status} ${await response.text()}`);
}

async function bucket(settings) {
  const url = `${serverUrl}/b-${crypto.randomUUID()}`;
  await send("PUT", url);
  await send("PATCH", url, settings, "application/merge-patch+json");
  return url;
}

// Each part is large enough for another fold. StreamDB accepts a reset only after a message of each collection.
function history(seed) {
  const below = (n) => (seed = (seed * 48271) % 2147483647) % n;
  const change = (type) => {
    const operation = ["insert", "update", "update", "upsert", "delete"][below(5)];
    const value = Object.fromEntries(Array.from({ length: below(3) }, () => ["abcd"[below(4)], below(1000)]));
    return { type, key: `k${below(4)}`, ...(operation !== "delete" && { value }), headers: { operation } };
  };
  const part = () => {
    const messages = Array.from({ length: 100 }, () => change(types[below(2)]));
    if (below(2)) messages.splice(100 - below(12), 0, ...types.map(change), { headers: { control: "reset" } });
    return [...messages, ...types.map(change)];
  };
  return [part(), part()];
}

async function materialized(url, obeysResets) {
  const rows = new MaterializedState();
  for (const message of await (await fetch(`${url}?offset=-1`)).json()) {
    if (isChangeEvent(message)) rows.apply(message);
    else if (obeysResets) rows.clear();
  }
  return Object.fromEntries(rows.types.map((type) => [type, Object.fromEntries(rows.getType(type))]));
}

// The rows of each collection, in the order of their last writes.
async function database(url, live) {
  const db = createStreamDB({ streamOptions: { url, contentType: json }, state, live });
  await db.preload();
  const rows = types.map((type) => db.collections[type].toArray.toSorted((a, b) => a._seq - b._seq));
  db.close();
  return rows.map((all) => all.map(({ id, a, b, c, d }) => ({ id, a, b, c, d })));
}

test("a fold gives both clients the state of the history", async () => {
  const [compact, plain] = [await bucket({ compact_state: true }), await bucket({})];
  await Promise.all(Array.from({ length: 40 }, async (_, n) => {
    const [folded, whole] = [`${compact}/s${n}`, `${plain}/s${n}`];
    for (const url of [folded, whole]) await send("PUT", url);
    for (const part of history(n + 1)) {
      for (const url of [folded, whole]) await send("POST", url, part);
      await vi.waitFor(async () => {
        const { headers } = await fetch(folded, { method: "HEAD" });
        expect(headers.get("Stream-Compacted-Offset")).toBe(headers.get("Stream-Next-Offset"));
      }, { timeout: 60_000, interval: 200 });
      expect((await (await fetch(folded)).json()).length).toBeLessThan(50);
      for (const resets of [false, true]) expect(await materialized(folded, resets), folded).toEqual(await materialized(whole, resets));
      const live = [false, "sse", "long-poll"][n % 3];
      expect(await database(folded, live), folded).toEqual(await database(whole, live));
    }
  }));
});
