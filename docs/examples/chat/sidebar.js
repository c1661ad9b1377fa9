// The list of the user's chats, with renaming and deleting. Titles are set as text, never as HTML.
import { byId, setText } from "./dom.js";

/** @import { ChatClient, ListedChat } from "@ursula/sdk/ai" */

const template = /** @type {HTMLTemplateElement} */ (byId("chat-row"));
const titleField = /** @type {HTMLInputElement} */ (byId("title"));

/** Calls a route of list.js. @param {string} query @param {RequestInit} [init] */
async function request(query, init) {
  const response = await fetch(`/api/chats${query}`, init);
  if (!response.ok) throw new Error((await response.text()) || "The backend is unavailable.");
  return response;
}

/** Returns the first `count` pages as one. @param {number} count */
async function readPages(count) {
  /** @type {ListedChat[]} */
  const chats = [];
  let query = "";
  for (let read = 0; read < count; read++) {
    const page = await (await request(query)).json();
    chats.push(...page.chats);
    if (!page.next) return { chats, hasMore: false };
    query = `?${new URLSearchParams({ after: page.next })}`;
  }
  return { chats, hasMore: true };
}

/** Shows a dialog, and returns whether the user has submitted it. @param {string} id */
async function confirmed(id) {
  const dialog = /** @type {HTMLDialogElement} */ (byId(id));
  dialog.returnValue = "";
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve, { once: true }));
  return dialog.returnValue === "yes";
}

export class Sidebar {
  #pages = 1;
  #refreshes = 0;
  #openId;
  #client;
  #otherTabs = new BroadcastChannel("chats");

  /** @param {string} openId the chat that the page shows @param {ChatClient} client */
  constructor(openId, client) {
    this.#openId = openId;
    this.#client = client;
    byId("more").addEventListener("click", () => this.#showMore());
    addEventListener("focus", () => this.refresh()); // another tab or device may have changed the list
    this.#otherTabs.addEventListener("message", () => this.refresh());
    for (const button of document.querySelectorAll(".cancel")) {
      button.addEventListener("click", () => button.closest("dialog")?.close());
    }
  }

  /** Reads the visible pages again, because each question changes the order. */
  async refresh() {
    const refresh = ++this.#refreshes;
    try {
      const { chats, hasMore } = await readPages(this.#pages);
      if (refresh !== this.#refreshes) return; // a later refresh has newer data
      this.#draw(chats);
      byId("more").hidden = !hasMore;
      setText(byId("list-status"), chats.length > 0 ? "" : "No chats yet.");
    } catch {
      if (refresh === this.#refreshes) setText(byId("list-status"), "The list could not be loaded.");
    }
  }

  /** Reuses each chat's row, which keeps the keyboard's focus. @param {ListedChat[]} chats */
  #draw(chats) {
    const list = byId("chats");
    const rows = new Map([...list.querySelectorAll("li")].map((row) => [row.dataset.id, row]));
    for (const [index, { id, title }] of chats.entries()) {
      const row = rows.get(id) ?? this.#createRow(id);
      const [link, rename, remove] = row.children;
      const name = title || "Untitled";
      setText(link, name);
      rename.ariaLabel = `Rename ${name}`;
      remove.ariaLabel = `Delete ${name}`;
      if (list.children[index] !== row) list.insertBefore(row, list.children[index] ?? null);
    }
    while (list.children.length > chats.length) list.lastElementChild?.remove();
  }

  /** @param {string} id */
  #createRow(id) {
    const row = /** @type {HTMLLIElement} */ (template.content.children[0].cloneNode(true));
    const [link, rename, remove] = row.children;
    row.dataset.id = id;
    link.setAttribute("href", `?${new URLSearchParams({ chat: id })}`);
    if (id === this.#openId) link.ariaCurrent = "page";
    rename.addEventListener("click", () => this.#change(() => this.#rename(id, link.textContent ?? "")));
    remove.addEventListener("click", () => this.#change(() => this.#delete(id, link.textContent ?? "")));
    return row;
  }

  async #showMore() {
    const shown = byId("chats").children.length;
    this.#pages++;
    await this.refresh();
    byId("chats").children[shown]?.querySelector("a")?.focus();
  }

  /** Runs a change, and shows its result or its error. @param {() => Promise<void>} change */
  async #change(change) {
    setText(byId("list-error"), "");
    await change().catch(({ message }) => setText(byId("list-error"), message));
    await this.refresh();
  }

  /** @param {string} id @param {string} oldTitle */
  async #rename(id, oldTitle) {
    titleField.value = oldTitle;
    titleField.select();
    if (!(await confirmed("rename"))) return;
    const body = JSON.stringify({ id, title: titleField.value.trim() || null });
    await request("", { method: "PATCH", headers: { "Content-Type": "application/json" }, body });
  }

  /** @param {string} id @param {string} title */
  async #delete(id, title) {
    setText(byId("delete-title"), title);
    if (!(await confirmed("delete"))) return;
    await this.#client.delete(id);
    this.#otherTabs.postMessage("deleted"); // a tab that shows the chat has read the list before the row was removed
    if (id === this.#openId) location.replace("./");
    else byId("new-chat").focus();
  }
}
