// The chat in a page. `follow` covers the history, reloads and other tabs.
import { chatClient } from "@ursula/sdk/ai";
import { AbstractChat, generateId, lastAssistantMessageIsCompleteWithApprovalResponses } from "ai";
import { draw, onDecision, onSubmit } from "./view.js";

/** @import { ChatState, UIMessage } from "ai" */

const id = new URLSearchParams(location.search).get("chat") ?? generateId();
history.replaceState(null, "", `?${new URLSearchParams({ chat: id })}`);

/** @type {import("./view.js").View} */
const view = { messages: [], status: "ready", errors: {}, loaded: false, stalled: false, notice: "" };

/** @param {Partial<typeof view>} change */
const update = (change) => draw(Object.assign(view, change));

// With React, the `Chat` of `@ai-sdk/react` takes the place of this state and of the class below.
/** @type {ChatState<UIMessage>} */
const state = {
  error: undefined,
  get status() { return view.status; },
  set status(status) { update({ status }); },
  get messages() { return view.messages; },
  set messages(messages) { update({ messages }); },
  pushMessage: (message) => update({ messages: [...view.messages, message] }),
  popMessage: () => update({ messages: view.messages.slice(0, -1) }),
  replaceMessage: (index, message) => update({ messages: view.messages.with(index, message) }),
  snapshot: (value) => structuredClone(value),
};

/** @extends {AbstractChat<UIMessage>} */
class Chat extends AbstractChat {}

const client = chatClient({ api: "/api/chat", onStalled: (stalled) => update({ stalled }) });
const chat = new Chat({
  id, state, transport: client,
  sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses,
  onError: ({ message }) => update({ errors: { ...view.errors, [view.messages.findLast(({ role }) => role === "user")?.id ?? ""]: message } }),
});

client.follow(chat, {
  onLoad: ({ errors }) => update({ errors, loaded: true }),
  onError: ({ message }) => update({ loaded: false, notice: `This chat cannot be opened. ${message}` }),
});

onDecision((approval, approved) => chat.addToolApprovalResponse({ id: approval, approved }));

onSubmit(async (text) => {
  update({ notice: "" });
  await chat.sendMessage({ text });
  // An error with a status is the backend's refusal.
  if (!chat.error || !("status" in chat.error) || chat.lastMessage?.role !== "user") return true;
  update({ messages: chat.messages.slice(0, -1), notice: chat.error.message });
  return false;
});
