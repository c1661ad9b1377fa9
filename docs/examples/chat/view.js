// Draws the chat. All text is set as text, never as HTML.
import { getToolName, isToolUIPart } from "ai";
import { byId, setText } from "./dom.js";

/**
 * @typedef {object} View
 * @property {import("ai").UIMessage[]} messages
 * @property {import("ai").ChatStatus} status
 * @property {Record<string, string>} errors why an answer is incomplete, by the ID of its question
 * @property {boolean} loaded
 * @property {boolean} stalled
 * @property {string} notice
 */

/** @typedef {{ kind: string, text: string, file?: import("ai").FileUIPart }} Row */

const send = /** @type {HTMLButtonElement} */ (byId("send"));

/** The URL of each file's element, so that a redraw does not load the file again. @type {WeakMap<Element, string>} */
const shownUrls = new WeakMap();

/** @param {import("ai").ToolUIPart | import("ai").DynamicToolUIPart} part */
function describe(part) {
  const call = `${getToolName(part)} ${JSON.stringify(part.input ?? {})}`;
  if (part.state === "output-available") return `${call}: ${JSON.stringify(part.output)}`;
  if (part.state === "output-error") return `${call}: failed`;
  if (part.state === "approval-requested") return `${call}: needs approval`;
  return part.approval ? `${call}: ${part.approval.approved ? "approved" : "denied"}` : call;
}

/** @param {View} view */
function rowsOf({ messages, errors }) {
  /** @type {Row[]} */
  const rows = [];
  let question = "";
  for (const [index, { id, role, parts }] of messages.entries()) {
    if (role === "user") question = id;
    for (const part of parts) {
      if (part.type === "text" && part.text) rows.push({ kind: role, text: part.text });
      if (part.type === "file") rows.push({ kind: `file from-${role}`, text: part.filename ?? "File", file: part });
      if (isToolUIPart(part)) rows.push({ kind: "tool", text: describe(part) });
    }
    const failure = errors[question];
    const endsTurn = messages[index + 1]?.role !== "assistant";
    if (failure !== undefined && endsTurn) rows.push({ kind: "failure", text: failure });
  }
  return rows;
}

/** @param {View} view */
function statusOf({ loaded, status, stalled, notice }) {
  if (!loaded) return notice ? "Unavailable" : "Loading";
  if (stalled) return "Reconnecting";
  return status === "submitted" || status === "streaming" ? "Answering" : "Ready";
}

/**
 * Shows a photo, or a link to any other file. The URL is a data: URL until the chat is loaded again, and then a signed one.
 * @param {Element} row @param {string} name @param {import("ai").FileUIPart} file
 */
function setFile(row, name, { url, mediaType }) {
  if (!/^(data|https?):/.test(url)) return setText(row, name);
  if (shownUrls.get(row.firstElementChild ?? row) === url) return;
  const element = /^image\/(png|jpeg|gif|webp|avif)$/.test(mediaType)
    ? Object.assign(document.createElement("img"), { src: url, alt: name })
    : Object.assign(document.createElement("a"), { href: url, download: name, target: "_blank", textContent: name });
  shownUrls.set(element, url);
  row.replaceChildren(element);
}

/** @param {View} view */
export function draw(view) {
  const [scroller, list, rows, status] = [byId("scroller"), byId("messages"), rowsOf(view), statusOf(view)];
  const atEnd = scroller.scrollHeight - scroller.scrollTop - scroller.clientHeight < 60;
  while (list.children.length > rows.length) list.lastElementChild?.remove();
  for (const [index, { kind, text, file }] of rows.entries()) {
    const row = list.children[index] ?? list.appendChild(document.createElement("p"));
    row.className = kind;
    if (file) setFile(row, text, file);
    else setText(row, text);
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
