// Runs before and after claude_shared.py, which has the same IDs and entries.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { foldSessionSummary } from "@anthropic-ai/claude-agent-sdk";
import { storeThrough } from "./setup.js";

const store = storeThrough();
const ids = ["plain", "é.😀/~", "é".repeat(100)];
const keysOf = (language) => ids.map((sessionId) => ({ projectKey: `${language} é`, sessionId }));
const first = [{ type: "user", uuid: "1", timestamp: "2027-01-01T00:00:00.000Z", cwd: "/a", gitBranch: "main", message: { content: "Grüße 😀" } }];
const second = [{ type: "user", uuid: "2", message: { content: "later" } }, { type: "custom-title", customTitle: "Plan" }];

async function assertHas(keys, entries) {
  store.methods.length = 0;
  const summaries = await store.listSessionSummaries(keys[0].projectKey);
  assert.deepEqual(store.methods, ["GET"]);
  assert.deepEqual(new Map(summaries.map(({ sessionId, data }) => [sessionId, data])), new Map(keys.map((key) => [key.sessionId, foldSessionSummary(undefined, key, entries).data])));
  for (const key of keys) {
    assert.deepEqual([await store.load(key), await store.listSubkeys(key), await store.load({ ...key, subpath: key.sessionId })], [entries, [key.sessionId], first]);
  }
}

const { cases, later } = JSON.parse(readFileSync("summaries.json", "utf8"));

// The converted summaries of Python equal TypeScript's own, except for one field.
async function assertConverted(projectKey, added) {
  store.methods.length = 0;
  const got = Object.fromEntries((await store.listSessionSummaries(projectKey)).map(({ sessionId, data }) => [sessionId, data]));
  assert.deepEqual(store.methods, ["GET"]);
  const want = {};
  for (const [sessionId, entries] of Object.entries(cases)) want[sessionId] = foldSessionSummary(undefined, { projectKey, sessionId }, [...entries, ...added]).data;
  assert.equal(want.relocated.cwd, "/b");
  want.relocated.cwd = "/a";
  assert.deepEqual(got, want);
}

if (process.env.URSULA_TEST_PHASE === "before") {
  test("TypeScript writes summaries", async () => {
    const projectKey = "summaries of typescript";
    for (const [sessionId, entries] of Object.entries(cases)) await store.append({ projectKey, sessionId }, entries);
    const { data } = (await store.listSessionSummaries(projectKey)).find(({ sessionId }) => sessionId === "every field");
    assert.equal(Object.keys(data).length, 12, "the case has every field that the pinned folds know");
  });

  test("TypeScript writes sessions", async () => {
    for (const key of keysOf("typescript")) for (const each of [key, { ...key, subpath: key.sessionId }]) await store.append(each, first);
    await assertHas(keysOf("typescript"), first);
  });
} else {
  test("TypeScript converts and extends the summaries of Python", async () => {
    const projectKey = "summaries of python";
    await assertConverted(projectKey, []);
    for (const sessionId of Object.keys(cases)) await store.append({ projectKey, sessionId }, later);
    await assertConverted(projectKey, later);
  });

  test("TypeScript lists, loads and extends the sessions of Python", async () => {
    await assertHas(keysOf("python"), first);
    for (const key of keysOf("python")) await store.append(key, second);
    await assertHas(keysOf("python"), [...first, ...second]);
  });

  test("Python has extended the sessions of TypeScript", () => assertHas(keysOf("typescript"), [...first, ...second]));
}
