import { now, Timer, watchdog } from "../clock.js";
import type { Connection } from "../connection.js";
import { hasCode, isTemporary } from "../errors.js";
import { json } from "../media.js";
import { bodyHas } from "../proofs.js";
import type { Wake } from "../subscription.js";
import { Condition, timeoutError } from "../wait.js";
import { type Attempts, type AttemptsJson, toJson } from "./attempts.js";
import type { Failure } from "./subscribe.js";

export type ClaimedStream = Wake["streams"][number] & { attempt?: AttemptsJson };

/** A stream that has expired before its turn. Only the response to the request that finds it names it. */
export interface Expired {
  path: string;
  skipped_bytes: number;
}

export interface Claim extends Wake {
  streams: ClaimedStream[];
  /** The worker replaces it during a long lease. */
  token: string;
  lease_ttl_ms: number;
  extensions?: string[];
  expired?: Expired[];
}

/** The response to an ack. */
export interface Reply {
  stale?: string[];
  streams?: ClaimedStream[];
  expired?: Expired[];
  failure?: Failure;
}

/** Says that the work of a stream is done, `from` one offset to another. */
export interface Ack {
  stream: string;
  from: string;
  offset: string;
  closed?: boolean;
}

/** The attempts at an offset. `onStale` is called if the server's cursor is no longer there. */
export interface Note {
  stream: string;
  offset: string;
  attempts: Attempts;
  onStale?: () => void;
}

/** The user of a lease. */
export interface Holder {
  /** Returns how long after the answer to a list of the pending streams it wants the next. */
  listEveryMs(): number;
  onList(reply: Reply): void;
  /**
   * Gets the loss of the lease, each refused ack and expiry with its stream, and the errors of a request that keeps
   * failing while the lease is held.
   */
  onError(error: unknown, name?: string): void;
  /** Reports whether a handler is running. */
  isCalling(): boolean;
}

/** How long after the last answer with news a lease asks again, as for the deletion of a running stream. */
export const pollMs = 400;

/** How long an ack waits for the request that starts the next call. Each request is a synced write on the server. */
const lingerMs = 20;

/** How long a worker that stops waits for the server. If there is no answer, the lease expires. */
export const releaseMs = 3000;

const tickMs = 100;

/**
 * Returns a function that stops it, and returns the time rounded up. It counts ticks, so that a handler which blocks
 * the process adds only one.
 */
function stopwatch(): () => number {
  let [ms, timer]: [number, Timer?] = [0];
  const tick = (): void => {
    [ms, timer] = [ms + tickMs, new Timer(tickMs, tick)];
  };
  tick();
  return () => {
    timer?.cancel();
    return ms;
  };
}

/**
 * Keeps the lease of one claim. It has one request in flight, which renews the lease and carries all acks and notes so
 * far.
 */
export class Lease {
  /** Those that the server has not confirmed. */
  readonly acks = new Map<string, Ack>();
  readonly #lost = new AbortController();
  /** Aborts when the lease may have ended. */
  readonly lost = this.#lost.signal;
  readonly #timeoutMs: number;
  readonly #notes = new Map<string, Note>();
  readonly #running = new Map<string, Note>();
  readonly #staged = new Condition();
  /** The last failure since the lease was renewed. */
  #failure: unknown;
  readonly #answered = new Condition();
  readonly #keeping: Promise<void>;
  readonly #requests = { sent: 0, answered: 0 };
  readonly #at = { renewed: 0, answered: now(), polled: now(), listed: now(), due: Infinity };
  /**
   * How long the server took for the last list. The next waits at least as long, so that slow lists leave time for
   * acks.
   */
  #listMs = 0;
  #ending = false;
  #expiry: Timer | undefined;

