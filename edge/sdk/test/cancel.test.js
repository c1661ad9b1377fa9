// Every read of the SDK closes its connection when it is cancelled, although the server sends nothing more.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { test } from "node:test";
import { Bucket } from "@ursula/sdk";
import { chatTransport, closeIfAbandoned, closeIfStale, resumable } from "@ursula/sdk/ai";
import { connectLoro } from "@ursula/sdk/loro";
import { connectYjs } from "@ursula/sdk/yjs";
import { LoroDoc } from "loro-crdt";
import { Doc } from "yjs";
import { create, fresh, json, server, token, until } from "./setup.js";

const { createDurableChatTransport } = await import(`${process.env.URSULA_TEST_SDK}/../../integration/client/node_modules/@durable-streams/aisdk-transport/dist/index.js`);

const ignore = () => {};
const [live, any] = [/live=/, /./];

// `read` may return the function that cancels it. Otherwise its signal does. A proxy never ends the requests that match `silent`.
function closes(what, silent, read, contentType = json) {
  test(what, async (t) => {
    const [name, held, stop] = [fresh(), new Set(), new AbortController()];
    if (contentType) await create(name, contentType);
    const proxy = createServer((incoming, outgoing) => {
      const { url, method, headers } = incoming;
      if (silent.test(url)) {
        held.add(outgoing.on("close", () => held.delete(outgoing)));
        if (url.includes("live=sse")) outgoing.writeHead(200, { "Content-Type": "text/event-stream" }).flushHeaders();
      } else if (url.startsWith("/api")) {
        outgoing.writeHead(200, { Location: `/v1/stream/${name}` }).end();
      } else {
        const options = { method, headers: { authorization: `Bearer ${token}`, ...headers } };
        incoming.pipe(request(server + url, options, (answer) => answer.pipe(outgoing.writeHead(answer.statusCode, answer.headers)))).on("error", ignore);
      }
    }).listen(0, "127.0.0.1");
    await once(proxy, "listening");
    t.after(() => proxy.close().closeAllConnections());
    const origin = `http://127.0.0.1:${proxy.address().port}`;
    const bucket = new Bucket(origin, { token, timeoutMs: 3_600_000 });
    const cancel = await read({ bucket, name, stream: bucket.stream(name), api: `${origin}/api`, signal: stop.signal });
    await until(() => held.size > 0);
    await (cancel ? cancel() : stop.abort());
    await until(() => held.size === 0);
  });
}

async function drain(next) {
  while (!(await next()).done);
}

function reading(stream) {
  const reader = stream.getReader();
  drain(() => reader.read()).catch(ignore);
  return () => reader.cancel();
}

for (const [what, silent, open, contentType] of [
  ["open, at its start", any, ({ stream, signal }) => stream.open({ signal })],
  ["open", live, ({ stream, signal }) => stream.open({ signal })],
  ["open of a text", live, ({ stream, signal }) => stream.open({ signal }), "text/plain"],
  ["follow", live, ({ bucket, name, signal }) => bucket.follow({ [name]: "-1" }, { signal })],
  ["watch", live, ({ bucket, name, signal }) => bucket.watch(name, { signal })],
  ["list", any, ({ bucket, name, signal }) => bucket.list(name, { signal })],
]) {
  for (const way of ["signal", "return", "throw"]) {
    closes(`${what}, by ${way}`, silent, (given) => {
      const generator = open(given);
      const drained = drain(() => generator.next());
      return way === "signal" ? void drained.catch(ignore) : () => Promise.all([generator[way]().catch(ignore), drained]);
    }, contentType);
  }
}

for (const method of ["head", "attrs", "bootstrap"]) closes(method, any, ({ stream, signal }) => void stream[method]({ signal }).catch(ignore));
closes("last", any, ({ stream, signal }) => void stream.last(1, { signal }).catch(ignore));
for (const close of [closeIfAbandoned, closeIfStale]) closes(close.name, any, ({ stream, signal }) => void close(stream, { signal }).catch(ignore));
closes("a worker", live, ({ bucket, name, signal }) => void bucket.work(name, { pattern: name, signal }, ignore));

