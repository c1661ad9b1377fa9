// The request decides whether a response is SSE. A stream's own content type does not.
// However the responses divide the data, and however slow the consumer is, a handle delivers all of it.
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { Bucket } from "@ursula/sdk";
import { bucket, create, fresh, json, server, until } from "./setup.js";

const contentType = "text/event-stream";
const first = 'event: delta\ndata: {"text":"Hello"}\n\n: comment\n\n';
const second = 'event: control\ndata: {"streamClosed":true}\n\nevent: data\ndata: [DONE]\n\n';

async function* texts(batches) {
  for await (const { bytes } of batches) yield new TextDecoder().decode(bytes);
}

const viaHandle = (options) => async (stream) => {
  const response = await stream.handle().stream(options);
  assert.equal(response.contentType, contentType);
  return response.textStream();
};

const liveReaders = {
  "a handle by long-poll": viaHandle({ live: "long-poll" }),
  "a handle by SSE": viaHandle({ live: "sse" }),
  open: (stream) => texts(stream.open()),
  follow: (stream, name) => texts(bucket.follow({ [name]: "-1" })),
};

for (const [reader, read] of Object.entries(liveReaders)) {
  test(`${reader} follows stored events`, async () => {
    const name = fresh();
    const stream = await create(name, contentType, first);
    let seen = "";
    for await (const text of await read(stream, name)) {
      seen += text;
      if (text && seen === first) await stream.append(second, { contentType, close: true });
    }
    assert.equal(seen, first + second);
  });
}

test("stored events are read to their end", async () => {
  const stream = await create(fresh(), contentType, first + second);
  assert.equal(await (await stream.handle().stream({ live: false })).text(), first + second);
  assert.equal(await (await stream.handle().stream({ live: false, offset: "now" })).text(), "");
  assert.equal(new TextDecoder().decode((await stream.bootstrap()).bytes), first + second);
});

for (const live of ["sse", "long-poll"]) {
  for (const type of [contentType, "application/octet-stream"]) {
    test(`a handle by ${live} keeps the closing append of ${type} that it has read ahead`, async () => {
      const stream = await create(fresh(), type, first);
      const response = await stream.handle().stream({ live });
      const start = response.offset;
      const last = ` é\n\n  ${second}`;
      await stream.append(last, { contentType: type, close: true });
      const body = response.bodyStream();
      await until(() => response.offset !== start);
      assert.equal(await new Response(body).text(), first + last);
      assert.ok(response.streamClosed);
      await response.closed;
    });
  }
}

// Reads a stream of `count` numbers, one in each response, from memory, so that the client is as far ahead as it can get after `idle`.
async function scripted(live, count, { history = 1, end = { streamClosed: true } } = {}) {
  const control = (n) => ({ streamNextOffset: String(n + 1), upToDate: n + 1 >= history, ...(n + 1 === count && end) });
  const served = { count: 0 };
  const fetch = async (url) => {
    const query = new URL(url).searchParams;
    let n = Math.max(0, Number(query.get("offset")));
    if (n === count) return new Response("gone", { status: 404 });
    if (query.get("live") === "sse") {
      const pull = (controller) => {
        if (n === count) return controller.close();
        served.count++;
        controller.enqueue(new TextEncoder().encode(`event: data\ndata:[${n}]\n\nevent: control\ndata:${JSON.stringify(control(n++))}\n\n`));
      };
      return new Response(new ReadableStream({ pull }), { headers: { "Content-Type": contentType } });
    }
    served.count++;
    const { streamNextOffset, upToDate, streamClosed } = control(n);
    const headers = { "Content-Type": json, "Stream-Next-Offset": streamNextOffset, ...(upToDate && { "Stream-Up-To-Date": "true" }), ...(streamClosed && { "Stream-Closed": "true" }) };
    return new Response(`[${n}]`, { headers });
  };
  return { served, response: await new Bucket(server, { fetch }).stream("numbers").handle().stream({ live }) };
}

async function idle() {
  for (let i = 0; i < 5; i++) await turn();
}

const decode = (bytes) => new TextDecoder().decode(bytes);

const iterating = (form, toText) => async (response) => {
  let seen = "";
  for await (const chunk of response[form]()) {
    seen += toText(chunk);
    await idle();
  }
  return seen;
};

