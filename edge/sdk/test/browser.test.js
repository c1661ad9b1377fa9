import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { signUrl } from "@ursula/sdk";
import { bucket, fresh, killNode, secret, server, token, until } from "./setup.js";

// The tools are not dependencies of the package, so they come from the checkout.
const tool = createRequire(`${process.env.URSULA_TEST_SDK}/`);

test("three pages converge while nodes are killed and one of them is reloaded offline", async (t) => {
  const names = { yjs: fresh(), loro: fresh() };
  const entryPoints = [fileURLToPath(new URL("page.js", import.meta.url))];
  const { outputFiles } = await tool("esbuild").build({ entryPoints, bundle: true, format: "esm", write: false, external: ["fs", "node:*"] });
  const backend = createServer(async (request, response) => {
    const name = names[request.url.split("/signed?")[1]];
    if (name) return response.end(await signUrl(server, secret, { name, may: ["read", "append", "create", "delete"], seconds: 4 }));
    if (request.url === "/page.js") return response.setHeader("Content-Type", "text/javascript").end(outputFiles[0].contents);
    response.setHeader("Content-Type", "text/html").end('<!doctype html><script type="module" src="/page.js"></script>');
  }).listen(0, "127.0.0.1");
  await once(backend, "listening");
  t.after(() => backend.close());
  const browser = await tool("playwright-core").chromium.launch({
    executablePath: process.env.URSULA_TEST_CHROMIUM, chromiumSandbox: process.getuid() !== 0, args: ["--disable-gpu"], timeout: 0,
  });
  t.after(() => browser.close());
  const address = `http://127.0.0.1:${backend.address().port}/?${new URLSearchParams({ yjs: bucket.stream(names.yjs).url, loro: bucket.stream(names.loro).url })}`;
  async function visit(page) {
    page ??= await (await browser.newContext()).newPage();
    page.setDefaultTimeout(0);
    const failed = new Promise((_, reject) => page.once("pageerror", reject));
    await page.goto(address);
    await Promise.race([failed, page.waitForFunction(() => window.editor)]);
    return page;
  }

  const pages = [await visit(), await visit(), await visit()];
  const words = [];
  async function typeEverywhere(count) {
    for (let n = 0; n < count; n++) {
      await Promise.all(pages.map((page) => page.evaluate((word) => window.editor.type(word), `w${words.push(`w${words.length + 1}`)}`)));
    }
  }
  await typeEverywhere(10);
  await Promise.all([killNode(), typeEverywhere(10)]);
  const away = pages[2];
  await away.context().route(`${server}/**`, (route) => route.abort());
  await typeEverywhere(10);
  await away.evaluate(() => window.editor.stored());
  await visit(away);
  await Promise.all([killNode(), typeEverywhere(10)]);
  await away.context().unrouteAll();
  await Promise.all([killNode(), typeEverywhere(10)]);
  await Promise.all(pages.map((page) => page.evaluate(() => window.editor.flush())));

  pages.push(await visit());
  let texts;
  await until(async () => {
    texts = await Promise.all(pages.map((page) => page.evaluate(() => window.editor.texts())));
    return texts.every((both) => both.every((text, i) => text === texts[0][i] && text.split(" ").length > words.length));
  });
  for (const text of texts[0]) assert.deepEqual(text.trim().split(" ").sort(), words.toSorted());
  for (const name of Object.values(names)) {
    await until(async () => (await bucket.stream(name).head()).snapshotOffset);
    const { headers } = await fetch(bucket.stream(name).url, { method: "HEAD", headers: { Authorization: `Bearer ${token}` } });
    assert.equal(headers.get("Stream-Record-Next"), `${words.length}`, "each edit is one message");
  }
  assert.deepEqual(await Promise.all(pages.map((page) => page.evaluate(() => window.editor.errors))), [[], [], [], []]);
});
