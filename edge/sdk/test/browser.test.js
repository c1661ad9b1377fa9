import assert from "node:assert/strict";
import { after, test } from "node:test";
import { signUrl } from "@ursula/sdk";
import { load, newDevice, serve } from "./devices.js";
import { launch } from "./engines.js";
import { bucket, fresh, killNode, secret, server, token, until } from "./setup.js";

const browser = await launch();
after(() => browser.close());

const errorsOf = (page) => page.evaluate(() => window.editor.errors);

test("three pages converge while nodes are killed and one of them is reloaded offline", async (t) => {
  const names = { yjs: fresh(), loro: fresh() };
  const site = await serve("page.js", async (request, response) => {
    const name = names[request.url.split("/signed?")[1]];
    return name && response.end(await signUrl(server, secret, { name, may: ["read", "append", "create", "delete"], seconds: 4 }));
  });
  async function visit(device, page) {
    const urls = Object.entries(names).map(([kind, name]) => [kind, bucket.stream(name).url.replace(server, device.url)]);
    return load(page ?? (await device.newPage()), `${site}?${new URLSearchParams(urls)}`, "editor");
  }

  const away = await newDevice(t, browser);
  const pages = [await visit(await newDevice(t, browser)), await visit(await newDevice(t, browser)), await visit(away)];
  const words = [];
  async function typeEverywhere(count) {
    for (let n = 0; n < count; n++) {
      await Promise.all(pages.map((page) => page.evaluate((word) => window.editor.type(word), `w${words.push(`w${words.length + 1}`)}`)));
    }
  }
  await typeEverywhere(10);
  await Promise.all([killNode(), typeEverywhere(10)]);
  away.disconnect();
  await typeEverywhere(10);
  await pages[2].evaluate(() => window.editor.stored());
  assert.deepEqual(await errorsOf(pages[2]), []);
  await visit(away, pages[2]);
  await Promise.all([killNode(), typeEverywhere(10)]);
  away.online = true;
  await Promise.all([killNode(), typeEverywhere(10)]);
  await Promise.all(pages.map((page) => page.evaluate(() => window.editor.flush())));

  pages.push(await visit(await newDevice(t, browser)));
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
  for (const page of pages) await page.waitForFunction(() => window.editor.healthy(), undefined, { polling: 20 });
  for (const page of pages) assert.deepEqual(await errorsOf(page), []);
});
