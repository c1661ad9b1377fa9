import { fireOverdue, watchdog } from "../clock.js";
import type { Cancel } from "../connection.js";
import { clientOf, type Stream } from "../stream.js";
import { Scope, within } from "../wait.js";
import type { Local } from "./crdt.js";
import { eraseAll, eraseOwn } from "./erase.js";
import { Faults } from "./faults.js";
import { Initializer } from "./initial.js";
import { Ledger } from "./ledger.js";
import { LocalCopy } from "./localcopy.js";
import type { ProviderOptions, Status } from "./options.js";
import { Outbox } from "./outbox.js";
import { Presence, type Roster } from "./presence.js";
import type { Ranges } from "./ranges.js";
import { Session } from "./session.js";

/** How long `destroy` uploads. */
const drainMs = 5000;

/** How long `erase` waits for the storage. */
const eraseMs = 10_000;

const destroyed = (): Error => new DOMException("the provider was destroyed", "AbortError");

/**
 * Keeps a Yjs or Loro document in a stream of updates. `connectYjs` and `connectLoro` return a provider.
 *
 * A provider has these limits:
 *
 * - It keeps a second copy of the document in memory. Only the storage limits the number of unsent edits.
 * - Updates are split if they exceed 16 MiB or get a 413, but a single value must fit into the server's `--max-body`. A
 *   link that keeps breaking must carry the snapshot, and each update, in one piece.
 * - An update may be stored twice, for example when several clients upload what a restore lost. That does not change
 *   the document.
 * - A rollback to a disk snapshot of a cleanly stopped server can go unnoticed. To detect one, the provider checks
 *   at each reconnect that the last messages it has read, up to 256 bytes, are still in the stream. `synced` stays set
 *   during the check. The check passes wrongly if the stream has the same bytes there again, or if the provider has
 *   seen another client's new snapshot of 12 KiB or more at that very offset. Messages that a trim has deleted are
 *   not compared. If reconnects follow each other before their checks end, only the first and the last are checked, and
 *   after a reload only the first.
 * - Only a whole message can be compared, and a large one is not downloaded at each reconnect. If no request has failed
 *   and the stream ends at the same offset again after a rollback, an idle provider compares at most 1 KiB, and `flush`
 *   at most 16 KiB. The provider then stays `synced` with the old content, until the next message or failed request.
 * - If the provider's last message exceeds 16 KiB and the stream has a later one, `flush` waits for the live read to
 *   catch up. After 3 s, or if the live read has reconnected, it downloads the large message to compare it.
 * - `flush` can miss a rollback that happens after its check. Before the live read has reconnected, it also misses one
 *   if the last message is no update, or if a relay refuses catch-up reads.
 * - After an unnoticed rollback, the provider's next snapshot can hide other clients' edits. So can a snapshot that is
 *   being checked or uploaded during a rollback. Before the live read has reconnected, a snapshot's check misses a
 *   rollback if the last message exceeds 16 KiB or is no update, or if a relay refuses catch-up reads.
 * - If another client replaces its snapshots faster than this provider can make two requests, as `snapshotEvery: 1`
 *   can, `flush` and each check at a reconnect download the document.
 * - If a relay refuses catch-up reads, each of those checks downloads the document, about once a minute.
 *
 * Browsers run a hidden tab's timers once a minute, so the provider also runs overdue timers at each network event.
 * Without a live read there are no such events, so a poll, or a retry while offline, may wait for up to a minute.
 *
 * Responses that arrive while a tab is frozen or the device sleeps do not time out. If the pause was longer than
 * `timeoutMs`, a broken connection is noticed within a tenth of `timeoutMs` after it. Over HTTP/1.1, a frozen tab keeps
 * its connections. Setting the clock does not disturb the document.
 */
export class Provider<Doc extends object = object> {
  /** Keeps Vue from wrapping the provider in a proxy, which has no private fields. */
  readonly [Symbol.toStringTag]: string = "Provider";
  readonly #options: ProviderOptions;
  readonly #faults: Faults;
  readonly #ledger: Ledger;
  readonly #copy: LocalCopy | undefined;
  readonly #session: Session;
  readonly #initializer: Initializer;
  readonly #presence: Presence | undefined;
  readonly #listeners = new Scope();
  readonly #truncated = new Error("retention has deleted the document's first updates, and it has no snapshot");
  readonly #incomplete = new Error("the stream is an unfinished copy, which still lacks its source's snapshot");
  #loading: Promise<void> | undefined;
  #destroying: Promise<void> | undefined;
  #erasing = false;

