// Several calls of `follow` in one page.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { chatClient } from "@ursula/sdk/ai";
import { site, stacks, tab, textsOf } from "./handler-site.js";
import { until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";
import { Backend, chatOf } from "./tools.js";

beforeEach(ignoreStalls);

const turn = () => new Promise(setImmediate);
const shows = (chat, ...texts) => until(() => String(textsOf(chat.messages)) === String(texts));

/** Follows a chat until the test ends, and returns the function that leaves earlier, once the chat is loaded. */
function follow(t, client, chat) {
  return new Promise((resolve) => {
    const leave = client.follow(chat, { onLoad: () => resolve(leave) });
    t.after(leave);
  });
}

for (const [version, { ai }] of Object.entries(stacks)) {
  function page(backend, options) {
    const client = chatClient({ fetch: backend.send });
    return { client, chat: chatOf(ai, { id: backend.id, transport: client, ...options }) };
  }

  test(`AI SDK ${version}: the effects of strict mode cancel no question`, async (t) => {
    for (const message of [{ text: "one" }, { parts: [{ type: "text", text: "one" }] }]) {
      const { client, chat } = page(site());
      const leave = client.follow(chat);
      const sent = chat.sendMessage(message);
      leave();
      t.after(client.follow(chat));
      await sent;
      assert.deepEqual(textsOf(chat.messages), ["one", "re one"]);
    }
  });

  test(`AI SDK ${version}: the reading ends when the last follower leaves, and the model goes on`, async (t) => {
    const backend = site();
    const { client, chat } = page(backend);
    const [first, second] = [await follow(t, client, chat), await follow(t, client, chat)];
    const sent = chat.sendMessage({ text: "hold" });
    await shows(chat, "hold", "re hold");
    first();
    first();
    await turn();
    assert.equal(chat.status, "streaming");
    second();
    await sent;
    const { errors, resume } = await client.history(backend.id);
    assert.deepEqual([chat.status, errors, typeof resume], ["ready", {}, "string"]);
    await client.stop(backend.id);
  });

  test(`AI SDK ${version}: a request right after leaving gets its answer`, async (t) => {
    const { client, chat } = page(site());
    for (const ask of [() => chat.sendMessage({ text: "one" }), () => chat.regenerate()]) {
      const leave = await follow(t, client, chat);
      leave();
      await ask();
      assert.deepEqual(textsOf(chat.messages), ["one", "re one"]);
    }
  });

  test(`AI SDK ${version}: two followers of one Chat run a pending tool once`, async (t) => {
    const backend = site(new Backend(stacks[version], { turns: [[[{ tool: "client", input: { name: "0" } }]]] }).options());
    await page(backend).chat.sendMessage({ text: "one" });
    let calls = 0;
    const { client, chat } = page(backend, { onToolCall: () => void calls++ });
    await Promise.all([follow(t, client, chat), follow(t, client, chat)]);
    await until(() => chat.status === "ready");
    assert.equal(calls, 1);
  });

  test(`AI SDK ${version}: a second Chat of one client gets an edit, and outlasts the other's refused question`, async (t) => {
    const backend = site();
    const send = async (url, init) => (init.body?.includes("refused") ? new Response("Too many.", { status: 429 }) : backend.send(url, init));
    const { client, chat } = await tab(t, { ...backend, send }, ai);
    const other = chatOf(ai, { id: backend.id, transport: client });
    await follow(t, client, other);
    await chat.sendMessage({ text: "one" });
    await shows(other, "one", "re one");
    const edited = chat.sendMessage({ text: "hold", messageId: chat.messages[0].id });
    await shows(other, "hold", "re hold");
    await until(() => other.status === "streaming");
    await Promise.all([edited, chat.sendMessage({ text: "refused" })]);
    assert.deepEqual([chat.error.status, other.status], [429, "streaming"]);
    await client.stop(backend.id);
  });

  test(`AI SDK ${version}: each follower gets a refusal once, and a new call follows again`, async (t) => {
    const [backend, refusals] = [site(), []];
    let isSignedIn = false;
    const send = async (url, init) => (isSignedIn ? backend.send(url, init) : new Response("Sign in.", { status: 403 }));
    const { client, chat } = page({ ...backend, send });
    for (const name of ["a", "b"]) t.after(client.follow(chat, { onError: ({ status }) => refusals.push(`${name} ${status}`) }));
    await until(() => refusals.length === 2);
    isSignedIn = true;
    await follow(t, client, chat);
    assert.deepEqual(refusals, ["a 403", "b 403"]);
  });
}

test("follow takes its callbacks from a class instance", async (t) => {
  const backend = site();
  const client = chatClient({ fetch: backend.send });
  const chat = chatOf(stacks[6].ai, { id: backend.id, transport: client });
  const history = await new Promise((resolve) => t.after(client.follow(chat, new (class { onLoad(loaded) { resolve(loaded); } })())));
  assert.deepEqual(history.messages, []);
});
