import type { Client } from "../client.js";
import { now } from "../clock.js";
import { type Connection, pauseAfter } from "../connection.js";
import { hasCode, hasStatus, isAnswer, isErrorPage, isTemporary } from "../errors.js";
import { json } from "../media.js";
import { bodyHas } from "../proofs.js";
import { Stream } from "../stream.js";
import { streamsOf, type SubscribedStream } from "../subscription.js";
import { escapeName } from "../urls.js";
import { Condition, Scope, sleep } from "../wait.js";
import { type Claim, Lease, releaseMs } from "./lease.js";
import type { Work, WorkOptions } from "./options.js";
import { readPending } from "./pending.js";
import { Retries } from "./retries.js";
import { ensureWakeStream, followWakes } from "./wakes.js";

/** The longest time between two claims. A wake may be lost, or the wake stream may have no room for it. */
const pollMs = 30_000;

/** The longest pause after a claim in which no stream succeeded. */
const stalledMs = 1000;

/** After how many claims the worker trims its wake stream, which counts toward the bucket's quota. */
const trimEvery = 16;

const isPermanent = (error: unknown): boolean => isAnswer(error) && !isTemporary(error) && !isErrorPage(error) && error.code !== "bucket-full";

/** Claims a pull-wake subscription whenever it may have work, and runs a handler on its streams. */
export class Worker<T> {
  readonly #connection: Connection;
  readonly #url: string;
  readonly #wakeStream: Stream;
  readonly #options: WorkOptions & Required<Pick<WorkOptions, "wakeStream" | "concurrency" | "worker">>;
  readonly #scope: Scope;
  readonly #retries = new Retries();
  readonly #wakes = new Condition();
  #wakeCount = 0;
  /** How many more claims until the wake stream is trimmed. One that the application has named may have other readers, and never is. */
  #untilTrim: number;
  #trimRefused = false;
  #failure: { error: unknown } | undefined;

  /** `root` is the URL of the bucket's root. */
  constructor(client: Client, private readonly root: string, private readonly id: string, options: WorkOptions, private readonly handler: (work: Work<T>) => unknown) {
    const { wakeStream = `wakes-${id}`, concurrency = 8, worker = `sdk-${Math.random().toString(36).slice(2, 10)}` } = options;
    if (!Number.isSafeInteger(concurrency) || concurrency < 1) throw new TypeError("the concurrency is a positive integer");
    if (typeof handler !== "function") throw new TypeError("the handler is a function");
    if (!/^(?!\.\.?$)[^/]+$/.test(id)) throw new TypeError(`no subscription can have the id ${JSON.stringify(id)}`);
    this.#connection = client.connection;
    this.#url = `${root}/__ds/subscriptions/${encodeURIComponent(id)}`;
    this.#wakeStream = new Stream(`${root}/${escapeName(wakeStream)}`, client).withoutRetries();
    this.#options = { ...options, wakeStream, concurrency, worker };
    this.#scope = new Scope(options.signal);
    this.#untilTrim = options.wakeStream === undefined ? 1 : Infinity;
  }

