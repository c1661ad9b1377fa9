// chatHandler and chatClient, with requests that are late, lost, overtaken or too large.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { answerIn, namesIn, question, site, stacks, tab, textsOf } from "./handler-site.js";
import { bucket, fresh, json, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";
import { Backend } from "./tools.js";

beforeEach(ignoreStalls);

const submit = { trigger: "submit-message" };
const nested = (depth) => JSON.parse("[".repeat(depth) + "]".repeat(depth));

/** Returns a backend that awaits `before` ahead of its first request with that method and path. */
function overtaken(method, path, before) {
  let done = false;
  const backend = site({
    async fetch(url, init) {
      if (!done && init.method === method && String(url).endsWith(path)) await ((done = true), before(backend.id));
      return fetch(url, init);
    },
  });
  return backend;
}

test("a question that arrives after its retry replaces nothing", async () => {
  const { ask, route, texts, prompts } = site();
  const late = async () => (await ask("late", [question("one")], submit)).status;
  await ask("retry", [question("one")], { ...submit, messageId: "one" });
  assert.deepEqual([await late(), answerIn(await route("GET", "stream"))], [409, "retry"]);
  await ask("b", [question("one"), question("two")], submit);
  assert.deepEqual([await late(), await texts(), prompts.length], [409, ["one", "re one", "two", "re two"], 2]);
});

test("a question whose answer was closed before it had an entry is not acknowledged", async () => {
  const { prefix, ask, texts } = site();
  await bucket.stream(`${prefix}answers/a`).create(); // the backend has died here
  await bucket.stream(`${prefix}answers/a`).close();
  assert.deepEqual([(await ask("a", [question("one")])).status, await texts()], [409, []]);
});

test("a POST that another and then a deletion overtake leaves no answer", async () => {
  const other = site();
  const { prefix, ask } = overtaken("PUT", "/answers/a", async (id) => {
    await other.ask("b", [question("two")], { id });
    await other.route("DELETE", "messages", {}, id);
  });
  assert.deepEqual([(await ask("a", [question("one")])).status, await namesIn(prefix)], [410, ["log"]]);
});

test("a question that is nested too deeply stops no answer, and leaves no stream", async () => {
  const { prefix, post, route, history, texts } = site();
  await post("a", [question("hold")]);
  await until(async () => (await texts())[1] === "re hold");
  const { status } = await post("b", [question("hold"), { ...question("deep"), metadata: nested(600) }]);
  const [{ errors }, names] = [await history(), await namesIn(prefix)];
  await route("POST", "stop");
  assert.deepEqual([status, errors, names], [400, {}, ["answers/a", "log"]]);
});

test("a client-side result is refused if it cannot be stored, or would overfill the chat", async () => {
  const { prefix, ask, history, errors } = site(new Backend(stacks[6], { turns: [[[{ tool: "client", input: { name: "0" } }]]] }).options());
  await ask("a", [question("q")]);
  const { id, role, parts } = (await history()).messages[1];
  const reply = async (output) => (await ask(fresh(), [{ id, role, parts: [{ ...parts.at(-1), state: "output-available", output }] }])).status;
  assert.equal(await reply(nested(600)), 400);
  await bucket.stream(`${prefix}log`).append({ v: 1, answer: "b", continues: "a", padding: "x".repeat((16 << 20) - 10_000) });
  assert.deepEqual([await reply("x".repeat(10_000)), await reply("small"), errors], [409, 200, []]);
});

test("the handler starts answers on a path that ends like one of its routes", async () => {
  for (const path of ["/api/chat/stream", "/api/messages"]) {
    const { id, send, idle, texts } = site();
    await send(path, { method: "POST", headers: { "Content-Type": json, "Answer-Id": "a" }, body: JSON.stringify({ id, messages: [question("one")] }) });
    await idle();
    assert.deepEqual(await texts(), ["one", "re one"]);
  }
});

test("a tab gets the answer to a POST that a proxy has given up on", async (t) => {
  const backend = site();
  const send = async (url, init) => {
    const response = await backend.send(url, init);
    if (url !== "/api/chat") return response;
    await backend.idle();
    return new Response(null, { status: 504 });
  };
  const { chat, shows } = await tab(t, { ...backend, send });
  await chat.sendMessage({ text: "one" });
  await shows("one", "re one");
  await until(() => chat.status === "ready");
});

test("a slow load does not hide what the tab has done meanwhile", async (t) => {
  let answers = 0;
  const backend = site({ answer: () => ReadableStream.from([{ type: "start" }, { type: "text-start", id: "t" }, { type: "text-delta", id: "t", delta: String(++answers) }, { type: "text-end", id: "t" }]) });
  let meanwhile;
  const send = async (url, init) => {
    const response = await backend.send(url, init);
    if (url.endsWith("/messages")) await meanwhile?.();
    return response;
  };
  await backend.ask("a", [question("one")]);
  const page = await tab(t, { ...backend, send });
  meanwhile = () => ((meanwhile = undefined), page.chat.regenerate());
  await backend.ask("b", [question("one")]);
  await until(() => page.loads > 1);
  await page.shows("one", "3");
  assert.deepEqual(textsOf(page.chat.messages), await backend.texts());
});

for (const [version, { ai }] of Object.entries(stacks)) {
  test(`AI SDK ${version}: a deletion between a load and its resume ends the following`, async (t) => {
    const backend = site();
    await backend.post("a", [question("hold")]);
    const send = async (url, init) => (url.endsWith("/stream") && (await backend.route("DELETE", "messages")), backend.send(url, init));
    const page = await tab(t, { ...backend, send }, ai);
    await until(() => page.refusal?.status === 410 && page.chat.status !== "submitted");
  });
}