for (const [connect, Document] of [[connectYjs, Doc], [connectLoro, LoroDoc]]) {
  closes(connect.name, live, ({ stream }) => {
    const provider = connect(new Document(), stream);
    return () => provider.destroy();
  }, null);
}

for (const mode of ["sse", "long-poll"]) {
  const start = ({ stream, signal }) => stream.handle().stream({ live: mode, signal });
  closes(`a handle's ${mode}, by signal`, live, async (given) => void reading((await start(given)).jsonStream()));
  for (const form of ["jsonStream", "bodyStream", "textStream"]) closes(`a handle's ${form} of ${mode}`, live, async (given) => reading((await start(given))[form]()));
  for (const form of ["subscribeJson", "subscribeBytes", "subscribeText"]) closes(`a handle's ${form} of ${mode}`, live, async (given) => (await start(given))[form](ignore));
}

const official = (options) => resumable(createDurableChatTransport(options));
for (const [transport, method] of [[chatTransport, "reconnectToStream"], [chatTransport, "sendMessages"], [official, "sendMessages"]]) {
  const start = ({ api, signal }) => transport({ api })[method]({ chatId: "c", abortSignal: signal });
  closes(`${transport.name}.${method}, by cancel`, live, async (given) => reading(await start(given)));
  closes(`${transport.name}.${method}, by signal`, live, async (given) => void reading(await start(given)));
  closes(`${transport.name}.${method}, at the backend`, any, (given) => void start(given).catch(ignore));
  closes(`${transport.name}.${method}, at the stored chunks`, /offset=/, (given) => void start(given).catch(ignore));
}

test("a handle's read that is aborted between two responses does not reconnect", async () => {
  const [name, stop] = [fresh(), new AbortController()];
  await create(name, json);
  let connections = 0;
  const send = async (url, init) => {
    if (!url.includes("live=sse")) return fetch(url, init);
    connections++;
    stop.abort();
    return new Response("", { headers: { "Content-Type": "text/event-stream" } });
  };
  const read = await new Bucket(server, { token, fetch: send }).stream(name).handle().stream({ live: "sse", signal: stop.signal });
  reading(read.jsonStream());
  await read.closed;
  assert.equal(connections, 1);
});

// The official client listens to the signal only after it has resolved the headers.
for (const mode of [false, true, "sse"]) {
  for (const moment of ["at once", "while its headers are resolved"]) test(`a handle's read with live: ${mode} rejects if it is aborted ${moment}`, async () => {
    const [name, stop] = [fresh(), new AbortController()];
    await create(name, json);
    const headers = moment === "at once" ? {} : { Late: async () => (stop.abort(), "yes") };
    const opening = new Bucket(server, { token }).stream(name).handle().stream({ live: mode, headers, signal: stop.signal });
    if (moment === "at once") stop.abort();
    await assert.rejects(opening, (error) => error === stop.signal.reason);
  });
}

// The official client would reject `closed`, which ends a process that does not await it.
for (const way of ["signal", "cancel"]) {
  for (const moment of ["a request", "the pause after a failure"]) test(`a handle's read ends without an error, by ${way}, during ${moment} of a reconnect`, async () => {
    const [name, stop] = [fresh(), new AbortController()];
    await create(name, json);
    let connections = 0;
    const send = async (url, init) => {
      if (!url.includes("live=sse")) return fetch(url, init);
      if (++connections === 1) return new Response("", { headers: { "Content-Type": "text/event-stream" } });
      if (moment !== "a request") return new Response("", { status: 503, headers: { "Retry-After": "60" } });
      await once(init.signal, "abort");
      throw init.signal.reason;
    };
    const read = await new Bucket(server, { token, fetch: send }).stream(name).handle().stream({ live: "sse", signal: stop.signal });
    read.subscribeJson(ignore);
    await until(() => connections > 1);
    if (way === "signal") stop.abort();
    else read.cancel();
    await read.closed;
    assert.equal(connections, 2);
  });
}
