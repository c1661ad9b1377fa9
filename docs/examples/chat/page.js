// The chat in a page. `follow` covers the history, reloads and other tabs.
import { chatClient } from "@ursula/sdk/ai";
import { AbstractChat, generateId, lastAssistantMessageIsCompleteWithApprovalResponses } from "ai";
import { onSubmit } from "./composer.js";
import { Sidebar } from "./sidebar.js";
import { draw, onDecision } from "./view.js";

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
  set status(status) {
    update({ status });
    if (status === "streaming") sidebar.refresh(); // the question is stored, so this chat is now first in the list
  },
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
const sidebar = new Sidebar(id, client);
const chat = new Chat({
  id, state, transport: client,
  sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses,
  onError: ({ message }) => update({ errors: { ...view.errors, [view.messages.findLast(({ role }) => role === "user")?.id ?? ""]: message } }),
});

client.follow(chat, {
  onLoad({ errors }) {
    update({ errors, loaded: true });
    sidebar.refresh();
  },
  onError({ message }) {
    update({ messages: [], loaded: false, notice: `This chat cannot be opened. ${message}` });
    sidebar.refresh();
  },
});

onDecision((approval, approved) => chat.addToolApprovalResponse({ id: approval, approved }));

onSubmit(async (text, files) => {
  update({ notice: "" });
  try {
    await chat.sendMessage(text ? { text, files } : { files });
  } catch {
    update({ notice: "A file could not be read. Attach it again." });
    return false;
  }
  // An error with a status is the backend's refusal.
  if (!chat.error || !("status" in chat.error) || chat.lastMessage?.role !== "user") return true;
  update({ messages: chat.messages.slice(0, -1), notice: chat.error.message });
  return false;
});
