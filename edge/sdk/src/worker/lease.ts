import { now, Timer, watchdog } from "../clock.js";
import type { Connection } from "../connection.js";
import { hasCode } from "../errors.js";
import { json } from "../media.js";
import { bodyHas } from "../proofs.js";
import type { Wake } from "../subscription.js";
import { Condition, timeoutError } from "../wait.js";

export interface Claim extends Wake {
  token: string;
  lease_ttl_ms: number;
}

/** How long acks are collected for one request, which is a synced write on the server. */
const ackEveryMs = 250;

/** How long a worker that stops waits for the server. If there is no answer, the lease expires. */
export const releaseMs = 3000;

/** Keeps the lease of one claim: renews it, sends acks, and aborts its signals when it may have ended. */
export class Lease {
  readonly #connection: Connection;
  readonly #acks = new Map<string, string>();
  readonly #lost = new AbortController();
  readonly #holders: AbortController[] = [];
  readonly #tick = new Condition();
  readonly #keeping: Promise<void>;
  #ending = false;
  #renewedAt = 0;
  #expiry: Timer | undefined;
  #cancelRelease: (() => void) | undefined;

  /** `sentAt` is when the claim was sent. `onError` gets the loss of the lease, and each refused ack with its stream. */
  constructor(
    connection: Connection,
    private readonly ackUrl: string,
    private readonly claim: Claim,
    sentAt: number,
    private readonly stop: AbortSignal,
    private readonly onError: (error: unknown, name?: string) => void,
  ) {
    // A request that hangs must leave time for another.
    this.#connection = connection.as(claim.token, Math.min(connection.timeoutMs, Math.max(claim.lease_ttl_ms / 3, 2000)));
    this.#renewed(sentAt);
    stop.addEventListener("abort", this.#stopped);
    this.#keeping = this.#keep().catch((error: unknown) => { this.#lose(error); });
  }

  /** Reports whether work may go on. It reads the clock, because timers are late after a blocked or suspended process. */
  held(): boolean {
    if (now() >= this.#renewedAt + this.claim.lease_ttl_ms) this.#expire();
    return !this.#lost.signal.aborted && !this.stop.aborted;
  }

  /** Returns a signal that aborts when `held` turns false. Node warns if concurrent requests share one. */
  signal(): AbortSignal {
    const holder = new AbortController();
    this.#holders.push(holder);
    return holder.signal;
  }

  ack(name: string, offset: string): void {
    this.#acks.set(name, offset);
  }

  /** Sends the remaining acks, and gives up the lease. */
  async end(): Promise<void> {
    this.#ending = true;
    this.#tick.notify();
    if (this.stop.aborted) this.#stopped();
    await this.#keeping;
    this.stop.removeEventListener("abort", this.#stopped);
    this.#expiry?.cancel();
    this.#cancelRelease?.();
  }

  /** Renewals go on until `end`, so that no other worker begins while handlers are still running. */
  readonly #stopped = (): void => {
    for (const holder of this.#holders) holder.abort(this.stop.reason);
    if (this.#ending) this.#cancelRelease ??= watchdog(releaseMs, () => { this.#lose(timeoutError("the release of the lease")); });
  };

  async #keep(): Promise<void> {
    for (let done = false; !done && !this.#lost.signal.aborted; ) {
      if (!this.#ending) await this.#tick.wait(this.#lost.signal, ackEveryMs);
      done = this.#ending;
      const acks = Array.from(this.#acks, ([stream, offset]) => ({ stream, offset }));
      this.#acks.clear();
      if (done || acks.length > 0 || now() - this.#renewedAt >= this.claim.lease_ttl_ms / 3) await this.#send(acks, done);
    }
  }

  async #send(acks: { stream: string; offset: string }[], done: boolean): Promise<void> {
    const { signal } = this.#lost;
    const body = JSON.stringify({ wake_id: this.claim.wake_id, generation: this.claim.generation, acks, done });
    try {
      await this.#connection.retry(signal, async () => {
        const sentAt = now();
        await this.#connection.once(this.ackUrl, { method: "POST", headers: { "Content-Type": json }, body, signal, proof: bodyHas("ok") });
        this.#renewed(sentAt);
      });
    } catch (error) {
      if (done && hasCode(error, "fenced")) return; // also the answer to a repeat after a lost response
      if (!hasCode(error, "invalid-offset") || acks.length === 0) throw error;
      // One invalid ack, such as that of a stream which has left the subscription, fails them all.
      const half = acks.length >> 1;
      if (half > 0) await this.#send(acks.slice(0, half), false);
      else this.onError(error, acks.pop()?.stream);
      await this.#send(acks.slice(half), done);
    }
  }

  /** The server starts the lease after the request was sent, so it ends here first. */
  #renewed(sentAt: number): void {
    this.#renewedAt = sentAt;
    this.#expiry?.cancel();
    this.#expiry = new Timer(sentAt + this.claim.lease_ttl_ms - now(), () => { this.#expire(); });
  }

  #expire(): void {
    this.#lose(timeoutError("the lease"));
  }

  #lose(reason: unknown): void {
    if (this.#lost.signal.aborted) return;
    for (const controller of [this.#lost, ...this.#holders]) controller.abort(reason);
    this.onError(reason);
  }
}
