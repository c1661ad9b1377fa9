import { now, Timer, unref } from "../clock.js";
import { asError } from "../errors.js";
import { precedes } from "../offsets.js";
import type { Pending, Storage, Stored } from "../storage.js";
import { timeoutError, within } from "../wait.js";
import { isClaim, nextClaim } from "./claims.js";
import { Dependencies, wasReceived } from "./dependencies.js";
import type { Faults } from "./faults.js";
import type { Ledger } from "./ledger.js";
import { type Checkpoint, decodeState, type Mirror } from "./mirror.js";
import { byAge, byDependence, type Entry, identityOf, keyOf } from "./outbox.js";
import { replaceState } from "./replace.js";

/** How long the storage may lack updates of other clients: 2 s, and 2 s more for each MB of state. */
const syncAfterMs = (stateBytes: number): number => 2000 + stateBytes / 500;

/** How soon a tab tells the others of a write, and how soon one that is offline then reads it. */
const shareAfterMs = 100;

/**
 * A sync handles every pending update, so each one puts it off by this time. Syncs then take a fixed share of the time,
 * however many there are.
 */
const perUpdateMs = 0.25;

/** How long the provider waits for a silent storage before it goes on without. */
const patienceMs = 5000;

/** A storage that is slow but answers gets that time up to this often. */
const maxRounds = 6;

/** Tabs agree after two claims, or a few more if they compete. */
const maxClaims = 20;

/** How often a sync starts over at once, because another tab has saved since its read. */
const maxConflicts = 3;

const bare = ({ producer, seq, update }: Pending): Pending => ({ producer, seq, update });

const nameOf = (at: Omit<Checkpoint, "snapshot" | "waiting">): string =>
  [at.identity, at.createdAt, at.offset, at.base, at.trail?.join()].join(" ");

/**
 * Reports whether a mirror has read the last messages of a state. After a rollback or a stranger's snapshot, offsets do
 * not tell.
 */
const continues = (mirror: Mirror, { base, trail, unverified }: Checkpoint): boolean =>
  base === mirror.base && !unverified && mirror.trail.some((step) => step.join() === trail?.at(-1)?.join());

/**
 * Keeps a ledger in a storage: the mirror as the state, and the outbox as the pending updates. Tabs share the storage,
 * so it reads and merges before it replaces the state. They tell each other when to read, but never what: users may
 * differ.
 */
export class LocalCopy {
  loaded = false;
  /** Why the last sync could not read the storage, which may then have an identity and edits that the ledger lacks. */
  unread: Error | undefined;
  /**
   * The ledger took a stream's identity before the storage could be read, and the storage has turned out to have
   * another document.
   */
  displaced = false;
  readonly dependencies: Dependencies;
  readonly #channel: BroadcastChannel | undefined;
  readonly #unwatch: (() => void) | undefined;
  readonly #obsolete = new Map<string, Pending>(); // in the storage, and no longer in the outbox
  readonly #unreadable = new Set<string>();
  #claims: Pending[] = []; // as of the last read
  #hadState = false; // or a claim, which shows that the stream has existed
  #merged = ""; // the name of the stored state that the document is known to have
  #saved = ""; // the name of the state that this provider saved last
  /**
   * The mirror that was last loaded or saved. A downloaded one may have more or less than a state at the same offset,
   * so their offsets say nothing.
   */
  #mirror: Mirror | undefined;
  #stateBytes = 0;
  #updates = 0; // pending in the storage, as of the last sync
  #writing = 0;
  #progress = 0; // counts the storage's answers
  #running: Promise<void> = Promise.resolve();
  #queued: Promise<void> | undefined;
  #stalled = false;
  #foreign = false; // the state is of another stream, so no reload would show this one's edits
  #closed = false;
  #uninformed: boolean; // neither an earlier provider nor the storage has told the ledger which document it has
  #timer: Timer | undefined;
  #announcement: Timer | undefined;

