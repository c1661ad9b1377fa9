import type { Client } from "../client.js";
import { now } from "../clock.js";
import { type Connection, pauseAfter } from "../connection.js";
import { hasCode, hasStatus, isAnswer, isErrorPage, isTemporary, UrsulaError } from "../errors.js";
import { json } from "../media.js";
import type { Outage } from "../outage.js";
import { bodyHas } from "../proofs.js";
import { Stream, withoutRetries } from "../stream.js";
import { escapeName } from "../urls.js";
import { Condition, Scope, sleep } from "../wait.js";
import { type Grant, Lanes, type Outcome } from "./lanes.js";
import { type Claim, releaseMs } from "./lease.js";
import { checkOptions, type Work, type WorkOptions } from "./options.js";
import { type Failure, readSubscription, subscribe } from "./subscribe.js";
import { ensureWakeStream, followWakes, trimEvery, trimWakes, wakeStreamPrefix } from "./wakes.js";

/** The longest time between two claims. A wake may be lost, or the wake stream may have no room for it. */
const pollMs = 30_000;

/** The longest pause after a claim in which no stream succeeded. */
const stalledMs = 1000;

/**
 * How long the other workers have to take the lease after a failure: the stream's pause, within these bounds. New work
 * waits meanwhile.
 */
const [shortestHandoverMs, longestHandoverMs] = [100, 400];

/** How often a lease gets a fresh token. One lasts a day, so a failure can wait for the next time. */
const tokenEveryMs = 3_600_000;

/** The protocol's default. */
const defaultLeaseMs = 30_000;

const isPermanent = (error: unknown): boolean =>
  isAnswer(error) && !isTemporary(error) && !isErrorPage(error) && error.code !== "bucket-full";

/** Claims a pull-wake subscription whenever it may have work, and hands the claim to its lanes. */
export class Worker<T> {
  readonly #connection: Connection;
  readonly #url: string;
  readonly #wakeStream: Stream;
  readonly #options: WorkOptions & Required<Pick<WorkOptions, "wakeStream" | "concurrency" | "worker" | "leaseMs">>;
  readonly #scope: Scope;
  readonly #lanes: Lanes<T>;
  readonly #wakes = new Condition();
  #wakeCount = 0;
  /**
   * How many more claims until the wake stream is trimmed. One that the application has named may have other readers,
   * and never is.
   */
  #untilTrim: number;
  readonly #reported = new Set<string>();
  /** The code of the subscription's failure. */
  #status: string | undefined;
  #failure: { error: unknown } | undefined;
  /**
   * When the last outage of the server has ended. It begins with a claim that fails or is slow, and lasts until one is
   * answered.
   */
  #outageEnd = -Infinity;

