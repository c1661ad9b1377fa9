// The real assistant-ui in Chromium, with the code of docs/use/ai-assistant-ui.md. Only the long run has its packages.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { chatStore } from "@ursula/sdk/ai";
import { serve } from "./devices.js";
import { launch } from "./engines.js";
import { bucket, secret, server, token, until } from "./setup.js";

const checkout = `${process.env.URSULA_TEST_SDK}/../..`;
const packages = `${checkout}/integration/client/long/node_modules`;
const pixel = Buffer.from("iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg==", "base64");

/** Repeats the last question. After the question "hold", it waits for `release` before it ends the answer. */
class EchoModel {
  specificationVersion = "v3";
  provider = "mock";
  modelId = "echo";
  supportedUrls = {};
  /** The parts of the questions in each prompt. */
  prompts = [];

  async doStream({ prompt, abortSignal }) {
    this.prompts.push(prompt.filter(({ role }) => role === "user").flatMap(({ content }) => content));
    this.signal = abortSignal;
    return { stream: ReadableStream.from(this.#chunks(this.questions().at(-1))) };
  }

  questions() {
    return this.prompts.at(-1).filter(({ type }) => type === "text").map(({ text }) => text);
  }

  async *#chunks(question) {
    const released = new Promise((resolve) => (this.release = resolve));
    yield* [{ type: "text-start", id: "t" }, { type: "text-delta", id: "t", delta: `re ${question}` }];
    if (question === "hold") {
      await released;
      yield { type: "text-delta", id: "t", delta: " done" };
    }
    yield* [{ type: "text-end", id: "t" }, { type: "finish", finishReason: { unified: "stop" }, usage: { inputTokens: {}, outputTokens: {} } }];
  }
}

function write(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

/** Saves the guide's listings under their names, and serves them in the place of Next.js. Returns the page's URL. */
async function serveGuide(model) {
  const guide = readFileSync(`${checkout}/docs/use/ai-assistant-ui.md`, "utf8");
  const ai = JSON.stringify(createRequire(`${packages}/`).resolve("ai"));
  for (const [, language, path, code] of guide.matchAll(/```(jsx?)\n\/\/ (\S+)\n([^]*?)```/g)) {
    write(path, language === "js" ? code.replace('"ai"', ai).replace('"next/server"', '"../../../next.js"') : code);
  }
  globalThis.model = model;
  write("app/model.js", "export const { model } = globalThis;");
  write("app/next.js", "export function after() {} // this process outlives each answer");
  write("assistant-ui.entry.js", 'import "./assistant-ui.page.jsx";');
  Object.assign(process.env, { URSULA_URL: server, URSULA_TOKEN: token, URL_SECRET: secret });
  const routes = { chat: await import("./app/api/chat/[[...path]]/route.js"), threads: await import("./app/api/threads/route.js") };

  async function backend(incoming, outgoing) {
    const { method, headers, url } = incoming;
    const route = routes[/^\/api\/(\w+)/.exec(url)?.[1]];
    if (!route) return false;
    const body = method === "GET" ? undefined : await buffer(incoming);
    const response = await route[method](new Request(`http://${headers.host}${url}`, { method, headers, body }));
    return outgoing.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.text());
  }
  return serve("assistant-ui.entry.js", backend, { nodePaths: [packages], jsx: "automatic" });
}

test("assistant-ui runs on the guide's backend and runtime", async (t) => {
  const [model, store, errors] = [new EchoModel(), chatStore({ server, token }), []];
  const [site, browser] = [await serveGuide(model), await launch()];
  t.after(() => browser.close());
  const page = await (await browser.newContext()).newPage();
  page.on("pageerror", (error) => errors.push(error.message));
  await page.goto(site);

  const button = (name, scope = page) => scope.getByRole("button", { name, exact: true });
  const thread = (title) => page.getByRole("listitem").filter({ hasText: title });
  const has = (selector, texts) => until(async () => isDeepStrictEqual(await page.locator(selector).allTextContents(), texts));
  const lists = (...titles) => has(".title", titles);
  const storedChats = async () => (await store.list("ann")).chats;
  async function shows(...texts) {
    await has(".text", texts);
    await page.locator("main[aria-busy=false]").waitFor();
  }
  async function ask(text) {
    await page.getByPlaceholder("Question").fill(text);
    await button("Send").click();
  }

  await t.test("each thread is a chat of the list", async () => {
    await ask("Paris");
    await shows("Paris", "re Paris");
    await button("New").click();
    await shows();
    await ask("Soup");
    await shows("Soup", "re Soup");
    assert.deepEqual(model.questions(), ["Soup"]);
    await lists("Soup", "Paris");
    await page.reload();
    await lists("Soup", "Paris");
    await shows("Soup", "re Soup");
    await button("Paris").click();
    await shows("Paris", "re Paris");
  });

  await t.test("edits and a regeneration replace the turn", async () => {
    await ask("Monday");
    await shows("Paris", "re Paris", "Monday", "re Monday");
    for (const text of ["Tuesday", "Friday"]) {
      const { length } = model.prompts;
      await button("Edit").last().click();
      await page.getByPlaceholder("Edited").fill(text);
      await button("Save").click();
      await shows("Paris", "re Paris", text, `re ${text}`);
      assert.deepEqual([model.prompts.length, model.questions()], [length + 1, ["Paris", text]]);
      const { messages: [, , stored] } = await store.read("ann", new URL(page.url()).searchParams.get("chat"));
      await page.locator(`[data-message-id="${stored.id}"]`).waitFor(); // the edit gets its stored ID
    }
    const { length } = model.prompts;
    await button("Regenerate").last().click();
    await until(() => model.prompts.length > length);
    assert.deepEqual(model.questions(), ["Paris", "Friday"]);
    await page.reload();
    await shows("Paris", "re Paris", "Friday", "re Friday");
  });

  await t.test("a photo reaches the model, and loads from Ursula after a reload", async () => {
    await button("New").click();
    await shows();
    const [chooser] = await Promise.all([page.waitForEvent("filechooser"), button("Attach").click()]);
    await chooser.setFiles({ name: "pixel.png", mimeType: "image/png", buffer: pixel });
    await page.getByText("Attached").waitFor();
    await ask("Photo");
    await shows("Photo", "re Photo");
    const file = model.prompts.at(-1).find(({ type }) => type === "file");
    assert.deepEqual([file.mediaType, file.data], ["image/png", pixel.toString("base64")]);
    await page.reload();
    await shows("Photo", "re Photo");
    const image = await page.locator("img").evaluate((element) => element.decode().then(() => [new URL(element.src).origin, element.naturalWidth]));
    assert.deepEqual(image, [server, 1]);
  });

  await t.test("an answer continues after a reload, and after a visit to another thread", async () => {
    const { length } = model.prompts;
    await ask("hold");
    await has(".text", ["Photo", "re Photo", "hold", "re hold"]);
    await page.reload();
    await has(".text", ["Photo", "re Photo", "hold", "re hold"]);
    await button("Soup").click();
    await shows("Soup", "re Soup");
    await button("Photo").click();
    await page.locator("main[aria-busy=true]").waitFor();
    model.release();
    await shows("Photo", "re Photo", "hold", "re hold done");
    assert.equal(model.prompts.length, length + 1);
  });

  await t.test("the stop button stops the model", async () => {
    const texts = ["Photo", "re Photo", "hold", "re hold done", "hold", "re hold"];
    await ask("hold");
    await has(".text", texts);
    await button("Stop").click();
    await until(() => model.signal.aborted);
    await shows(...texts);
  });

  await t.test("a deletion leaves only the chat's closed log", async () => {
    const { id } = (await storedChats()).find(({ title }) => title === "Photo");
    await button("Delete", thread("Photo")).click();
    await shows();
    await until(async () => (await storedChats()).length === 2);
    await assert.rejects(store.read("ann", id), { status: 410 });
    const names = [];
    for await (const { name } of bucket.list(`chats/ann/${id}/`)) names.push(name);
    assert.deepEqual(names, [`chats/ann/${id}/log`]);
    await page.reload();
    await lists("Paris", "Soup");
  });

  await t.test("a new title and an archived thread outlast a reload", async () => {
    await button("Rename", thread("Paris")).click();
    await button("Archive", thread("Soup")).click();
    const summary = async () => (await storedChats()).map(({ title, metadata }) => metadata?.archived ?? title);
    await until(async () => isDeepStrictEqual(await summary(), ["Renamed", true]));
    await page.reload();
    await lists("Renamed");
  });

  assert.deepEqual(errors, []);
});