  async run(): Promise<void> {
    try {
      await this.#persist(() => this.#subscribe());
      await Promise.all([this.#listen().catch(this.#fail), this.#serve().catch(this.#fail)]);
    } catch (error) {
      this.#fail(error);
    }
    if (this.#failure) throw this.#failure.error;
  }

  /** Stops the worker. Once it is stopping, errors are only the result of that. */
  readonly #fail = (error: unknown): void => {
    if (!this.#scope.signal.aborted) this.#failure = { error };
    this.#scope.abort(error);
  };

  #report(error: unknown, name?: string): void {
    const { onError = () => { console.error(`subscription ${this.id}${name === undefined ? "" : `, stream ${name}`}:`, error); } } = this.#options;
    new Promise((resolve) => { resolve(onError(error, name)); }).catch(this.#fail);
  }

  /** Repeats an attempt until it succeeds or is refused for good. Unlike `Connection.retry` it reports failures, and outlasts a proxy's error pages. */
  async #persist<R>(attempt: () => Promise<R>): Promise<R> {
    const [{ backoff }, { signal }] = [this.#connection, this.#scope];
    for (let failures = 0; ; failures++) {
      try {
        return await attempt();
      } catch (error) {
        if (signal.aborted || isPermanent(error) || failures >= (backoff.maxRetries ?? Infinity)) throw error;
        this.#report(error);
        await sleep(pauseAfter(failures, backoff, error), signal);
      }
    }
  }

  async #subscribe(): Promise<void> {
    const [{ pattern, streams, wakeStream, leaseMs }, { signal }] = [this.#options, this.#scope];
    await ensureWakeStream(this.#wakeStream, signal);
    const body = JSON.stringify({ type: "pull-wake", pattern, streams, wake_stream: wakeStream, lease_ttl_ms: leaseMs });
    await this.#connection.once(this.#url, { method: "PUT", headers: { "Content-Type": json }, body, signal, proof: bodyHas("subscription_id") });
  }

  async #listen(): Promise<void> {
    const { signal } = this.#scope;
    const wake = (): void => { this.#wakeCount++; this.#wakes.notify(); };
    while (!signal.aborted) {
      await this.#persist(() => followWakes(this.#connection, this.#wakeStream.url, this.id, wake, signal));
      await sleep(this.#connection.backoff.initialDelay, signal);
      await this.#persist(() => ensureWakeStream(this.#wakeStream, signal));
    }
  }

  async #serve(): Promise<void> {
    const { signal } = this.#scope;
    for (let stalls = 0; !signal.aborted; ) {
      const seen = this.#wakeCount;
      const claimed = await this.#persist(() => this.#claim());
      if (!claimed) {
        if (seen === this.#wakeCount) await this.#wakes.wait(signal, Math.min(this.#options.leaseMs ?? pollMs, pollMs));
      } else if (await this.#handleClaim(...claimed)) {
        stalls = 0;
      } else {
        // While failed work is pending, the server wakes at once, and not again for new work. So wakes say nothing, and the worker polls.
        await sleep(Math.min(100 * 2 ** stalls++, stalledMs), signal);
      }
    }
  }

  /** Returns a claim and the time of its request, unless there is no work or another worker has it. A stop waits briefly for the answer, to release the lease. */
  async #claim(): Promise<[Claim, number] | undefined> {
    this.#scope.signal.throwIfAborted();
    const [sentAt, body, request] = [now(), JSON.stringify({ worker: this.#options.worker }), new Scope()];
    const giveUp = (): void => { void sleep(releaseMs, request.signal).then(() => { request.abort(); }); };
    this.#scope.signal.addEventListener("abort", giveUp);
    try {
      const response = await this.#connection.once(`${this.#url}/claim`, { method: "POST", headers: { "Content-Type": json }, body, signal: request.signal, proof: bodyHas("wake_id") });
      return [(await response.json()) as Claim, sentAt];
    } catch (error) {
      if (hasCode(error, "no-pending-work", "already-claimed")) return undefined;
      throw error;
    } finally {
      this.#scope.signal.removeEventListener("abort", giveUp);
      request.abort();
    }
  }

  /** Reports whether a stream has succeeded. It waits for aborted handlers too, so that one stream never has two. */
  async #handleClaim(claim: Claim, sentAt: number): Promise<boolean> {
    const succeeded = new Set<string>();
    const lease = new Lease(this.#connection, `${this.#url}/ack`, claim, sentAt, this.#scope.signal, (error, name) => {
      if (name !== undefined) {
        this.#retries.fail(name);
        succeeded.delete(name);
      }
      this.#report(error, name);
    });
    const pending = streamsOf(claim).filter((stream) => stream.pending);
    const queue = this.#retries.select(pending);
    const lane = async (signal: AbortSignal): Promise<void> => {
      for (let next; lease.held() && !(next = queue.next()).done; ) if (await this.#handleStream(next.value, lease, signal)) succeeded.add(next.value.name);
    };
    await Promise.all([this.#trimWakes(lease.signal()), ...Array.from({ length: Math.min(this.#options.concurrency, pending.length) }, () => lane(lease.signal()))]);
    await lease.end();
    for (const name of succeeded) this.#retries.forget(name);
    return succeeded.size > 0;
  }

  /** Call it during a lease, when no wake is unclaimed. A refusal is reported once, and other failures wait for the next time. */
  async #trimWakes(signal: AbortSignal): Promise<void> {
    if (--this.#untilTrim > 0) return;
    this.#untilTrim = trimEvery;
    try {
      const { offset } = await this.#wakeStream.head({ signal });
      await this.#wakeStream.publishSnapshot(offset, "", { signal });
      await this.#wakeStream.trim(offset, { signal });
    } catch (error) {
      if (!hasStatus(error, 403) || this.#trimRefused) return;
      this.#trimRefused = true;
      this.#report(error, this.#options.wakeStream);
    }
  }

  /** Reports whether the stream had work, and all of it was handled. */
  async #handleStream(stream: SubscribedStream, lease: Lease, signal: AbortSignal): Promise<boolean> {
    const reader = this.#connection.with({ maxRetries: 1 }); // an unreadable stream must not hold up the claim
    let [handled, reading] = [false, true];
    try {
      for await (const work of readPending<T>(reader, `${this.root}/${escapeName(stream.name)}`, stream, this.#retries.has(stream.name), signal)) {
        const { offset } = work;
        reading = false;
        if (lease.held()) await this.handler(work);
        if (!lease.held()) throw signal.reason; // an aborted handler may have returned early
        lease.ack(stream.name, offset);
        handled = reading = true;
      }
      return handled;
    } catch (error) {
      if (handled) this.#retries.forget(stream.name);
      // A stream that was deleted, replaced or trimmed is not in the next claim, or has other offsets there.
      const first = this.#retries.fail(stream.name) === 1;
      if (!signal.aborted && !(first && reading && hasCode(error, "stream-not-found", "stream-gone", "offset-gone", "offset-not-retained"))) this.#report(error, stream.name);
      return false;
    }
  }
}
