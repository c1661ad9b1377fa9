// A tab whose user acts before the previous request has ended.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { site, stacks, tab, textsOf } from "./handler-site.js";
import { until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";
import { Backend } from "./tools.js";

beforeEach(ignoreStalls);

const plain = (value) => JSON.parse(JSON.stringify(value));
const converges = (chat, backend) => until(async () => chat.status === "ready" && isDeepStrictEqual(plain(chat.messages), (await backend.history()).messages));
const turn = () => new Promise(setImmediate);

for (const [version, { ai }] of Object.entries(stacks)) {
  for (const seed of [1, 2, 3]) test(`AI SDK ${version}, seed ${seed}: after overlapping requests, the tab and the history have each question in order`, async (t) => {
    let state = (seed + 10 * version) * 7919;
    const below = (limit) => (state = (state * 48271) % 2147483647) % limit;
    const [backend, errors, calls, asked] = [site(), [], [], []];
    const { chat, client } = await tab(t, backend, ai, { onError: ({ message }) => errors.push(message) });
    const ask = (id, text = "hold") => (asked.push(id), chat.sendMessage({ id, role: "user", parts: [{ type: "text", text }] }));
    const keep = () => ((asked.length = 1 + below(asked.length)), asked.at(-1));
    const actions = [ask, ask, () => chat.sendMessage({ role: "user", parts: [{ type: "text", text: "hold" }], messageId: keep() }), () => chat.regenerate({ messageId: keep() }), () => chat.stop()];
    const waits = [() => undefined, turn, () => until(() => chat.status !== "submitted")];
    for (let n = 0; n < 8; n++) {
      calls.push(actions[n === 0 ? 0 : below(actions.length)](`q${n}`));
      if (below(5) === 0) await turn().then(() => void calls.push(client.stop(backend.id)));
      const wait = waits[below(waits.length)]();
      if (wait) await wait;
    }
    await Promise.all([...calls, ask("last", "last")]);
    await converges(chat, backend);
    assert.deepEqual(chat.messages.filter(({ role }) => role === "user").map(({ id }) => id), asked);
    assert.deepEqual([textsOf(chat.messages).at(-1), errors.filter((text) => text !== "The answer was stopped."), backend.errors], ["re last", [], []]);
  });

  test(`AI SDK ${version}: a question during an answer is submitted without an error, and a stop right after it stops its answer`, async (t) => {
    const [backend, errors, statuses] = [site(), [], []];
    const send = (url, init) => (url === "/api/chat" && statuses.push(chat.status), backend.send(url, init));
    const { chat, client, shows } = await tab(t, { ...backend, send }, ai, { onError: ({ message }) => errors.push(message) });
    const first = chat.sendMessage({ text: "hold" });
    await shows("hold", "re hold");
    await Promise.all([first, chat.sendMessage({ text: "two" })]);
    assert.deepEqual([errors, statuses], [[], ["submitted", "submitted"]]);
    await Promise.all([chat.sendMessage({ text: "hold" }), client.stop(backend.id)]);
    assert.deepEqual(errors, ["The answer was stopped."]);
    for (const ask of [() => chat.sendMessage({ text: "three" }), () => chat.regenerate()]) {
      await Promise.all([client.stop(backend.id), ask()]);
      assert.equal(textsOf(chat.messages).at(-1), "re three", "a stop before a request spares its answer");
    }
  });

  test(`AI SDK ${version}: a refused question keeps its error and text, also if the user has gone on`, async (t) => {
    const backend = site();
    const send = async (url, init) => (init.body?.includes("refused") ? new Response("Too many.", { status: 429 }) : backend.send(url, init));
    const { chat } = await tab(t, { ...backend, send }, ai);
    await Promise.all(["one", "refused", "three"].map((text) => chat.sendMessage({ text })));
    await backend.idle();
    assert.deepEqual([chat.error.status, textsOf(chat.messages), await backend.texts()], [429, ["one", "refused", "three"], ["one", "re one"]]);
    await chat.sendMessage({ text: "four" });
    await converges(chat, backend);
    await Promise.all([chat.sendMessage({ parts: [{ type: "text", text: "refused" }] }), chat.stop()]);
    await until(() => chat.error?.status === 429);
  });

  test(`AI SDK ${version}: a skipped approval ends in the tab, and an unsent decision stays`, async (t) => {
    const guarded = (name) => ({ tool: "guarded", input: { name } });
    const backend = site(new Backend(stacks[version], { turns: [[[guarded("0")]], [[guarded("1"), guarded("2")]]] }).options());
    const calls = () => chat.messages.flatMap(({ parts }) => parts.filter(({ toolCallId }) => toolCallId));
    let meanwhile;
    const send = async (url, init) => (url.endsWith("/messages") && (await meanwhile?.()), backend.send(url, init));
    const { chat } = await tab(t, { ...backend, send }, ai);
    await chat.sendMessage({ text: "one" });
    meanwhile = () => chat.addToolApprovalResponse({ id: calls()[1].approval.id, approved: true });
    await chat.sendMessage({ text: "two" });
    await until(() => calls()[0].state === "output-error");
    assert.deepEqual(calls().map(({ state }) => state), ["output-error", "approval-responded", "approval-requested"]);
  });
}