  /** `root` is the URL of the bucket's root. */
  constructor(
    client: Client,
    root: string,
    private readonly id: string,
    options: WorkOptions,
    handler: (work: Work<T>) => unknown,
  ) {
    const {
      wakeStream = wakeStreamPrefix + id,
      concurrency = 8,
      leaseMs = defaultLeaseMs,
      worker = `sdk-${Math.random().toString(36).slice(2, 10)}`,
    } = options;
    checkOptions(options);
    if (typeof handler !== "function") throw new TypeError("the handler is a function");
    if (!/^(?!\.\.?$)[^/]+$/.test(id)) throw new TypeError(`no subscription can have the id ${JSON.stringify(id)}`);
    // `onError` gets what the worker's retries do not cure, so it takes the place of their warnings.
    const { onFailedAttempt = options.onError && (() => undefined) } = client.connection.backoff;
    this.#connection = client.connection.with({ onFailedAttempt });
    this.#url = `${root}/__ds/subscriptions/${encodeURIComponent(id)}`;
    this.#wakeStream = withoutRetries(new Stream(`${root}/${escapeName(wakeStream)}`, client));
    this.#options = { ...options, wakeStream, concurrency, leaseMs, worker };
    this.#scope = new Scope(options.signal);
    this.#untilTrim = options.wakeStream === undefined ? 1 : Infinity;
    this.#lanes = new Lanes({
      connection: this.#connection,
      root,
      url: this.#url,
      options: this.#options,
      handler,
      stop: this.#scope.signal,
      report: this.#report,
      onStatus: this.#onStatus,
    });
  }

  /** Calls `ready` once the subscription exists. */
  async run(ready: () => void): Promise<void> {
    try {
      await this.#persist(() => this.#subscribe());
      ready();
      await Promise.all([this.#listen().catch(this.#end), this.#serve().catch(this.#end)]);
    } catch (error) {
      this.#end(error);
    }
    await this.#lanes.drained();
    if (this.#failure) throw this.#failure.error;
  }

  /** Stops the worker. Once it is stopping, errors are only the result of that. */
  readonly #fail = (error: unknown): void => {
    if (!this.#scope.signal.aborted) this.#failure = { error };
    this.#scope.abort(error);
  };

  /** Stops the worker, and tells the application's `onError` why. */
  readonly #end = (error: unknown): void => {
    const stopping = this.#scope.signal.aborted;
    this.#fail(error);
    if (!stopping && this.#options.onError) this.#report(error);
  };

  readonly #report = (error: unknown, name?: string): void => {
    const {
      onError = () => {
        console.error(`subscription ${this.id}${name === undefined ? "" : `, stream ${name}`}:`, error);
      },
    } = this.#options;
    Promise.try(onError, error, name).catch(this.#fail);
  };

  #reportOnce(kind: string, error: unknown, name?: string): void {
    if (!this.#reported.has(kind)) this.#report(error, name);
    this.#reported.add(kind);
  }

  /**
   * Repeats an attempt until it succeeds or is refused for good. Unlike `Connection.retry` it reports failures, and
   * outlasts a proxy's error pages.
   */
  async #persist<R>(attempt: (outage: Outage) => Promise<R>): Promise<R> {
    const [{ backoff }, { signal }] = [this.#connection, this.#scope];
    const outage = this.#connection.outage(this.#url);
    for (let failures = 0; ; failures++) {
      try {
        return await attempt(outage);
      } catch (error) {
        if (signal.aborted || isPermanent(error) || failures >= (backoff.maxRetries ?? Infinity)) throw error;
        outage.retrying(error);
        if (this.#options.onError) this.#report(error);
        await sleep(pauseAfter(failures, backoff, error), signal);
      }
    }
  }

  async #subscribe(): Promise<void> {
    const [{ start }, { signal }] = [this.#options, this.#scope];
    await ensureWakeStream(this.#wakeStream, signal);
    const skipped = await subscribe(this.#connection, this.#url, this.#options, signal);
    if (skipped.length === 0 || start !== undefined) return;
    console.warn(
      `the new subscription ${this.id} skips the existing data of its streams, such as ${JSON.stringify(skipped[0])}. To choose, set the option start to "beginning" or "tail".`,
    );
  }

  async #listen(): Promise<void> {
    const { signal } = this.#scope;
    const wake = (): void => {
      this.#wakeCount++;
      this.#wakes.notify();
    };
    while (!signal.aborted) {
      await this.#persist((outage) =>
        followWakes(
          this.#connection,
          this.#wakeStream.url,
          this.id,
          () => {
            outage.worked();
            wake();
          },
          signal,
        ),
      );
      await sleep(this.#connection.backoff.initialDelay, signal);
      await this.#persist(() => ensureWakeStream(this.#wakeStream, signal));
    }
  }

  async #serve(): Promise<void> {
    const { signal } = this.#scope;
    for (let stalls = 0; !signal.aborted;) {
      await this.#lanes.free();
      const seen = this.#wakeCount;
      const claimed = await this.#persist(() => this.#claim());
      if (claimed) {
        const [{ succeeded, retryAt }] = await Promise.all([this.#hold(claimed), this.#trimWakes()]);
        // While work is pending, the server wakes at once, and not again for new work. So wakes say nothing, and the
        // worker polls.
        if (succeeded) stalls = 0;
        if (retryAt !== undefined)
          await sleep(Math.min(Math.max(retryAt - now(), shortestHandoverMs), longestHandoverMs), signal);
        else if (!succeeded) await sleep(Math.min(100 * 2 ** stalls++, stalledMs), signal);
      } else if (seen === this.#wakeCount) {
        await this.#wakes.wait(signal, Math.min(this.#options.leaseMs, pollMs));
        // The subscription may be unable to wake. The claim finds out whether it is gone, or the server is.
        if (seen === this.#wakeCount)
          await readSubscription(this.#connection, this.#url, signal).then(
            ({ failure }) => {
              this.#onStatus(failure);
            },
            () => undefined,
          );
      }
    }
  }

  async #hold(grant: Grant): Promise<Outcome> {
    if (!grant.claim.extensions?.includes("worker-v1")) throw new Error("the server lacks the worker extension");
    const held = new Scope(); // the lease outlasts a stop by the handlers' grace
    void this.#renewToken(grant.claim, held.signal);
    try {
      return await this.#lanes.serve(grant);
    } finally {
      held.abort();
    }
  }

  /** Replaces a claim's token from time to time, until the signal aborts. */
  async #renewToken(claim: Claim, signal: AbortSignal): Promise<void> {
    for (;;) {
      await sleep(tokenEveryMs, signal);
      if (signal.aborted) return;
      await this.#postClaim({ wake_id: claim.wake_id }, signal).then(
        ({ wake_id, token }) => {
          if (wake_id === claim.wake_id) claim.token = token;
        },
        (error: unknown) => {
          // The lease notices its own end.
          if (signal.aborted || hasCode(error, "fenced", "already-claimed", "no-pending-work")) return;
          if (isPermanent(error)) this.#end(error);
          else this.#report(error);
        },
      );
    }
  }

  async #postClaim(fields: object, signal: AbortSignal): Promise<Claim> {
    const body = JSON.stringify({ worker: this.#options.worker, ...fields });
    const response = await this.#connection.once(`${this.#url}/claim`, {
      method: "POST",
      headers: { "Content-Type": json },
      body,
      signal,
      proof: bodyHas("wake_id"),
    });
    return (await response.json()) as Claim;
  }

  /**
   * Returns a claim, unless there is no work or another worker has it. A stop waits briefly for the answer, to release
   * the lease.
   */
  async #claim(): Promise<Grant | undefined> {
    this.#scope.signal.throwIfAborted();
    const { leaseMs, reportClose } = this.#options;
    const [sentAt, request] = [now(), new Scope()];
    const giveUp = (): void => {
      void sleep(releaseMs, request.signal).then(() => {
        request.abort();
      });
    };
    this.#scope.signal.addEventListener("abort", giveUp);
    try {
      const claim = await this.#postClaim({ lease_ttl_ms: leaseMs, report_closes: reportClose }, request.signal);
      this.#answered(sentAt);
      // A server that comes back may let the last lease run out first.
      return { claim, sentAt, afterOutage: now() < this.#outageEnd + 2 * leaseMs };
    } catch (error) {
      if (!hasCode(error, "no-pending-work", "already-claimed")) {
        this.#outageEnd = Infinity;
        throw error;
      }
      this.#answered(sentAt);
      return undefined;
    } finally {
      this.#scope.signal.removeEventListener("abort", giveUp);
      request.abort();
    }
  }

  #answered(sentAt: number): void {
    if (this.#outageEnd === Infinity || now() - sentAt > this.#options.leaseMs / 3) this.#outageEnd = now();
  }

  /** A refusal is reported once, and other failures wait for the next time. */
  async #trimWakes(): Promise<void> {
    if (--this.#untilTrim > 0) return;
    this.#untilTrim = trimEvery;
    try {
      await trimWakes(this.#wakeStream, this.#scope.signal);
    } catch (error) {
      if (hasStatus(error, 403)) this.#reportOnce("trim", error, this.#options.wakeStream);
    }
  }

  /** Reports a failure of the subscription when it begins. */
  readonly #onStatus = (failure?: Failure): void => {
    if (failure && failure.code !== this.#status) this.#report(new UrsulaError(409, failure.code, failure.message));
    this.#status = failure?.code;
  };
}
