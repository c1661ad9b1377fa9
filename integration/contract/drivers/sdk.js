// The driver of the TypeScript SDK. With the argument "open" it reads with `open`, and with "handle" it drives the official client's handle.
import { createInterface } from "node:readline";
import { Bucket, UnknownOutcomeError } from "../../../edge/sdk/dist/index.js";

const json = "application/json";

// Each reader is an async iterable of arrays of messages.
const own = {
  create: (stream, { contentType = json, ttlSeconds }) => stream.create({ contentType, ttlSeconds }),
  head: (stream) => stream.head(),
  close: (stream) => stream.close(),
  append: (stream, data) => stream.append(data, { contentType: json }),
  async *read(stream, { maxBytes }, live, signal) {
    for await (const batch of stream.read({ maxBytes, live, signal })) yield batch.messages;
  },
};

const open = {
  async *read(stream, { maxBytes }, live, signal) {
    for await (const batch of stream.open({ maxBytes, signal })) {
      yield batch.messages;
      if (batch.upToDate && !live) return;
    }
  },
};

const handle = {
  create: (stream, { contentType = json, ttlSeconds }) => stream.handle().create({ contentType, ttlSeconds }),
  head: (stream) => stream.handle().head(),
  close: (stream) => stream.handle().close(),
  append: (stream, data) => stream.handle({ contentType: json }).append(data),
  async *read(stream, _, live, signal) {
    for await (const message of (await stream.handle().stream({ offset: "-1", live, signal })).jsonStream()) yield [message];
  },
};

const client = { open, handle }[process.argv[2]] ?? own;

// Resolves at the first batch, and reads on until the signal aborts.
const startReader = (stream, signal) => new Promise((resolve, reject) => {
  (async () => {
    for await (const messages of client.read(stream, {}, true, signal)) resolve(messages);
  })().catch(reject);
});

const numbered = (pages) => ({ batches: pages.map((page) => page.messages), numbers: pages.map((page) => page.firstRecord) });

async function perform({ call, server, token, stream: name, idle, messages, number, options }, signal) {
  const bucket = new Bucket(server, { token, timeoutMs: options.timeoutMs, backoff: options.giveUp ? { maxRetries: 1 } : undefined });
  const [stream, batches] = [bucket.stream(name), []];
  switch (call) {
    case "read":
    case "follow":
      for await (const batch of client.read(stream, options, call === "follow", signal)) batches.push(batch);
      break;
    case "read-record": {
      const pages = [];
      for await (const batch of stream.read({ record: number, maxBytes: options.maxBytes })) pages.push(batch);
      return numbered(pages);
    }
    case "last":
      return numbered([await stream.last(number)]);
    case "delete":
      return { existed: await stream.delete({ missingOk: true }) };
    case "append-creating":
      for (const message of messages) await stream.appendAll([message], { create: true });
      break;
    case "list":
      for await (const entry of bucket.list(name)) batches.push([entry.name]);
      break;
    case "append":
    case "append-beside-readers":
      await Promise.all(Array.from({ length: options.readers ?? 0 }, () => startReader(bucket.stream(idle), signal)));
      for (const message of messages) await client.append(stream, JSON.stringify(message));
      break;
    case "append-buffer":
      for (const message of messages) {
        const buffer = Buffer.from(JSON.stringify(message));
        const appended = client.append(stream, buffer);
        buffer.fill("x", 1, buffer.length - 1);
        await appended;
      }
      break;
    case "write": {
      const writer = stream.handle({ contentType: json }).writable({ maxBatchBytes: 64 }).getWriter();
      for (const message of messages) await writer.write(JSON.stringify(message));
      await writer.ready;
      await writer.close();
      break;
    }
    default:
      await client[call](stream, options);
  }
  return { batches };
}

function failure(error) {
  let text = String(error);
  for (let { cause } = error; cause; { cause } = cause) text += `: ${cause.code ?? ""} ${cause}`;
  // The errors of the official client have codes of their own.
  return { text, status: error.status, code: client === handle ? undefined : error.code, unknownOutcome: error instanceof UnknownOutcomeError };
}

for await (const line of createInterface({ input: process.stdin })) {
  const end = new AbortController();
  console.log(JSON.stringify(await perform(JSON.parse(line), end.signal).catch((error) => ({ error: failure(error) }))));
  end.abort();
}
