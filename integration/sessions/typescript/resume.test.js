// The framework's real program, with a mock model. Each turn has an empty disk.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { createServer } from "node:http";
import { resolve } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { ask, titles } from "./claude-agent.js";

// Answers with the fruits that its prompt asks for.
async function model(request, response) {
  const fruits = new Set((await text(request)).match(/(?<=say )(apple|banana)/g));
  const usage = { input_tokens: 1, output_tokens: 1 };
  response.writeHead(200, { "Content-Type": "text/event-stream" });
  response.end([
    { type: "message_start", message: { id: `msg_${randomUUID()}`, type: "message", role: "assistant", model: "mock", content: [], usage } },
    { type: "content_block_start", index: 0, content_block: { type: "text", text: "" } },
    { type: "content_block_delta", index: 0, delta: { type: "text_delta", text: [...fruits].join(" ") } },
    { type: "content_block_stop", index: 0 },
    { type: "message_delta", delta: { stop_reason: "end_turn" }, usage },
    { type: "message_stop" },
  ].map((event) => `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`).join(""));
}

test("a session resumes on an empty disk after the node is killed", async (t) => {
  const mock = createServer(model).on("connect", (_, socket) => socket.destroy()).listen(0, "127.0.0.1");
  t.after(() => mock.close());
  await once(mock, "listening");
  const url = `http://127.0.0.1:${mock.address().port}`;
  // The mock is also the proxy, so that no request of the program leaves the machine.
  Object.assign(process.env, { ANTHROPIC_BASE_URL: url, ANTHROPIC_API_KEY: "mock", HTTP_PROXY: url, HTTPS_PROXY: url, NO_PROXY: "127.0.0.1" });
  function turn(fruit, sessionId) {
    process.env.HOME = process.env.CLAUDE_CONFIG_DIR = resolve(mkdtempSync("disk-"));
    return ask(`say ${fruit}`, sessionId);
  }
  const { sessionId, answer } = await turn("apple");
  assert.equal(answer, "apple");
  assert.ok((await fetch(process.env.URSULA_TEST_CONTROL_URL, { method: "POST" })).ok);
  assert.deepEqual(await turn("banana", sessionId), { sessionId, answer: "apple banana" });
  assert.deepEqual((await titles()).map(([id]) => id), [sessionId]);
});
