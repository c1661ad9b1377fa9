import { concat, decodeText, encodeText } from "../bytes.js";
import { distance, isStart, type Position } from "../offsets.js";
import type { Snapshot } from "../stream.js";
import type { Replica } from "./crdt.js";
import { filler } from "./format.js";
import { Ranges } from "./ranges.js";
import { checksum, extend, type Step } from "./trail.js";

/** What a mirror had read up to an offset. `digest` and `bytes` are those of its `SnapshotAge`. */
export interface Anchor {
  offset: string;
  trail: readonly Step[];
  digest?: string;
  bytes: number;
}

/** What the storage keeps beside the state. */
export interface Checkpoint extends Position {
  identity?: string;
  snapshot: SnapshotAge;
  /** `Replica.waiting`, in base64. */
  waiting: string[];
  /** As in `Mirror`. Releases before 0.7 store none of these. */
  base?: string;
  trail?: readonly Step[];
  unverified?: Anchor;
  /**
   * The document keeps its history, and the state has all of it that the stream had. Releases before 0.8 do not store
   * it.
   */
  history?: true;
}

/**
 * The stream's newest snapshot that is known, and the updates after it. Its size is 0 if there is none that can be
 * read.
 */
export interface SnapshotAge {
  digest?: string;
  size: number;
  updates: number;
  /** From the snapshot's offset to the mirror's. Negative while the mirror is behind the snapshot. */
  bytes: number;
  /** There is no snapshot, and retention has deleted the updates before this offset. */
  truncatedAt?: string;
  /**
   * The messages after the snapshot include a `filler`, so the mirror lacks content until the stream has a newer one.
   */
  gap?: true;
}

/** Marks a snapshot as made from a mirror. It has all updates before its offset, unless it also names a base. */
export const mirrorType = "application/octet-stream; mirror=1";

/** Returns the content type for the snapshots of a mirror with this `base`. */
export const snapshotType = (base: string | undefined): string =>
  base === undefined ? mirrorType : `${mirrorType}; base=${base}`;

/** Returns the `base` of a mirror that starts from this snapshot. */
export function baseOf({ contentType, digest, offset }: Snapshot): string | undefined {
  if (contentType === mirrorType) return undefined;
  return contentType.startsWith(snapshotType(""))
    ? contentType.slice(snapshotType("").length)
    : checksum([digest, offset]).toString(16);
}

/**
 * A document with what the stream has up to an offset, and nothing else. Snapshots and the stored state are made from
 * it.
 */
export class Mirror implements Position {
  /** The operations in the stream, including those that wait for others. */
  readonly received = new Ranges();
  snapshot: SnapshotAge = { size: 0, updates: 0, bytes: 0 };
  /**
   * Names the last snapshot of a stranger in the mirror's ancestry. Mirrors with different bases may differ at the same
   * offset.
   */
  base: string | undefined;
  /** The last messages before the offset. */
  trail: readonly Step[] = [];
  /** Where reading was resumed, until the stream is known to have the same content there. */
  unverified: Anchor | undefined;
  /** The server no longer has the offset, or has other content before it. */
  stale = false;
  /** It is stale because a new snapshot was replaced before its type could be read. */
  missedSnapshot = false;
  /** Where the stream began when a download found its snapshot unreadable. It is not stored. */
  retainedAtDownload: string | undefined;
  /** It began with a stored state that may lack deleted content. */
  collected = false;
  /** By how many bytes the encoded document was smaller than the snapshot at the last `measure`. */
  shrunk = 0;
  /** The number of operations in messages since the last `measure`. */
  unmeasured = 0;
  #offset: string;
  #nextDoubt: Anchor | undefined;
  #refreshed = false;

  constructor(
    readonly replica: Replica,
    offset: string,
    readonly createdAt: string | undefined,
  ) {
    this.#offset = offset;
  }

  get offset(): string {
    return this.#offset;
  }

  /** Whether the document keeps its history, and the stream may have more of that than the mirror. */
  get lacksHistory(): boolean {
    const history = this.replica.history?.();
    return history === "partial" || (history === "whole" && this.collected);
  }

  /** What to compare with the stream next. */
  get anchor(): Anchor {
    return this.unverified ?? this.#here();
  }

