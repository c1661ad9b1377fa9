// What it costs to open a stream with a long history.
import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { Bucket, signUrl, Stream } from "@ursula/sdk";
import { randomBytes } from "./random.js";
import { create, fresh, json, secret, server, token } from "./setup.js";

async function firstOf(stream) {
  for await (const event of stream.open()) return event;
}

test("open downloads short messages once, in about the bytes of a compressed read", async () => {
  const [name, words] = [fresh(), Array.from({ length: 500 }, () => `${randomBytes(2).toString("hex")}é\n`)];
  const messages = Array.from(randomBytes(30_000), (byte, n) => words[(byte * n) % words.length]);
  const { url } = await create(name, json, JSON.stringify(messages));
  const sizes = [];
  const count = async (to, init) => {
    const response = await fetch(to, init);
    if (init.method !== "HEAD") sizes.push((await response.clone().arrayBuffer()).byteLength);
    return response;
  };
  const first = await firstOf(new Stream(await signUrl(server, secret, { name }), { fetch: count }));
  assert.deepEqual([first.messages, first.reset, first.upToDate, sizes.length], [messages, true, true, 1]);
  const [read] = await once(get(url, { headers: { Authorization: `Bearer ${token}`, "Accept-Encoding": "gzip" } }), "response");
  const page = await buffer(read);
  assert.equal(JSON.parse(gunzipSync(page)).length, messages.length);
  assert.ok(sizes[0] <= 1.2 * page.length, `${sizes[0]} bytes against ${page.length}`);
});

test("the messages of an NDJSON stream stay bytes", async () => {
  const { messages, bytes } = await firstOf(await create(fresh(), "application/x-ndjson", "1\n2\n"));
  assert.deepEqual([messages, Buffer.from(bytes).toString()], [[], "1\n2\n"]);
});

test("the bootstrap does not wait for the HEAD", async () => {
  const name = fresh();
  await create(name, json, "1");
  let sent;
  const bootstrap = new Promise((resolve) => (sent = resolve));
  const send = async (url, init) => (init.method === "HEAD" ? await bootstrap : sent(), fetch(url, init));
  assert.deepEqual((await firstOf(new Bucket(server, { token, fetch: send }).stream(name))).messages, [1]);
});

const position = { "Stream-Next-Offset": "9_1", "Stream-Retained-Offset": "5_1", "Stream-Snapshot-Digest": "d" };
const bodyOf = (...snapshot) => Buffer.concat([Buffer.from("--b\r\n\r\n"), ...snapshot, Buffer.from("\r\n--b--\r\n")]);

for (const [change, now] of Object.entries({
  "a snapshot": { "Stream-Compacted-Offset": "5_1" },
  "a snapshot and a trim, which drops the fold": { "Stream-Retained-Offset": "9_1" },
})) {
  test(`a bootstrap that lacks rows is repeated if the HEAD has seen ${change}`, async () => {
    const later = { ...position, ...now, "Stream-Snapshot-Offset": "9_1" };
    const bootstraps = [{ ...position, "Stream-Snapshot-Offset": "-1" }, later];
    const send = async (_, { method }) => method === "HEAD"
      ? new Response(null, { headers: { ...later, "Content-Type": json, ETag: '"1"' } })
      : new Response(bodyOf(), { headers: bootstraps.shift() });
    const { truncated, snapshot } = await firstOf(new Bucket(server, { fetch: send }).stream("a"));
    assert.deepEqual([truncated, snapshot?.offset], [false, "9_1"]);
  });
}

test("size alone causes no second download", async () => {
  const file = gzipSync(bodyOf(randomBytes(2 << 20), Buffer.alloc(127 << 20)), { level: 1 });
  let requests = 0;
  const send = async () => (requests++, new Response(file, { headers: { ...position, "Stream-Snapshot-Offset": "9_1" } }));
  const { snapshot } = await new Bucket(server, { fetch: send }).stream("a").bootstrap();
  assert.deepEqual([snapshot.data.length, requests], [129 << 20, 1]);
});
