// A reload of a React chat, with the real useChat.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { signUrl } from "@ursula/sdk";
import { writeAnswer } from "@ursula/sdk/ai";
import { answers, manyParts } from "./answers.js";
import { replay, textOf } from "./chat.js";
import { load, serve } from "./devices.js";
import { launch } from "./engines.js";
import { listingsOf, loadApplication, routeFile, writeApplication } from "./guides.js";
import { create, fresh, json, secret, server, until } from "./setup.js";
import { Backend, scriptOf, stackOf, withHandler } from "./tools.js";

test("a reload shows the whole answer after a few updates for each part", async (t) => {
  const browser = await launch();
  t.after(() => browser.close());
  const page = await (await browser.newContext()).newPage();
  for (const [chunks, query] of [[answers.markdown], [answers.markdown, "official"], [answers.interleaved], [answers.progress], [manyParts]]) {
    const { characters, parts, updates, error } = await replay(page, chunks, query);
    t.diagnostic(`${updates} updates for ${chunks.length} chunks`);
    assert.ifError(error);
    assert.equal(characters, textOf(chunks).length);
    assert.ok(updates <= parts + 12);
  }
});

const { resolve } = createRequire(`${process.env.URSULA_TEST_SDK}/../../integration/client/`);
const versions = [[6, "ai", {}], [7, "ai7", { ai: resolve("ai7"), "@ai-sdk/react": resolve("ai7-react") }]];

/** Passes a request of Node's server to a function of the Fetch API. */
async function respond(incoming, outgoing, handle) {
  const { method, headers, url } = incoming;
  const response = await handle(new Request(`http://${headers.host}${url}`, { method, headers, body: method === "POST" ? await buffer(incoming) : undefined }));
  return outgoing.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.text());
}

const guideOf = (name) => readFileSync(`${process.env.URSULA_TEST_SDK}/../../docs/use/${name}`, "utf8");

/** Serves the backend and the page of a guide, with the package `name` as the AI SDK. Returns the page's URL. */
async function serveGuide(guide, name, alias, model) {
  const listings = listingsOf(`use/${guide}`);
  const methods = (await loadApplication(listings, name, model))[routeFile];
  const entry = `${fresh()}.js`;
  const application = writeApplication({ ...listings, "main.jsx": `
    import { StrictMode } from "react";
    import { createRoot } from "react-dom/client";
    import { Conversation } from "./app/conversation.jsx";
    createRoot(document.body.appendChild(document.createElement("div"))).render(<StrictMode><Conversation id="${fresh()}" /></StrictMode>);
    window.texts = () => [...document.querySelectorAll("p, output")].map((element) => element.textContent).join("|");` });
  writeFileSync(new URL(entry, import.meta.url), `import ${JSON.stringify(`${application.directory}/main.jsx`)};`);
  const backend = (incoming, outgoing) => incoming.url.startsWith("/api/") && respond(incoming, outgoing, methods[incoming.method]);
  return serve(entry, backend, { jsx: "automatic", alias: { ...alias, ...application.alias } });
}

const shows = (page, want) => until(async () => (await page.evaluate(() => window.texts())) === want);

async function ask(page, text) {
  await page.waitForFunction(() => document.forms[0], undefined, { polling: 20 });
  await page.evaluate((value) => ((document.forms[0].elements.text.value = value), document.forms[0].requestSubmit()), text);
}

for (const [version, name, alias] of versions) test(`AI SDK ${version}: the guide's tools run in the page, and after an approval that outlasts a reload`, async (t) => {
  const [stack, browser] = [await stackOf(name), await launch()];
  t.after(() => browser.close());
  const steps = [[{ tool: "locate", input: { name: "a" } }], [{ tool: "pay", input: { name: "b", euros: 20 } }]];
  const site = await serveGuide("ai-tools.md", name, alias, new Backend(stack, { turns: [steps] }).model);
  const page = await load(await (await browser.newContext()).newPage(), site, "texts");
  const [pending, paid] = ["Pay 20 euros?YesNo", "[Paid 20 euros.] The END"].map((end) => `Pay|Step 0[Berlin] Step 1${end}|`);
  await ask(page, "Pay");
  await shows(page, pending);
  await shows(await load(page, site, "texts"), pending);
  await page.evaluate(() => document.querySelector("button").click());
  await shows(page, paid);
  await shows(await load(page, site, "texts"), paid);
});

for (const [version, name, alias] of versions) test(`AI SDK ${version}: the guide's page shows an approval that is not yet stored, and a denied call`, async (t) => {
  const [stack, browser] = [await stackOf(name), await launch()];
  t.after(() => browser.close());
  const site = await serveGuide("ai-tools.md", name, alias, new Backend(stack, { turns: [[[{ tool: "pay", input: { name: "b", euros: 20 } }]]] }).model);
  const page = await load(await (await browser.newContext()).newPage(), site, "texts");
  const pending = "Pay|Step 0Pay 20 euros?YesNo|";
  await ask(page, "Pay");
  await shows(page, pending);
  await page.evaluate(() => ((window.fetch = () => Promise.reject(new TypeError("offline"))), document.querySelector("button").click()));
  await shows(page, "Pay|Step 0|Sending...");
  await shows(await load(page, site, "texts"), pending);
  await page.evaluate(() => document.querySelectorAll("button")[1].click());
  await shows(page, "Pay|Step 0[Denied] The END|");
});

