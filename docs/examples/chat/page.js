// The chat in a page. It follows the chat's questions and reads the answer to each, which covers history, reloads and other tabs.
import { Stream, UrsulaError } from "@ursula/sdk";
import { answerHeader, chatTransport } from "@ursula/sdk/ai";
import { AbstractChat, generateId, isToolUIPart, lastAssistantMessageIsCompleteWithApprovalResponses } from "ai";
import { draw, onDecision, onSubmit } from "./view.js";

/** @import { ChatState, UIMessage } from "ai" */

const id = new URLSearchParams(location.search).get("chat") ?? generateId();
history.replaceState(null, "", `?${new URLSearchParams({ chat: id })}`);

/** @type {import("./view.js").View} */
const view = { messages: [], failures: new Map(), loaded: false, turns: 0, stalled: false, notice: "" };

/** @param {Partial<typeof view>} change */
const update = (change) => draw(Object.assign(view, change));

// With React, the `Chat` of `@ai-sdk/react` takes the place of this state and of the class below.
/** @type {ChatState<UIMessage>} */
const state = {
  status: "ready",
  error: undefined,
  get messages() { return view.messages; },
  set messages(messages) { update({ messages }); },
  pushMessage: (message) => update({ messages: [...view.messages, message] }),
  popMessage: () => update({ messages: view.messages.slice(0, -1) }),
  replaceMessage: (index, message) => update({ messages: view.messages.with(index, message) }),
  snapshot: (value) => structuredClone(value),
};

/** @extends {AbstractChat<UIMessage>} */
class Chat extends AbstractChat {}

const transport = chatTransport({ api: "/api/chat", onStalled: (stalled) => update({ stalled }) });
const chat = new Chat({
  id,
  state,
  // The backend has the history, so only the last message is sent.
  transport: { ...transport, sendMessages: (request) => transport.sendMessages({ ...request, messages: request.messages.slice(-1) }) },
});

let queue = Promise.resolve();

/** Runs one question and its answer after the other. @param {() => Promise<void>} turn */
function enqueue(turn) {
  update({ turns: view.turns + 1 });
  return (queue = queue.then(turn).finally(() => update({ turns: view.turns - 1 })));
}

/** Shows a stored question with its answer, unless this tab has asked it. @param {UIMessage} question */
async function replay(question) {
  if (chat.messages.some(({ id }) => id === question.id)) return;
  await refreshApprovals();
  chat.messages = [...chat.messages, question];
  await resume();
}

/** Reads the last message again if it awaits an approval, because another tab may have decided meanwhile. */
async function refreshApprovals() {
  if (chat.lastMessage?.parts.some((part) => isToolUIPart(part) && part.state === "approval-requested")) await resume();
}

const lastQuestion = () => chat.messages.findLast(({ role }) => role === "user")?.id ?? "";

/** Reads the message that answers the last question, with its follow-ups. */
async function resume() {
  await chat.resumeStream({ headers: { [answerHeader]: lastQuestion() } });
  if (chat.error) view.failures.set(lastQuestion(), chat.error.message);
}

onDecision((approval, approved) => enqueue(async () => {
  await chat.addToolApprovalResponse({ id: approval, approved });
  if (!lastAssistantMessageIsCompleteWithApprovalResponses(chat)) return;
  await chat.sendMessage(); // the follow-up, which the transport names
  if (chat.error) view.failures.set(lastQuestion(), chat.error.message);
}));

/** The IDs of the questions in the stream. @type {Set<string>} */
const stored = new Set();

onSubmit(async (text) => {
  /** @type {UIMessage} */
  const question = { id: generateId(), role: "user", parts: [{ type: "text", text }] };
  let accepted = true;
  await enqueue(async () => {
    update({ notice: "" });
    await refreshApprovals();
    const position = chat.messages.filter(({ role }) => role === "user").length;
    await chat.sendMessage(question, { headers: { [answerHeader]: question.id }, body: { position } });
    if (!chat.error) return;
    if (chat.lastMessage?.id !== question.id) return void view.failures.set(question.id, chat.error.message);
    // No answer has begun. If the question was stored all the same, the stream of questions brings it back.
    accepted = stored.has(question.id);
    update({ messages: chat.messages.slice(0, -1), notice: accepted ? "" : chat.error.message || "The message was not sent." });
  });
  return accepted;
});

async function renew() {
  const response = await fetch(`/api/chat/${encodeURIComponent(id)}/open`, { method: "POST" });
  const url = response.headers.get("Location");
  if (!url) throw new Error((await response.text()) || response.statusText, { cause: response.status });
  return url;
}

/** Waits for a backend that is restarting. The SDK retries the later calls of `renew`. */
async function firstUrl() {
  for (;;) {
    try {
      return await renew();
    } catch (error) {
      if (error instanceof Error && Number(error.cause) < 500) throw error;
      update({ notice: "The backend is unavailable. Retrying." });
      await new Promise((resolve) => setTimeout(resolve, 1000));
      update({ notice: "" });
    }
  }
}

/** @param {Stream<UIMessage>} questions */
async function follow(questions) {
  for (let refusals = 0; ; ) {
    const began = Date.now();
    try {
      for await (const { messages, upToDate } of questions.open()) {
        for (const question of messages.filter(({ id }) => !stored.has(id))) {
          stored.add(question.id);
          enqueue(() => replay(question));
        }
        if (upToDate) update({ loaded: true });
      }
      return;
    } catch (error) {
      // The SDK renews the URL once for each request. If the tab is paused just then, the new URL expires too.
      // Only refusals in quick succession are final.
      if (Date.now() - began > 5000) refusals = 0;
      if (!(error instanceof UrsulaError && error.status === 401) || ++refusals === 3) throw error;
    }
  }
}

try {
  await follow(new Stream(await firstUrl(), { renew }));
} catch (error) {
  update({ loaded: false, notice: `This chat cannot be opened. ${error instanceof Error ? error.message : error}` });
}
