import type { Cancel } from "../connection.js";
import type { Batch } from "../live.js";

/** The next batch of a stream: at most 64 KiB, or one larger message. */
export interface Work<T = unknown> extends Batch<T> {
  /** The stream's name. */
  name: string;
  /** How many bytes before this batch were trimmed before they were acknowledged. If there are any, the batch may be empty. */
  skippedBytes: number;
  /** Aborts when the worker stops or may have lost its lease. The batch is then handled again, even if the handler returns. */
  signal: AbortSignal;
}

/** The first four options are the subscription's configuration. All its workers must have the same. */
export interface WorkOptions extends Cancel {
  /** Selects streams, also future ones. `*` is one segment of a name, and `**` any number. */
  pattern?: string;
  /** Selects streams by name. */
  streams?: readonly string[];
  /** The default is `wakes-ID`, which the worker trims. Subscriptions can share one that you name, and trim. */
  wakeStream?: string;
  /** How long the work of a dead worker waits, from 1 s to 10 min. The default is 30 s. */
  leaseMs?: number;
  /** How many streams are handled at once. The default is 8. */
  concurrency?: number;
  /** The subscription's `holder` while this worker has the lease. The default is random. */
  worker?: string;
  /** Gets each failure after which the worker goes on, with the stream's name if it concerns one. The default logs it. Throw to stop the worker. */
  onError?: (error: unknown, name?: string) => unknown;
}
