// The request decides whether a response is SSE. A stream's own content type does not.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bucket, create, fresh } from "./setup.js";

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
