import { temporaryProducerId } from "../appender.js";
import type { Pending } from "../storage.js";
import type { Contents } from "./crdt.js";
import { Ranges } from "./ranges.js";
import { Waitlist } from "./waitlist.js";

interface Progress {
  stored: "no" | "writing" | "yes";
  /** The server has acknowledged it, and has it before this offset. */
  acknowledged?: string;
  /** Why it is left out of uploads, although it has no flaw. */
  refusal?: Error;
  /** It was cut from the document since the last retry, so it cannot get smaller. */
  minimal?: boolean;
  /** It came from the stream, so it is not unsent unless a restore turns out to have lost it. */
  received?: boolean;
  /**
   * It replaces an entry that was acknowledged, and yet was not in the stream: how often that has happened, and when
   * its refusal ends.
   */
  dropped?: { times: number; resendAt: number };
}

/** An update that has not been read back from the stream. Only `Outbox.update` changes it. */
export type Entry = Readonly<Pending & Contents & Progress>;

export const keyOf = ({ producer, seq }: Pending): string => `${producer} ${String(seq)}`;

/**
 * Producer ids sort by time, so that updates are loaded after those that they depend on, and end in the stream's
 * identity.
 */
export const newProducerId = (identity: string | undefined, mark = "", time = Date.now()): string =>
  temporaryProducerId(time.toString(36) + mark) + (identity === undefined ? "" : `.${identity}`);

export const byAge = (a: Pending, b: Pending): number =>
  a.producer === b.producer ? a.seq - b.seq : a.producer < b.producer ? -1 : 1;

/** Sorts entries after those that they depend on, because Yjs takes quadratic time for updates that wait. */
export const byDependence = (a: Entry, b: Entry): number =>
  Number(b.received ?? false) - Number(a.received ?? false) || byAge(a, b);

/** Returns the identity of the stream for which an update was made, if that was known. */
export const identityOf = ({ producer }: Pending): string | undefined => /^__ds-tmp-[^.]*\.(.+)$/.exec(producer)?.[1];

function include(set: Set<Entry>, entry: Entry, member: boolean): void {
  if (member) set.add(entry);
  else set.delete(entry);
}

/**
 * The updates that the stream is not known to have. Each has a producer and a sequence number of its own, which the
 * storage keeps, so that any tab can upload any of them exactly once. It has no limit, so it keeps the subsets that a
 * keystroke or a remote update looks at.
 */
