// The backends and server components of the manual's chat guides. chat.test.js runs their pages in a browser.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { chatClient, chatTransport } from "@ursula/sdk/ai";
import { listingsOf, loadApplication, packages, routeFile } from "./guides.js";
import { bucket, fresh, server, token, until } from "./setup.js";
import { chatOf, stackOf } from "./tools.js";

const { renderToReadableStream } = packages("react-dom/server");
const { createElement } = packages("react");

const api = "http://localhost/api/chat";
const photo = { type: "file", mediaType: "image/png", filename: "a.png", url: `data:image/png;base64,${btoa("pixels")}` };

const textOf = (parts) => parts.map((part) => part.text ?? "").join("");
const textsOf = (messages) => messages.map(({ parts }) => textOf(parts));

/** Returns a model that repeats the question. It never finishes "Wait", and calls a tool for "Pay". */
function echoModel() {
  const prompts = [];
  async function doStream({ prompt, abortSignal }) {
    prompts.push(prompt);
    const question = textOf(prompt.findLast(({ role }) => role === "user").content);
    const calls = question === "Pay" && prompt.at(-1).role === "user";
    const usage = { inputTokens: { total: 3 }, outputTokens: { total: 7 } };
    function start(chunks) {
      chunks.enqueue({ type: "text-start", id: "0" });
      chunks.enqueue({ type: "text-delta", id: "0", delta: `Re: ${question}` });
      if (question === "Wait") return abortSignal.addEventListener("abort", () => chunks.error(abortSignal.reason));
      chunks.enqueue({ type: "text-end", id: "0" });
      if (calls) chunks.enqueue({ type: "tool-call", toolCallId: fresh(), toolName: "pay", input: "{}" });
      chunks.enqueue({ type: "finish", finishReason: { unified: calls ? "tool-calls" : "stop" }, usage });
      chunks.close();
    }
    return { stream: new ReadableStream({ start }) };
  }
  return { specificationVersion: "v3", provider: "mock", modelId: "mock", supportedUrls: {}, doStream, prompts };
}

/** Loads listings for a new user in the place of Ann. `open` returns a chat that uses their route. */
async function start(aiName, listings) {
  const [user, model, { ai }] = [fresh(), echoModel(), await stackOf(aiName)];
  const files = Object.entries(listings).map(([file, code]) => [file, code.replaceAll('"ann"', `"${user}"`)]);
  const app = await loadApplication(Object.fromEntries(files), aiName, model);
  const background = [];
  globalThis.background = background;
  const fetch = (url, init) => app[routeFile][init.method ?? "GET"](new Request(url, init));
  const open = (id, transportOf = chatClient) => chatOf(ai, { id, transport: transportOf({ api, fetch }) });
  return { ai, app, user, model, open, finished: () => Promise.all(background) };
}

async function render(component, props) {
  const stream = await renderToReadableStream(createElement(component, props), { onError() {} });
  await stream.allReady;
  return (await new Response(stream).text()).replaceAll("<!-- -->", "").replaceAll("&amp;", "&");
}

async function arrayOf(iterable) {
  const items = [];
  for await (const item of iterable) items.push(item);
  return items;
}

const hasBegun = (chat) => until(() => textsOf(chat.messages).at(-1) === "Re: Wait");

