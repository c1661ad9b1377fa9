import type { Storage } from "../storage.js";

export interface Status {
  /** `online` means that updates of others arrive. After a failure or a refusal it is `offline`, and the provider keeps trying. */
  connection: "connecting" | "online" | "offline";
  /** The document has what the storage had, or there is no storage. */
  localLoaded: boolean;
  /** The document has had everything in the stream, at least once. */
  loaded: boolean;
  /** The provider is online, and the document and the stream have the same content. */
  synced: boolean;
  /** The number of local updates that the server has not acknowledged. */
  pending: number;
  /** How many of those are not in the storage either, and would be lost with the page. */
  unsaved: number;
  /** Of the stream that the document belongs to, once that is known. */
  identity?: string;
  /** The stream is closed, and takes no more edits. */
  closed: boolean;
  /** `missing`: the stream is deleted, or hidden from this client. `replaced`: another stream has its name. */
  gone?: "missing" | "replaced";
  /** `readError`, or else `writeError`. */
  error?: unknown;
  /** Why updates of others do not arrive: a refusal, or retention that has deleted them before any snapshot. */
  readError?: unknown;
  /** Why local edits are not uploaded: a refusal, or content that cannot be uploaded. */
  writeError?: unknown;
  /** The failure of the storage, until it works again. */
  storageError?: unknown;
  /** The temporary failure that the provider is retrying, such as a lost connection or a 503. */
  connectionError?: unknown;
  /** Why the presence of others does not arrive, or this client's is not sent. It does not affect the document. */
  presenceError?: unknown;
}

export interface ProviderOptions {
  /** Keeps the document and its pending updates across restarts. Without it, offline edits last as long as the provider. */
  storage?: Storage;
  /** Create the stream if there is none and this copy has never seen one. The default is true. */
  create?: boolean;
  /**
   * The number of updates after which a client that writes publishes a snapshot; `Infinity` is never. By default it does when new
   * clients would download too much besides the document: between 12 and 32 KiB, or a sixteenth of a large one. The first snapshot is published at once.
   * In a document of the official `YjsProvider`, a client that only reads publishes them too.
   */
  snapshotEvery?: number;
  /** Delete the updates before each snapshot. It takes the `delete` permission. */
  trim?: boolean;
  onStatus?: (status: Status) => void;
  /** Gets refusals by the server, failures of the storage, and updates that cannot be applied or uploaded. The default is `console.error`. */
  onError?: (error: unknown) => void;
}