const subscribing = (form, toText) => (response) => new Promise((resolve) => {
  let seen = "";
  response[form](async (chunk) => {
    await idle();
    seen += toText(chunk);
    if (chunk.streamClosed) resolve(toText(chunk) ? seen : "the closure came without data");
  });
});

const slowConsumers = {
  bodyStream: iterating("bodyStream", decode),
  textStream: iterating("textStream", String),
  jsonStream: iterating("jsonStream", (n) => `[${n}]`),
  subscribeBytes: subscribing("subscribeBytes", ({ data }) => decode(data)),
  subscribeText: subscribing("subscribeText", ({ text }) => text),
  subscribeJson: subscribing("subscribeJson", ({ items }) => items.map((n) => `[${n}]`).join("")),
};
const numbers = (count) => Array.from({ length: count }, (_, n) => `[${n}]`).join("");

for (const live of ["sse", "long-poll"]) {
  for (const [form, consume] of Object.entries(slowConsumers)) {
    test(`a slow consumer of ${form} by ${live} gets everything`, async () => {
      for (const [count, history] of [[1, 1], [2, 1], [6, 1], [6, 3], [6, 6]]) {
        assert.equal(await consume((await scripted(live, count, { history })).response), numbers(count));
      }
    });
  }

  test(`body, text and json by ${live} return the whole history, also if they are called late`, async () => {
    for (const [form, toText] of [["body", decode], ["text", String], ["json", (items) => items.map((n) => `[${n}]`).join("")]]) {
      const { response } = await scripted(live, 4, { history: 4 });
      await idle();
      assert.equal(toText(await response[form]()), numbers(4));
    }
  });

  test(`textStream by ${live} reads a bounded amount ahead`, async () => {
    const { response, served } = await scripted(live, 1000);
    const text = response.textStream();
    await idle();
    assert.ok(served.count < 20, `${served.count} responses were read`);
    await text.cancel();
  });

  test(`textStream by ${live} reports a refusal`, async () => {
    const { response } = await scripted(live, 3, { end: {} });
    await Promise.all([slowConsumers.textStream(response), response.closed].map((ended) => assert.rejects(ended, { status: 404 })));
  });
}

const controlEvent = (offset, more) => `event: control\ndata:${JSON.stringify({ streamNextOffset: String(offset), upToDate: true, ...more })}\n\n`;
const batch = (n, more) => `event: data\ndata:["é",\ndata:${n}]\n\n: comment\n\n${controlEvent(n + 1, more)}`;
const batches = (count) => Array.from({ length: count }, (_, n) => `["é",\n${n}]`).join("");

// Reads an empty stream by SSE. `answer` gets each connection's offset and number, and returns its chunks. Time stands still.
async function bySse(t, answer, options) {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  t.mock.method(Math, "random", () => 0.5);
  const offsets = [];
  const fetch = async (url) => {
    const query = new URL(url).searchParams;
    if (!query.has("live")) return new Response("", { headers: { "Content-Type": "text/plain", "Stream-Next-Offset": "0", "Stream-Up-To-Date": "true" } });
    const count = offsets.push(Number(query.get("offset")));
    const chunks = answer(offsets.at(-1), count);
    return chunks instanceof Response ? chunks : new Response(ReadableStream.from(chunks), { headers: { "Content-Type": contentType } });
  };
  return { offsets, response: await new Bucket(server, { fetch }).stream("text").handle().stream({ live: "sse", ...options }) };
}

async function ticking(t, work) {
  let settled = false;
  const result = work.finally(() => (settled = true));
  result.catch(() => undefined);
  for (; !settled; await turn()) t.mock.timers.tick(100);
  return result;
}

const encode = (text) => new TextEncoder().encode(text);
const subscribed = async (response) => {
  let seen = "";
  response.subscribeText(({ text }) => { seen += text; });
  await response.closed;
  await idle();
  return seen;
};

