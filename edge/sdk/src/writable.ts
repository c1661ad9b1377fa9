// A handle's `writable`. The official one would use the global `fetch`, take any 200 for an acknowledgement, and hide
// failures.
import { type DurableStream, FetchError, IdempotentProducer } from "@durable-streams/client";
import { toBytes } from "./bytes.js";
import { Timer } from "./clock.js";
import { asError, describe, withoutSecrets } from "./errors.js";
import { Condition } from "./wait.js";

export type WritableOptions = NonNullable<Parameters<DurableStream["writable"]>[0]>;

/** The `close` of an errored `WritableStream` rejects with a `TypeError`. This one's writers reject with the cause. */
class Writable extends WritableStream<Uint8Array | string> {
  override getWriter(): WritableStreamDefaultWriter<Uint8Array | string> {
    const writer = super.getWriter();
    const close = writer.close.bind(writer);
    writer.close = async () => (writer.desiredSize === null ? writer.closed : close());
    return writer;
  }
}

interface Process {
  on?(event: "exit", listener: () => void): void;
  off?(event: "exit", listener: () => void): void;
}

const { process } = globalThis as { process?: Process };

/**
 * The producers of this process that have had a write since they were last idle, with their URLs. They share one
 * listener.
 */
const busy = new Map<IdempotentProducer, string>();

const isIdle = (producer: IdempotentProducer): boolean => producer.pendingCount + producer.inFlightCount === 0;

/** Pending writes keep Node running, but nothing can delay `process.exit`. */
function warnAtExit(): void {
  for (const [producer, url] of busy) {
    if (!isIdle(producer))
      console.warn(
        `ursula: the process exits before the writes to ${withoutSecrets(url)} are acknowledged, so they may be lost. Await the writer's close() first.`,
      );
  }
}

function watch(producer: IdempotentProducer, url: string): void {
  if (busy.size === 0) process?.on?.("exit", warnAtExit);
  busy.set(producer, url);
}

/** The producer counts a request until some time after its response. */
function unwatchIfIdle(producer: IdempotentProducer): void {
  new Timer(
    0,
    () => {
      if (isIdle(producer) && busy.delete(producer) && busy.size === 0) process?.off?.("exit", warnAtExit);
    },
    false,
  );
}

/**
 * Returns a stream whose writes `post` sends. The first failure errors it, because the server accepts no later sequence
 * number.
 */
export function writableOf(
  handle: DurableStream,
  post: typeof fetch,
  { producerId, onError, ...options }: WritableOptions,
): WritableStream<Uint8Array | string> {
  let failure: Error | undefined;
  let controller: WritableStreamDefaultController | undefined;
  let acknowledged = { epoch: -1, seq: -1 };
  let warned = false;
  let half = ""; // of a surrogate pair, which the next write completes
  const changed = new Condition();
  // The producer gets no 409. It takes each for a request that has overtaken another, and may then wait for one whose
  // end it has forgotten.
  const send: typeof fetch = async (to, init) => {
    const sent = new Headers(init?.headers);
    const [epoch, seq] = [Number(sent.get("Producer-Epoch")), Number(sent.get("Producer-Seq"))];
    const lastSeq = (): number => (acknowledged.epoch === epoch ? acknowledged.seq : -1); // each epoch counts from 0
    try {
      for (;;) {
        if (failure) throw failure;
        const before = lastSeq();
        const response = await post(to, init);
        const { ok, status, headers } = response;
        if (ok && epoch >= acknowledged.epoch && seq > lastSeq()) {
          acknowledged = { epoch, seq };
          changed.notify();
        }
        if (status === 204 && producerId !== undefined && !sent.has("Stream-Closed") && !warned) {
          warned = true;
          console.warn(
            `ursula: ${withoutSecrets(handle.url)} already had a request of this producerId. Unless that was a retry, an earlier writer has used the ID, and these writes are dropped as duplicates. Give each writable() a new producerId, or none.`,
          );
        }
        const expected = Number(headers.get("Producer-Expected-Seq") ?? -1);
        if (status === 409 && before < expected && expected < seq)
          await turn(() => acknowledged.epoch > epoch || lastSeq() >= seq - 1);
        else if (status === 409 || (status === 403 && !mayClaim(epoch, headers)))
          throw await FetchError.fromResponse(response, handle.url);
        else return response;
      }
    } finally {
      unwatchIfIdle(producer);
    }
  };
  // After any 403, the producer sends that request again as the first of a new epoch. If several requests did so, the
  // server would drop all but one as duplicates, or store them in another order. And without a stale epoch, the
  // producer would claim new ones without end.
  const mayClaim = (epoch: number, refusal: Headers): boolean =>
    refusal.has("Producer-Epoch") && producer.inFlightCount <= 1 && epoch === producer.epoch;
  const turn = async (hasCome: () => boolean): Promise<void> => {
    while (!failure && !hasCome()) await changed.wait();
  };
  const producer: IdempotentProducer = new IdempotentProducer(
    handle,
    producerId ?? `writable-${crypto.randomUUID().slice(0, 8)}`,
    {
      ...options,
      autoClaim: true,
      fetch: send,
      onError: (error) => {
        // The writes have resolved already, and the application may never write again or close.
        if (!failure && !onError)
          console.warn(
            `ursula: writes to ${withoutSecrets(handle.url)} are dropped after a failure: ${describe(error)}. To handle this yourself, pass onError to writable().`,
          );
        failure ??= error;
        changed.notify();
        controller?.error(failure);
        unwatchIfIdle(producer);
        onError?.(error);
      },
    },
  );
  const append = (chunk: Uint8Array | string): void => {
    if (chunk.length === 0) return; // the server refuses an empty append
    producer.append(chunk);
    watch(producer, handle.url);
  };
  return new Writable({
    start: (started) => {
      controller = started;
    },
    write: (chunk) => {
      const text = typeof chunk === "string" ? half + chunk : half;
      const end = typeof chunk === "string" && /[\ud800-\udbff]/.test(text.slice(-1)) ? text.length - 1 : text.length;
      half = text.slice(end);
      append(text.slice(0, end));
      if (typeof chunk !== "string") append(toBytes(chunk));
    },
    close: async () => {
      append(half);
      await producer.close(); // after a failure, `send` throws it, and the stream stays open
    },
    abort: () => {
      producer.detach().catch((error: unknown) => onError?.(asError(error)));
    },
  });
}
