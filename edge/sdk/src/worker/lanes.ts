import { now, Timer } from "../clock.js";
import type { Connection } from "../connection.js";
import { hasCode } from "../errors.js";
import type { Batch } from "../live.js";
import { escapeName } from "../urls.js";
import { abortable, Condition } from "../wait.js";
import { type Attempts, crashed, excused, failed, fromJson, started } from "./attempts.js";
import { type Ack, type Claim, type ClaimedStream, type Holder, Lease, pollMs } from "./lease.js";
import type { Work, WorkOptions } from "./options.js";
import { type Cursor, Queue } from "./queue.js";
import { readWork } from "./read.js";
import type { Failure } from "./subscribe.js";
import { withoutWakes } from "./wakes.js";

/** What the lanes need from their worker. */
export interface Context<T> {
  connection: Connection;
  /** The URLs of the bucket's root, and of the subscription. */
  root: string;
  url: string;
  options: WorkOptions & { concurrency: number };
  handler: (work: Work<T>) => unknown;
  stop: AbortSignal;
  report: (error: unknown, name?: string) => void;
  onStatus: (failure?: Failure) => void;
}

/** A claim that the server has granted. */
export interface Grant {
  claim: Claim;
  /** When its request was sent. */
  sentAt: number;
  /** Whether the server was away just before, so that the last lease has probably ended for that reason. */
  afterOutage: boolean;
}

/** How the turns of a lease went. */
export interface Outcome {
  /** Whether any work was finished. */
  succeeded: boolean;
  /** If the last turn has failed, when its stream is retried. Any worker waits for that time. */
  retryAt?: number;
}

/** The state of one lease. */
interface Term extends Outcome {
  lease: Lease;
  queue: Queue;
  /** The lease is kept until then. */
  keepUntil: number;
  /** Until then, the streams that have failed in this lease are not retried in it. */
  holdUntil: number;
}

/** One read of a stream, and one call of the handler. */
interface Turn {
  term: Term;
  cursor: Cursor;
  controller: AbortController;
  called: boolean;
  calledAt?: number;
}

/**
 * How long the lease is kept after a wake event. Subscriptions that select each other's wake streams would otherwise
 * wake each other for ever.
 */
const afterWakeEventMs = 3 * pollMs;

const [firstHoldMs, longestHoldMs] = [1000, 60_000];

/**
 * How long a failure holds back retries, unless a turn succeeds. The other calls of a broken worker end meanwhile, so
 * it becomes idle, and hands over.
 */
const holdMs = ({ cursor, calledAt }: Turn): number =>
  Math.min(
    (cursor.failedInLease ? 0 : firstHoldMs) + (calledAt === undefined ? 0 : 2 * (now() - calledAt)),
    longestHoldMs,
  );

const deletedError = (name: string): Error =>
  Object.assign(new Error(`the stream ${name} was deleted, or has left the subscription`), { code: "stream-deleted" });

/**
 * Runs the handler on the pending streams, in turns. A turn may outlast its lease, and keeps its lane and its stream
 * until it ends.
 */
export class Lanes<T> {
  readonly #turns = new Map<string, Turn>();
  readonly #changed = new Condition();
  readonly #reader: Connection;
  #last: Term | undefined;
  /** When the handlers' grace after a stop has ended. */
  #graceEndedAt = Infinity;

  constructor(private readonly context: Context<T>) {
    const {
      connection,
      stop,
      options: { graceMs = 0 },
    } = context;
    this.#reader = connection.with({ maxRetries: 1 }); // an unreadable stream must not keep its lane
    stop.addEventListener("abort", () => {
      this.#abort(stop.reason, ({ called }) => !called || graceMs === 0);
      const grace = new Timer(graceMs, () => {
        this.#graceEndedAt = now();
        this.#abort(stop.reason);
      });
      void this.drained().then(() => grace.cancel());
    });
  }