export class Outbox {
  readonly #all = new Set<Entry>();
  readonly #subsets = {
    queued: new Set<Entry>(),
    acknowledged: new Set<Entry>(),
    unsent: new Set<Entry>(),
    unsaved: new Set<Entry>(),
    stuck: new Set<Entry>(),
  };
  /** The entries without an acknowledgement, in the order of their upload. */
  readonly queued: ReadonlySet<Entry> = this.#subsets.queued;
  /** The others, in the order of their acknowledgements. */
  readonly acknowledged: ReadonlySet<Entry> = this.#subsets.acknowledged;
  /** The queued entries that are edits: they do not come from the stream, and are more than a mark. */
  readonly unsent: ReadonlySet<Entry> = this.#subsets.unsent;
  /** The unsent entries that are not stored. */
  readonly unsaved: ReadonlySet<Entry> = this.#subsets.unsaved;
  /**
   * The entries that cannot be uploaded. The stream may have what a flawed one lacks, so it counts only after the
   * uploader has compared them.
   */
  readonly stuck: ReadonlySet<Entry> = this.#subsets.stuck;
  readonly #unchecked = new Set<Entry>(); // for the next `confirm`
  readonly #waitlist = new Waitlist<Entry>(); // the others, each under an operation that the mirror lacks
  #ranges = new Ranges();
  #next: { identity: string | undefined; producer: string; seq: number } | undefined;

  /** `onAdd` and `onRemove` keep a storage in step. */
  constructor(
    private readonly onAdd: (entry: Entry) => void,
    private readonly onRemove: (entries: readonly Entry[]) => void,
    private readonly marks?: Ranges,
  ) {}

  get size(): number {
    return this.#all.size;
  }

  /** A copy of all entries. */
  get entries(): Entry[] {
    return [...this.#all];
  }

  /**
   * The operations of all entries, and of those that have left since `resetRanges`. The mirror or other entries have
   * the latter.
   */
  get ranges(): Ranges {
    return this.#ranges;
  }

  /** Call it when the mirror is replaced. */
  resetRanges(): void {
    this.#ranges = this.entries.reduce((all, entry) => all.addAll(entry.ranges), new Ranges());
  }

  /** Reports whether an entry only says how the document is kept. */
  isMark({ ranges }: Entry): boolean {
    return !ranges.empty && this.marks?.covers(ranges) === true;
  }

  some(test: (entry: Entry) => boolean): boolean {
    for (const entry of this.#all) if (test(entry)) return true;
    return false;
  }

  add(update: Uint8Array, contents: Contents & Partial<Progress>, identity: string | undefined): Entry {
    if (!this.#next || this.#next.identity !== identity)
      this.#next = { identity, producer: newProducerId(identity), seq: 0 };
    const entry: Entry = { producer: this.#next.producer, seq: this.#next.seq++, update, ...contents, stored: "no" };
    this.#insert(entry);
    this.onAdd(entry);
    return entry;
  }

  /** Gives later entries another producer, so that they share no request with earlier ones. */
  changeProducer(): void {
    this.#next = undefined;
  }

  /** Adds an entry that is uploaded before all others, also by another tab. */
  addFirst(update: Uint8Array, contents: Contents, identity: string | undefined): void {
    const entry: Entry = { producer: newProducerId(identity, "", 0), seq: 0, update, ...contents, stored: "no" };
    this.#insert(entry);
    this.#arrange([entry, ...this.#all]);
    this.onAdd(entry);
  }

  /**
   * Takes over entries that other providers have stored. Later edits may depend on them, so they get a younger
   * producer.
   */
  adopt(entries: readonly Entry[]): void {
    for (const entry of entries) this.#insert(entry);
    this.#arrange(this.entries.sort(byDependence));
    if (entries.some((entry) => !entry.received)) this.changeProducer();
  }

  /** It also takes an entry that has left. To take back an acknowledgement, use `requeue`. */
  update(entry: Entry, change: Partial<Progress>): void {
    this.#index(Object.assign(entry, change));
  }

  /** Forgets all that is known about the server's view of the entries. */
  requeue(): void {
    for (const entry of this.#all)
      Object.assign(entry, { acknowledged: undefined, refusal: undefined, minimal: false, received: false });
    this.#arrange(this.entries);
  }

  /** Removes an entry, and moves these, which have been added for it, to its place. */
  replace(entry: Entry, parts: readonly Entry[]): void {
    this.#arrange(this.entries.flatMap((other) => (other === entry ? [...parts, entry] : other)));
    this.remove([entry]);
  }

  remove(entries: readonly Entry[]): void {
    const removed = entries.filter((entry) => this.#all.delete(entry));
    for (const entry of removed) this.#index(entry);
    if (removed.length > 0) this.onRemove(removed);
  }

  /** Notes operations that are new in the mirror, for the next `confirm`. */
  arrived(ranges: Ranges): void {
    for (const entry of this.#waitlist.take(ranges)) this.#unchecked.add(entry);
  }

  /** Removes the entries whose operations the mirror has. */
  confirm(received: Ranges): void {
    const done: Entry[] = [];
    for (const entry of this.#unchecked) {
      const lacking = received.lacks(entry.ranges);
      if (!lacking) done.push(entry);
      else if (this.#all.has(entry)) this.#waitlist.add(lacking, entry);
    }
    this.#unchecked.clear();
    this.remove(done);
  }

  #insert(entry: Entry): void {
    this.#all.add(entry);
    this.#unchecked.add(entry);
    this.#ranges.addAll(entry.ranges);
    this.#index(entry);
  }

  /** Orders the entries by their first place in the list. */
  #arrange(entries: readonly Entry[]): void {
    for (const set of [this.#all, this.#subsets.queued, this.#subsets.unsent]) set.clear();
    for (const entry of entries) {
      this.#all.add(entry);
      this.#index(entry);
    }
  }

  #index(entry: Entry): void {
    const { queued, acknowledged, unsent, unsaved, stuck } = this.#subsets;
    const present = this.#all.has(entry);
    const waits = present && entry.acknowledged === undefined;
    const edit = waits && !entry.received && !this.isMark(entry);
    include(queued, entry, waits);
    include(acknowledged, entry, present && !waits);
    include(unsent, entry, edit);
    include(unsaved, entry, edit && entry.stored !== "yes");
    include(stuck, entry, present && Boolean(entry.refusal ?? (entry.flaw && entry.minimal)));
  }
}
