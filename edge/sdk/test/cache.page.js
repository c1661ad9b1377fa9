// The page of cache.test.js. It reads with every kind of credential, signs out, and reports to its backend.
import { createDurableChatTransport } from "@durable-streams/aisdk-transport";
import { Bucket, indexedDbStorage, Stream } from "@ursula/sdk";
import { resumable } from "@ursula/sdk/ai";
import { connectYjs } from "@ursula/sdk/yjs";
import * as Y from "yjs";

const ask = async (path, body) => (await fetch(path, { method: "POST", body })).json();

async function all(iterable) {
  const items = [];
  for await (const item of iterable) items.push(item);
  return items;
}

// Reads a stream until it is closed, which the backend does once a live read can have begun.
async function follow(name, batches) {
  const seen = [await batches.next()];
  const rest = all(batches);
  await ask("/finish", name);
  return [seen, await rest];
}

async function* batchesOf(handle, live) {
  const reader = (await handle.stream({ live })).textStream().getReader();
  for (let chunk; !(chunk = await reader.read()).done; ) yield chunk.value;
}

async function run() {
  const { server, token, names, signed, control } = await ask("/session");
  const [bucket, anonymous] = [new Bucket(server, { token }), new Bucket(server)];
  const read = {
    token: await follow(names.token, bucket.stream(names.token).open()),
    signed: await follow(names.signed, new Stream(signed).open()),
    handle: await follow(names.handle, batchesOf(bucket.stream(names.handle).handle(), "sse")),
    header: await follow(names.header, batchesOf(anonymous.stream(names.header).handle({ headers: { Authorization: `Bearer ${token}` } }), "long-poll")),
    params: await follow(names.params, batchesOf(anonymous.stream(names.params).handle({ params: { token } }), "long-poll")),
    last: [await bucket.stream(names.last).last(1), await bucket.stream(names.last).attrs()],
    answer: [],
  };
  const answer = (await resumable(createDurableChatTransport({ api: "/chat" })).reconnectToStream({ chatId: "1" })).getReader();
  for (let chunk; !(chunk = await answer.read()).done; ) read.answer.push(chunk.value);

  const doc = new Y.Doc();
  const provider = connectYjs(doc, new Stream(bucket.stream(names.document).url, { token }), { storage: indexedDbStorage("note") });
  await provider.loaded;
  read.document = doc.getText("t").toString();
  await provider.erase({ everything: true });
  await ask("/sign-out");

  await (await fetch(control, { headers: { Authorization: `Bearer ${token}` } })).text();
  return read;
}

await ask("/report", JSON.stringify(await run().catch((error) => ({ error: `${error}\n${error.stack}` }))));
