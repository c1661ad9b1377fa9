import { toBase64Url } from "./bytes.js";
import { now, Timer } from "./clock.js";
import { type Connection, type Delivery, pauseAfter } from "./connection.js";
import { hasCode, hasStatus, isTemporary, UnknownOutcomeError } from "./errors.js";
import { Scope, sleep, timeoutError } from "./wait.js";

/**
 * Identifies an append, so that the server stores it once however often it is sent. In each `epoch`, `seq` starts at 0
 * and has no gaps. Derive `seq` from your program's durable state.
 */
export interface Producer {
  id: string;
  epoch: number;
  seq: number;
}

/**
 * Returns a random producer id. The server counts ids with this prefix apart from others, and may forget them after two
 * minutes.
 */
export const temporaryProducerId = (prefix = ""): string =>
  `__ds-tmp-${prefix}${toBase64Url(crypto.getRandomValues(new Uint8Array(12)))}`;

/** No retry is planned for later than this after the first attempt. */
const retryForMs = 60_000;

/** A retry whose timer is late, as in a hidden page, still starts until this time. */
const lateRetryMs = 90_000;

/** No retry lasts longer than this after the first attempt, because the server may then have forgotten the producer. */
const rememberedForMs = 110_000;

/** Producers that wait for another append are dropped beyond this number, and after `retryForMs`. */
const maxIdle = 1000;

/**
 * Sends one attempt at a write, with a producer for each of its streams or with none. It throws unless the server has
 * acknowledged it.
 */
export type Attempt<T> = (
  producers: readonly Producer[],
  signal: AbortSignal | null | undefined,
  delivery: Delivery,
) => Promise<T>;

/**
 * Reports whether a refusal shows that no earlier attempt with the same producer was stored. The server recognizes a
 * duplicate before it checks conditions, unless it has forgotten the producer. Other refusals say nothing about earlier
 * attempts.
 */
function settles(error: unknown): boolean {
  return (
    hasStatus(error, 409, 412) &&
    !["", "identity-mismatch"].includes(error.code) &&
    error.headers.get("Producer-Expected-Seq") !== "0"
  );
}

/**
 * Sends a write whose producers are all the caller's. The server remembers those, so the retries have no time limit.
 */
export async function writeWithOwnProducers<T>(
  connection: Connection,
  url: string | URL,
  attempt: Attempt<T>,
  signal?: AbortSignal | null,
): Promise<T> {
  const write: Delivery = { possible: false }; // of any attempt
  try {
    return await connection.retry(url, signal, () => {
      const delivery = { possible: false };
      return attempt([], signal, delivery).finally(() => (write.possible ||= delivery.possible));
    });
  } catch (error) {
    signal?.throwIfAborted();
    throw write.possible && !settles(error) ? new UnknownOutcomeError(error) : error;
  }
}

/**
 * Stores writes exactly once. A producer serves one write at a time, so concurrent writes do not depend on each other.
 * It serves another only if it is certain which number is next, because the server drops different data under a used
 * number.
 */
export class Appender {
  #idle: { url: string; producer: Producer; since: number }[] = [];

  /**
   * `urls` names the stream of each append that needs a producer. With none, the request to `to` must be harmless to
   * repeat.
   */
  async write<T>(
    connection: Connection,
    to: string | URL,
    urls: readonly string[],
    attempt: Attempt<T>,
    signal?: AbortSignal | null,
  ): Promise<T> {
    const { backoff } = connection;
    const [began, outage] = [now(), connection.outage(to)];
    let producers = urls.map((url) => this.#take(url));
    let repeatable = true;
    let uncertain = false; // an earlier attempt may have been stored
    let error: unknown;
    for (let failures = 0; ;) {
      const [scope, delivery] = [new Scope(signal), { possible: false, unrepeatable: !repeatable }];
      const timer = uncertain
        ? new Timer(began + rememberedForMs - now(), () => {
            scope.abort(timeoutError("the retry", error));
          })
        : undefined;
      try {
        const result = await attempt(producers, scope.signal, delivery);
        this.#release(
          urls,
          producers.map((p) => ({ ...p, seq: p.seq + 1 })),
        );
        return result;
      } catch (thrown) {
        error = thrown;
      } finally {
        timer?.cancel();
        scope.abort();
      }
      signal?.throwIfAborted();
      uncertain ||= delivery.possible;
      if (hasCode(error, "producer-sequence-gap") && producers.some((p) => p.seq > 0)) {
        // The server has forgotten a producer, or the stream was restored or created again.
        if (uncertain) throw new UnknownOutcomeError(error);
        producers = urls.map(newProducer);
      } else if (hasCode(error, "too-many-producers") && producers.length > 0 && !uncertain) {
        // A server without temporary producers has no room for this one, so the write gets one attempt.
        [producers, repeatable] = [[], false];
      } else if (!isTemporary(error)) {
        if (uncertain && !(producers.length > 0 && settles(error))) throw new UnknownOutcomeError(error);
        if (!uncertain && hasStatus(error, 412, 413)) this.#release(urls, producers);
        throw error;
      } else {
        outage.failed(error);
        const pause = pauseAfter(failures, backoff, error);
        const again =
          (repeatable || !uncertain) &&
          failures++ < (backoff.maxRetries ?? Infinity) &&
          now() + pause - began < retryForMs;
        if (again) {
          outage.retrying(error);
          await sleep(pause, signal);
        }
        signal?.throwIfAborted();
        // The device may have slept.
        if (!again || (uncertain && now() - began >= lateRetryMs))
          throw uncertain ? new UnknownOutcomeError(error) : error;
      }
    }
  }

  #take(url: string): Producer {
    const oldest = now() - retryForMs;
    while ((this.#idle[0]?.since ?? oldest) < oldest) this.#idle.shift();
    const at = this.#idle.findLastIndex((idle) => idle.url === url);
    return (at < 0 ? undefined : this.#idle.splice(at, 1)[0]?.producer) ?? newProducer();
  }

  #release(urls: readonly string[], producers: readonly Producer[]): void {
    const since = now();
    producers.forEach((producer, i) => this.#idle.push({ url: urls[i] ?? "", producer, since }));
    this.#idle.splice(0, this.#idle.length - maxIdle);
  }
}

const newProducer = (): Producer => ({ id: temporaryProducerId(), epoch: 0, seq: 0 });

/** Throws if the options have one that belongs to the other kind of append, and so would have no effect. */
export function refuseOptions(options: object, names: readonly string[], advice: string): void {
  const found = Object.entries(options).find(([name, value]) => names.includes(name) && value !== undefined);
  if (found) throw new TypeError(`this call has no option ${found[0]}: ${advice}`);
}

export function setProducer(headers: Headers, { id, epoch, seq }: Producer, lastSeq?: number): void {
  headers.set("Producer-Id", id);
  headers.set("Producer-Epoch", String(epoch));
  if (lastSeq === undefined) headers.set("Producer-Seq", String(seq));
  else headers.set("Producer-Seq-Range", [seq, lastSeq].join("-"));
}