for (const [version, name, alias] of versions) test(`AI SDK ${version}: the guide's backend and page show a chat to another tab and after a reload, in mid-answer`, async (t) => {
  const [stack, browser] = [await stackOf(name), await launch()];
  t.after(() => browser.close());
  // The second answer waits before its second word.
  let held = true;
  const site = await serveGuide("ai-chat.md", name, alias, new Backend(stack, { turns: [[], []] }, (step) => step === 7 && until(() => !held)).model);
  const context = await browser.newContext();
  const [first, second] = [await load(await context.newPage(), site, "texts"), await load(await context.newPage(), site, "texts")];
  await ask(first, "One");
  for (const page of [first, second]) await shows(page, "One|The END|");
  await ask(second, "Two");
  await shows(first, "One|The END|Two|The |");
  await shows(await load(second, site, "texts"), "One|The END|Two|The |");
  held = false;
  for (const page of [first, second]) await shows(page, "One|The END|Two|The END|");
});

test("the guide's page attaches a photo, and shows it from Ursula after a reload", async (t) => {
  const [stack, browser] = [await stackOf("ai"), await launch()];
  t.after(() => browser.close());
  const site = await serveGuide("ai-product.md", "ai", {}, new Backend(stack, { turns: [[]] }).model);
  const page = await load(await (await browser.newContext()).newPage(), site, "texts");
  await page.waitForFunction(() => document.forms[0], undefined, { polling: 20 });
  await page.evaluate(async () => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 3, height: 2 });
    const picked = new DataTransfer();
    picked.items.add(new File([await new Promise((done) => canvas.toBlob(done))], "a.png", { type: "image/png" }));
    document.querySelector("[type=file]").files = picked.files;
  });
  await ask(page, "Look");
  await shows(page, "Look|The END|");
  await shows(await load(page, site, "texts"), "Look|The END|");
  await page.waitForFunction(() => document.images[0].complete, undefined, { polling: 20 });
  const [origin, width] = await page.evaluate(() => [new URL(document.images[0].src).origin, document.images[0].naturalWidth]);
  assert.deepEqual([origin, width], [new URL(server).origin, 3]);
});

for (const [version, , alias] of versions) test(`AI SDK ${version}: the guide's page with its own history repeats no part when it resumes within a tool's input`, async (t) => {
  const [name, browser] = [fresh(), await launch()];
  t.after(() => browser.close());
  const chunks = [{ type: "start", messageId: "m" }, { type: "start-step" }, { type: "tool-input-start", toolCallId: "c", toolName: "server" }, { type: "error", errorText: "cut" }];
  await writeAnswer(await create(name, json), ReadableStream.from(chunks), { messages: [] });
  const history = [{ id: "m", role: "assistant", parts: [{ type: "step-start" }, { type: "tool-server", toolCallId: "c", state: "input-streaming" }] }];
  const [outside, inside] = /```ts\n([^]*?)```/.exec(guideOf("ai-tools.md"))[1].split(/\/\/ In a component.*/);
  writeFileSync(new URL(`${name}.js`, import.meta.url), `${outside}
    import { createElement } from "react";
    import { createRoot } from "react-dom/client";
    function Page({ id, history }) {
      ${inside}
      if (error) window.result = JSON.stringify([messages, error.message]);
    }
    createRoot(document.createElement("div")).render(createElement(Page, ${JSON.stringify({ id: name, history })}));`);
  const site = await serve(`${name}.js`, async ({ url, headers }, response) => {
    return url.startsWith("/api/") && response.writeHead((headers["answer-id"] ?? name) === name ? 200 : 204, { Location: await signUrl(server, secret, { name, seconds: 3600 }) }).end();
  }, { alias });
  const page = await load(await (await browser.newContext()).newPage(), site, "result");
  assert.deepEqual(JSON.parse(await page.evaluate(() => window.result)), [history, "cut"]);
});

for (const [version, name, alias] of versions) test(`AI SDK ${version}: a chat with tools, whose backend is on another origin, is the same after reloads`, async (t) => {
  const [pasted, browser] = [await stackOf(name), await launch()];
  const stack = version === 6 ? pasted : withHandler(pasted);
  let backend;
  const handle = (request) => (stack === pasted ? pasted.withCors(request, () => backend.handle(request)) : backend.handle(request));
  const other = createServer((incoming, outgoing) => respond(incoming, outgoing, handle)).listen(0, "127.0.0.1");
  t.after(() => (other.close().closeAllConnections(), browser.close()));
  await once(other, "listening");
  const api = `http://127.0.0.1:${other.address().port}`;
  const site = await serve("tools.page.js", async ({ url }, response) => {
    if (url === "/stop") return (await backend.stop(), response.end());
    return url.startsWith("/load") && response.end(JSON.stringify({ id: backend.id, api, ...(await backend.load(url.endsWith("saved"))) }));
  }, { alias, define: { "process.env.NODE_ENV": '"production"' } });
  process.env.PAGE_ORIGIN = new URL(site).origin;
  const page = await (await browser.newContext()).newPage();

  // It reloads while the backend waits before every `period`th step, and once more at the end.
  async function run(seed, query, period) {
    const runs = [];
    let reloading = Promise.resolve();
    const reload = async () => {
      runs.push(...backend.received(await page.evaluate(() => window.runs)));
      await load(page, site + query, "runs");
    };
    backend = new Backend(stack, scriptOf(seed), (step) => (reloading = step % period === 3 && period < Infinity ? reloading.then(reload) : reloading));
    await load(page, site + query, "runs");
    await page.waitForFunction(() => window.result, undefined, { polling: 20 });
    if (period < Infinity) await reload();
    await page.waitForFunction(() => window.result, undefined, { polling: 20 });
    return backend.outcome(await page.evaluate(() => window.result), [...runs, ...(await page.evaluate(() => window.runs))]);
  }
  for (const [seed, query] of [[1, ""], [2, "?saved"]]) {
    const want = await run(seed, query, Infinity);
    assert.equal(want.error, seed === 1 ? "The answer was stopped." : undefined);
    assert.deepEqual(await run(seed, query, 13), want);
  }
});
