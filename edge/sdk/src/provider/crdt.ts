// What the provider needs from a CRDT library. Applying an update twice, or before those that it depends on, does no
// harm.
import type { Format } from "./format.js";
import type { Ranges } from "./ranges.js";

export interface Contents {
  ranges: Ranges;
  /** Why the update is of no use to other clients. */
  flaw?: Error;
}

/** The application's document. */
export interface Local<Doc extends object = object> {
  readonly doc: Doc;
  /** The formats in which a stream may have such a document. */
  readonly formats: readonly Format[];
  apply(updates: readonly Uint8Array[]): void;
  /** Commits open edits, and returns all operations that the document has applied. */
  version(): Ranges;
  /** Returns those of the operations that the document was given, and has not applied. It does not commit. */
  waiting(given: Ranges): Ranges;
  /** Returns an update with at least these operations of the document. */
  export(ranges: Ranges): Uint8Array;
  /** Throws if the bytes are no update. It does not use the document. */
  inspect(update: Uint8Array): Contents;
  /**
   * Calls `edited` with updates that do not come from `apply`, and `changed` when the document may have changed
   * otherwise. Both only make the provider act sooner. Returns a function that ends the calls.
   */
  observe(edited: (update: Uint8Array) => void, changed: () => void): () => void;
  /** Only for a document that can gain operations without an event. None of these commits. */
  readonly unobserved?: {
    /** Reports whether there are edits that a commit would add. */
    uncommitted(): boolean;
    /** Returns the number of operations. */
    count(): number;
    version(): Ranges;
  };
  /** Returns an error if the document has content that is outside its version, and does not sync. */
  flaw?(): Error | undefined;
  /** Returns the edits that `fill` makes in a new document. */
  draft(fill: (doc: Doc) => unknown): Promise<Uint8Array>;
  /** The operations that only say how the document is kept, and are no content. */
  readonly marks?: Ranges;
  /** An update that the stream must have before this client's edits. */
  readonly prelude?: Contents & { update: Uint8Array };
  /** Returns what the application should know about its document, once that is loaded. */
  warning?(): string | undefined;
  /** Returns the operations whose deleted content the document has discarded. It never gets that back. */
  discarded?(): Ranges;
  /** Returns an empty document of the same kind. */
  replica(): Replica;
}

/** A document of the provider's own. */
export interface Replica {
  /**
   * Returns at least those operations of the update that are new. Throws if the bytes are no update.
   * A `deferrable` one may be only checked for now, and applied when another method needs it.
   */
  apply(update: Uint8Array, deferrable: boolean): Ranges;
  version(): Ranges;
  /**
   * Returns an update with at least those of the operations that it has. Further ones follow only for operations that
   * wait for others.
   */
  export(ranges: Ranges): Uint8Array[];
  /** Reports whether the mirror of a release before 0.7 may have made edits of its own in such content. */
  mayBeEdited?(): boolean;
  /** If the document asks to keep deleted content, reports whether this replica has kept all that it was given. */
  history?(): "whole" | "partial" | undefined;
  /** As in `Local`. */
  discarded?(): Ranges;
  /** Returns the state as an update. */
  encode(): Uint8Array;
  /** Returns the updates that `encode` leaves out, because they wait for others. */
  waiting(): Uint8Array[];
}
