// The local copy of a document: a Yjs text, and the provider that keeps it in IndexedDB and in a stream.
import { indexedDbStorage } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import { Awareness } from "y-protocols/awareness";
import * as Y from "yjs";

/** Begins the name of a copy's database, and the key of its title in localStorage. With accounts, it would include the user. */
const keyPrefix = "texts/";

/**
 * Returns the document that a key of localStorage stands for, if any.
 * @param {string} key
 */
export const nameOf = (key) => (key.startsWith(keyPrefix) ? key.slice(keyPrefix.length) : undefined);

/** Returns the names of the documents on this device. */
export const storedNames = () => withIndex((index) => Object.keys(index).flatMap((key) => nameOf(key) ?? [])) ?? [];

/**
 * Uses localStorage, which may be full or forbidden. The editor then works without a list of its copies.
 * @template T
 * @param {(index: Storage) => T} use
 */
function withIndex(use) {
  try {
    return use(localStorage);
  } catch {
    return undefined;
  }
}

export class Copy {
  text = new Y.Doc().getText();
  undoManager = new Y.UndoManager(this.text, { trackedOrigins: new Set() }); // only the editor, which adds itself
  /** Who has the document open, and their cursors. This tab has a state only while it shows the document. */
  awareness = new Awareness(/** @type {Y.Doc} */ (this.text.doc));
  #key;
  #erasing = false;
  /** @type {{ title?: string, createdAtMs?: number } | undefined} */
  #remembered;

  /**
   * @param {import("@ursula/sdk").Bucket} bucket
   * @param {string} name
   * @param {() => void} onStatus
   */
  constructor(bucket, name, onStatus) {
    this.name = name;
    this.#key = keyPrefix + name;
    this.#remembered = withIndex((index) => JSON.parse(index.getItem(this.#key) ?? "null")) ?? undefined;
    this.awareness.setLocalState(null);
    this.provider = connectYjs(/** @type {Y.Doc} */ (this.text.doc), bucket.stream(name), {
      storage: indexedDbStorage(this.#key),
      create: false, // following an old link must not create a document
      awareness: this.awareness,
      onStatus,
    });
  }

  get status() {
    return this.provider.status;
  }

  /** The last title that this device has seen. */
  get title() {
    return this.#remembered?.title;
  }

  /** Whether the text has come from the server or from this device. Until then it is empty, whatever the document says. */
  get hasText() {
    return this.status.loaded || this.text.length > 0 || (this.status.localLoaded && this.#remembered !== undefined);
  }

  get editable() {
    return this.hasText && !this.status.closed && !this.status.gone && !this.#erasing;
  }

  /**
   * Lists the copy among those of this device, so that a page finds it without the server.
   * @param {Partial<import("@ursula/sdk").ListedStream>} [listed]
   */
  remember({ attrs, createdAtMs } = {}) {
    const known = this.#remembered;
    if (known?.createdAtMs && known.createdAtMs !== createdAtMs) return; // the list may hear of a successor before the provider does
    const entry = { title: attrs ? attrs.title : known?.title, createdAtMs };
    if (JSON.stringify(entry) === JSON.stringify(known)) return;
    this.#remembered = entry;
    withIndex((index) => index.setItem(this.#key, JSON.stringify(entry)));
  }

  close() {
    this.provider.destroy();
    this.awareness.destroy();
  }

  /** @param {{ everything?: boolean }} [options] */
  async erase(options) {
    this.#erasing = true; // the provider erases the copy at once, and takes no new edits
    await this.provider.erase(options);
    withIndex((index) => index.removeItem(this.#key));
  }
}
