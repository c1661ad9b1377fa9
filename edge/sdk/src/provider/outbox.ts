import { temporaryProducerId } from "../appender.js";
import type { Pending } from "../storage.js";
import type { Contents } from "./crdt.js";
import { Ranges } from "./ranges.js";

/** An update that has not been read back from the stream. */
export interface Entry extends Pending, Contents {
  stored: "no" | "writing" | "yes";
  /** The server has acknowledged it, and has it before this offset. */
  acknowledged?: string;
  /** Why it is left out of uploads, although it has no flaw. */
  refusal?: Error;
  /** It was cut from the document since the last retry, so it cannot get smaller. */
  minimal?: boolean;
  /** It came from the stream, so it is not unsent unless a restore turns out to have lost it. */
  received?: boolean;
  /** It replaces an entry that was acknowledged, and yet was not in the stream: how often that has happened, and when its refusal ends. */
  dropped?: { times: number; resendAt: number };
}

export const keyOf = ({ producer, seq }: Pending): string => `${producer} ${String(seq)}`;

/** Producer ids sort by time, so that updates are loaded after those that they depend on, and end in the stream's identity. */
export const newProducerId = (identity: string | undefined, mark = ""): string =>
  temporaryProducerId(Date.now().toString(36) + mark) + (identity === undefined ? "" : `.${identity}`);

export const byAge = (a: Pending, b: Pending): number => (a.producer === b.producer ? a.seq - b.seq : a.producer < b.producer ? -1 : 1);

/** Returns the identity of the stream for which an update was made, if that was known. */
export const identityOf = ({ producer }: Pending): string | undefined => /^__ds-tmp-[^.]*\.(.+)$/.exec(producer)?.[1];

/**
 * The updates that the stream is not known to have. Each has a producer and a sequence number of its own, which the storage
 * keeps, so that any tab can upload any of them exactly once.
 */
export class Outbox {
  #entries: Entry[] = [];
  #ranges: Ranges | undefined;
  #next: { identity: string | undefined; producer: string; seq: number } | undefined;

  /** `onAdd` and `onRemove` keep a storage in step. */
  constructor(
    private readonly onAdd: (entry: Entry) => void,
    private readonly onRemove: (entries: Entry[]) => void,
  ) {}

  get entries(): readonly Entry[] {
    return this.#entries;
  }

  get unsent(): Entry[] {
    return this.#entries.filter((entry) => entry.acknowledged === undefined && !entry.received);
  }

  /** The operations of all entries. */
  get ranges(): Ranges {
    return (this.#ranges ??= this.#entries.reduce((all, entry) => all.addAll(entry.ranges), new Ranges()));
  }

  add(update: Uint8Array, contents: Contents, identity: string | undefined, before?: Entry): Entry {
    if (!this.#next || this.#next.identity !== identity) this.#next = { identity, producer: newProducerId(identity), seq: 0 };
    const entry: Entry = { producer: this.#next.producer, seq: this.#next.seq++, update, ...contents, stored: "no" };
    this.#entries.splice(before ? this.#entries.indexOf(before) : Infinity, 0, entry);
    this.#ranges?.addAll(entry.ranges);
    this.onAdd(entry);
    return entry;
  }

  /** Takes over entries that other providers have stored. Sorted by time, entries mostly follow those that they depend on. */
  adopt(entries: Entry[]): void {
    this.#entries = entries.concat(this.#entries).sort(byAge);
    this.#ranges = undefined;
  }

  remove(done: (entry: Entry) => boolean): void {
    const [kept, removed]: [Entry[], Entry[]] = [[], []];
    for (const entry of this.#entries) (done(entry) ? removed : kept).push(entry);
    if (removed.length === 0) return;
    [this.#entries, this.#ranges] = [kept, undefined];
    this.onRemove(removed);
  }
}
