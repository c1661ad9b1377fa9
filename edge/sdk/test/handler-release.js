// A page of an earlier release, whose source is in URSULA_TEST_RELEASE, with chatHandler as its backend.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { tool } from "./documents.js";
import { ignoreStalls } from "./stalls.js";
import { behaviour, converse } from "./tools-user.js";
import { Backend, chatOf, scriptOf, stackOf, withHandler } from "./tools.js";

beforeEach(ignoreStalls);

const { URSULA_TEST_RELEASE: release, URSULA_TEST_SDK: sdk } = process.env;

async function bundle(source, options) {
  const stdin = { contents: 'export { chatTransport } from "./ai.ts";', resolveDir: source };
  return tool("esbuild").build({ stdin, bundle: true, format: "esm", nodePaths: [`${sdk}/node_modules`], ...options });
}

await bundle(`${release}/edge/sdk/src`, { outfile: "released.mjs" });
const { chatTransport } = await import("./released.mjs");

for (const [seed, name] of [[2, "ai"], [3, "ai7"]]) test(`${name}: the page has a chat with tools, and reloads it`, async () => {
  const pasted = await stackOf(name, (code) => code.replace("streamText({", "streamText({ onError() {},"));
  async function visit(backend) {
    const runs = [];
    const transport = chatTransport({ fetch: (url, init) => backend.handle(new Request(new URL(url, "http://backend.invalid"), { ...init, signal: undefined })) });
    const chat = chatOf(pasted.ai, { id: backend.id, transport, ...behaviour(pasted.ai, () => chat, runs) });
    chat.setMessages = (messages) => (chat.messages = structuredClone(messages));
    return backend.outcome(await converse(() => chat, await backend.load(false), { runs, stop: backend.stop }), runs);
  }
  const [before, now] = [pasted, withHandler(pasted)].map((stack) => new Backend(stack, scriptOf(seed)));
  const want = await visit(before);
  assert.deepEqual(await visit(now), want);
  assert.deepEqual(await visit(now), { ...want, pageRuns: [] });
});

test("a page that imports only the transport gets nothing of the handler or its client", async () => {
  const { metafile } = await bundle(`${sdk}/src`, { write: false, metafile: true });
  const used = Object.entries(Object.values(metafile.outputs)[0].inputs).flatMap(([file, { bytesInOutput }]) => (bytesInOutput > 0 ? [file] : []));
  assert.ok(used.some((file) => file.endsWith("/answer/transport.ts")));
  assert.deepEqual(used.filter((file) => /\/src\/(chat\/|bucket|sign|answer\/writer)/.test(file)), []);
});