test("each chatHandler in the manual has waitUntil", () => {
  const docs = `${process.env.URSULA_TEST_SDK}/../../docs`;
  const pages = ["use", "reference"].flatMap((part) => readdirSync(`${docs}/${part}`).map((name) => `${part}/${name}`));
  let handlers = 0;
  for (const page of [...pages.filter((name) => name.endsWith(".md")), "../README.md", "../edge/sdk/README.md"]) {
    for (const [code] of readFileSync(`${docs}/${page}`, "utf8").matchAll(/chatHandler\(\{[^]*?```/g)) {
      assert.match(code, /waitUntil/, page);
      handlers++;
    }
  }
  assert.ok(handlers > 0);
});

for (const [version, aiName] of [[6, "ai"], [7, "ai7"]]) {
  test(`AI SDK ${version}: the guide's product lists, renames, shares, exports and erases chats`, async () => {
    const { app, user, model, open, finished } = await start(aiName, listingsOf("use/ai-product.md"));
    const { renameChat, setShared, deleteChat } = app["app/actions.js"];
    const home = () => render(app["app/page.jsx"].default, { searchParams: { chat: "trip" } });
    const shared = () => render(app["app/shared/page.jsx"].default, { searchParams: { user, chat: "trip" } });
    const titles = async () => Array.from((await home()).matchAll(/href="\/\?chat=\w+">([^<]*)/g), (match) => match[1]);

    const trip = open("trip");
    await trip.sendMessage({ text: "A secret" });
    await trip.sendMessage({ text: "Rome", files: [photo], messageId: trip.messages[0].id });
    assert.ifError(trip.error);
    assert.ok(model.prompts.at(-1)[0].content.some(({ type }) => type === "file"));
    await open("soup").sendMessage({ text: "Soup" });
    await finished();
    assert.deepEqual(await titles(), ["Soup", "Rome"]);

    await renameChat("trip", new URLSearchParams({ title: "Holiday" }));
    await assert.rejects(deleteChat("soup"), /redirect to \/$/);
    assert.deepEqual(await titles(), ["Holiday"]);

    await assert.rejects(shared(), /not found/);
    await setShared("trip", true);
    assert.ok((await home()).includes(`href="/shared?user=${user}&chat=trip"`));
    const html = await shared();
    assert.match(html, /Re: Rome<small> \(7 tokens\)/);
    assert.doesNotMatch(html, /A secret/);
    const [, imageUrl] = /<img src="(http[^"]*)"/.exec(html);
    assert.equal(await (await fetch(imageUrl)).text(), "pixels");
    await setShared("trip", false);
    await assert.rejects(shared(), /not found/);

    const { exportUser, deleteUser } = app["app/account.js"];
    const [exported, ...others] = await arrayOf(exportUser(user));
    assert.deepEqual([exported.title, textsOf(exported.messages), others], ["Holiday", ["Rome", "Re: Rome"], []]);
    assert.equal(exported.messages[0].parts.find(({ type }) => type === "file").url, photo.url);

    assert.deepEqual([exported.id, exported.metadata, exported.errors], ["trip", { shared: false }, {}]);

    // An answer whose stream is gone counts as interrupted.
    for await (const { name } of bucket.list(`chats/${user}/trip/answers/`)) if (!name.includes("~files")) await bucket.stream(name).delete();
    await setShared("trip", true);
    assert.match(await shared(), /Rome.*<p role="alert">The answer was interrupted\./s);
    for (const id of ["doomed", "latest"]) await open(id).sendMessage({ text: id });
    await finished();
    const exporting = exportUser(user);
    assert.equal((await exporting.next()).value.id, "latest");
    await app["app/store.js"].store.delete(user, "doomed");
    const rest = await arrayOf(exporting);
    assert.deepEqual(rest.map(({ id, errors }) => [id, Object.values(errors)]), [["trip", ["The answer was interrupted."]]]);

    await deleteUser(user);
    assert.deepEqual(await arrayOf(bucket.list(`chats/${user}/`)), []);
    assert.deepEqual(await titles(), []);
  });

  test(`AI SDK ${version}: the guide's own history has the turns of the page, and feeds the model`, async () => {
    const listings = listingsOf("use/ai-tools.md", "## Your own history");
    const tools = 'tools: { pay: { inputSchema: jsonSchema({}), needsApproval: true, execute: () => "paid" } },';
    const route = listings[routeFile].replace("waitUntil:", `${tools} $&`).replace("isToolUIPart,", "$& jsonSchema,");
    const { app, user, model, open, finished } = await start(aiName, { ...listings, [routeFile]: route });
    const { loadMessages, saveQuestion, saveAnswer } = app["app/history.js"];
    const saved = () => finished().then(() => loadMessages(user, "c"));
    await saveQuestion(user, "c", { id: "old", role: "user", parts: [{ type: "text", text: "Old" }] }, "a");
    await saveAnswer(user, "c", { id: "a", role: "assistant", parts: [{ type: "text", text: "Re: Old" }] });

    // The replaced answer ends after the edit has been saved.
    const first = open("c", chatTransport);
    const replaced = first.sendMessage({ text: "Wait" });
    await hasBegun(first);
    const chat = open("c", chatTransport);
    chat.messages = await loadMessages(user, "c");
    await chat.sendMessage({ text: "Pay", messageId: first.messages[0].id });
    await replaced;
    assert.deepEqual(textsOf(await saved()), ["Old", "Re: Old", "Pay", "Re: Pay"]);

    // The user skips the first approval, and gives the second.
    await chat.sendMessage({ text: "Pay" });
    await chat.addToolApprovalResponse({ id: chat.lastMessage.parts.at(-1).approval.id, approved: true });
    await chat.sendMessage();
    assert.ifError(chat.error);
    const messages = await saved();
    assert.deepEqual(messages.map(({ id }) => id), chat.messages.map(({ id }) => id));
    assert.equal(messages.at(-1).parts.find(({ type }) => type === "tool-pay").output, "paid");
    const prompt = model.prompts.at(-1);
    assert.equal(textOf(prompt[0].content), "Old");
    const results = prompt.flatMap(({ content }) => content).filter(({ type }) => type === "tool-result");
    assert.deepEqual(results.map(({ output }) => output.value), ["The outcome is unknown.", "paid"]);
  });

  test(`AI SDK ${version}: the guide's shutdown ends a long answer with an error`, async () => {
    const route = listingsOf("use/ai-deploy.md")[routeFile].replace("25_000", "0");
    const { open, finished } = await start(aiName, { [routeFile]: route });
    const chat = open("c");
    const answered = chat.sendMessage({ text: "Wait" });
    await hasBegun(chat);
    process.listeners("SIGTERM").at(-1)();
    process.removeListener("SIGTERM", process.listeners("SIGTERM").at(-1));
    await Promise.all([answered, finished()]);
    assert.equal(chat.error.message, "The answer was interrupted.");
  });

  test(`AI SDK ${version}: the reference's own backend answers, and resumes after a reload`, async () => {
    const { ai, app, user, finished } = await start(aiName, listingsOf("reference/chat-backend.md"));
    const { startAnswer, resumeAnswer } = app["app/answers.js"];
    function fetch(url, init) {
      const request = new Request(url, init);
      return request.method === "POST" ? startAnswer(request, user) : resumeAnswer(request, user, "c");
    }
    const open = (messages) => Object.assign(chatOf(ai, { id: "c", transport: chatTransport({ api, fetch }) }), { messages });
    const chat = open([]);
    await chat.sendMessage({ text: "Hello" });
    const reloaded = open(chat.messages.slice(0, 1));
    await reloaded.resumeStream();
    await finished();
    assert.deepEqual(textsOf(reloaded.messages), ["Hello", "Re: Hello"]);
    assert.deepEqual(reloaded.messages, chat.messages);
  });
}

test("the guide's reindex lists a chat that was stored without the list", async (t) => {
  // A scan of the built-in bucket would change the lists of other suites.
  const name = `guide-${fresh()}`;
  const created = await fetch(`${server}/${name}`, { method: "PUT", headers: { Authorization: `Bearer ${token}` } });
  assert.ok(created.ok);
  const inBucket = (code) => code.replace(/chat(Store|Handler)\(\{/, `$& bucket: "${name}",`);
  const listings = listingsOf("use/ai-product.md");
  const route = inBucket(listings[routeFile]).replace("list: true,", "");
  const { app, user, open, finished } = await start("ai", { "app/store.js": inBucket(listings["app/store.js"]), [routeFile]: route });
  const titles = async () => (await app["app/store.js"].allChats(user)).map(({ title }) => title);
  await open("c").sendMessage({ text: "Old" });
  await finished();
  assert.deepEqual(await titles(), []);

  const log = t.mock.method(console, "log", () => {});
  await loadApplication({ "reindex.mjs": inBucket(listingsOf("use/ai-deploy.md")["reindex.mjs"]) }, "ai");
  assert.deepEqual(log.mock.calls[0].arguments, [{ added: 1, removed: 0, skipped: 0 }]);
  assert.deepEqual(await titles(), ["Old"]);
});
