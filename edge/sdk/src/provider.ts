import { fromBase64 } from "./bytes.js";
import { hasStatus } from "./errors.js";
import { Outbox } from "./outbox.js";
import type { Pending, Storage } from "./storage.js";
import type { DocumentEvent, Stream } from "./stream.js";
import { sleep } from "./wait.js";

/** A CRDT document. Applying an update twice, or before those that it depends on, does no harm. */
export interface Replica {
  apply(update: Uint8Array): void;
  /** Returns the whole state, which `apply` accepts. */
  encode(): Uint8Array;
}

/** The application's document. */
export interface Local extends Replica {
  /** Calls `edited` with each local update, and `imported` after one from another source than `apply`. Returns a function that ends the calls. */
  observe(edited: (update: Uint8Array) => void, imported: () => void): () => void;
  /** Turns pending edits into an update. */
  commit?(): void;
  /** Returns an empty document of the same kind. */
  mirror(): Mirror;
}

/** A document with exactly what the stream has. */
export interface Mirror extends Replica {
  /** Whether no update waits for one that it depends on. */
  complete(): boolean;
  /** Returns an update with what an encoded state has and this document lacks, if anything. */
  missing(state: Uint8Array): Uint8Array | undefined;
}

export interface Status {
  /** The document has had everything in the stream, at least once. */
  loaded: boolean;
  /** The number of local updates that the server has not acknowledged. */
  pending: number;
  /** The refusal because of which the updates of others do not arrive. After a 401 or 403 the provider tries again; after any other it has stopped. */
  error?: unknown;
}

export interface ProviderOptions {
  /** Keeps the document and its pending updates across restarts. Without it, offline edits last as long as the provider. */
  storage?: Storage;
  /** Create the stream if there is none. The default is true. */
  create?: boolean;
  /** The number of updates after which a client that writes publishes a snapshot. The first one is published at once. The default is 200; `Infinity` is never. */
  snapshotEvery?: number;
  /** Delete the updates before each snapshot. It takes the `delete` permission. */
  trim?: boolean;
  onStatus?: (status: Status) => void;
  /** Gets refusals by the server, failures of the storage, and updates that cannot be applied. The default is `console.error`. */
  onError?: (error: unknown) => void;
}

/** The pause before a refused upload or read is tried again. */
const refusedPauseMs = 10_000;

/** The longest time for which the storage lacks updates of other clients. */
const saveAfterMs = 2000;

/**
 * Keeps a CRDT document in a JSON stream, whose messages are updates in base64.
 *
 * Snapshots come from a mirror, which has applied the stream up to `#offset` and nothing else. None is published while the mirror
 * is incomplete, or after an update failed to apply.
 */
export class Provider {
  /** Resolves when the document has what the stream had, and rejects if the server refuses the stream. */
  readonly loaded: Promise<void>;
  readonly #stop = new AbortController();
  readonly #outbox: Outbox;
  readonly #unobserve: () => void;
  readonly #flushes: (() => void)[] = [];

  #mirror: Mirror | undefined; // until the first bootstrap
  #earlier: Uint8Array | undefined; // what the document had before this provider, until the first bootstrap
  #offset = "";
  #damaged = false; // the mirror lacks an update
  #unchecked = false; // the document may have content that is neither in the stream nor in the outbox
  #uploading = false;
  #error: unknown;