  /** @internal */
  constructor(local: Local<Doc>, stream: Stream, options: ProviderOptions, roster?: Roster) {
    if (!((options.snapshotEvery ?? 1) >= 1)) throw new TypeError("snapshotEvery is at least 1");
    this.#options = options;
    const report = (error: unknown): void => {
      if (this.#session.phase !== "stopped") (options.onError ?? console.error)(error);
    };
    const faults = (this.#faults = new Faults(
      report,
      clientOf(stream).connection.credential,
      clientOf(stream).connection.outage(stream.url),
    ));
    const outbox = new Outbox(
      (entry) => void this.#copy?.add(entry),
      (entries) => this.#copy?.remove(entries),
      local.marks,
    );
    const ledger = (this.#ledger = new Ledger(local, outbox, stream.url, faults, (ranges) =>
      this.#copy?.dependencies.received(ranges),
    ));
    this.#copy =
      options.storage &&
      new LocalCopy(options.storage, ledger, faults, stream.url, () => {
        this.#session.reconnect();
      });
    this.#presence = roster && new Presence(roster, stream, faults, () => outbox.unsent.size > 0);
    this.#session = new Session(stream, ledger, this.#copy, faults, options, this.#presence);
    this.#initializer = new Initializer(this.#session, ledger, faults, stream);
    this.#listen();
    this.#session.run().catch(faults.report);
    void this.#publishStatus();
  }

  /**
   * Resolves when the document has what the stream had. It rejects if the server refuses the stream. Once the cause is
   * fixed, read this property again for a new promise.
   */
  get loaded(): Promise<void> {
    if (this.#session.loaded) return Promise.resolve();
    if (!this.#loading) {
      this.#loading = this.#until(
        () => this.#session.loaded,
        () => this.#faults.readRefusal,
      ).finally(() => (this.#loading = undefined));
      this.#loading.catch(() => undefined); // it has been reported, and callers need not wait for it
    }
    return this.#loading;
  }

  get status(): Status {
    const { phase, loaded, upToDate, closed, gone } = this.#session;
    const { outbox, behind, unapplied, waiting } = this.#ledger;
    const { read, write, storage, connection, waiting: overdue } = this.#faults.current;
    const unseen = behind ? 1 : 0;
    const [readError, writeError] = [read ?? unapplied ?? this.#truncation() ?? overdue, write ?? this.#obstacle()];
    return {
      connection:
        phase === "online" ? "online" : phase === "loading" || phase === "connecting" ? "connecting" : "offline",
      localLoaded: this.#copy?.loaded ?? true,
      loaded,
      synced: phase === "online" && upToDate && outbox.size + unseen === 0 && !waiting && !readError && !writeError,
      pending: outbox.unsent.size + unseen,
      unsaved: outbox.unsaved.size + unseen,
      identity: this.#ledger.identity,
      closed,
      gone,
      error: readError ?? writeError,
      readError,
      writeError,
      storageError: storage,
      connectionError: connection,
      presenceError: this.#presence?.error,
    };
  }

  /**
   * Gives the document its initial content, unless the stream or the local document has ever had any. Of all clients
   * that try, only one succeeds, and the result is true in that client. In every client, the document then has the
   * content that was first.
   *
   * `fill` receives a new document to edit. It is called at most once, only if the document is still empty, and is
   * awaited. Its edits become one append, which must fit into the server's `--max-body`. If it makes no edits, the
   * result is false. A draft that lacks part of its history, such as a shallow Loro snapshot or a partial Yjs update,
   * is rejected: import a whole document, or copy the content.
   *
   * The call waits while an empty document is offline, but a local copy with content does not wait for the server.
   * Failures that are retried go to `backoff.onFailedAttempt`, or else cause one warning. The call rejects on a
   * refusal, such as a 403 for a reader of an empty document or a replaced stream, and on `destroy` or an abort. After
   * an abort, the append may still arrive.
   *
   * If a restore loses all of a document's content, a new client can fill the document before an earlier client has
   * uploaded its copy. The document then has both contents.
   */
  async initialize(fill: (draft: Doc) => unknown, { signal }: Cancel = {}): Promise<boolean> {
    if (typeof fill !== "function") throw new TypeError("initialize takes a function that edits a new document");
    if (this.#destroying) throw destroyed();
    const scope = new Scope(signal);
    this.#listeners.signal.addEventListener(
      "abort",
      () => {
        scope.abort(destroyed());
      },
      { signal: scope.signal },
    );
    try {
      return await this.#initializer.run(
        () => this.#ledger.local.draft(fill as (draft: object) => unknown),
        scope.signal,
      );
    } finally {
      scope.abort();
    }
  }

  /**
   * Returns the updates that the server has not acknowledged. They depend on the rest of the document, which has them
   * too.
   */
  unsent(): Uint8Array[] {
    this.#ledger.audit();
    return Array.from(this.#ledger.outbox.unsent, (entry) => entry.update);
  }

  /**
   * Resolves when a new client would see every edit that the document or its storage has now. It waits while the client
   * is offline, so pass a `signal` to limit the wait.
   *
   * It rejects when the signal aborts, when the provider is destroyed, and when a retry cannot help:
   *
   * - The server answers with 403, 413, or 401 without `renew`, or the bucket is full.
   * - The stream is closed, missing or replaced.
   * - Some content cannot be uploaded (see `Status.writeError`), or retention has deleted updates (see
   *   `Status.readError`).
   * - The storage cannot be read. Unless the client is offline, the document's edits are uploaded first.
   */
  async flush({ signal }: Cancel = {}): Promise<void> {
    signal?.throwIfAborted();
    if (this.#destroying) throw destroyed();
    const [session, { outbox }, faults] = [this.#session, this.#ledger, this.#faults];
    const earlier = faults.permanent;
    let wanted: Ranges | undefined;
    let unread: Error | undefined;
    const version = session.phase === "loading" ? undefined : this.#ledger.audit();
    void (this.#copy?.sync(false) ?? Promise.resolve())
      .then(() => {
        const cause = this.#copy?.unread;
        unread =
          cause &&
          new Error(`the storage cannot be read, and may have edits that are not uploaded: ${cause.message}`, {
            cause,
          });
        wanted = (version ?? this.#ledger.audit()).addAll(outbox.ranges);
        if (this.#ledger.local.prelude) wanted.addAll(this.#ledger.local.prelude.ranges);
        faults.changed.notify();
      })
      .catch(faults.report);
    session.retry();
    const uploaded = (): boolean =>
      session.phase === "online" && !outbox.some((entry) => wanted !== undefined && entry.ranges.overlaps(wanted));
    let [probing, probed] = [false, false];
    let downloadsAtProbe = Infinity;
    const probe = async (): Promise<void> => {
      probing = true;
      downloadsAtProbe = Math.min(downloadsAtProbe, session.downloadsAfterMiss);
      probed = await session.probe("careful");
      probing = false;
      faults.changed.notify();
    };
    // Probes fail for as long as another client replaces each snapshot before this one has read its type. The download
    // after such a probe shows what a new client gets, too. After any other failure, a new probe is more recent.
    const checked = (): boolean => probed || session.downloadsAfterMiss > downloadsAtProbe;
    const failure = (): Error | undefined => {
      if (faults.permanent !== earlier) return faults.permanent?.error;
      return (wanted && this.#obstacle(wanted)) ?? (session.phase === "offline" && !session.gone ? unread : undefined);
    };
    await this.#until(
      () => {
        if (session.phase === "online" && !checked() && !probing) void probe();
        return checked() && wanted !== undefined && uploaded() && !this.#obstacle(wanted) && !this.#ledger.unaudited;
      },
      failure,
      signal,
    );
    if (unread) throw unread;
    // The deleted updates have been uploaded again, but without a snapshot retention deletes those too.
    if (this.#options.snapshotEvery === Infinity && this.#truncation() === this.#truncated) throw this.#truncated;
  }

  /**
   * Stops the provider. It disconnects from the document at once, so later edits are lost. It then stores the last
   * edits, and uploads them for up to 5 s, or until a request fails. If some are neither stored nor uploaded in the
   * end, `onError` receives an error, but the call still resolves. To wait out an outage, call `flush` first.
   */
  destroy(): Promise<void> {
    return (this.#destroying ??= this.#shutDown());
  }

  /**
   * Erases the local copy at once, and destroys the provider. **Edits that it cannot upload meanwhile are lost.**
   * Providers that connected earlier, in any tab, stop using the storage and report a `storageError`.
   *
   * If the document is `gone`, another tab may have put a new document into the storage. That document stays, unless
   * you set `everything`, as you should to sign out. The call rejects if the storage fails or takes more than 10 s, and
   * can then be repeated.
   */
  async erase({ everything = false }: { everything?: boolean } = {}): Promise<void> {
    const { storage } = this.#options;
    this.#erasing = true;
    this.#copy?.close();
    const destroying = this.destroy();
    const erasing =
      storage &&
      (this.#session.gone && !everything
        ? eraseOwn(storage, this.#ledger, this.#copy?.obsolete ?? [])
        : eraseAll(storage));
    await Promise.all([destroying, erasing && within(eraseMs, "erasing the local copy", erasing)]);
  }

  async #shutDown(): Promise<void> {
    const [session, { outbox }, faults] = [this.#session, this.#ledger, this.#faults];
    try {
      this.#ledger.detach();
    } catch (error) {
      faults.report(error); // the application has freed the document
    }
    this.#listeners.abort();
    const leaving = this.#presence?.stop();
    session.leave();
    const [{ failures }, drain] = [faults, new Scope()];
    const cancel = watchdog(drainMs, () => {
      drain.abort();
    });
    const hopeful = (): boolean =>
      faults.failures === failures && (session.phase !== "offline" || outbox.some((entry) => entry.stored === "no"));
    const busy = (): boolean => session.writing || outbox.some((entry) => !entry.flaw && !entry.refusal);
    if (session.phase === "offline" || faults.current.connection) session.retry();
    while (busy() && hopeful() && !drain.signal.aborted) await faults.changed.wait(drain.signal);
    cancel();
    session.stop();
    await this.#copy?.sync();
    this.#copy?.close();
    await leaving;
    const { unsaved } = this.status;
    if (unsaved > 0 && !this.#erasing)
      (this.#options.onError ?? console.error)(
        new Error(`the provider was destroyed with ${String(unsaved)} update(s) that are neither uploaded nor stored`),
      );
  }

  /** Returns why some of the document's content, or of these operations, cannot be uploaded. */
  #obstacle(ranges?: Ranges): Error | undefined {
    const { outbox, local, detached } = this.#ledger;
    for (const entry of outbox.stuck) if (!ranges || entry.ranges.overlaps(ranges)) return entry.refusal ?? entry.flaw;
    return detached ? undefined : local.flaw?.();
  }

  /**
   * Returns why new clients may lack content, if retention or a copy is the reason. It lasts until the stream has a new
   * snapshot.
   */
  #truncation(): Error | undefined {
    const { gap, truncatedAt } = this.#ledger.mirror?.snapshot ?? {};
    return gap ? this.#incomplete : truncatedAt === undefined ? undefined : this.#truncated;
  }

  async #until(done: () => boolean, failure: () => Error | undefined, signal?: AbortSignal): Promise<void> {
    while (!done()) {
      signal?.throwIfAborted();
      const error = failure() ?? (this.#session.phase === "stopped" ? destroyed() : undefined);
      if (error) throw error;
      await this.#faults.changed.wait(signal);
    }
  }

  /** Calls `onStatus` for each change. Changes within one task are coalesced. */
  async #publishStatus(): Promise<void> {
    await Promise.resolve(); // the caller has no provider yet
    // Not `#destroying`: WebKit can run microtasks inside an abort, before that is set, and then this loop would never
    // end.
    for (let last: Status | undefined; !this.#listeners.signal.aborted;) {
      const changed = this.#faults.changed.wait(this.#listeners.signal);
      this.#faults.set("content", this.#obstacle());
      this.#faults.set("history", this.#truncation());
      const { status } = this;
      try {
        if (Object.entries(status).some(([key, value]) => last?.[key as keyof Status] !== value))
          this.#options.onStatus?.({ ...status });
      } catch (error) {
        this.#faults.report(error);
      }
      last = status;
      await changed;
    }
  }

  #listen(): void {
    if (!("addEventListener" in globalThis)) return;
    const { signal } = this.#listeners;
    addEventListener(
      "online",
      () => {
        this.#session.retry();
      },
      { signal },
    );
    addEventListener(
      "offline",
      () => {
        this.#session.reconnect();
      },
      { signal },
    );
    for (const event of ["pagehide", "visibilitychange"])
      addEventListener(event, () => this.#ledger.audit(), { signal });
    // The device may have slept.
    for (const event of ["visibilitychange", "focus"]) addEventListener(event, fireOverdue, { signal });
    addEventListener(
      "focus",
      () => {
        this.#copy?.hurry();
      },
      { signal },
    ); // the user may have typed in another tab
    addEventListener("pagehide", () => void this.#presence?.leave(), { signal });
    addEventListener(
      "pageshow",
      () => {
        this.#presence?.resume();
      },
      { signal },
    );
  }
}
