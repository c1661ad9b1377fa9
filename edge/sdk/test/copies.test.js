// A program may have several copies of Yjs or Loro: one for `import` and one for `require`, two installed versions, or a bundler's.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Stream, UrsulaError } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import * as Y from "yjs";
import { kinds, openDocument, read, readAnew, tool } from "./documents.js";
import { bucket, fresh, token, until } from "./setup.js";

const require = createRequire(import.meta.url);

// Exchanges edits with a usual client. The edits before the connection are exported from the document's own structures.
async function exchange(t, usual, create, connect = usual.connect, options = {}) {
  const stream = bucket.stream(fresh());
  const other = openDocument(t, usual, stream);
  await other.provider.loaded;
  const doc = create();
  usual.type(doc, "ab");
  const { provider, errors } = openDocument(t, { connect }, stream, { doc, ...options });
  await provider.flush();
  await until(() => read(other.doc) === "ab");
  usual.type(other.doc, "cd");
  await other.provider.flush();
  await until(() => read(doc) === "abcd");
  usual.type(doc, "ef");
  await provider.flush();
  assert.equal(await readAnew(t, usual, stream), "abcdef");
  assert.deepEqual(errors, []);
}

test("a program may require Yjs and the SDK", (t) => exchange(t, kinds.yjs, () => new (require("yjs").Doc)(), require("@ursula/sdk/yjs").connectYjs));

test("a program may import Yjs and require the SDK", (t) => exchange(t, kinds.yjs, () => new Y.Doc(), require("@ursula/sdk/yjs").connectYjs));

test("a document may be of a subclass", (t) => exchange(t, kinds.yjs, () => new (class extends Y.Doc {})()));

test("a required provider fails with the SDK's own errors", async (t) => {
  const provider = require("@ursula/sdk/yjs").connectYjs(new (require("yjs").Doc)(), bucket.stream(fresh()), { create: false, onError() {} });
  t.after(() => provider.destroy());
  await assert.rejects(provider.loaded, UrsulaError);
  assert.equal(require("@ursula/sdk").UrsulaError, UrsulaError);
});

test("a document of another copy of Yjs is refused before anything is stored or sent", () => {
  const used = [];
  const stream = new Stream(bucket.stream(fresh()).url, { fetch: () => used.push("fetch") });
  const storage = new Proxy({}, { get: (_, method) => used.push(method) });
  const installedTwice = tool("yjs-lowest");
  for (const [{ Doc }, connect] of [[require("yjs"), connectYjs], [installedTwice, connectYjs], [installedTwice, require("@ursula/sdk/yjs").connectYjs]]) {
    assert.throws(() => connect(new Doc(), stream, { storage }), { name: "TypeError", message: /require "@ursula\/sdk\/yjs" too.*npm dedupe/ });
  }
  assert.deepEqual(used, []);
});

for (const [name, conditions] of [["the usual conditions", undefined], ["no module condition", []]]) {
  test(`a bundle with ${name} may require Yjs and the SDK`, async (t) => {
    const contents = `module.exports = { ...require("yjs"), ...require("@ursula/sdk"), ...require("@ursula/sdk/yjs") };`;
    const outfile = fileURLToPath(new URL(`${fresh()}.cjs`, import.meta.url));
    const { warnings } = await tool("esbuild").build({ stdin: { contents, resolveDir: process.cwd() }, bundle: true, platform: "node", conditions, outfile });
    assert.deepEqual(warnings, []);
    const bundle = require(outfile);
    await exchange(t, kinds.yjs, () => new bundle.Doc(), (doc, { url }, options) => bundle.connectYjs(doc, new bundle.Stream(url, { token }), options));
  });
}

test("a program may require Loro and the SDK", (t) => exchange(t, kinds.loro, () => new (require("loro-crdt").LoroDoc)(), require("@ursula/sdk/loro").connectLoro));

test("a Loro document and its ephemeral store may come from other copies than the installed one", async (t) => {
  const ephemeral = new (tool("loro-crdt").EphemeralStore)();
  t.after(() => ephemeral.destroy());
  ephemeral.set("ann", { cursor: 1 });
  await exchange(t, kinds.loro, () => new (tool("loro-crdt-lowest").LoroDoc)(), undefined, { ephemeral });
});

test("a Loro document may come from another build", async (t) => {
  const web = await import("loro-crdt/web");
  web.initSync({ module: readFileSync(require.resolve("loro-crdt/web/loro_wasm_bg.wasm")) });
  await exchange(t, kinds.loro, () => new web.LoroDoc());
  const { LoroDoc } = await import("loro-crdt/base64");
  await exchange(t, kinds.loro, () => new LoroDoc());
});