  #snapshot = { offset: "", updatesSince: 0, wrote: false, publishing: false };
  #uploaded: Pending[] = []; // and still in the storage
  #saveTimer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly local: Local,
    private readonly stream: Stream,
    private readonly options: ProviderOptions,
  ) {
    if (!((options.snapshotEvery ?? 1) >= 1)) throw new TypeError("snapshotEvery is at least 1");
    this.#outbox = new Outbox(stream, (pending) => void options.storage?.add(pending).catch(this.#report));
    this.#earlier = local.mirror().missing(local.encode());
    this.#unobserve = local.observe(
      (update) => {
        this.#outbox.add(update);
        this.#advance();
      },
      () => {
        this.#unchecked = true;
        queueMicrotask(() => { this.#advance(); });
      },
    );
    this.loaded = new Promise((resolve, reject) => {
      this.#run(resolve).then(() => { reject(new Error("the provider was destroyed")); }, (error: unknown) => {
        this.#refused(error);
        void this.#end(error);
        reject(error instanceof Error ? error : new Error(String(error)));
      });
    });
    this.loaded.catch(() => undefined); // it has been reported, and callers need not wait for it
  }

  get status(): Status {
    return { loaded: this.#mirror !== undefined, pending: this.#outbox.size, error: this.#error };
  }

  /** Resolves when the server has everything in the document. It waits while the client is offline, and rejects once the provider has stopped. */
  async flush(): Promise<void> {
    this.local.commit?.();
    await this.loaded;
    this.#stop.signal.throwIfAborted();
    await new Promise<void>((resolve) => {
      this.#flushes.push(resolve);
      this.#advance();
    });
    if (this.#outbox.size > 0 || this.#unchecked) this.#stop.signal.throwIfAborted();
  }

  /** Disconnects. Updates that are pending stay in the storage. */
  destroy(): Promise<void> {
    return this.#end();
  }

  async #end(reason?: unknown): Promise<void> {
    if (this.#stop.signal.aborted) return;
    this.#unobserve();
    this.#stop.abort(reason);
    this.#advance();
    if (this.#saveTimer !== undefined) await this.#save();
  }

  readonly #report = (error: unknown): void => {
    if (!this.#stop.signal.aborted) (this.options.onError ?? console.error)(error);
  };

  #refused(error: unknown): void {
    if (this.#stop.signal.aborted) return;
    this.#error = error;
    this.#report(error);
    this.options.onStatus?.(this.status);
  }

  async #run(loaded: () => void): Promise<void> {
    const { signal } = this.#stop;
    const stored = await this.options.storage?.load().catch(this.#report);
    if (signal.aborted) return;
    if (stored) {
      if (stored.state) this.local.apply(stored.state);
      for (const { update } of stored.pending) this.local.apply(update);
      this.#outbox.adopt(stored.pending);
      this.#advance();
    }
    const head = await this.stream.head({ signal }).catch(async (error: unknown) => {
      if (!hasStatus(error, 404) || stored?.state || this.options.create === false) throw error; // a document that was deleted must not come back from a local copy
      await this.stream.handle({ signal }).create({ contentType: "application/json" });
    });
    if (head && !head.contentType.startsWith("application/json")) throw new Error(`the stream of a document is JSON, not ${head.contentType}`);
    for (;;) {
      try {
        for await (const event of this.stream.open({ signal })) {
          const first = !this.#mirror;
          this.#receive(event);
          if (first) await this.#save(); // a stored state shows that the stream has existed
          loaded();
        }
        return;
      } catch (error) {
        if (!this.#mirror || !hasStatus(error, 401, 403)) throw error;
        this.#refused(error);
        await sleep(Math.min(refusedPauseMs, this.stream.backoff.maxDelay), signal);
      }
    }
  }

  #receive({ reset, snapshot, truncated, messages, offset }: DocumentEvent): void {
    this.#error = undefined;
    if (truncated) this.#report(new Error("retention has deleted the document's first updates, and it has no snapshot"));
    if (reset || !this.#mirror) {
      this.#mirror = this.local.mirror();
      this.#snapshot = { ...this.#snapshot, offset: snapshot?.offset ?? "", updatesSince: 0 };
      [this.#damaged, this.#unchecked] = [false, true];
      if (offset < this.#offset) this.#outbox.offset = ""; // the stream was restored or replaced
    }
    for (const message of snapshot ? [snapshot.data, ...messages] : messages) {
      try {
        if (typeof message !== "string" && message !== snapshot?.data) throw new TypeError("a message of the stream is no update");
        const update = typeof message === "string" ? fromBase64(message) : (message as Uint8Array);
        this.#mirror.apply(update);
        this.local.apply(update);
      } catch (error) {
        this.#damaged = true;
        this.#report(error);
      }
    }
    if (this.#earlier) this.#addEarlier(this.#earlier, this.#mirror);
    this.#offset = offset;
    this.#snapshot.updatesSince += messages.length;
    this.#saveSoon();
    this.#advance();
  }

  /** Uploads what neither the stream nor the outbox has of the earlier content. Later edits may depend on it, and are not sent twice. */
  #addEarlier(earlier: Uint8Array, mirror: Mirror): void {
    const expected = this.local.mirror();
    for (const update of [mirror.encode(), ...this.#outbox.updates]) expected.apply(update);
    const missing = expected.missing(earlier);
    if (missing) this.#outbox.add(missing);
    this.#earlier = undefined;
  }

  /** Starts whatever is due after a change. */
  #advance(): void {
    const stopped = this.#stop.signal.aborted;
    if (this.#mirror && !stopped) {
      if (this.#unchecked && this.#outbox.size === 0 && this.#offset >= this.#outbox.offset) {
        this.#unchecked = false;
        const missing = this.#mirror.missing(this.local.encode());
        if (missing) this.#outbox.add(missing);
      }
      if (this.#outbox.size > 0 && !this.#uploading) void this.#upload();
      void this.#publish(this.#mirror).catch(this.#report);
    }
    if (stopped || (this.#outbox.size === 0 && !this.#unchecked)) for (const resolve of this.#flushes.splice(0)) resolve();
    if (!stopped) this.options.onStatus?.(this.status);
  }

  async #upload(): Promise<void> {
    this.#uploading = true;
    try {
      const uploaded = await this.#outbox.upload(this.#stop.signal);
      if (this.options.storage) this.#uploaded = this.#uploaded.concat(uploaded);
      this.#snapshot.wrote = true;
      this.#saveSoon();
    } catch (error) {
      this.#report(error);
      await sleep(refusedPauseMs, this.#stop.signal);
    }
    this.#uploading = false;
    this.#advance();
  }

  async #publish(mirror: Mirror): Promise<void> {
    const { updatesSince, wrote, publishing } = this.#snapshot;
    const every = this.options.snapshotEvery ?? 200;
    const due = this.#snapshot.offset === "" && every < Infinity ? 1 : every; // a bucket's retention stops at a snapshot
    if (updatesSince < due || !wrote || publishing || this.#damaged || !mirror.complete()) return;
    const [offset, state, known] = [this.#offset, mirror.encode(), this.#snapshot.offset];
    this.#snapshot = { offset, updatesSince: 0, wrote: false, publishing: true };
    const cancel = { signal: this.#stop.signal };
    try {
      const { snapshotOffset = "" } = await this.stream.head(cancel);
      if (snapshotOffset > known) { // another client has published one since
        this.#snapshot.offset = snapshotOffset;
        return;
      }
      await this.stream.publishSnapshot(offset, state, cancel);
      if (this.options.trim) await this.stream.trim(offset, cancel);
    } catch (error) {
      if (!hasStatus(error, 409, 410)) throw error;
    } finally {
      this.#snapshot.publishing = false;
    }
  }

  #saveSoon(): void {
    if (this.options.storage && !this.#stop.signal.aborted) this.#saveTimer ??= setTimeout(() => void this.#save(), saveAfterMs);
  }

  async #save(): Promise<void> {
    clearTimeout(this.#saveTimer);
    this.#saveTimer = undefined;
    try {
      await this.options.storage?.save(this.local.encode(), this.#uploaded.splice(0));
    } catch (error) {
      this.#report(error);
    }
  }
}
