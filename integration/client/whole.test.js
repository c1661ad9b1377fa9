// Clients that take the first answer of a catch-up read for the whole stream.
import { IdempotentProducer, stream } from "@durable-streams/client";
import { describe, expect, test } from "vitest";
import { create, direct, freshPath, json, numbers, tenaciousFetch } from "./setup.js";

const count = 3000;
const padding = "x".repeat(1000);
const messages = numbers(count).map((item) => ({ ...item, padding }));

// The producer sends what is appended at once in few requests. Plain appends would be stored twice
// if the client had to repeat them.
async function filled(contentType, chunks) {
  const path = freshPath();
  const handle = await create(path, { contentType });
  const producer = new IdempotentProducer(handle, "writer", { maxInFlight: 1, fetch: tenaciousFetch });
  for (const chunk of chunks) producer.append(chunk);
  await producer.flush();
  return path;
}

const filledWithMessages = () => filled(json, messages.map((message) => JSON.stringify(message)));
const chunkOf = (make) => Array.from({ length: 30 }, (_, n) => make(n));

describe("a read without live mode has the whole stream", () => {
  test("as JSON", async () => {
    const path = await filledWithMessages();
    const items = await (await stream({ url: direct(path), live: false })).json();
    expect(items.length).toBe(count);
    expect(items).toEqual(messages);
  });

  test("as text, also where a page would end within a character", async () => {
    const lines = chunkOf((n) => `${n}${"äö€😀".repeat(10_000)}\n`);
    const path = await filled("text/plain", lines);
    const text = await (await stream({ url: direct(path), live: false })).text();
    expect(text === lines.join("")).toBe(true);
  });

  test("as bytes, by one plain request", async () => {
    const chunks = chunkOf((n) => new Uint8Array(100_000).fill(n));
    const path = await filled("application/octet-stream", chunks);
    const bytes = Buffer.from(await (await fetch(direct(path))).arrayBuffer());
    expect(bytes.equals(Buffer.concat(chunks))).toBe(true);
  });
});

// The reader leaves in the middle of the stream and goes on where it was.
test.each(["long-poll", "sse"])("a live reader by %s resumes by its offset", async (live) => {
  const path = await filledWithMessages();
  const items = [];
  let offset = "-1";
  for (let visits = 0; items.length < count; visits++) {
    const leave = new AbortController();
    const response = await stream({ url: direct(path), offset, live, json: true, signal: leave.signal });
    for await (const batch of batchesOf(response)) {
      items.push(...batch.items);
      offset = batch.offset;
      if (items.length >= count || visits < 3) break;
    }
    leave.abort();
  }
  expect(items).toEqual(messages);
});

async function* batchesOf(response) {
  const queue = [];
  let wake = () => {};
  response.subscribeJson(async (batch) => { queue.push(batch); wake(); });
  response.closed.catch(() => {}); // the reader has left
  for (;;) {
    while (queue.length > 0) yield queue.shift();
    await new Promise((resolve) => { wake = resolve; });
  }
}
