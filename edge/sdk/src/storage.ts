/** A local update, with the numbers by which the server recognises it if it is sent again. */
export interface Pending {
  producer: string;
  seq: number;
  update: Uint8Array;
}

/** What a storage has at one moment. */
export interface Stored {
  state?: Uint8Array;
  pending: Pending[];
}

/**
 * Keeps a document and its unsent edits across restarts. Use `indexedDbStorage`, or implement this interface yourself.
 * Calls must take effect in the order in which they are made, and several providers may share one storage.
 *
 * A storage that is slow but responds delays the provider's `loaded` and its first upload. Remote edits reach the
 * storage within a few seconds, and before any later local edit, as one further write. Each 4,000 unsent updates add a
 * second to that time, and to the time until an offline tab shows another tab's edits. A tab that gets the focus reads
 * them at once.
 *
 * A storage holds one document. If a stream is replaced while several tabs first open it, they all choose the same
 * stream, old or new. If they choose the old one, all report `gone: "replaced"`, and store their edits with it.
 */
export interface Storage {
  /** Returns the last state and all pending updates, as of one moment. */
  load(): Promise<Stored>;
  /** Stores an update until `save` deletes it. Its `producer` and `seq` together are its key. */
  add(pending: Pending): Promise<void>;
  /** Replaces the state and deletes the updates that the server has, atomically. The state is opaque. */
  save(state: Uint8Array, uploaded: readonly Pending[]): Promise<void>;
  /**
   * Atomically does what `save` does if the stored state has the `expected` bytes, and returns whether it had.
   *
   * Without this method, the provider calls `load` twice before `save`, and a tab can overwrite another's newer state.
   * The tab puts that state back at once, but if it crashes in between, saved edits can be hidden until the device is
   * online.
   */
  saveIf?(expected: Uint8Array | undefined, state: Uint8Array, uploaded: readonly Pending[]): Promise<boolean>;
  /** Erases everything. Without this method, `Provider.erase` saves an empty state. */
  clear?(): Promise<void>;
  /**
   * Atomically does what `clear` does if the contents pass the test, and returns whether they did. Without this method,
   * `Provider.erase` calls `load` first.
   */
  clearIf?(test: (stored: Stored) => boolean): Promise<boolean>;
  /**
   * Calls the listener when the storage has been erased, and returns a function that unsubscribes. Without `clear` and
   * `onCleared`, a provider in another tab stores the document again after `erase`.
   */
  onCleared?(listener: () => void): () => void;
}
