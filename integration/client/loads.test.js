// A document that many pages have edited.
import { DurableStream, IdempotentProducer } from "@durable-streams/client";
import * as encoding from "lib0/encoding";
import { expect, test } from "vitest";
import * as Y from "yjs";
import { documents, leave, open, service } from "./documents.js";
import { freshPath } from "./setup.js";

const thrifty = documents({ compactionThreshold: 5000 }); // compacts small documents, too

// Each page load is a producer of its own. Most of them are in the past: what is left of
// one is an edit.
test("an edit of each of many page loads stays", async () => {
  const docId = freshPath();
  const loads = Number(process.env.URSULA_TEST_LOADS);
  const past = loads - 20;
  await leave(await open(docId, thrifty));
  await Promise.all(parts(past, 10).map(async (visits) => {
    for (const n of visits) await editAndLeave(docId, n);
  }));
  for (let n = past; n < loads; n++) {
    const page = await open(docId, thrifty);
    page.edits.set(`${n}`, true);
    await page.provider.flush();
    await leave(page);
  }
  const reader = await open(docId, thrifty);
  expect(reader.edits.size).toBe(loads);
  await leave(reader);
});

const range = (count) => Array.from({ length: count }, (_, n) => n);
const parts = (count, size) => range(size).map((part) => range(count).filter((n) => n % size === part));

async function editAndLeave(docId, n) {
  const doc = new Y.Doc();
  doc.getMap("edits").set(`${n}`, true);
  const encoder = encoding.createEncoder();
  encoding.writeVarUint8Array(encoder, Y.encodeStateAsUpdate(doc));
  const stream = new DurableStream({ url: `${service(thrifty)}/docs/${docId}`, contentType: "application/octet-stream" });
  const producer = new IdempotentProducer(stream, `${docId}-${doc.clientID}`, { autoClaim: true });
  producer.append(encoding.toUint8Array(encoder));
  await producer.flush();
}