for (const [form, consume] of Object.entries({ textStream: slowConsumers.textStream, subscribeText: subscribed })) {
  test(`${form} goes on after many short SSE connections`, async (t) => {
    const { response } = await bySse(t, (n) => [encode(batch(n, { streamClosed: n === 7 }))]);
    assert.equal(await ticking(t, consume(response)), batches(8));
    assert.ok(response.streamClosed);
  });

  for (const ending of ["\n", "\r\n", "\r"]) {
    test(`${form} repeats nothing wherever an SSE response with ${JSON.stringify(ending)} ends`, async (t) => {
      // Each connection gets one byte further than the one before, and those that end a batch arrive byte by byte.
      const { response } = await bySse(t, (n, count) => {
        const bytes = encode(batch(n, { streamClosed: n === 1 }).replaceAll("\n", ending));
        return count < bytes.length - 2 && n === 0 ? [bytes.subarray(0, count)] : Array.from(bytes, (byte) => Uint8Array.of(byte));
      });
      assert.equal(await ticking(t, consume(response)), batches(2));
    });
  }
}

test("an event that ends with a carriage return is delivered while the connection is silent", async (t) => {
  const { response } = await bySse(t, async function* () {
    yield encode(batch(0).replaceAll("\n", "\r"));
    await new Promise(() => undefined);
  });
  for await (const text of response.textStream()) if (text) return assert.equal(text, batches(1));
  assert.fail("the read has ended");
});

for (const how of ["cancel", "signal"]) {
  test(`short SSE connections are repeated after a pause, until the ${how}`, async (t) => {
    const stop = new AbortController();
    const { response, offsets } = await bySse(t, () => [], { signal: stop.signal });
    const read = slowConsumers.textStream(response);
    for (let count = 1; count <= 6; count++) {
      if (count > 1) t.mock.timers.tick(500);
      await idle();
      await idle();
      assert.equal(offsets.length, count);
    }
    if (how === "cancel") response.cancel();
    else stop.abort();
    assert.equal(await ticking(t, read), "");
    assert.equal(offsets.length, 6);
  });
}

test("a refusal after short SSE connections is reported", async (t) => {
  const { response } = await bySse(t, (n) => (n < 5 ? [encode(batch(n))] : new Response("gone", { status: 404 })));
  await ticking(t, Promise.all([slowConsumers.textStream(response), response.closed].map((ended) => assert.rejects(ended, { status: 404 }))));
});

test("a read has the handle's headers, parameters and onError, unless it has its own", async () => {
  const seen = [];
  const fetch = async (url, { headers }) => {
    const query = new URL(url).searchParams;
    seen.push([headers.get("a"), headers.get("b"), query.get("a"), query.get("b")].join(""));
    return new Response("gone", { status: 404 });
  };
  const handle = new Bucket(server, { fetch }).stream("text").handle({ headers: { a: "1", b: "2" }, params: { a: "3", b: "4" }, onError: () => void seen.push("handle") });
  await assert.rejects(handle.stream({ onError: undefined }), { status: 404 });
  await assert.rejects(handle.stream({ headers: { b: "5" }, params: { b: "6" }, onError: () => void seen.push("read") }), { status: 404 });
  assert.deepEqual(seen, ["1234", "handle", "1536", "read"]);
});

test("a response that has arrived in many chunks is read without a turn of the event loop", async () => {
  const attrs = { title: "é".repeat(500) };
  const chunks = Array.from(new TextEncoder().encode(JSON.stringify(attrs)), (byte) => Uint8Array.of(byte));
  const fetch = async () => new Response(ReadableStream.from(chunks), { headers: { "Content-Type": json, ETag: '"1"' } });
  const stream = new Bucket(server, { fetch }).stream(fresh());
  assert.deepEqual(await Promise.race([stream.attrs(), turn("a turn has passed")]), attrs);
});

// Node closes a connection whose response arrives before it has seen the end of the request's body.
test("the body of an append ends before its response arrives, so the connection stays open", async (t) => {
  const stream = await create(fresh(), json);
  const ended = new WeakSet();
  const endedAtResponse = [];
  const listeners = {
    // The server responds while this process stalls.
    "undici:request:bodyChunkSent": () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30),
    "undici:request:bodySent": ({ request }) => ended.add(request),
    "undici:request:headers": ({ request }) => request.method === "POST" && endedAtResponse.push(ended.has(request)),
  };
  for (const [channel, listener] of Object.entries(listeners)) {
    subscribe(channel, listener);
    t.after(() => unsubscribe(channel, listener));
  }
  for (let i = 0; i < 5; i++) {
    await stream.append("1", { contentType: json });
    await stream.handle({ contentType: json }).append("1");
  }
  assert.deepEqual(new Set(endedAtResponse), new Set([true]));
});
