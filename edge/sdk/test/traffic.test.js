// The manual's prices come from a benchmark that imitates chatHandler. If this test fails, change fixtures/chat-append.json and
// infra/bench/chat.go, and measure the prices again.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { beforeEach, test } from "node:test";
import { chatClient } from "@ursula/sdk/ai";
import { all, question, site, stacks } from "./handler-site.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const expected = JSON.parse(readFileSync(new URL("fixtures/chat-append.json", import.meta.url), "utf8"));

test("chatHandler's appends are those of the benchmark", async () => {
  const appends = [];
  let sawHundredth;
  const hundredth = new Promise((resolve) => (sawHundredth = resolve));
  let sawMiddle;
  const middle = new Promise((resolve) => (sawMiddle = resolve));
  const deltas = (count, delta) => Array.from({ length: count }, () => ({ type: "text-delta", id: "0", delta }));

  /** The three tokens in the middle share no append with other chunks. */
  async function* answer() {
    yield* [{ type: "start" }, { type: "text-start", id: "0" }, ...deltas(99, "beginning"), ...deltas(1, "hundredth")];
    await hundredth;
    yield* deltas(3, "in middle");
    await middle;
    yield { type: "text-end", id: "0" };
  }
  async function record(url, init) {
    const request = new Request(url, init);
    const body = await request.clone().text();
    if (body.includes("hundredth")) sawHundredth();
    if (body.includes("in middle")) {
      appends.push({ request, body });
      sawMiddle();
    }
    return fetch(url, init);
  }
  const user = crypto.randomUUID();
  const backend = site({ user: () => user, answer: () => ReadableStream.from(answer()), fetch: record });
  const client = chatClient({ fetch: backend.send });
  await all(await client.sendMessages({ chatId: stacks[6].ai.generateId(), trigger: "submit-message", messages: [question("q")] }));
  await backend.idle();

  const [{ request, body }] = appends;
  const { pathname, search } = new URL(request.url);
  assert.match(pathname + search, new RegExp(expected.path));
  assert.deepEqual([...request.headers.keys()], Object.keys(expected.headers));
  for (const [name, value] of request.headers) assert.match(value, new RegExp(expected.headers[name]));
  const chunks = JSON.parse(body).map((chunk) => JSON.stringify(chunk));
  assert.equal(body, `[${chunks.join()}]`);
  const tokens = chunks.filter((chunk) => chunk.includes("in middle")); // a stall can add a heartbeat
  assert.equal(tokens.length, 3);
  for (const chunk of tokens) assert.match(chunk, new RegExp(expected.chunk));
});
