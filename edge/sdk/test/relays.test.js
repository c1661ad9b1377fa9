// Bootstraps behind a backend that relays them with fetch.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { Bucket } from "@ursula/sdk";
import { create, fresh, json, server, token } from "./setup.js";

const messages = Array.from({ length: 3000 }, fresh);
const name = fresh();
await create(name, json, JSON.stringify(messages));

// Reads the stream through a relay, and returns the form of each of the server's responses.
async function formsThrough(t, { path = (url) => url, dropped = [], change = (body) => body }) {
  const forms = [];
  const copy = (headers) => Object.fromEntries([...headers].filter(([key]) => !["host", "connection", "transfer-encoding", "content-length", ...dropped].includes(key)));
  const relay = createServer(async (request, response) => {
    const answer = await fetch(server + path(request.url), { headers: copy(Object.entries(request.headers)) });
    const body = Buffer.from(await answer.arrayBuffer());
    const zipped = answer.headers.get("Content-Type") === "application/gzip";
    forms.push(answer.ok ? (zipped ? "gzip" : "plain") : answer.status);
    response.writeHead(answer.status, copy(answer.headers)).end(zipped ? change(body) : body);
  });
  relay.keepAliveTimeout = 0; // the client does not retry on a connection that has just expired
  await once(relay.listen(0, "127.0.0.1"), "listening");
  t.after(() => relay.close());
  const bucket = new Bucket(`http://127.0.0.1:${relay.address().port}`, { token, backoff: { maxRetries: 0 } });
  assert.deepEqual((await bucket.stream(name).bootstrap()).messages, messages);
  return forms;
}

// A valid bootstrap without messages, whose first part inflates beyond both limits.
const huge = () => gzipSync(Buffer.concat([Buffer.from("--b\r\n\r\n"), Buffer.alloc(129 << 20), Buffer.from("\r\n--b--\r\n")]), { level: 1 });

for (const [what, relay, forms] of [
  ["copies all headers", {}, ["gzip"]],
  ["drops headers", { dropped: ["accept", "accept-encoding", "user-agent", "content-type", "content-encoding"] }, ["gzip"]],
  ["drops the query", { path: (url) => url.split("?")[0] }, ["plain"]],
  ["drops the lines", { path: (url) => url.split("&")[0] }, ["gzip"]],
  ["refuses the format", { path: (url) => url.replace("=gzip", "=unknown") }, [400, 400, "plain"]],
  ["refuses the lines", { path: (url) => url.replace("=lines", "=unknown") }, [400, "gzip"]],
  ["reads the body as text", { change: String }, ["gzip", "plain"]],
  ["cuts the body short", { change: (body) => body.subarray(0, 1000) }, ["gzip", "plain"]],
  ["sends a decompression bomb", { change: huge }, ["gzip", "plain"]],
]) {
  test(`a bootstrap passes a relay that ${what}`, async (t) => assert.deepEqual(await formsThrough(t, relay), forms));
}
