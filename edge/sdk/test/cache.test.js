// What the SDK leaves in the browser's cache.
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { signUrl, Stream } from "@ursula/sdk";
import { writeAnswer } from "@ursula/sdk/ai";
import { serve } from "./devices.js";
import { kinds, openDocument } from "./documents.js";
import { visit } from "./engines.js";
import { bucket, create, fresh, json, secret, server, token, until } from "./setup.js";

// Returns the files that contain a text. The browser may be running, and delete some.
const filesWith = (directory, text) => readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
  const path = join(directory, entry.name);
  try {
    return entry.isDirectory() ? filesWith(path, text) : entry.isFile() && readFileSync(path).includes(text) ? [path] : [];
  } catch (error) {
    if (error.code === "ENOENT") return [];
    throw error;
  }
});

test("after signing out, the profile has nothing of what was read with a credential", async (t) => {
  // A cache entry begins with its URL, so a stream's name shows even if the body is compressed.
  const names = Object.fromEntries(["token", "signed", "handle", "header", "params", "last", "answer", "document", "control"].map((way) => [way, fresh()]));
  const content = (way) => `secret-of-${way}`;
  for (const way of ["token", "signed", "handle", "header", "params", "last", "control"]) await create(names[way], json, JSON.stringify(content(way)));
  await writeAnswer(await create(names.answer, json), ReadableStream.from([{ type: "start" }, { type: "text-delta", id: "1", delta: content("answer") }, { type: "finish" }]));
  const { doc, provider } = openDocument(t, kinds.yjs, bucket.stream(names.document));
  kinds.yjs.type(doc, content("document"));
  await provider.flush();
  const [signed, answer] = await Promise.all([names.signed, names.answer].map((name) => signUrl(server, secret, { name, seconds: 3600 })));

  let read;
  const site = await serve("cache.page.js", async (request, response) => {
    if (request.url === "/chat/1/stream") return response.writeHead(200, { Location: answer, "Cache-Control": "no-store" }).end();
    if (request.method !== "POST") return false;
    const body = Buffer.concat(await request.toArray()).toString();
    if (request.url === "/finish") await bucket.stream(body).append('"secret-of-the-end"', { contentType: json, close: true });
    // Deleted records can stay in the files of IndexedDB. This deletes those, and leaves the cache alone.
    if (request.url === "/sign-out") response.setHeader("Clear-Site-Data", '"storage"');
    if (request.url === "/report") read = JSON.parse(body);
    return response.setHeader("Cache-Control", "no-store").end(JSON.stringify({ server, token, names, signed, control: bucket.stream(names.control).url }));
  });
  const profile = mkdtempSync(join(tmpdir(), "profile-"));
  t.after(() => rmSync(profile, { recursive: true, force: true, maxRetries: 10 }));
  const quit = await visit(profile, site);
  try {
    await until(() => read);
    assert.ifError(read.error);
    // The page's last request is a plain `fetch`. It shows that the cache is on, and has caught up.
    await until(() => filesWith(profile, content("control")).length > 0);
  } finally {
    await quit();
  }

  const ways = Object.keys(names).filter((way) => way !== "control");
  for (const way of ways) assert.match(JSON.stringify(read[way]), new RegExp(content(way)));
  const markers = [...ways.flatMap((way) => [names[way], content(way)]), content("the-end"), ...[signed, answer].map((url) => new URL(url).searchParams.get("token"))];
  assert.deepEqual(markers.flatMap((marker) => filesWith(profile, marker).map((file) => `${marker} in ${file}`)), []);
});

test("public reads and all writes leave caches alone, except for SSE", async () => {
  const [{ url }, text] = [await create(fresh(), json, "1"), await create(fresh(), "text/plain", "a")];
  const modes = new Set();
  // The server wants a token, which this adds out of the SDK's sight.
  const send = (to, init) => {
    modes.add(`${init.method ?? "GET"} ${new URL(to).searchParams.get("live") ?? "once"} ${init.cache ?? "default"}`);
    return fetch(to, { ...init, headers: { ...Object.fromEntries(init.headers), authorization: `Bearer ${token}` } });
  };
  for (const [address, contentType] of [[url, json], [text.url, "text/plain"]]) {
    const stream = new Stream(address, { fetch: send });
    await (await stream.handle().stream({ live: false })).text();
    for await (const { reset } of stream.open()) if (reset) await new Stream(address, { token, fetch: send }).append("2", { contentType, close: true });
  }
  assert.deepEqual([...modes].sort(), ["GET long-poll default", "GET once default", "GET sse no-store", "HEAD once default", "POST once default"]);
});