  constructor(
    private readonly storage: Storage,
    private readonly ledger: Ledger,
    private readonly faults: Faults,
    url: string,
    private readonly onDisplaced: () => void,
  ) {
    this.#uninformed = ledger.identity === undefined;
    this.dependencies = new Dependencies(ledger, async (pending) => {
      this.remove([pending]);
      await storage.add(pending);
    });
    if ("BroadcastChannel" in globalThis) {
      this.#channel = new BroadcastChannel(`ursula ${url}`);
      this.#channel.onmessage = () => {
        this.syncSoon(ledger.following ? undefined : shareAfterMs + this.#stateBytes / 10_000);
      };
      unref(this.#channel);
    }
    this.#unwatch = storage.onCleared?.(() => {
      this.close();
      [this.unread, this.#uninformed] = [undefined, false];
      for (const entry of ledger.outbox.entries) ledger.outbox.update(entry, { stored: "no" });
      faults.set("storage", new Error("the local copy was erased, and this provider no longer keeps one"));
    });
  }

  /** Whether the storage is known to have no copy of a stream that has existed. */
  get unused(): boolean {
    return !this.#hadState && !this.#uninformed && !this.unread;
  }

  /** Whether a read of the storage has shown that the stream has existed. */
  get used(): boolean {
    return this.#hadState;
  }

