// Draws the chat. All text is set as text, never as HTML.
import { getToolName, isToolUIPart } from "ai";

/**
 * @typedef {object} View
 * @property {import("ai").UIMessage[]} messages
 * @property {import("ai").ChatStatus} status
 * @property {Record<string, string>} errors why an answer is incomplete, by the ID of its question
 * @property {boolean} loaded
 * @property {boolean} stalled
 * @property {string} notice
 */

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const form = /** @type {HTMLFormElement} */ (byId("composer"));
const draft = /** @type {HTMLTextAreaElement} */ (byId("draft"));
const send = /** @type {HTMLButtonElement} */ (byId("send"));

/** @param {import("ai").ToolUIPart | import("ai").DynamicToolUIPart} part */
function describe(part) {
  const call = `${getToolName(part)} ${JSON.stringify(part.input ?? {})}`;
  if (part.state === "output-available") return `${call}: ${JSON.stringify(part.output)}`;
  if (part.state === "output-error") return `${call}: failed`;
  if (part.state === "approval-requested") return `${call}: needs approval`;
  return part.approval ? `${call}: ${part.approval.approved ? "approved" : "denied"}` : call;
}

/** Returns the kind and text of each row. @param {View} view */
function rowsOf({ messages, errors }) {
  const rows = [];
  let question = "";
  for (const [index, { id, role, parts }] of messages.entries()) {
    if (role === "user") question = id;
    for (const part of parts) {
      if (part.type === "text" && part.text) rows.push([role, part.text]);
      if (isToolUIPart(part)) rows.push(["tool", describe(part)]);
    }
    const failure = errors[question];
    if (failure !== undefined && messages[index + 1]?.role !== "assistant") rows.push(["failure", failure]);
  }
  return rows;
}

/** @param {View} view */
function statusOf({ loaded, status, stalled, notice }) {
  if (!loaded) return notice ? "Unavailable" : "Loading";
  if (stalled) return "Reconnecting";
  return status === "submitted" || status === "streaming" ? "Answering" : "Ready";
}

/** Changes only what differs, which keeps the user's selection. @param {Element} element @param {string} text */
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** @param {View} view */
export function draw(view) {
  const [scroller, list, rows, status] = [byId("scroller"), byId("messages"), rowsOf(view), statusOf(view)];
  const atEnd = scroller.scrollHeight - scroller.scrollTop - scroller.clientHeight < 60;
  while (list.children.length > rows.length) list.lastElementChild?.remove();
  for (const [index, [kind, text]] of rows.entries()) {
    const row = list.children[index] ?? list.appendChild(document.createElement("p"));
    row.className = kind;
    setText(row, text);
  }
  list.ariaBusy = String(status === "Answering");
  document.body.dataset.status = status;
  setText(byId("status"), status);
  setText(byId("notice"), view.notice);
  byId("welcome").hidden = !view.loaded || rows.length > 0;
  const asked = view.messages.at(-1)?.parts.filter(isToolUIPart).find((part) => part.state === "approval-requested");
  byId("decision").dataset.approval = asked?.approval.id ?? "";
  byId("decision").hidden = !asked || status !== "Ready";
  send.disabled = status !== "Ready";
  if (atEnd) scroller.scrollTop = scroller.scrollHeight;
}

/** Calls `decide` when the user approves or denies a tool call. @param {(approval: string, approved: boolean) => unknown} decide */
export function onDecision(decide) {
  for (const name of ["approve", "deny"]) byId(name).addEventListener("click", () => decide(byId("decision").dataset.approval ?? "", name === "approve"));
}

/** Calls `ask` with each message. If it returns false, the user gets the text back. @param {(text: string) => Promise<boolean>} ask */
export function onSubmit(ask) {
  draft.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    form.requestSubmit();
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const text = draft.value.trim();
    if (!text || send.disabled) return;
    draft.value = "";
    byId("scroller").scrollTop = byId("scroller").scrollHeight;
    if (!(await ask(text))) draft.value = `${text}\n${draft.value}`.trim();
  });
}
