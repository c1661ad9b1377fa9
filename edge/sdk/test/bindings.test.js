// What editors and frameworks expect of a provider.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as Y from "yjs";
import { kinds, openDocument, tool } from "./documents.js";
import { bucket, fresh } from "./setup.js";

test("a provider has the awareness that it was given, and an application may still assign one", (t) => {
  const doc = new Y.Doc();
  const awareness = new (tool("y-protocols/awareness").Awareness)(doc);
  t.after(() => awareness.destroy());
  assert.equal(openDocument(t, kinds.yjs, bucket.stream(fresh()), { doc, awareness }).provider.awareness, awareness);
  const { provider } = openDocument(t, kinds.yjs, bucket.stream(fresh()));
  assert.equal(provider.awareness, undefined);
  provider.awareness = awareness;
  assert.equal(provider.awareness, awareness);
});

test("a provider has a tag, by which Vue leaves it without a proxy", (t) => {
  for (const kind of Object.values(kinds)) assert.equal(Object.prototype.toString.call(openDocument(t, kind, bucket.stream(fresh())).provider), "[object Provider]");
});