  /** `sentAt` is when the claim was sent. */
  constructor(
    private readonly connection: Connection,
    private readonly ackUrl: string,
    private readonly claim: Claim,
    sentAt: number,
    private readonly holder: Holder,
  ) {
    // A request that hangs must leave time for another.
    this.#timeoutMs = Math.min(connection.timeoutMs, Math.max(claim.lease_ttl_ms / 3, 2000));
    this.#renewed(sentAt);
    this.#reportExpired(claim);
    this.#keeping = this.#keep().catch((error: unknown) => {
      this.#lose(error);
    });
  }

  /**
   * Reports whether work may go on. It reads the clock, because timers are late after a blocked or suspended process.
   */
  held(): boolean {
    if (now() >= this.#at.renewed + this.claim.lease_ttl_ms) this.#lose(timeoutError("the lease", this.#failure));
    return !this.lost.aborted;
  }

  /** Reports whether the process was blocked since the last response, so that a call should wait for a renewal. */
  aged(): boolean {
    return now() - this.#at.answered > this.claim.lease_ttl_ms / 3;
  }

  ack(ack: Ack): void {
    this.#notes.delete(ack.stream);
    this.#running.delete(ack.stream);
    this.acks.set(ack.stream, ack);
    this.#sendWithin(lingerMs);
  }

  note(note: Note): void {
    this.#notes.set(note.stream, note);
    if (note.attempts.running) this.#running.set(note.stream, note);
    else this.#running.delete(note.stream);
    this.#sendWithin(lingerMs);
  }

  /** Returns when the server has all acks and notes so far, or the lease is lost. */
  async flush(): Promise<void> {
    const request = this.#requests.sent + 1;
    this.#sendWithin(0);
    while (this.#requests.answered < request && !this.lost.aborted) await this.#answered.wait();
  }

  /**
   * Sends the remaining acks and notes, and gives up the lease. Once `stop` has aborted, it waits for `releaseMs` at
   * most.
   */
  async end(stop: AbortSignal): Promise<void> {
    let cancel: (() => void) | undefined;
    const hurry = (): void => {
      cancel = watchdog(releaseMs, () => {
        this.#lose(timeoutError("the release of the lease"));
      });
    };
    if (stop.aborted) hurry();
    stop.addEventListener("abort", hurry);
    this.#ending = true;
    this.#sendWithin(0);
    await this.#keeping;
    stop.removeEventListener("abort", hurry);
    cancel?.();
    this.#expiry?.cancel();
  }

  #sendWithin(ms: number): void {
    this.#at.due = Math.min(this.#at.due, now() + ms);
    this.#staged.notify();
  }

  async #keep(): Promise<void> {
    const at = this.#at;
    for (let done = false; !done && this.held();) {
      const [time, pollAt] = [now(), at.polled + pollMs];
      const pause = Math.min(at.due, pollAt, at.renewed + this.claim.lease_ttl_ms / 3) - time;
      if (pause > 0) {
        await this.#staged.wait(this.lost, pause);
        continue;
      }
      done = this.#ending;
      const polls = time >= pollAt && !done;
      const list = polls && time >= at.listed + Math.max(this.holder.listEveryMs(), this.#listMs);
      const [acks, notes] = [
        [...this.acks.values()],
        [...new Map([...(polls ? this.#running : []), ...this.#notes]).values()],
      ];
      this.#notes.clear();
      at.due = Infinity;
      this.#requests.sent++;
      const reply = await this.#send(acks, notes, { done, list });
      for (const ack of acks) if (this.acks.get(ack.stream) === ack) this.acks.delete(ack.stream);
      const stale = new Set(reply.stale);
      for (const note of notes) if (stale.has(note.stream)) note.onStale?.();
      if (list) this.holder.onList(reply);
      this.#requests.answered++;
      at.answered = now();
      if (polls) at.polled = at.answered;
      if (list) at.listed = at.answered;
      this.#answered.notify();
    }
  }

  async #send(acks: Ack[], notes: Note[], { done = false, list = false }): Promise<Reply> {
    try {
      return await this.connection.retry(this.ackUrl, this.lost, () =>
        this.#post({
          done,
          list: list || undefined,
          keep_skipped: done || undefined,
          acks: acks.map(({ stream, offset, closed }) => ({ stream, offset, closed })),
          attempts:
            notes.length > 0
              ? notes.map(({ stream, offset, attempts }) => ({ stream, offset, ...toJson(attempts) }))
              : undefined,
        }).catch(this.#outlast),
      );
    } catch (error) {
      if (done && hasCode(error, "fenced")) return {}; // also the answer to a repeat after a lost response
      if (!hasCode(error, "invalid-offset") || acks.length === 0) throw error;
      // One invalid ack, such as that of a stream which has left the subscription, fails them all.
      const half = acks.length >> 1;
      if (half > 0) await this.#send(acks.slice(0, half), [], {});
      else this.holder.onError(error, acks[0]?.stream);
      return this.#send(acks.slice(half || 1), notes, { done, list });
    }
  }

  async #post(fields: Record<string, unknown>): Promise<Reply> {
    const [sentAt, { wake_id, generation }] = [now(), this.claim];
    const body = JSON.stringify({ wake_id, generation, ...fields });
    const connection = this.connection.as(this.claim.token, this.#timeoutMs);
    const stop = fields.list ? stopwatch() : undefined;
    const response = await connection
      .once(this.ackUrl, {
        method: "POST",
        headers: { "Content-Type": json },
        body,
        signal: this.lost,
        proof: bodyHas("ok"),
      })
      .finally(() => {
        if (stop) this.#listMs = stop();
      });
    this.#renewed(sentAt);
    const reply = (await response.json()) as Reply;
    this.#reportExpired(reply);
    return reply;
  }

  #reportExpired({ expired = [] }: { expired?: Expired[] }): void {
    for (const { path, skipped_bytes: skippedBytes } of expired) {
      const error = new Error(`the stream ${path} has expired before ${String(skippedBytes)} bytes were handled`);
      this.holder.onError(Object.assign(error, { code: "stream-expired", skippedBytes }), path);
    }
  }

  /**
   * A request fails while the server cannot read one of its streams. A bare renewal reads none, so running handlers
   * need not be aborted.
   */
  readonly #outlast = async (error: unknown): Promise<never> => {
    this.#failure = error;
    const renewed =
      isTemporary(error) &&
      this.holder.isCalling() &&
      (await this.#post({ done: false, acks: [] }).then(
        () => true,
        () => false,
      ));
    if (renewed && this.aged()) this.holder.onError(error);
    throw error;
  };

  /** The server starts the lease after the request was sent, so it ends here first. */
  #renewed(sentAt: number): void {
    this.#at.renewed = sentAt;
    this.#failure = undefined;
    this.#expiry?.cancel();
    this.#expiry = new Timer(sentAt + this.claim.lease_ttl_ms - now(), () => {
      this.#lose(timeoutError("the lease", this.#failure));
    });
  }

  #lose(reason: unknown): void {
    if (this.lost.aborted) return;
    this.#lost.abort(reason);
    this.#answered.notify();
    this.holder.onError(reason);
  }
}
