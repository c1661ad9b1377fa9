// The lists of chats and the files in the archives of released_test.go. They have their own bucket, because `reindex` covers a whole one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Bucket } from "@ursula/sdk";
import { chatHandler, chatStore } from "@ursula/sdk/ai";
import { server } from "./setup.js";

const user = "ann@example.com";
const bucket = new Bucket(server, { bucket: "lists" });
const store = chatStore({ server, bucket: bucket.name });
const metadata = { pinned: true, note: "Grüße" };

const file = (url) => ({ type: "file", mediaType: "image/png", url });
const photo = (content) => file(`data:image/png;base64,${btoa(content)}`);
const link = file("https://files.invalid/a.png");
const question = (text, ...files) => ({ id: text, role: "user", parts: [{ type: "text", text }, ...files] });
const filesIn = (messages) => messages.flatMap(({ parts }) => parts.filter(({ type }) => type === "file")).map(({ type, mediaType, url }) => ({ type, mediaType, url }));
const rows = async () => (await store.list(user)).chats.map(({ id, title, metadata }) => [id, title, metadata]);

/** Returns a backend whose `ask` returns the status, and the messages that the model got. Every answer is a drawing. */
function backend(options) {
  const work = [];
  let prompt;
  function answer({ messages }) {
    prompt = messages;
    return ReadableStream.from([{ type: "start" }, photo("drawing")]);
  }
  const secret = "a secret of the tests with 32 bytes or more";
  const handler = chatHandler({ server, bucket: bucket.name, secret, user: () => user, answer, waitUntil: (promise) => work.push(promise), ...options });
  return async function ask(id, message) {
    const headers = { "Content-Type": "application/json", "Answer-Id": message.id };
    const { status } = await handler(new Request("http://backend.invalid/api/chat", { method: "POST", headers, body: JSON.stringify({ id, messages: [message] }) }));
    await Promise.all(work);
    return { status, prompt };
  };
}

const [askPlainly, ask] = [backend(), backend({ list: true, files: "bytes" })];

if (process.env.URSULA_TEST_PHASE === "write") {
  test("chats are unlisted, renamed, deleted and listed", async () => {
    await bucket.create();
    assert.equal((await askPlainly("unlisted", question("inline", photo("inline"), link))).status, 200);
    for (const id of ["renamed", "deleted"]) assert.equal((await ask(id, question(id, photo(id)))).status, 200);
    await store.update(user, "renamed", { title: "Plan", metadata });
    await store.delete(user, "deleted");
    assert.equal((await ask("latest", question("latest"))).status, 200); // its row follows the list's snapshot
  });
} else {
  const listed = [["latest", "latest", {}], ["renamed", "Plan", metadata]];

  test("the list has its order, titles and metadata", async () => assert.deepEqual(await rows(), listed));

  test("stored and inline files are read", async () => {
    assert.deepEqual(filesIn((await store.read(user, "renamed")).messages), [photo("renamed"), photo("drawing")]);
    assert.deepEqual(filesIn((await store.read(user, "unlisted")).messages), [photo("inline"), link, photo("drawing")]);
  });

  test("a deleted chat stays deleted", async () => assert.equal((await ask("deleted", question("again"))).status, 410));

  test("reindex adds only the unlisted chat", async () => {
    assert.deepEqual(await store.reindex(), { added: 1, removed: 0, skipped: 0 });
    assert.deepEqual((await rows()).sort(), [...listed, ["unlisted", "inline", {}]]);
  });

  test("a continued chat gives the model its files, and keeps its title", async () => {
    for (const [id, ...files] of [["unlisted", photo("inline"), link], ["renamed", photo("renamed")]]) {
      const { prompt } = await ask(id, question("later", photo("later")));
      assert.deepEqual(filesIn(prompt), [...files, photo("drawing"), photo("later")]);
    }
    assert.deepEqual((await rows())[0], ["renamed", "Plan", metadata]);
  });

  test("erase leaves no stream", async () => {
    await store.erase(user);
    for await (const { name } of bucket.list("")) assert.fail(`${name} is left`);
  });
}