  /** All that a snapshot at the mirror's offset relies on: the places in doubt, and that offset. Oldest first. */
  get anchors(): Anchor[] {
    const anchors = [this.unverified, this.#nextDoubt, this.#here()].filter((anchor) => anchor !== undefined);
    return anchors.filter(({ offset }, at) => offset !== anchors[at - 1]?.offset);
  }

  /** Whether reading was resumed at the mirror's offset, and the messages before it have not been compared since. */
  get endsInDoubt(): boolean {
    return this.unverified?.offset === this.offset || this.#nextDoubt?.offset === this.offset;
  }

  /**
   * Reports whether a snapshot is the known one. A digest does not cover the offset, and the same content hides more
   * updates at a later offset.
   */
  knowsSnapshot(digest: string, offset: string): boolean {
    return digest === this.snapshot.digest && distance(offset, this.offset) >= this.snapshot.bytes;
  }

  /** Reports whether a trim has deleted updates that the mirror relies on, because it has no readable snapshot. */
  hasLostUpdates(retainedOffset: string | undefined, hasSnapshot: boolean): boolean {
    if (retainedOffset === undefined || isStart(retainedOffset)) return false;
    if (!hasSnapshot) return retainedOffset > (this.snapshot.truncatedAt ?? "");
    const unreadable = this.snapshot.digest !== undefined && this.snapshot.size === 0;
    return unreadable && retainedOffset > (this.retainedAtDownload ?? "");
  }

  /** Notes that the next messages come from another response, and so perhaps from another history. */
  doubt(): void {
    if (this.unverified) this.#nextDoubt = this.#here();
    else this.unverified = this.#here();
  }

  /**
   * Returns a function to call once the stream has matched `anchor`. Doubts that arise meanwhile, or are about later
   * messages, stay.
   */
  verifying(): () => void {
    const { unverified } = this;
    if (this.#nextDoubt?.offset === unverified?.offset) this.#nextDoubt = undefined;
    return () => {
      if (unverified && unverified === this.unverified)
        [this.unverified, this.#nextDoubt] = [this.#nextDoubt, undefined];
    };
  }

  #here(): Anchor {
    return { offset: this.offset, trail: this.trail, digest: this.snapshot.digest, bytes: this.snapshot.bytes };
  }

  /** Moves the offset past messages that were applied. */
  advance(messages: readonly unknown[], next: string): void {
    this.trail = extend(this.trail, messages, this.#offset, next);
    this.snapshot.bytes += Math.max(distance(this.#offset, next), 0);
    this.#offset = next;
  }

  /** Returns the update's operations. Throws if the bytes are no update. */
  apply(update: Uint8Array, deferrable = false): Ranges {
    this.#refreshed = false;
    const ranges = this.replica.apply(update, deferrable);
    this.received.addAll(ranges);
    return ranges;
  }

  /**
   * Encodes the document to learn its size, which includes the updates that wait. An update does not show how many
   * bytes it deletes.
   */
  measure(): { state: Uint8Array; waiting: Uint8Array[] } {
    const [state, waiting] = [this.replica.encode(), this.replica.waiting()];
    this.unmeasured = 0;
    this.shrunk = Math.max(
      waiting.reduce((rest, update) => rest - update.length, this.snapshot.size - state.length),
      0,
    );
    return { state, waiting };
  }

  /**
   * Applies messages of the stream, and returns their updates. Every client skips the same ones that are no updates.
   */
  applyMessages(messages: readonly unknown[], report: (error: unknown) => void): Uint8Array[] {
    const [updates, causes]: [Uint8Array[], unknown[]] = [[], []];
    for (const message of messages) {
      try {
        if (message === filler) this.snapshot.gap = true;
        else updates.push(this.#applyMessage(message));
      } catch (cause) {
        causes.push(cause);
      }
    }
    this.snapshot.updates += messages.length;
    if (causes.length > 0)
      report(
        new TypeError(`skipped ${String(causes.length)} message(s) of the stream that are no updates`, {
          cause: causes[0],
        }),
      );
    return updates;
  }

  #applyMessage(message: unknown): Uint8Array {
    if (typeof message !== "string" && !(message instanceof Uint8Array))
      throw new TypeError("it is neither a string nor a frame");
    const update = typeof message === "string" ? Uint8Array.fromBase64(message) : message;
    this.unmeasured += this.apply(update, true).size;
    return update;
  }

  /** Adds the operations that the CRDT derives from others, such as the deletion of a value that lost a conflict. */
  refresh(): void {
    if (!this.#refreshed) this.received.addAll(this.replica.version());
    this.#refreshed = true;
  }

  /**
   * Returns the state for a storage: the encoded document, a `Checkpoint` in JSON, its length in 4 bytes, big-endian,
   * and the mark.
   */
  encode(identity: string | undefined): Uint8Array {
    const { offset, createdAt, snapshot, base, unverified } = this;
    const trail = this.stale ? undefined : this.trail;
    const history = this.replica.history?.() && !this.lacksHistory ? true : undefined;
    const checkpoint: Checkpoint = {
      identity,
      createdAt,
      offset,
      snapshot,
      waiting: this.replica.waiting().map((update) => update.toBase64()),
      base,
      trail,
      unverified,
      history,
    };
    const [text, length] = [encodeText(JSON.stringify(checkpoint)), new Uint8Array(4)];
    new DataView(length.buffer).setUint32(0, text.length);
    return concat([this.replica.encode(), text, length, encodeText(mark)]);
  }
}

/** Ends a state that has a checkpoint. The last character is the version of the format. */
const mark = "\0ursula1";

/** Returns the length of the encoded document with which a state begins. */
export function documentLength(state: Uint8Array): number {
  const end = state.length - mark.length - 4;
  if (end < 0 || decodeText(state.subarray(-mark.length)) !== mark) return state.length;
  return end - new DataView(state.buffer, state.byteOffset).getUint32(end);
}

/** Splits a stored state into its updates and its checkpoint. Release 0.3 stored the encoded document alone. */
export function decodeState(state: Uint8Array): { updates: Uint8Array[]; checkpoint?: Checkpoint } {
  const found = decodeText(state.subarray(-mark.length));
  if (!found.startsWith(mark.slice(0, -1))) return { updates: [state] };
  if (found !== mark) throw new Error("the storage was written by a later release of the SDK");
  const [start, end] = [documentLength(state), state.length - mark.length - 4];
  const checkpoint = JSON.parse(decodeText(state.subarray(start, end))) as Checkpoint;
  const waiting = checkpoint.waiting.map((text) => Uint8Array.fromBase64(text));
  return { updates: [state.subarray(0, start), ...waiting], checkpoint };
}
