import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { tool } from "./documents.js";

test("no module imports itself through others, not even for types", () => {
  const [root, checked] = [join(process.env.URSULA_TEST_SDK, "src"), new Set()];
  function visit(file, path) {
    assert.ok(!path.includes(file), `an import cycle: ${[...path.slice(path.indexOf(file)), file].join(" -> ")}`);
    if (checked.has(file)) return;
    checked.add(file);
    for (const [, name] of readFileSync(join(root, file), "utf8").matchAll(/\b(?:from|import|require)[ (]"(\.[^"]+)js"/g)) visit(join(dirname(file), `${name}ts`), [...path, file]);
  }
  for (const file of readdirSync(root, { recursive: true })) if (/\.c?ts$/.test(file)) visit(file, []);
});

test("a page that imports only the transport gets nothing of the handler or its client", async () => {
  const stdin = { contents: 'export { chatTransport } from "./ai.ts";', resolveDir: join(process.env.URSULA_TEST_SDK, "src") };
  const { metafile } = await tool("esbuild").build({ stdin, bundle: true, format: "esm", write: false, metafile: true });
  const used = Object.entries(Object.values(metafile.outputs)[0].inputs).flatMap(([file, { bytesInOutput }]) => (bytesInOutput > 0 ? [file] : []));
  assert.ok(used.some((file) => file.endsWith("/answer/transport.ts")));
  assert.deepEqual(used.filter((file) => /\/src\/(chat\/|bucket|sign|answer\/writer)/.test(file)), []);
});
