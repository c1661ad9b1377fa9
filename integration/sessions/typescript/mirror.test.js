// Runs the guide's `ask` with the real framework and fake_claude.py, and repairs a dropped batch as the guide says.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { test } from "node:test";
import { importSessionToStore } from "@anthropic-ai/claude-agent-sdk";
import { SessionStore } from "@ursula/sdk/claude";
import { bucket } from "./setup.js";

const program = `pathToClaudeCodeExecutable: ${JSON.stringify(process.env.URSULA_TEST_FAKE_CLAUDE)}`;
writeFileSync("faked-agent.js", readFileSync("claude-agent.js", "utf8").replace("options: {", `options: { ${program},`));
process.env.CLAUDE_CONFIG_DIR = resolve(mkdtempSync("disk-"));
const { ask } = await import("./faked-agent.js");

const store = new SessionStore(bucket);
const projectKey = process.cwd().replace(/[^A-Za-z0-9]/g, "-");
const entries = [{ type: "user", uuid: randomUUID(), parentUuid: null, message: { content: "question" } }];
const turn = (session) => ask(JSON.stringify({ session, project: projectKey, entries }));

test("ask returns when the entries are stored", async () => {
  const sessionId = randomUUID();
  assert.deepEqual(await turn(sessionId), { sessionId, answer: "answer" });
  assert.deepEqual(await store.load({ projectKey, sessionId }), entries);
});

test("ask throws when the framework drops entries, and an import repairs the session", async () => {
  const key = { projectKey, sessionId: randomUUID() };
  const stream = bucket.stream(await store.streamName(key));
  await stream.create({ contentType: "application/json" });
  await stream.close();
  await assert.rejects(turn(key.sessionId), new RegExp(`session ${key.sessionId} lacks entries`));
  await stream.delete();
  await importSessionToStore(key.sessionId, store);
  assert.deepEqual(await store.load(key), entries);
});
