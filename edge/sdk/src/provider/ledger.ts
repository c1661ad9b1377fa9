import { Timer } from "../clock.js";
import { asError } from "../errors.js";
import type { Local } from "./crdt.js";
import type { Faults } from "./faults.js";
import { History } from "./history.js";
import { type Checkpoint, Mirror } from "./mirror.js";
import type { Entry, Outbox } from "./outbox.js";
import { Ranges } from "./ranges.js";

/** How long after a change the whole document is compared again. */
const auditAfterMs = 1000;

/** Updates may arrive shortly before those that they depend on, so they are an error only after this time. */
const reportAfterMs = 1000;

/**
 * For each document that has had a provider, the identities of its streams by URL. A document in memory outlives its
 * providers.
 */
const identities = new WeakMap<object, Map<string, string>>();

/**
 * Accounts for every operation of the document: after `audit`, each is in the mirror or in the outbox. Events only add
 * to the outbox sooner. An entry leaves the outbox when the mirror has it, never because of an acknowledgement.
 */
export class Ledger {
  mirror: Mirror | undefined;
  /** A live read advances the mirror, so nothing else may replace it. */
  following = false;
  /** The application has its document back, and the ledger no longer touches it. */
  detached = false;
  /** The mirror was replaced without an audit, so the document may have operations that are in neither place. */
  unaudited = false;
  /** The stream has updates that the document refuses. */
  unapplied: Error | undefined;
  readonly history: History;
  readonly #identities: Map<string, string>;
  readonly #unobserve: () => void;
  readonly #incomplete = new Error(
    "updates of the stream wait for others that it lacks, until a client that has those connects",
  );
  #waiting = new Ranges(); // operations of the mirror that the document has not applied
  #reporting: Timer | undefined;
  #timer: Timer | undefined;
  #markRefused = false; // so an audit adds the mark only with edits
  #accounted = 0; // the document has at least so many operations that are accounted for

  constructor(
    readonly local: Local,
    readonly outbox: Outbox,
    private readonly url: string,
    private readonly faults: Faults,
    /** Gets operations of the stream before the document does. */
    private readonly onReceive: (ranges: Ranges) => void,
  ) {
    this.history = new History(local, url);
    this.#identities = identities.get(local.doc) ?? new Map<string, string>();
    identities.set(local.doc, this.#identities);
    this.#unobserve = local.observe((update) => {
      this.#edited(update);
    }, this.#auditAndReport);
  }

  /** Of the stream that the document's content belongs to. Once it is known, it never changes. */
  get identity(): string | undefined {
    return this.#identities.get(this.url);
  }

  /** An error while the document does not show updates of the stream, because they wait for others. */
  get waiting(): Error | undefined {
    return this.#waiting.empty ? undefined : this.#incomplete;
  }

  /** Whether the document has edits that only the next audit will put in the outbox. */
  get behind(): boolean {
    const { local } = this;
    try {
      if (this.detached || !local.unobserved) return false;
      if (local.unobserved.uncommitted()) return true;
      // A version grows with each author of the history, so a keystroke only compares the count.
      const count = local.unobserved.count();
      if (count !== this.#accounted && !this.#unaccounted(local.unobserved.version()).empty) return true;
      this.#accounted = count;
      return false;
    } catch {
      return false; // the application has freed the document
    }
  }

  /** Takes the identity if none is known, and reports whether the document belongs to it. */
  claim(identity: string): boolean {
    if (this.identity === undefined) this.#identities.set(this.url, identity);
    return this.identity === identity;
  }

  /** Adds what is unaccounted for to the outbox, and returns the document's version. */
  audit(): Ranges {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.detached) return new Ranges();
    const version = this.local.version();
    this.#checkApplied();
    this.history.check(this.mirror);
    let missing = this.#unaccounted(version);
    if (this.#markRefused) {
      if (this.outbox.unsent.size > 0) this.addPrelude(); // they may be another tab's
      if (this.local.marks?.covers(missing)) missing = new Ranges();
    }
    if (!missing.empty) {
      this.mirror?.refresh();
      missing = this.#unaccounted(missing);
    }
    if (!missing.empty && this.local.prelude) {
      this.addPrelude();
      missing = this.#unaccounted(missing);
    }
    if (!missing.empty) {
      const update = this.local.export(missing);
      const { ranges, flaw } = this.local.inspect(update);
      const incomplete = ranges.covers(missing) ? undefined : new Error("a part of the document cannot be exported");
      this.outbox.add(update, { ranges: ranges.addAll(missing), flaw: flaw ?? incomplete }, this.identity);
    }
    this.faults.changed.notify();
    return version;
  }

  /** Puts the document's prelude at the front of the outbox, unless it is accounted for. */
  addPrelude(): void {
    const { prelude } = this.local;
    if (prelude && !this.#unaccounted(prelude.ranges).empty)
      this.outbox.addFirst(prelude.update, prelude, this.identity);
  }

  /**
   * Gives up a refused mark, unless there are edits that it must precede, and reports whether it has. The next edit
   * brings it back.
   */
  dropMark(refusal: Error): boolean {
    const { outbox } = this;
    if (outbox.size === 0 || outbox.some((entry) => !outbox.isMark(entry))) return false;
    outbox.remove(outbox.entries);
    outbox.resetRanges();
    if (this.local.prelude && !this.#markRefused)
      this.history.warn(
        `the document does not keep its history, because keepHistory could not mark it: ${refusal.message}`,
      );
    this.#markRefused = true;
    this.faults.changed.notify();
    return true;
  }

  isUpdate(bytes: Uint8Array): boolean {
    try {
      this.local.inspect(bytes);
      return true;
    } catch {
      return false;
    }
  }

  /** Applies messages that follow the mirror's offset. */
  receive(mirror: Mirror, messages: readonly unknown[], offset: string): void {
    const updates = mirror.applyMessages(messages, this.faults.report);
    mirror.advance(messages, offset);
    if (updates.length === 0) return;
    const arrivals = this.#arrivals(mirror);
    this.onReceive(arrivals);
    this.apply(updates);
    this.#waiting.addAll(arrivals);
    this.#checkApplied();
    this.confirm();
    if (this.history.undecided) this.history.check(mirror);
    // An update can also release imported ones that have waited for it, without an event.
    this.#timer ??= new Timer(auditAfterMs, this.#auditAndReport, false);
  }

  /** Replaces the mirror with a downloaded one, which has these updates. */
  reset(mirror: Mirror, updates: readonly Uint8Array[]): void {
    const old = this.mirror;
    this.onReceive(mirror.received);
    this.#replace(mirror, updates);
    if (this.detached && old) this.#auditMirror(old);
  }

  /**
   * Adds what only an old mirror has to the outbox. It stands in for `audit` after `detach`, because the last edits may
   * depend on operations that the stream has lost.
   */
  #auditMirror(old: Mirror): void {
    this.mirror?.refresh();
    const missing = this.#unaccounted(old.received);
    if (missing.empty) return;
    this.outbox.changeProducer(); // the time may suffice only for the last edits, which no other client has
    for (const update of old.replica.export(missing))
      this.outbox.add(update, this.local.inspect(update), this.identity);
    this.faults.changed.notify();
  }

  /** What only the old mirror had goes to the outbox. */
  #replace(mirror: Mirror, updates: readonly Uint8Array[]): void {
    this.unaudited ||= this.detached && this.mirror !== undefined;
    this.mirror = mirror;
    this.outbox.resetRanges();
    this.apply(updates);
    if (!this.detached) this.#waiting = this.local.waiting(mirror.received);
    this.confirmDerived();
    this.audit();
  }

  /** Replaces the mirror with a stored one. Throws if the state is damaged. */
  restore(
    updates: readonly Uint8Array[],
    { offset, createdAt, snapshot, base, trail, unverified, history }: Checkpoint,
  ): void {
    const mirror = new Mirror(this.local.replica(), offset, createdAt);
    for (const update of updates) mirror.apply(update);
    [mirror.snapshot, mirror.base, mirror.trail, mirror.unverified] = [snapshot, base, trail ?? [], unverified];
    mirror.stale = !trail && mirror.replica.mayBeEdited?.() === true;
    mirror.collected = !history;
    mirror.doubt();
    this.#replace(mirror, updates);
  }

  /**
   * Applies valid updates to the document. Exceptions of the application's observers end up here too, and are only
   * reported.
   */
  apply(updates: readonly Uint8Array[]): void {
    if (this.detached) return;
    try {
      this.local.apply(updates);
    } catch (first) {
      // An observer does not throw again, because the second attempt changes nothing.
      const errors = new Map([[asError(first).message, first]]);
      for (const update of updates) {
        try {
          this.local.apply([update]);
        } catch (error) {
          if (!this.local.version().covers(this.local.inspect(update).ranges)) this.unapplied = asError(error);
          errors.set(asError(error).message, error);
        }
      }
      for (const error of errors.values()) this.faults.report(error);
    }
  }

  /** Removes the entries that the mirror has. */
  confirm(): void {
    if (!this.mirror) return;
    this.#arrivals(this.mirror);
    this.outbox.confirm(this.mirror.received);
  }

  /** Is `confirm`, also for operations that the mirror derives. Finding those takes its whole document. */
  confirmDerived(): void {
    if (this.outbox.size > 0) this.mirror?.refresh();
    this.confirm();
  }

  /**
   * Replaces an entry with what the stream lacks of it, in updates of at most `limit` bytes where that is possible and
   * better.
   */
  cut(entry: Entry, limit: number): void {
    this.outbox.update(entry, { minimal: true });
    const missing = entry.ranges.minus(this.mirror?.received);
    if (this.detached || !this.local.version().covers(missing)) return;
    const divide = (ranges: Ranges): Uint8Array[] => {
      const update = this.local.export(ranges);
      return (
        (update.length > limit && !this.local.inspect(update).flaw ? ranges.halves()?.flatMap(divide) : undefined) ?? [
          update,
        ]
      );
    };
    const parts = divide(missing).map((update) => ({ update, ...this.local.inspect(update) }));
    const whole = parts.reduce((all, part) => all.addAll(part.ranges), new Ranges()).covers(missing);
    const better = entry.flaw !== undefined || parts.every(({ update }) => update.length < entry.update.length);
    if (!whole || !better || parts.some((part) => part.flaw)) return;
    this.outbox.replace(
      entry,
      parts.map(({ update, ranges }) =>
        this.outbox.add(update, { ranges, minimal: update.length > limit }, this.identity),
      ),
    );
    this.confirm();
  }

  /** Audits the document for the last time. */
  detach(): void {
    try {
      this.audit();
    } finally {
      this.detached = true;
      this.#unobserve();
    }
  }

  readonly #auditAndReport = (): void => {
    try {
      this.audit();
    } catch (error) {
      this.faults.report(error);
    }
  };

  #checkApplied(): void {
    if (this.waiting) this.#waiting = this.detached ? new Ranges() : this.local.waiting(this.#waiting);
    if (this.waiting) {
      this.#reporting ??= new Timer(
        reportAfterMs,
        () => {
          if (!this.unapplied) this.faults.set("waiting", this.waiting);
        },
        false,
      );
      return;
    }
    this.#reporting?.cancel();
    this.#reporting = undefined;
    this.faults.set("waiting", undefined);
  }

  /** Returns what is new in the mirror, and tells the outbox. */
  #arrivals(mirror: Mirror): Ranges {
    const added = mirror.received.takeAdded();
    this.outbox.arrived(added);
    return added;
  }

  #unaccounted(ranges: Ranges): Ranges {
    return ranges.minus(this.mirror?.received).minus(this.outbox.ranges);
  }

  #edited(update: Uint8Array): void {
    const contents = this.local.inspect(update);
    const { size } = this.#unaccounted(contents.ranges);
    if (size === 0) return;
    this.#accounted += size;
    this.addPrelude(); // the tab that uploads the edit may have no prelude
    this.outbox.add(update, contents, this.identity);
    this.faults.changed.notify();
  }
}
