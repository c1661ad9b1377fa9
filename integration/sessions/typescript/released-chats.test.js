// The chats in the archives of released_test.go.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { chatHandler, chatStore } from "@ursula/sdk/ai";
import { bucket, server } from "./setup.js";

const base = "http://backend.invalid/api/chat";
const user = "ann@example.com";
const [talk, stopped, deleted] = ["é.😀/~", "é".repeat(100), "deleted"]; // the second ID is shortened
const call = { toolCallId: "call", input: { city: "Köln" } };
const modelFailure = "the model has failed";

const question = (id, text = id) => ({ id, role: "user", parts: [{ type: "text", text }] });
const textPart = (text) => ({ type: "text", text, state: "done" });
const reply = (answer, ...parts) => ({ id: `answer-${answer}`, role: "assistant", parts });

// Repeats the question. Some questions select another outcome.
async function* answerTo({ messages, abortSignal }) {
  const last = messages.at(-1);
  const text = last.role === "user" ? last.parts[0].text : "the result";
  if (text === "fail") throw new Error(modelFailure);
  yield* [{ type: "start" }, { type: "text-start", id: "t" }, { type: "text-delta", id: "t", delta: `re ${text}` }];
  if (text === "hold") await new Promise((resolve) => abortSignal.addEventListener("abort", resolve));
  yield { type: "text-end", id: "t" };
  if (text === "tool") yield { type: "tool-input-available", toolName: "weather", ...call };
}

const work = [];
const options = {
  server,
  secret: "a secret of the tests with 32 bytes or more",
  user: () => user,
  tools: { weather: {} }, // without `execute`, so the page supplies its result
  answer: (run) => ReadableStream.from(answerTo(run)),
  waitUntil: (promise) => work.push(promise),
  onError(error) {
    if (error.message !== modelFailure) console.error(error);
  },
};
let handler = chatHandler(options);

function send(method, path, headers, body) {
  return handler(new Request(base + path, { method, headers: { "Content-Type": "application/json", ...headers }, body }));
}
const route = (method, chat, action) => send(method, `/${encodeURIComponent(chat)}/${action}`);
const post = (id, answer, message) => send("POST", "", { "Answer-Id": answer }, JSON.stringify({ id, messages: [message] }));
const history = async (chat) => (await route("GET", chat, "messages")).json();

async function ask(chat, answer, message) {
  assert.equal((await post(chat, answer, message)).status, 200);
  await Promise.all(work);
}

const result = { type: "tool-weather", state: "output-available", ...call, output: "rain" };
const conversation = [
  question("one", "edited"), reply("c", textPart("re edited")),
  question("fail"),
  question("tool"), reply("e", textPart("re tool"), result, textPart("re the result")),
];

if (process.env.URSULA_TEST_PHASE === "write") {
  test("a chat has an edit, a failure and a follow-up", async () => {
    await ask(talk, "a", question("one"));
    await ask(talk, "b", question("two"));
    await ask(talk, "c", question("one", "edited"));
    await ask(talk, "d", question("fail"));
    await ask(talk, "e", question("tool"));
    await ask(talk, "f", reply("e", textPart("re tool"), result));
    assert.deepEqual((await history(talk)).messages, conversation);
  });

  test("a chat is stopped", async () => {
    await post(stopped, "a", question("hold"));
    while (!JSON.stringify(await history(stopped)).includes("re hold")) await pause(20);
    assert.equal((await route("POST", stopped, "stop")).status, 204);
    await Promise.all(work);
  });

  test("a chat is deleted", async () => {
    await ask(deleted, "a", question("one"));
    assert.equal((await route("DELETE", deleted, "messages")).status, 204);
  });
} else {
  test("a chat is loaded and continued", async () => {
    const { messages, errors } = await history(talk);
    assert.deepEqual([messages, errors], [conversation, { fail: "The answer failed." }]);
    await ask(talk, "g", question("later"));
    assert.deepEqual((await history(talk)).messages, [...conversation, question("later"), reply("g", textPart("re later"))]);
  });

  test("a stopped answer keeps its text", async () => {
    const { messages, errors } = await history(stopped);
    assert.deepEqual([messages.map(({ parts }) => parts[0].text), errors], [["hold", "re hold"], { hold: "The answer was stopped." }]);
  });

  test("a deleted chat stays deleted", async () => {
    assert.equal((await route("GET", deleted, "messages")).status, 410);
    assert.equal((await post(deleted, "b", question("again"))).status, 410);
  });

  const store = chatStore({ server });
  const messagesOf = async (chat) => JSON.parse(JSON.stringify((await store.read(user, chat)).messages));
  const titles = async () => Object.fromEntries((await store.list(user)).chats.map(({ id, title }) => [id, title]));

  test("reindex lists the chats, except the one whose ID was shortened", async () => {
    assert.deepEqual(await store.reindex(), { added: 1, removed: 0, skipped: 1 });
    assert.deepEqual(await titles(), { [talk]: "edited" });
    assert.deepEqual(await messagesOf(talk), (await history(talk)).messages);
  });

  test("a log of version 1 is continued with a stored file, which lists its chat", async () => {
    handler = chatHandler({ ...options, list: true, files: "bytes" });
    const before = await messagesOf(stopped);
    const photo = question("photo");
    photo.parts.push({ type: "file", mediaType: "image/png", url: "data:image/png;base64,cGhvdG8=" });
    await ask(stopped, "b", photo);
    const messages = await messagesOf(stopped);
    assert.deepEqual(messages.slice(before.length), [photo, reply("b", textPart("re photo"))]);
    assert.deepEqual(messages.slice(0, before.length).map(({ parts }) => parts[0].text), ["hold", "re hold"]);
    assert.deepEqual(await titles(), { [talk]: "edited", [stopped]: "hold" });
  });

  test("erase leaves no stream of the chats", async () => {
    await store.erase(user);
    for await (const { name } of bucket.list("chats/")) assert.fail(`${name} is left`);
  });
}