  /** The updates that the next save deletes. */
  get obsolete(): Pending[] {
    return [...this.#obsolete.values()];
  }

  /**
   * Gives a ledger without an identity the one on which the tabs agree: `found`, or another tab's. Call it after a
   * sync. If the storage fails, it gives none.
   */
  async agree(found: string): Promise<void> {
    const { ledger, storage } = this;
    try {
      // A storage that drops its writes would be asked forever.
      for (
        let tries = 0;
        tries < maxClaims && ledger.identity === undefined && !this.#closed && !this.unread;
        tries++
      ) {
        const next = nextClaim(this.#claims, found, () => ledger.local.replica().encode());
        if (typeof next === "string") {
          ledger.claim(next);
        } else {
          this.#obsolete.set(keyOf(next), next);
          await within(patienceMs, "the storage", storage.add(next));
          await this.sync(false);
        }
      }
    } catch (error) {
      this.#failed(error);
    }
  }

  /** Writes an entry. If that fails, the next sync tries again. */
  readonly add = async (entry: Entry): Promise<void> => {
    if (this.#closed || this.#foreign) return;
    const { outbox } = this.ledger;
    outbox.update(entry, { stored: "writing" });
    this.#writing++;
    try {
      await Promise.all([this.dependencies.store(), this.storage.add(bare(entry))]);
      outbox.update(entry, { stored: this.#isForeign() ? "no" : "yes" });
      this.#progress++;
      this.#announceSoon();
    } catch (error) {
      outbox.update(entry, { stored: "no" });
      this.#failed(error);
    }
    if (--this.#writing === 0) this.faults.changed.notify(); // in a burst, the announcements do
  };

  /** Deletes entries with the next state. */
  remove(entries: readonly Pending[]): void {
    if (!this.#closed) for (const entry of entries) this.#obsolete.set(keyOf(entry), bare(entry));
    this.syncSoon();
  }

  syncSoon(afterMs = syncAfterMs(this.#stateBytes), updates = Math.max(this.#updates, this.ledger.outbox.size)): void {
    const ms = afterMs + perUpdateMs * updates;
    if (this.#closed || (this.#timer && this.#timer.due <= now() + ms)) return;
    this.#timer?.cancel();
    this.#timer = new Timer(
      ms,
      () => {
        this.#timer = undefined;
        void this.sync();
      },
      !this.faults.current.storage,
    );
  }

  /** Starts now the sync that is planned, if there is one. */
  hurry(): void {
    this.#timer?.fire();
  }

  /**
   * Merges the storage into the ledger, and with `save` the ledger into the storage. It never rejects, and does not
   * wait for a storage that hangs.
   */
  async sync(save = true): Promise<void> {
    const run = (): Promise<void> =>
      this.#sync(save)
        .catch((error: unknown) => {
          this.#failed(error);
        })
        .finally(() => (this.#stalled = false));
    const done = save
      ? (this.#queued ??= this.#running = this.#running.then(() => ((this.#queued = undefined), run())))
      : (this.#running = this.#running.then(run));
    for (let round = 0, progress; round < maxRounds && !this.#stalled && progress !== this.#progress; round++) {
      progress = this.#progress;
      if (
        await within(patienceMs + this.#stateBytes / 1000, "the storage", done).then(
          () => true,
          () => false,
        )
      )
        return;
    }
    this.#stalled = true;
    const error = timeoutError("the storage");
    if (!this.#closed) this.unread = error;
    this.#failed(error);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#timer?.cancel();
    this.#announcement?.cancel();
    if (this.#announcement !== undefined) this.#channel?.postMessage(null);
    this.#channel?.close();
    this.#unwatch?.();
  }

  async #sync(save: boolean, conflicts = 0): Promise<void> {
    const { ledger } = this;
    if (this.#isClosed()) return;
    if (save) await this.#addAll(); // also if the storage cannot be read
    const expected = ledger.outbox.entries.filter((entry) => entry.stored === "yes");
    const read = await this.#read().catch((error: unknown) => {
      if (!this.#isClosed()) this.unread = asError(error);
      throw error;
    });
    if (!read || this.#isClosed()) return;
    const { updates, checkpoint, pending, state } = read;
    [this.unread, this.#uninformed] = [undefined, false];
    const adopted = this.#adopt(pending);
    let merged: boolean;
    // A shallow snapshot loads only into an empty document, and in Loro 1.8 not even an update may wait there.
    for (const { update, flaw } of adopted) if (flaw) ledger.apply([update]);
    try {
      merged = this.#merge(updates, checkpoint);
    } finally {
      // The others depend on the state.
      if (adopted.length > 0) ledger.apply(adopted.filter(({ flaw }) => !flaw).map(({ update }) => update));
      ledger.confirm();
      ledger.audit();
    }
    const present = new Set(pending.map(keyOf));
    // Another tab's save has deleted it.
    for (const entry of expected) if (!present.has(keyOf(entry))) ledger.outbox.update(entry, { stored: "no" });
    this.loaded = true;
    this.faults.changed.notify();
    if (!save) return;
    await this.#addAll();
    const conflict = merged && (await this.#save(state, checkpoint)) === "conflict";
    if (conflict && conflicts < maxConflicts) return this.#sync(save, conflicts + 1);
    if (conflict) this.syncSoon();
    if (!this.#isClosed() && !ledger.outbox.some((entry) => entry.stored === "no"))
      this.faults.set("storage", undefined);
  }

  /** Loads the storage, and throws unless it has the ledger's document. */
  async #read(): Promise<(ReturnType<typeof decodeState> & Stored) | undefined> {
    const { ledger } = this;
    const { state, pending } = await this.storage.load();
    this.#progress++;
    if (this.#closed) return undefined;
    this.#claims = pending.filter(isClaim);
    this.#hadState ||= Boolean(state?.length) || this.#claims.length > 0;
    [this.#stateBytes, this.#updates] = [state?.length ?? 0, pending.length];
    const decoded = state?.length ? decodeState(state) : { updates: [] };
    const [stored, taken] = [decoded.checkpoint?.identity, this.#uninformed ? ledger.identity : undefined];
    this.#foreign =
      stored === undefined
        ? taken !== undefined && pending.some((update) => (identityOf(update) ?? taken) !== taken)
        : !ledger.claim(stored);
    const before = this.displaced;
    this.displaced = this.#foreign && this.#uninformed;
    if (!this.#foreign) {
      for (const claim of this.#claims) this.#obsolete.set(keyOf(claim), bare(claim)); // the state takes their place
      return { ...decoded, pending, state };
    }
    for (const entry of ledger.outbox.entries) ledger.outbox.update(entry, { stored: "no" });
    if (this.displaced && !before) this.onDisplaced();
    this.faults.changed.notify();
    throw new Error("the storage has the copy of another document");
  }

  /**
   * Gives the document what the stored state has, and reports whether the state may be replaced. Throws if it is
   * damaged, and the mirror has not reached it.
   */
  #merge(updates: Uint8Array[], checkpoint: Checkpoint | undefined): boolean {
    const { ledger } = this;
    if (updates.length === 0) return true;
    const earlier = checkpoint && ledger.mirror && precedes(checkpoint, ledger.mirror);
    if (
      (checkpoint && nameOf(checkpoint) === this.#merged) ||
      (earlier && this.#mirror && ledger.mirror === this.#mirror && continues(this.#mirror, checkpoint))
    )
      return true;
    if (ledger.detached) return false;
    if (earlier) {
      ledger.apply(updates.filter((update) => ledger.isUpdate(update))); // the mirror makes up for a damaged one
    } else if (checkpoint && !ledger.following) {
      ledger.restore(updates, checkpoint);
      this.#mirror = ledger.mirror;
    } else {
      for (const update of updates) ledger.local.inspect(update);
      ledger.apply(updates);
    }
    if (checkpoint) this.#merged = nameOf(checkpoint);
    return !ledger.unapplied;
  }

  /** Takes over the pending updates of other providers. */
  #adopt(pending: readonly Pending[]): Entry[] {
    const { ledger } = this;
    const known = new Set(ledger.outbox.entries.map(keyOf));
    const entries: Entry[] = [];
    const isNew = (key: string): boolean => !known.has(key) && !this.#obsolete.has(key) && !this.#unreadable.has(key);
    for (const found of pending
      .filter((update) => isNew(keyOf(update)))
      .map(bare)
      .sort(byAge)) {
      const identity = identityOf(found);
      if (identity !== undefined && !ledger.claim(identity)) continue;
      try {
        if (!ledger.detached)
          entries.push({
            ...found,
            ...ledger.local.inspect(found.update),
            stored: "yes",
            received: wasReceived(found),
          });
      } catch (cause) {
        this.#unreadable.add(keyOf(found));
        this.faults.report(new Error("skipped a damaged update in the storage", { cause }));
      }
    }
    if (entries.length > 0) ledger.outbox.adopt(entries);
    return entries.sort(byDependence);
  }

  async #addAll(): Promise<void> {
    this.dependencies.retry();
    await Promise.all(this.ledger.outbox.entries.filter((entry) => entry.stored === "no").map(this.add));
  }

  /**
   * The old state and the obsolete entries may be the only copy of what is in the outbox now, so all of that must be
   * stored first.
   */
  async #save(expected: Uint8Array | undefined, stored: Checkpoint | undefined): Promise<"conflict" | undefined> {
    const { mirror, identity, outbox, unaudited } = this.ledger;
    if (!mirror || unaudited) return;
    const name = nameOf({
      identity,
      createdAt: mirror.createdAt,
      offset: mirror.offset,
      base: mirror.base,
      trail: mirror.trail,
    });
    const comparable = stored !== undefined && mirror === this.#mirror;
    const newer =
      !comparable ||
      (nameOf(stored) !== name &&
        (name !== this.#saved || (precedes(stored, mirror) && stored.offset !== mirror.offset)));
    const saved = this.dependencies.saving();
    if (comparable && nameOf(stored) === name) saved();
    if (!newer && this.#obsolete.size === 0) return;
    const [state, obsolete, entries] = [mirror.encode(identity), [...this.#obsolete.values()], outbox.entries];
    for (const entry of entries) while (entry.stored === "writing") await this.faults.changed.wait();
    if (this.#closed || entries.some((entry) => entry.stored !== "yes")) return;
    const replaced = await replaceState(this.storage, expected, state, obsolete, () => !this.#closed);
    this.#progress++;
    if (!replaced) return "conflict";
    saved();
    this.#updates -= obsolete.length;
    for (const entry of obsolete) this.#obsolete.delete(keyOf(entry));
    [this.#mirror, this.#merged, this.#saved, this.#stateBytes] = [mirror, name, name, state.length];
    this.#announceSoon();
    return undefined;
  }

  #isForeign(): boolean {
    return this.#foreign;
  }

  #isClosed(): boolean {
    return this.#closed;
  }

  #announceSoon(): void {
    if (this.#closed) return;
    this.#announcement ??= new Timer(shareAfterMs, () => {
      this.#announcement = undefined;
      this.#channel?.postMessage(null);
      this.faults.changed.notify();
    });
  }

  #failed(error: unknown): void {
    if (this.#closed) return;
    this.faults.set("storage", error ?? new Error("the storage failed"));
    // An unsaved edit must not wait because many others are stored.
    this.syncSoon(undefined, this.ledger.outbox.unsaved.size);
  }
}
