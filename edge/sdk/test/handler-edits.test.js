// The option `cutIsEdit`.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { chatClient } from "@ursula/sdk/ai";
import { site, stacks, textsOf } from "./handler-site.js";
import { until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";
import { chatOf } from "./tools.js";

beforeEach(ignoreStalls);

const questionsIn = (messages) => textsOf(messages.filter(({ role }) => role === "user")).join(" ");
const asked = ({ prompts }) => questionsIn(prompts.at(-1));

/** Returns a `fetch` with which a page loads once, and then learns of no change. */
const stale = ({ send }) => (url, init) => (url.endsWith("/follow") ? new Promise(() => undefined) : send(url, init));

test("cutIsEdit must be a boolean", () => assert.throws(() => chatClient({ cutIsEdit: "no" }), /cutIsEdit must be true or false/));

for (const [version, { ai }] of Object.entries(stacks)) {
  async function open(t, backend, options) {
    const client = chatClient({ fetch: backend.send, cutIsEdit: true, ...options });
    const chat = chatOf(ai, { id: backend.id, transport: client });
    await new Promise((onLoad) => t.after(client.follow(chat, { onLoad })));
    async function ask(...texts) {
      for (const text of texts) await chat.sendMessage({ text });
    }
    /** Keeps that many turns, and asks. */
    function edit(turns, text) {
      chat.messages = chat.messages.slice(0, 2 * turns);
      return ask(text);
    }
    return { client, chat, ask, edit };
  }

  test(`AI SDK ${version}: edits, regenerations and questions work while the page has its own IDs`, async (t) => {
    const backend = site();
    const { chat, ask, edit } = await open(t, backend, { fetch: stale(backend) });
    await ask("a", "b", "c");
    for (const [act, want] of [
      [() => edit(1, "x"), "a x"],
      [() => chat.regenerate(), "a x"],
      [() => edit(1, "y"), "a y"],
      [() => ask("d"), "a y d"],
      [() => chat.regenerate({ messageId: chat.messages[2].id }), "a y"],
      [() => chat.sendMessage({ text: "z", messageId: chat.messages[2].id }), "a z"],
      [() => edit(0, "first"), "first"],
    ]) {
      await act();
      assert.deepEqual([chat.error, asked(backend), questionsIn(chat.messages)], [undefined, want, want]);
    }
    const held = edit(0, "hold");
    await until(() => chat.status === "streaming");
    await Promise.all([held, ask("next")]);
    assert.deepEqual([chat.error, asked(backend)], [undefined, "hold next"]);
  });

  test(`AI SDK ${version}: two tabs edit in turn, and both get the stored IDs`, async (t) => {
    const backend = site();
    const first = await open(t, backend);
    await first.ask("a", "b");
    const second = await open(t, backend);
    const outline = (messages) => String([...messages.map(({ id }) => id), ...textsOf(messages)]);
    for (const [page, text] of [[second, "x"], [first, "y"], [first, "z"]]) {
      await page.edit(1, text);
      assert.equal(asked(backend), `a ${text}`);
      await backend.idle();
      const { messages } = await backend.history();
      for (const { chat } of [first, second]) await until(() => chat.status === "ready" && outline(chat.messages) === outline(messages));
    }
  });

  test(`AI SDK ${version}: a stale tab, a Chat that has not loaded, and hidden earlier turns replace nothing`, async (t) => {
    const backend = site();
    const behind = await open(t, backend, { fetch: stale(backend) });
    await behind.ask("a");
    const current = await open(t, backend);
    await current.ask("b");
    await behind.client.history(backend.id);
    await behind.ask("c");
    behind.chat.messages = behind.chat.messages.slice(2);
    await behind.ask("d");
    const remounted = chatOf(ai, { id: backend.id, transport: current.client });
    t.after(current.client.follow(remounted));
    await remounted.sendMessage({ text: "e" });
    assert.equal(asked(backend), "a b c d e");
  });

  test(`AI SDK ${version}: the retry of a refused edit is an edit`, async (t) => {
    const backend = site();
    let refuses = false;
    const fetch = async (url, init) => (refuses && url === "/api/chat" ? new Response("Too many.", { status: 429 }) : backend.send(url, init));
    const { chat, ask, edit } = await open(t, backend, { fetch });
    await ask("a", "b");
    refuses = true;
    await edit(0, "x");
    assert.equal(chat.error.status, 429);
    refuses = false;
    await chat.sendMessage();
    assert.equal(asked(backend), "x");
  });

  test(`AI SDK ${version}: without the option, a question after a cut is added at the end`, async (t) => {
    const backend = site();
    const { ask, edit } = await open(t, backend, { cutIsEdit: undefined });
    await ask("a");
    await edit(0, "x");
    assert.equal(asked(backend), "a x");
  });
}
