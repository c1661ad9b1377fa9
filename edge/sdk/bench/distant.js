// Measures the delay of a distant writer's tokens: node distant.js SERVER_URL DELAYED_URL ROUND_TRIP_MS TOKENS_PER_SECOND.
// The writer uses DELAYED_URL. A token's delay lasts from its scheduled time until a reader at SERVER_URL has it.
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { DurableStream, IdempotentProducer } from "@durable-streams/client";
import { Bucket } from "@ursula/sdk";

const [near, far] = process.argv.slice(2);
const [roundTrip, rate] = process.argv.slice(4).map(Number);
const count = 10 * rate;
const contentType = "application/json";

const writers = {
  IdempotentProducer(name) {
    const producer = new IdempotentProducer(new DurableStream({ url: `${far}/v1/stream/${name}`, contentType }), "writer", { onError: assert.ifError });
    return { write: (token) => producer.append(token), close: () => producer.flush() };
  },
  "writable()": (name) => new Bucket(far).stream(name).handle({ contentType }).writable().getWriter(),
};

const quantile = (values, q) => values.toSorted((a, b) => a - b)[Math.floor(values.length * q)].toFixed(2);

async function measure(label, name) {
  const stream = await DurableStream.create({ url: `${near}/v1/stream/${name}`, contentType });
  const reader = await stream.stream({ live: "sse" });
  await new Bucket(far).stream(name).head(); // the writer has one open connection
  const writer = writers[label](name);
  const began = performance.now() + 200;
  const due = (token) => began + (1000 * token) / rate;
  const delays = [];
  async function write() {
    const writes = [];
    for (let token = 0; token < count; token++) {
      while (performance.now() < due(token)) await pause(due(token) - performance.now());
      writes.push(writer.write(String(token)));
    }
    await Promise.all(writes);
    await writer.close();
  }
  async function read() {
    for await (const token of reader.jsonStream()) {
      assert.equal(token, delays.length, "a token is lost, repeated or out of order");
      if (delays.push((performance.now() - due(token)) / roundTrip) === count) break;
    }
  }
  await Promise.all([write(), read()]);
  assert.equal(delays.length, count, "the read ended early");
  assert.ok(Math.min(...delays) >= 0.5, "the writer's link is not delayed");
  const [first, last] = [delays.slice(0, count / 4), delays.slice(-count / 4)].map((part) => quantile(part, 0.5));
  console.log(`  ${label.padEnd(20)} p50 ${quantile(delays, 0.5)}, p99 ${quantile(delays, 0.99)}; p50 of the first quarter ${first}, of the last ${last}   goal: 1.5, and steady`);
}

setTimeout(() => assert.fail("the tokens did not arrive in two minutes"), 120_000).unref();
for (const [index, label] of Object.keys(writers).entries()) await measure(label, `distant-${index}`);
