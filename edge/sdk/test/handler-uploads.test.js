// What a page uploads in a follow-up.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { site, stacks, tab } from "./handler-site.js";
import { until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const call = (toolCallId, toolName) => ({ type: "tool-input-available", toolCallId, toolName, input: { query: "INPUT" } });
const lookUp = (toolCallId) => [call(toolCallId, "look"), { type: "tool-output-available", toolCallId, output: "STORED" }];
const step = (...chunks) => [{ type: "start-step" }, ...chunks, { type: "finish-step" }];

/** The last step has a stored output, an approval, and a client-side call with the ID of an earlier call. */
const firstAnswer = [
  { type: "start" },
  ...step(...lookUp("a")),
  ...step(...lookUp("b"), call("a", "ask"), call("c", "pay"), { type: "tool-approval-request", toolCallId: "c", approvalId: "p" }),
  { type: "finish" },
];

for (const [version, { ai }] of Object.entries(stacks)) for (const reloads of [false, true]) {
  test(`AI SDK ${version}: a follow-up${reloads ? " after a reload" : ""} uploads only the page's decisions and results`, async (t) => {
    const prompts = [];
    function answer({ messages }) {
      prompts.push(messages);
      return ReadableStream.from(prompts.length === 1 ? firstAnswer : [{ type: "start" }, { type: "finish" }]);
    }
    const backend = site({ answer, tools: { look: { execute() {} }, pay: { execute() {} }, ask: {} } });
    let page = await tab(t, backend, ai);
    await page.chat.sendMessage({ text: "one" });
    if (reloads) page = await tab(t, backend, ai);
    const { chat, requests } = page;
    await until(() => chat.status === "ready");
    await chat.addToolApprovalResponse({ id: "p", approved: true, reason: "fine" });
    // `addToolOutput` would also change the earlier call with this ID.
    const [question, message] = chat.messages;
    const parts = message.parts.map((part) => (part.type === "tool-ask" ? { ...part, state: "output-available", output: "mine" } : part));
    chat.messages = [question, { ...message, parts }];
    await chat.sendMessage();

    assert.equal(chat.error, undefined);
    assert.doesNotMatch(requests.findLast(({ url }) => url === "/api/chat").body, /STORED|INPUT/);
    const calls = prompts[1].at(-1).parts.filter(({ toolCallId }) => toolCallId);
    assert.deepEqual(calls.map(({ output, approval }) => output ?? approval), ["STORED", "STORED", "mine", { id: "p", approved: true, reason: "fine" }]);
  });
}
