// Rolling deploys, in which backends and pages of release 0.9 and of this tree share chats. URSULA_TEST_RELEASE has the release's source.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import * as current from "@ursula/sdk/ai";
import { tool } from "./documents.js";
import { all, namesIn, stacks, textsOf } from "./handler-site.js";
import { backendOptions, echo, freshBucket, questionWith, readEverything, senderTo } from "./handler-bucket.js";
import { server, token, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";
import { behaviour, converse } from "./tools-user.js";
import { Backend, chatOf, scriptOf } from "./tools.js";

beforeEach(ignoreStalls);

const { URSULA_TEST_RELEASE: release, URSULA_TEST_SDK: sdk } = process.env;
const entryPoints = [`${release}/edge/sdk/src/ai.ts`];
await tool("esbuild").build({ entryPoints, bundle: true, format: "esm", nodePaths: [`${sdk}/node_modules`], outfile: "released-0.9.mjs" });
const released = await import("./released-0.9.mjs");

const { ai } = stacks[7];
const plain = (value) => JSON.parse(JSON.stringify(value));
const urlsIn = (messages) => messages.flatMap(({ parts }) => parts.filter(({ type }) => type === "file").map(({ url }) => url));
const contentOf = async (url) => (await fetch(url)).text();
const linked = { id: "linked", role: "user", parts: [{ type: "text", text: "linked" }, { type: "file", mediaType: "image/png", url: "https://files.invalid/a.png" }] };

/** Returns an application with three backends: of 0.9, of this tree without options, and of this tree with `list` and `files`. */
async function application(options = {}) {
  const [bucket, prompts] = [await freshBucket(), []];
  const answer = (run) => (prompts.push(run.messages), echo(run));
  const shared = backendOptions({ bucket: bucket.name, answer, ...options });
  const [old, upgraded, optedIn] = [senderTo(shared, released.chatHandler), senderTo(shared), senderTo({ ...shared, list: true, files: "bytes" })];
  const store = current.chatStore({ server, token, bucket: bucket.name });
  let answers = 0;
  return {
    bucket, prompts, old, upgraded, optedIn, store,
    ask: (backend, id, message) => backend.request("POST", "", { "Answer-Id": `a${answers++}` }, { id, messages: [message] }),
    history: async (backend, id) => (await backend.request("GET", `/${id}/messages`)).json(),
    remove: (backend, id) => backend.request("DELETE", `/${id}/messages`),
    titles: async () => Object.fromEntries((await store.list("ann")).chats.map(({ id, title }) => [id, title])),
    stored: async () => [...(await readEverything(bucket)).values()].join("\n"),
    errors: () => [old, upgraded, optedIn].flatMap(({ errors }) => errors),
  };
}

/** Returns the `fetch` of a page behind a load balancer. Each route takes the backends in turn. */
function balanced(backends) {
  const counts = new Map();
  return (url, init) => {
    const count = counts.get(url) ?? 0;
    counts.set(url, count + 1);
    return backends[count % backends.length].send(url, init);
  };
}

/** Opens a page of each release on one chat. They begin with different backends. */
async function openPages(t, id, backends) {
  const errors = [];
  async function open({ chatClient }, order) {
    const client = chatClient({ fetch: balanced(order) });
    const chat = chatOf(ai, { id, transport: client });
    await new Promise((onLoad) => t.after(client.follow(chat, { onLoad, onError: ({ status }) => errors.push(status) })));
    return { client, chat };
  }
  const pages = [await open(released, backends), await open(current, backends.toReversed())];
  const shows = (chat, texts) => JSON.stringify(textsOf(chat.messages)) === JSON.stringify(texts);
  const show = (...texts) => until(() => pages.every(({ chat }) => chat.status === "ready" && shows(chat, texts)));
  return { pages, errors, show };
}

/** Has each page ask each backend: a question with a photo, one without, an edit and a regeneration. */
async function takeTurns({ pages: [oldPage, newPage], show }) {
  await oldPage.chat.sendMessage(questionWith("q1", "one", "photo 1"));
  await show("one", "re one");
  await newPage.chat.sendMessage(questionWith("q2", "two", "photo 2"));
  await show("one", "re one", "two", "re two");
  await oldPage.chat.sendMessage({ parts: questionWith("q2", "edited", "photo 3").parts, messageId: "q2" });
  await show("one", "re one", "edited", "re edited");
  await newPage.chat.regenerate();
  await newPage.chat.sendMessage(questionWith("q3", "three"));
  await show("one", "re one", "edited", "re edited", "three", "re three");
  for (const { chat } of [oldPage, newPage]) assert.deepEqual(await Promise.all(urlsIn(chat.messages).map(contentOf)), ["photo 1", "photo 3"]);
}

test("first deploy: pages and backends of both releases share a chat, which has nothing new", async (t) => {
  const app = await application();
  const opened = await openPages(t, "chat", [app.old, app.upgraded]);
  await takeTurns(opened);
  assert.deepEqual(await app.history(app.upgraded, "chat"), await app.history(app.old, "chat"));
  for (const name of await namesIn("", app.bucket)) assert.match(name, /^chats\/ann\/chat\/(log|answers\/[\w-]+)$/);

  await opened.pages[1].client.delete("chat");
  await until(() => opened.errors.length === 2);
  assert.deepEqual([opened.errors, await namesIn("", app.bucket), app.errors()], [[410, 410], ["chats/ann/chat/log"], []]);
});

test("first deploy: without options, a backend stores the same streams and records as one of 0.9", async () => {
  async function storedBy(name) {
    const app = await application();
    for (const message of [questionWith("q1", "one", "photo"), linked, questionWith("q2", "two"), questionWith("q2", "edited")]) await app.ask(app[name], "kept", message);
    await app.ask(app[name], "deleted", questionWith("q1", "one", "photo"));
    await app.remove(app[name], "deleted");
    await app[name].request("POST", "/visited/follow", {}, {});
    const isHeartbeat = ({ type, data, last }) => type === "data-ursula" && !last && !("continues" in data);
    async function describe({ name, contentType, closed, attrs }) {
      const { messages } = await app.bucket.stream(name).last(100);
      return { name, contentType, closed, attrs, records: messages.filter((record) => !isHeartbeat(record)).map((record) => ({ ...record, seq: undefined })) };
    }
    return [await Promise.all((await all(app.bucket.list("", { attrs: true }))).map(describe)), plain(app.prompts)];
  }
  assert.deepEqual(await storedBy("upgraded"), await storedBy("old"));
});

test("first deploy: each backend continues the other's tool calls, approvals and stops, for both pages", async () => {
  async function outcomeOf({ chatClient }, names) {
    const [script, runs] = [new Backend(stacks[7], scriptOf(3)), []];
    const app = await application(script.options());
    const client = chatClient({ fetch: balanced(names.map((name) => app[name])) });
    const chat = chatOf(ai, { id: "chat", transport: client, ...behaviour(ai, () => chat, runs) });
    const shown = await converse(() => chat, { history: [], saved: true, questions: script.questions }, { runs, stop: () => client.stop("chat") });
    assert.deepEqual(app.errors(), []);
    return script.outcome(shown, runs);
  }
  const mixes = [[released, ["old"]], [released, ["upgraded", "old"]], [current, ["old", "upgraded"]], [current, ["upgraded", "old"]]];
  const [want, ...outcomes] = await Promise.all(mixes.map((mix) => outcomeOf(...mix)));
  for (const outcome of outcomes) assert.deepEqual(outcome, want);
});

test("second deploy: backends with and without the options share a chat, and the model gets every photo", async (t) => {
  const app = await application();
  await takeTurns(await openPages(t, "chat", [app.optedIn, app.upgraded]));
  const photos = await Promise.all(app.prompts.map((messages) => Promise.all(urlsIn(messages).map(contentOf))));
  assert.deepEqual(photos, [["photo 1"], ["photo 1", "photo 2"], ...Array(3).fill(["photo 1", "photo 3"])]);
  assert.deepEqual([await app.titles(), app.errors()], [{ chat: "one" }, []]);
});

test("second deploy: a chat of 0.9 keeps its files, and reindex completes the list", async () => {
  const app = await application();
  for (const message of [questionWith("q1", "continued", "old photo"), linked]) await app.ask(app.old, "continued", message);
  await app.ask(app.old, "idle", questionWith("q1", "idle"));
  await app.ask(app.old, "deleted", questionWith("q1", "secret"));
  await app.remove(app.old, "deleted");
  await app.old.request("POST", "/visited/follow", {}, {});

  await app.ask(app.optedIn, "continued", linked); // a regeneration
  await app.ask(app.optedIn, "continued", questionWith("q3", "three", "new photo"));
  const [oldPhoto, link, newPhoto] = urlsIn(app.prompts.at(-1));
  assert.deepEqual([await contentOf(oldPhoto), link, await contentOf(newPhoto)], ["old photo", linked.parts[1].url, "new photo"]);
  assert.deepEqual(await app.titles(), { continued: "continued" });

  assert.equal((await app.store.reindex()).added, 1);
  assert.deepEqual([await app.titles(), app.errors()], [{ continued: "continued", idle: "idle" }, []]);
  assert.deepEqual(await app.store.reindex(), { added: 0, removed: 0, skipped: 0 });
});

test("after a rollback, 0.9 refuses only chats with stored files and can delete them, and reindex repairs the list", async () => {
  const app = await application();
  await app.ask(app.optedIn, "text", questionWith("q1", "text"));
  await app.ask(app.optedIn, "photo", questionWith("q1", "photo", "kept photo"));
  await app.ask(app.optedIn, "deleted", questionWith("q1", "secret text", "secret photo"));
  await app.store.update("ann", "text", { title: "renamed" });
  await app.store.update("ann", "deleted", { title: "secret title", metadata: { note: "secret note" } });

  await app.ask(app.old, "text", questionWith("q2", "more"));
  await app.ask(app.old, "new", questionWith("q1", "new"));
  const [before, asked] = [await namesIn("", app.bucket), app.prompts.length];
  await assert.rejects(app.ask(app.old, "photo", questionWith("q2", "refused")), { status: 500, message: /version 2/ });
  await assert.rejects(app.history(app.old, "photo"), { status: 500 });
  assert.deepEqual([await namesIn("", app.bucket), app.prompts.length], [before, asked]);
  await app.remove(app.old, "deleted");
  assert.deepEqual(await namesIn("chats/ann/deleted/", app.bucket), ["log"]);

  assert.deepEqual(await app.store.reindex(), { added: 2, removed: 1, skipped: 0 }); // "new", and the time of "text"
  assert.deepEqual(await app.titles(), { text: "renamed", photo: "photo", new: "new" });
  assert.doesNotMatch(await app.stored(), /secret/);
  assert.deepEqual(textsOf((await app.store.read("ann", "text")).messages), ["text", "re text", "more", "re more"]);
  await app.ask(app.optedIn, "photo", questionWith("q2", "again"));
  assert.deepEqual([textsOf(app.prompts.at(-1)), await contentOf(urlsIn(app.prompts.at(-1))[0])], [["photo", "re photo", "again"], "kept photo"]);
});
