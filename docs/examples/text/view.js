// Draws the page. Titles and errors are only ever assigned as text.
import { Editor } from "./editor.js";
import { describe, warning } from "./status.js";

/** @param {string} id */
export const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
export const titleField = /** @type {HTMLInputElement} */ (element("title"));
export const editor = new Editor(element("editor"));

/** @param {string} name */
export const linkTo = (name) => `#${new URLSearchParams({ doc: name })}`;

/**
 * Leaves equal text alone, which a screen reader would announce again.
 * @param {Element} target
 * @param {string} text
 */
function setText(target, text) {
  if (target.textContent !== text) target.textContent = text;
}

/**
 * @param {import("./library.js").Library} library
 * @param {import("./copy.js").Copy} [copy] the document to show
 */
export function draw(library, copy) {
  drawList(library, copy);
  editor.show(copy);
  element("empty").hidden = Boolean(copy);
  for (const id of ["editor", "tools", "status"]) element(id).hidden = !copy;
  document.title = copy ? `${library.title(copy.name)} · Texts` : "Texts";
  const banner = copy?.hasText ? warning(copy.status) : "";
  element("banner").hidden = !banner;
  setText(element("warning"), banner && `${banner} You can still keep its text.`);
  if (!copy) return;

  if (document.activeElement !== titleField) titleField.value = library.title(copy.name);
  titleField.readOnly = Boolean(copy.status.gone);
  element("delete").hidden = Boolean(copy.status.gone);
  element("download").hidden = !copy.hasText;
  const [tone, text] = describe(copy.status, copy.hasText);
  element("status").dataset.tone = tone;
  setText(element("status"), text);
  if (tone !== "busy") setText(element("announcement"), text); // not "Saving…" and "Saved" for each key
}

/**
 * @param {import("./library.js").Library} library
 * @param {import("./copy.js").Copy} [shown]
 */
function drawList(library, shown) {
  const { documents, refusal } = library.listing;
  const stored = [...library.copies.values()].filter((copy) => copy.hasText).map((copy) => copy.name);
  const names = [...new Set([...(documents?.keys() ?? []), ...stored])];
  names.sort((a, b) => library.title(a).localeCompare(library.title(b)) || a.localeCompare(b));

  const list = element("documents");
  const links = new Map([...list.querySelectorAll("a")].map((link) => [link.hash, link])); // reused, to keep the focus
  const focused = document.activeElement;
  names.forEach((name, i) => {
    const link = links.get(linkTo(name)) ?? newLink(name);
    const status = library.copies.get(name)?.status;
    const stuck = status?.pending && (status.connection === "offline" || status.closed || status.error);
    setText(link.children[0], library.title(name));
    setText(link.children[1], status?.gone === "missing" ? "deleted" : status?.gone ?? (stuck ? "unsent" : ""));
    link.ariaCurrent = name === shown?.name ? "page" : null;
    if (list.children[i] !== link.parentElement) list.insertBefore(/** @type {Element} */ (link.parentElement), list.children[i] ?? null);
  });
  while (list.children.length > names.length) list.lastElementChild?.remove();
  if (focused instanceof HTMLElement && list.contains(focused)) focused.focus();

  const note = documents ? "" : "Waiting for the server. Only documents on this device are listed.";
  setText(element("list-note"), refusal ? `The list is not up to date: ${refusal}` : note);
}

/** @param {string} name */
function newLink(name) {
  const link = document.createElement("li").appendChild(document.createElement("a"));
  link.href = linkTo(name);
  link.append(document.createElement("span"), document.createElement("small"));
  return link;
}

/**
 * Asks before something that cannot be undone.
 * @param {string} question
 * @param {string} detail
 * @param {string} action the label of the button that agrees
 * @returns {Promise<boolean>}
 */
export function ask(question, detail, action) {
  const dialog = /** @type {HTMLDialogElement} */ (element("dialog"));
  setText(element("question"), question);
  setText(element("detail"), detail);
  setText(element("agree"), action);
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true }));
}

/**
 * Reports a failed command. An empty text hides the report.
 * @param {string} text
 */
export function notify(text) {
  element("notice").hidden = !text;
  setText(element("notice-text"), text);
}
