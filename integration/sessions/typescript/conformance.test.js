// The framework's own suite, and its types.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { runSessionStoreConformance } from "@anthropic-ai/claude-agent-sdk/testing";
import { SessionStore } from "@ursula/sdk/claude";
import ts from "typescript";
import { bucket } from "./setup.js";

runSessionStoreConformance(() => new SessionStore(bucket, { prefix: randomUUID() }), { test });

test("the store has the framework's type, with all optional methods", () => {
  const { options } = ts.convertCompilerOptionsFromJson({ strict: true, target: "es2022", module: "nodenext", skipLibCheck: true, noEmit: true, types: [] }, ".");
  assert.equal(ts.formatDiagnostics(ts.getPreEmitDiagnostics(ts.createProgram(["types.ts"], options)), ts.createCompilerHost({})), "");
});