  /** Returns when a lane is free, or the worker stops. */
  async free(): Promise<void> {
    while (this.#turns.size >= this.context.options.concurrency && !this.context.stop.aborted)
      await this.#changed.wait();
  }

  /** Returns when no handler is running. */
  async drained(): Promise<void> {
    while (this.#turns.size > 0) await this.#changed.wait();
  }

  /** Works until nothing is pending, a failure leaves nothing to do, the lease is lost, or the worker has stopped. */
  async serve(grant: Grant): Promise<Outcome> {
    const { stop, options } = this.context;
    const term = this.#begin(grant);
    const { lease, queue } = term;
    while (lease.held()) {
      const time = now();
      const holds = time < term.holdUntil;
      const hasRoom = (): boolean => !stop.aborted && this.#turns.size < options.concurrency;
      for (let cursor; hasRoom() && (cursor = queue.take(time, this.#turns, holds));) this.#start(term, cursor);
      const busy = this.#turns.values().some((turn) => turn.term === term);
      if (term.retryAt !== undefined && this.#turns.size === 0) break; // this worker may be what is broken
      const lingers = now() < term.keepUntil;
      if (!busy && (stop.aborted || !(lingers || queue.waiting > 0))) break;
      // A handler that ignores its signal must not keep the standbys waiting.
      const releaseAt = this.#graceEndedAt + grant.claim.lease_ttl_ms;
      if (now() >= releaseAt) break;
      const next = Math.min(
        hasRoom() ? queue.nextDue(time) : Infinity,
        holds ? term.holdUntil : Infinity,
        lingers ? term.keepUntil : Infinity,
        releaseAt,
      );
      await this.#changed.wait(undefined, next === Infinity ? undefined : next - now());
    }
    await lease.end(stop);
    return term;
  }

  #begin({ claim, sentAt, afterOutage }: Grant): Term {
    const { connection, url, stop, report, onStatus } = this.context;
    // What was finished when the last lease ended need not be repeated, unless another worker has moved the cursor.
    const [finished, pending]: [Ack[], ClaimedStream[]] = [[], []];
    for (const stream of claim.streams.filter((s) => s.has_pending)) {
      const ack = this.#last?.lease.acks.get(stream.path);
      if (ack?.from === stream.acked_offset && !stream.skipped_bytes) finished.push(ack);
      else pending.push(stream);
    }
    const queue = new Queue(pending, this.#last?.queue);
    const holder: Holder = {
      listEveryMs: () => (stop.aborted ? Infinity : queue.healthy), // a long queue needs no news for a while
      onList: ({ streams = [], failure }) => {
        for (const stream of streams) queue.add(stream);
        onStatus(failure);
        this.#changed.notify();
      },
      onError: report,
      isCalling: () => this.#turns.values().some((turn) => turn.called && turn.term.queue === queue),
    };
    const lease = new Lease(connection, `${url}/ack`, claim, sentAt, holder);
    const term = (this.#last = { lease, queue, succeeded: finished.length > 0, keepUntil: 0, holdUntil: 0 });
    lease.lost.addEventListener("abort", () => {
      this.#abort(lease.lost.reason, ({ called }) => !called);
      // Another lane may notice the loss just after a blocking handler has returned, and before its promise has
      // settled.
      new Timer(0, () => {
        this.#abort(lease.lost.reason, (turn) => turn.term === term);
      });
    });
    for (const ack of finished) lease.ack(ack);
    for (const cursor of queue.cursors()) {
      if (cursor.attempts.running)
        record(term, cursor, afterOutage ? excused(cursor.attempts) : crashed(cursor.attempts, claim.lease_ttl_ms));
    }
    return term;
  }

  #abort(reason: unknown, selects: (turn: Turn) => boolean = () => true): void {
    for (const turn of this.#turns.values()) if (selects(turn)) turn.controller.abort(reason);
    this.#changed.notify();
  }

  #start(term: Term, cursor: Cursor): void {
    const turn = { term, cursor, controller: new AbortController(), called: false };
    this.#turns.set(cursor.name, turn);
    void this.#run(turn).then((hasMore) => {
      if (hasMore) term.queue.put(cursor);
      else term.queue.drop(cursor);
      this.#turns.delete(cursor.name);
      this.#changed.notify();
    });
  }

  /** Reports whether the stream needs another turn. */
  async #run(turn: Turn): Promise<boolean> {
    const {
      term,
      cursor,
      controller: { signal },
    } = turn;
    const before = cursor.attempts;
    try {
      const batch = await this.#read(turn);
      if (!batch) return false;
      await this.#call(turn, batch);
      term.lease.ack({
        stream: cursor.name,
        from: cursor.offset,
        offset: batch.offset,
        closed: (batch.closed && this.context.options.reportClose) || undefined,
      });
      [term.succeeded, term.retryAt, term.holdUntil] = [true, undefined, 0];
      Object.assign(cursor, {
        offset: batch.offset,
        skippedBytes: 0,
        attempts: fromJson(),
        failures: 0,
        failedInLease: false,
      });
      return !batch.upToDate;
    } catch (error) {
      if (!turn.called) cursor.attempts = before;
      if (term.lease.lost.aborted) return true; // the next claim finds the call marked as running
      if (signal.aborted) {
        record(term, cursor, { ...before, running: false });
        return false;
      }
      // The next list or claim has other offsets for a stream that was deleted, replaced or trimmed, or lacks it.
      const changed =
        !turn.called && hasCode(error, "stream-not-found", "stream-gone", "offset-gone", "offset-not-retained");
      if (changed) return false;
      record(term, cursor, failed(cursor.attempts, ++cursor.failures, error));
      term.holdUntil = Math.max(term.holdUntil, now() + holdMs(turn));
      [term.retryAt, cursor.failedInLease] = [cursor.attempts.due, true];
      this.context.report(error, cursor.name);
      return true;
    }
  }

  /** Returns the stream's next batch, unless that has no news. */
  async #read({ cursor, controller: { signal } }: Turn): Promise<Batch | undefined> {
    const { root, options } = this.context;
    const url = `${root}/${escapeName(cursor.name)}`;
    const batch = await readWork(this.#reader, url, cursor.offset, options.batch === false, signal);
    return this.#hasNews(batch, cursor) ? batch : undefined;
  }

  #hasNews({ messages, bytes, closed }: Batch, { skippedBytes }: { skippedBytes: number }): boolean {
    return messages.length + bytes.length + skippedBytes > 0 || (closed && this.context.options.reportClose === true);
  }

  /**
   * Records the attempt on the server, since it may kill the process, and then calls the handler. It returns only if
   * the batch is finished.
   */
  async #call(turn: Turn, batch: Batch): Promise<void> {
    const { term, cursor, controller } = turn;
    const [{ lease }, { name, skippedBytes }, { signal }] = [term, cursor, controller];
    const { abortOnDelete = true, wakeEvents = false, pattern, streams } = this.context.options;
    record(term, cursor, started(cursor.attempts), () => {
      if (abortOnDelete || !turn.called) controller.abort(deletedError(name));
    });
    await abortable(lease.flush(), signal);
    while (lease.held() && lease.aged()) await abortable(lease.flush(), signal);
    signal.throwIfAborted();
    const all = { ...batch, name, skippedBytes, attempt: cursor.attempts.count, signal } as Work<T>;
    const work = wakeEvents || pattern === name || streams?.includes(name) ? all : withoutWakes(all);
    if (work !== all) term.keepUntil = now() + afterWakeEventMs;
    if (!this.#hasNews(work, work)) return;
    // This is no failure for onError, which may stop a worker whose handler deals with the loss.
    if (skippedBytes > 0)
      console.warn(
        `stream ${name}: ${String(skippedBytes)} bytes before offset ${cursor.offset} were trimmed before their turn`,
      );
    [turn.called, turn.calledAt] = [true, now()];
    // The handler may never return, and the platform may kill the process for that.
    const excuse = (): void => {
      if (this.context.stop.aborted && !lease.lost.aborted) record(term, cursor, excused(cursor.attempts));
    };
    signal.addEventListener("abort", excuse);
    try {
      await this.context.handler(work);
    } finally {
      signal.removeEventListener("abort", excuse);
    }
    signal.throwIfAborted(); // an aborted handler may have returned early
  }
}

/** Changes the attempts at a cursor, here and on the server. */
function record({ lease }: Term, cursor: Cursor, attempts: Attempts, onStale?: () => void): void {
  cursor.attempts = attempts;
  lease.note({ stream: cursor.name, offset: cursor.offset, attempts, onStale });
}
