// The browser's own EventSource, with nothing around it.
import { IdempotentProducer } from "@durable-streams/client";
import { expect, test } from "vitest";
import { connect, create, direct, freshPath, json, killNode, tenaciousFetch } from "./setup.js";

// Follows a stream from its start. The deployment ends each connection after a while.
function follow(path) {
  const source = new EventSource(`${direct(path)}?offset=-1&live=sse`);
  const seen = { items: [], opened: 0, closed: false };
  let look = () => {};
  const note = (change) => (event) => { change(event); look(); };
  source.addEventListener("data", note(({ data }) => seen.items.push(...JSON.parse(data))));
  source.addEventListener("open", note(() => { seen.opened++; }));
  source.addEventListener("error", note(() => { seen.closed = source.readyState === EventSource.CLOSED; }));
  const until = (reached) => new Promise((resolve) => {
    look = () => { if (reached(seen)) resolve(); };
    look();
  });
  return { seen, until, leave: () => source.close() };
}

async function filled(...items) {
  const path = freshPath();
  await create(path, { contentType: json });
  const handle = connect(direct(path), json);
  const producer = new IdempotentProducer(handle, "writer", { fetch: tenaciousFetch });
  const append = (item) => {
    producer.append(JSON.stringify(item));
    return producer.flush();
  };
  for (const item of items) await append(item);
  return { path, handle, append };
}

test("everything arrives once over rotated connections", async () => {
  const { path, append } = await filled(0, 1);
  const { seen, until, leave } = follow(path);
  for (let n = 2; n < 6; n++) {
    await until(({ opened, items }) => opened >= n - 1 && items.length >= n);
    await append(n);
  }
  await until(({ opened, items }) => opened >= 5 && items.length >= 6);
  leave();
  expect(seen.items).toEqual([0, 1, 2, 3, 4, 5]);
});

test("the end of a closed stream ends it for good", async () => {
  const { path, handle } = await filled("first", "last");
  await handle.close();
  const { seen, until } = follow(path);
  await until(({ closed }) => closed);
  expect(seen.items).toEqual(["first", "last"]);
});

test("a stream that is closed while it is followed ends for good", async () => {
  const { path, handle } = await filled("first");
  const { seen, until } = follow(path);
  await until(({ items }) => items.length === 1);
  await handle.close({ body: JSON.stringify("last") });
  await until(({ closed }) => closed);
  expect(seen.items).toEqual(["first", "last"]);
});

// Follows a new stream while nodes are killed. It returns nothing if the browser gave up.
async function followThroughKills() {
  const { path, append } = await filled(0);
  const { seen, until, leave } = follow(path);
  for (let n = 1; n < 4 && !seen.closed; n++) {
    await until(({ items, closed }) => items.length >= n || closed);
    await killNode();
    await append(n);
  }
  await until(({ items, closed }) => items.length >= 4 || closed);
  leave();
  return seen.closed ? undefined : seen.items;
}

// A proxy answers 502 if the node dies just while the browser reconnects, and any error status
// ends an EventSource for good. No server can prevent that, so such an attempt does not count.
test("it resumes when a node dies", async () => {
  const items = await followThroughKills() ?? await followThroughKills() ?? await followThroughKills();
  expect(items).toEqual([0, 1, 2, 3]);
});
