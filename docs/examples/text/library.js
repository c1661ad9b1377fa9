// The documents: those that the server lists, and the copies on this device.
import { Bucket } from "@ursula/sdk";
import { Copy, nameOf, storedNames } from "./copy.js";
import { watchListing } from "./listing.js";

export class Library {
  /** @type {import("./listing.js").Listing} */
  listing = {};
  /** @type {Map<string, Copy>} All stay connected, on one shared request, so edits upload whichever document is shown. */
  copies = new Map();
  #live;
  #commands;
  #changed;

  /**
   * @param {string} server
   * @param {() => void} changed
   */
  constructor(server, changed) {
    this.#live = new Bucket(server, { bucket: "texts" });
    this.#commands = new Bucket(server, { bucket: "texts", backoff: { maxRetries: 3 } }); // somebody waits for these
    this.#changed = () => {
      for (const copy of this.copies.values()) if (copy.status.connection === "online") copy.remember(this.listing.documents?.get(copy.name));
      changed();
    };
    watchListing(this.#live, (listing) => {
      this.listing = listing;
      this.#changed();
    });
    for (const name of storedNames()) this.open(name);
    // Tabs share the copies. Each opens those that another has added, and closes those that it has erased.
    addEventListener("storage", ({ key, newValue }) => {
      const name = nameOf(key ?? "");
      if (name && newValue === null) this.#close(name);
      else if (name) this.open(name);
    });
  }

  /** @param {string} name */
  title(name) {
    const copy = this.copies.get(name);
    const attrs = copy?.status.gone ? undefined : this.listing.documents?.get(name)?.attrs;
    return (attrs ? attrs.title : copy?.title) || "Untitled";
  }

  /** @param {string} name */
  open(name) {
    const copy = this.copies.get(name) ?? new Copy(this.#live, name, () => queueMicrotask(this.#changed));
    this.copies.set(name, copy);
    return copy;
  }

  /** @param {string} title */
  async create(title) {
    const name = crypto.randomUUID();
    await this.#commands.stream(name).create({ contentType: "application/json", attrs: { title } });
    this.open(name).remember({ attrs: { title } });
    return this.open(name);
  }

  /**
   * @param {string} name
   * @param {string} title
   */
  async rename(name, title) {
    const listed = this.listing.documents?.get(name);
    const attrs = { ...listed?.attrs, title }; // the call replaces the metadata too
    await this.#commands.stream(name).setAttrs(attrs);
    if (listed) listed.attrs = attrs; // ahead of the watch, or the old title would flash
    this.#changed();
  }

  /**
   * Deletes a document on the server. Each device keeps its copy until its user discards it.
   * @param {string} name
   */
  async delete(name) {
    try {
      await this.#commands.stream(name).handle().delete();
    } catch (error) {
      if (!(error instanceof Error && "status" in error && error.status === 404)) throw error;
    }
  }

  /**
   * Erases the copy on this device.
   * @param {string} name
   * @param {{ everything?: boolean }} [options]
   */
  async discard(name, options) {
    try {
      await this.copies.get(name)?.erase(options);
    } finally {
      this.#close(name);
    }
  }

  /** @param {string} name */
  #close(name) {
    this.copies.get(name)?.close();
    this.copies.delete(name);
    this.#changed();
  }
}
