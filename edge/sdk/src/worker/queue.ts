import { now } from "../clock.js";
import { type Attempts, fromJson, isSuspect } from "./attempts.js";
import type { ClaimedStream } from "./lease.js";

/** A worker's position in a pending stream. */
export interface Cursor {
  readonly name: string;
  offset: string;
  skippedBytes: number;
  attempts: Attempts;
  /** How often this worker has failed at the offset, in a read or a call. */
  failures: number;
  /** Whether one of those failures was in this lease. */
  failedInLease?: boolean;
}

/** The pending streams of one lease, in the order of their turns. */
export class Queue {
  /** Also those whose turn it is. */
  readonly #cursors = new Map<string, Cursor>();
  readonly #healthy = new Set<Cursor>();
  readonly #retries = new Set<Cursor>();
  #retryFirst = false;

  /** `previous` is the queue of the worker's last lease. It may know how an attempt has ended. */
  constructor(streams: readonly ClaimedStream[], previous?: Queue) {
    const cursors = streams.map((stream) => {
      const [cursor, known] = [cursorOf(stream), previous && previous.#cursors.get(stream.path)];
      if (known?.offset === cursor.offset && known.attempts.count === cursor.attempts.count) {
        const due = Math.max(known.attempts.due, cursor.attempts.due); // another worker's read may have failed since
        // Another worker may have excused that call, and made its own.
        const { attempts } = known.attempts.running ? cursor : known;
        [cursor.attempts, cursor.failures] = [{ ...attempts, due }, known.failures];
      } else if (known?.offset === cursor.offset) {
        // it has had its turn in another worker
        cursor.attempts = { ...cursor.attempts, due: Math.max(cursor.attempts.due, now()) };
      }
      return cursor;
    });
    // A claim is sorted by name, and a lease may end long before its last retry.
    for (const cursor of cursors.sort((a, b) => a.attempts.due - b.attempts.due)) this.put(cursor);
  }

  get waiting(): number {
    return this.#healthy.size + this.#retries.size;
  }

  /** How many of those have never failed. */
  get healthy(): number {
    return this.#healthy.size;
  }

  cursors(): Iterable<Cursor> {
    return this.#cursors.values();
  }

  /**
   * Adds a stream that the server has listed. A known one keeps its place, unless it was trimmed or replaced. A fork
   * may have its predecessor's offset.
   */
  add(stream: ClaimedStream): void {
    const known = this.#cursors.get(stream.path);
    if (known?.offset === stream.acked_offset && known.attempts.count <= (stream.attempt?.count ?? 0)) return;
    if (!known || this.#healthy.delete(known) || this.#retries.delete(known)) this.put(cursorOf(stream));
  }

  /** Puts a stream at the end. */
  put(cursor: Cursor): void {
    this.#cursors.set(cursor.name, cursor);
    (cursor.attempts.count + cursor.failures > 0 || cursor.attempts.error ? this.#retries : this.#healthy).add(cursor);
  }

  /** Ends the turn of a stream that has no more work. */
  drop({ name }: Cursor): void {
    this.#cursors.delete(name);
  }

  /**
   * Takes the next stream that is due at `time`, and that can run beside the `running` ones. Healthy streams and
   * retries alternate, so that neither kind waits for all of the other. With `holds`, it leaves those that have failed
   * in this lease.
   */
  take(time: number, running: ReadonlyMap<string, { cursor: Cursor }>, holds: boolean): Cursor | undefined {
    const hasSuspect = this.#retries.size > 0 && running.values().some(({ cursor }) => isSuspect(cursor.attempts));
    for (const waiting of this.#retryFirst ? [this.#retries, this.#healthy] : [this.#healthy, this.#retries]) {
      for (const cursor of waiting) {
        if (cursor.attempts.due > time || (holds && cursor.failedInLease)) continue;
        if (running.has(cursor.name) || (hasSuspect && isSuspect(cursor.attempts))) continue;
        waiting.delete(cursor);
        this.#retryFirst = waiting === this.#healthy;
        return cursor;
      }
    }
    return undefined;
  }

  /** Returns when the first pause after `time` ends. */
  nextDue(time: number): number {
    let first = Infinity;
    for (const {
      attempts: { due },
    } of this.#retries)
      if (due > time && due < first) first = due;
    return first;
  }
}

const cursorOf = (s: ClaimedStream): Cursor => ({
  name: s.path,
  offset: s.acked_offset,
  skippedBytes: s.skipped_bytes ?? 0,
  attempts: fromJson(s.attempt),
  failures: 0,
});
