// The sessions in the archives of released_test.go. released.py has the same IDs and entries.
import assert from "node:assert/strict";
import { test } from "node:test";
import { storeThrough } from "./setup.js";

const store = storeThrough();
const ids = ["plain", "é.😀/~", "é".repeat(100)]; // the last one is shortened
const keysOf = (language) => ids.map((sessionId) => ({ projectKey: `${language} é`, sessionId }));
const subpath = "subagents/agent-1";
const prompt = { type: "user", uuid: "1", timestamp: "2027-01-01T00:00:00.000Z", cwd: "/a", message: { content: "Grüße 😀" } };
const reimported = { ...prompt, gitBranch: "main" };
const title = { type: "custom-title", customTitle: "Plan" };
const later = { type: "user", uuid: "2", message: { content: "later" } };

if (process.env.URSULA_TEST_PHASE === "write") {
  test("TypeScript writes sessions", async () => {
    for (const key of keysOf("typescript")) {
      await store.append(key, [prompt, title]);
      await store.append(key, [reimported]);
      await store.append({ ...key, subpath }, [prompt]);
      assert.deepEqual(await store.load(key), [reimported, title]);
    }
  });
} else {
  for (const language of ["typescript", "python"]) {
    const keys = keysOf(language);

    test(`the sessions that ${language} has written are listed from their stored summaries`, async () => {
      store.methods.length = 0;
      const summaries = await store.listSessionSummaries(keys[0].projectKey);
      assert.deepEqual(store.methods, ["GET"]);
      const titles = new Map(summaries.map(({ sessionId, data }) => [sessionId, data.customTitle]));
      assert.deepEqual(titles, new Map(ids.map((id) => [id, "Plan"])));
    });

    test(`the sessions that ${language} has written are loaded and extended`, async () => {
      for (const key of keys) {
        assert.deepEqual(await store.load(key), [reimported, title]);
        assert.deepEqual(await store.listSubkeys(key), [subpath]);
        // released.py runs next, and extends the main transcripts.
        await store.append({ ...key, subpath }, [later]);
        assert.deepEqual(await store.load({ ...key, subpath }), [prompt, later]);
      }
    });
  }
}
