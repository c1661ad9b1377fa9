import type { Cancel } from "../connection.js";
import type { Batch } from "../live.js";

/**
 * The next batch of a stream, as a worker's handler receives it. A batch has up to 64 KiB, and may exceed that by one
 * message or line.
 *
 * JSON arrives in `messages`, and anything else in `bytes`. Text and NDJSON are split after a line or at the tail, so
 * end each append with a newline. Lines over 16 MiB and binary streams are split anywhere.
 */
export interface Work<T = unknown> extends Batch<T> {
  /** The stream's name. */
  name: string;
  /**
   * How many bytes before this batch were deleted by retention or a trim before they were acknowledged. If any were,
   * the worker logs a warning, and the batch may be empty.
   */
  skippedBytes: number;
  /**
   * 1 plus the number of earlier calls at this position of the stream that threw or crashed, in any worker. Calls that
   * were ended by a stop or by an outage of the server do not count.
   *
   * Give up on a message only with `batch: false`, because a batch also contains good messages. After a change to
   * `batch: false`, the first message of a failed batch inherits the batch's attempts.
   */
  attempt: number;
  /**
   * Aborts when the worker stops (after `graceMs`), when it may have lost its lease, and within about a second when the
   * stream is deleted or expires. The batch is then not acknowledged, even if the handler returns. Pass the signal on:
   * a handler that ignores it may still be running when another worker takes over.
   *
   * After a deletion, its `reason` is an error with the `code` `stream-deleted`. The call is not repeated, and an error
   * that it then throws is not reported to `onError`. So a handler should delete its own stream last, with
   * `stream.handle().delete()`.
   */
  signal: AbortSignal;
}

/**
 * The options of `Bucket.work`. `pattern`, `streams` and `wakeStream` configure the subscription, so they must be the
 * same in all its workers. A deployment may change any other option. When `signal` aborts, the worker starts no more
 * calls, and stops.
 */
export interface WorkOptions extends Cancel {
  /**
   * Selects streams, including future ones. `*` stands for one whole segment of a name, and `**` for any number of
   * segments.
   */
  pattern?: string;
  /** Selects streams by name. */
  streams?: readonly string[];
  /**
   * The stream through which the server wakes workers. The default is `wakes-ID`, which the worker keeps short. A
   * stream that you name can be shared by several subscriptions, but grows by about 80 bytes a wake unless you trim it.
   */
  wakeStream?: string;
  /**
   * Where a new subscription starts in existing streams. The default is `tail`, which logs a warning if it skips data.
   * The option does not rewind an existing subscription. The data that a fork inherits is never handled.
   */
  start?: "beginning" | "tail";
  /**
   * With `false`, each call has one message or line, which is acknowledged before the stream's next call. By default a
   * call has up to 64 KiB, all of which is repeated after a failure.
   */
  batch?: boolean;
  /**
   * With `true`, the handler gets a last call with `closed` for each stream that is closed. That call may have no data.
   */
  reportClose?: boolean;
  /** With `false`, a running handler continues when its stream is deleted, expires or leaves the subscription. */
  abortOnDelete?: boolean;
  /** With `true`, the handler also gets the wake events in streams that a wildcard selects. */
  wakeEvents?: boolean;
  /**
   * How long running handlers may continue after the worker's `signal` has aborted, before their own signals abort. The
   * default is 0. The worker keeps the lease meanwhile, so new work waits.
   *
   * If a handler ignores its signal, the worker releases the lease `leaseMs` after the abort. The worker's promise
   * still waits for that call, which is not acknowledged.
   */
  graceMs?: number;
  /**
   * The length of the lease, which is how long a standby waits after this worker dies. It is from 1 s to 10 min, and 30
   * s by default.
   */
  leaseMs?: number;
  /** How many streams are handled at once. The default is 8. */
  concurrency?: number;
  /**
   * The name that the subscription's status shows as `holder` while this worker has the lease. The default is random.
   */
  worker?: string;
  /**
   * Receives each failure, with the stream's name if the failure concerns one stream. By default, failures after which
   * the worker continues are logged. Throw to stop the worker.
   */
  onError?: (error: unknown, name?: string) => unknown;
}

/** A running worker. It resolves after the worker has stopped. */
export interface Working extends Promise<void> {
  /**
   * Resolves once the subscription exists, so that later appends are handled. It rejects if the worker ends before
   * that.
   */
  ready: Promise<void>;
}

/** Throws if an option is invalid that the server does not check. */
export function checkOptions({
  concurrency = 1,
  graceMs = 0,
  start = "tail",
  batch,
  reportClose,
  abortOnDelete,
  wakeEvents,
}: WorkOptions): void {
  if (!Number.isSafeInteger(concurrency) || concurrency < 1)
    throw new TypeError("the concurrency is a positive integer");
  if (typeof graceMs !== "number" || !(graceMs >= 0)) throw new TypeError("graceMs is a number that is not negative");
  if (!["beginning", "tail"].includes(start)) throw new TypeError('start is "beginning" or "tail"');
  for (const [name, value] of Object.entries({ batch, reportClose, abortOnDelete, wakeEvents })) {
    if (value !== undefined && typeof value !== "boolean") throw new TypeError(`${name} is a boolean`);
  }
}
