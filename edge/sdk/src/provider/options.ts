import type { Storage } from "../storage.js";

/** The state of a provider, from `Provider.status` and the option `onStatus`. */
export interface Status {
  /**
   * `online` means that the updates of other clients arrive. After a failure or a refusal, the provider is `offline`
   * and keeps trying. It notices a silently broken connection after `timeoutMs`, or when an upload fails. A proxy's own
   * response counts as being offline, unless its status is 401, 403 or 413.
   */
  connection: "connecting" | "online" | "offline";
  /** The document has what the storage had, or there is no storage. */
  localLoaded: boolean;
  /** The document has had everything in the stream, at least once. */
  loaded: boolean;
  /**
   * The provider is online, and the document and the stream have the same content.
   *
   * Updates that depend on missing ones clear `synced`, and cause a `readError` after a second, but `loaded`, `flush`
   * and uploads continue. A client that has the missing updates sends them when it connects, flushes, edits or renews
   * its live read.
   */
  synced: boolean;
  /** The number of local updates that the server has not acknowledged. `Provider.unsent` returns them. */
  pending: number;
  /** How many of the pending updates are not in the storage either, and would be lost if the page closed. */
  unsaved: number;
  /** The identity of the document's stream, once it is known. */
  identity?: string;
  /** The stream is closed, and takes no more edits. */
  closed: boolean;
  /** `missing`: the stream is deleted, or hidden from this client. `replaced`: another stream has its name. */
  gone?: "missing" | "replaced";
  /**
   * `readError` if it is set, and otherwise `writeError`.
   *
   * After a 403 or 404, the provider calls `renew`, at most every 10 s. If `renew` throws, for example because the user
   * has signed out, the error appears here and in `onError`, but `loaded` and `flush` keep waiting. There are two
   * exceptions: an `UrsulaError` counts as the server's refusal, and a timeout or the `TypeError` of `fetch` counts as
   * being offline.
   */
  error?: unknown;
  /**
   * Why the updates of other clients do not arrive. Besides a refusal by the server, the causes are:
   *
   * - Retention has deleted updates before there was a snapshot. A provider notices this only when it connects or
   *   flushes, and reports `synced` until then. It then uploads the deleted updates that it has, and keeps this error
   *   until the stream has a snapshot. It publishes one after its next upload; with `snapshotEvery: Infinity`, `flush`
   *   rejects instead.
   * - `ursula stream copy` has left a gap, and has not yet copied the snapshot. The provider publishes no snapshot
   *   meanwhile.
   * - The snapshot cannot be read, and the history, which clients would use instead, is trimmed. A new client gets
   *   `snapshot-unreadable` until a client with a local copy has connected. Opening a Loro document with Yjs, or the
   *   reverse, gives the same error.
   */
  readError?: unknown;
  /** Why local edits are not uploaded: a refusal, or content that cannot be uploaded. */
  writeError?: unknown;
  /**
   * Is set while the storage fails, or has not responded for 5 s. While its `load` fails or hangs, the provider keeps
   * trying, and works as follows:
   *
   * - `flush` uploads the edits in memory if the client is online, and then rejects. `synced` describes only the
   *   document in memory.
   * - A missing stream is not created, because it may have been deleted. The provider is `offline`, with a
   *   `connectionError` that says so. To create the stream regardless, call `Stream.create`.
   * - An existing stream is read and written, as by a new client. If the storage then turns out to hold an earlier
   *   document of that name, the provider stops and reports `gone: "replaced"`. `erase()` keeps that copy, and a new
   *   provider opens it with its unsent edits.
   */
  storageError?: unknown;
  /** The temporary failure that the provider is retrying, such as a lost connection or a 503. */
  connectionError?: unknown;
  /**
   * Why the presence of others does not arrive, or this client's is not sent. The document is not affected.
   * docs/reference/presence.md lists the causes.
   */
  presenceError?: unknown;
}

/** The options that `connectYjs` and `connectLoro` have in common. */
export interface ProviderOptions {
  /**
   * Keeps the document and its pending updates across restarts. Without it, offline edits last as long as the provider.
   */
  storage?: Storage;
  /**
   * Create the stream if it is missing and this copy of the document has never been connected to one. The default is
   * true.
   */
  create?: boolean;
  /**
   * The number of updates after which a client that writes publishes a snapshot. `Infinity` turns snapshots off. In a
   * document of the official `YjsProvider`, a client that only reads publishes them too.
   *
   * By default, the first snapshot is published at once. The next one is published when the excess that a new client
   * downloads approaches a limit. The excess consists of the updates after the snapshot, and of the snapshot's content
   * that has since been deleted. The last two columns give the cost: the size of a snapshot, divided by the keystrokes
   * between two snapshots.
   *
   * | Size of the snapshot | Limit | Bytes per keystroke, Yjs | Bytes per keystroke, Loro |
   * |---|---|---|---|
   * | up to 48 KiB | 12 KiB | up to 200 | up to 550 |
   * | up to 128 KiB | a quarter of its size | 200 | 550 |
   * | up to 512 KiB | 32 KiB | up to 800 | up to 2,200 |
   * | larger | a sixteenth of its size | 800 | 2,200 |
   *
   * Several writers rarely publish the same snapshot. The deletion of one large value is noticed after a pause of a few
   * seconds, longer in large documents, or by `destroy`. A page that is closed before it has published leaves the
   * snapshot to another writer. So if the only writer vanishes right after a large deletion, new clients download the
   * deleted content until someone edits again.
   *
   * If a provider connects or flushes and finds a snapshot that no provider has published, it downloads the document
   * again, and uploads what is missing there.
   */
  snapshotEvery?: number;
  /** Delete the updates before each snapshot that this provider publishes. It needs the permission `delete`. */
  trim?: boolean;
  /** Is called whenever `Provider.status` changes. */
  onStatus?: (status: Status) => void;
  /**
   * Receives refusals by the server, failures of the storage, and updates that cannot be applied or uploaded. Messages
   * that are not updates are skipped, and reported here. The default is `console.error`.
   *
   * It also receives the exceptions that your Yjs observers throw at a remote change. Loro turns the exceptions of its
   * subscribers into unhandled rejections.
   */
  onError?: (error: unknown) => void;
}
