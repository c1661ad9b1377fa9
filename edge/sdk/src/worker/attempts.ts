// What is known about the handler's calls at one position of a stream, and when the next one may start.
import { now } from "../clock.js";

const firstPauseMs = 100;
const longestPauseMs = 60_000;
const longestCrashPauseMs = 3_600_000;

/** The server keeps no more of an error. */
const errorLength = 256;

export interface Attempts {
  /** The calls that have thrown or crashed, and the running one. */
  readonly count: number;
  /** How many of the calls were running when their worker died or lost its lease. */
  readonly crashes: number;
  readonly running: boolean;
  /** The earliest time of the next call, by `now`. */
  readonly due: number;
  readonly error?: string;
}

/** `Attempts` as the server stores them. */
export interface AttemptsJson {
  count?: number;
  crashes?: number;
  running?: boolean;
  retry_in_ms?: number;
  error?: string;
}

export const fromJson = ({
  count = 0,
  crashes = 0,
  running = false,
  retry_in_ms: pause,
  error,
}: AttemptsJson = {}): Attempts => ({ count, crashes, running, due: pause ? now() + pause : 0, error });

export const toJson = ({ due, ...rest }: Attempts): AttemptsJson => ({
  ...rest,
  retry_in_ms: Math.max(Math.ceil(due - now()), 0),
});

export const started = (before: Attempts): Attempts => ({ ...before, count: before.count + 1, running: true, due: 0 });

/** Ends a call that says nothing about its work, because a stop or an outage of the server has ended it. */
export const excused = (attempts: Attempts): Attempts => ({
  ...attempts,
  count: Math.max(attempts.count - 1, 0),
  running: false,
});

/** `failures` also counts the reads that have failed, which are no calls. */
export function failed(attempts: Attempts, failures: number, error: unknown): Attempts {
  const pause = Math.min(firstPauseMs * 2 ** (Math.max(failures, attempts.count) - 1), longestPauseMs);
  return {
    ...attempts,
    running: false,
    due: now() + pause,
    error: explain(attempts, describe(error)).slice(0, errorLength),
  };
}

/** Tells the operator why a suspect does not run. That comes first, because the end of a long error is cut. */
const explain = (attempts: Pick<Attempts, "crashes">, error: string): string =>
  isSuspect(attempts) ? `waits while another stream with two crashes runs; last error: ${error}` : error;

/** A handler may throw anything, also an error whose message is not text. */
function describe(error: unknown): string {
  try {
    return String(error instanceof Error ? error.message : error);
  } catch {
    return "";
  }
}

/**
 * One crash says nothing about a stream, because it hits all running ones. After two, the stream is a suspect, and runs
 * beside no other suspect. So a third crash is very likely its own. Each costs all streams a lease's time, so the
 * pauses then grow in leases.
 */
export function crashed(attempts: Attempts, leaseMs: number): Attempts {
  const crashes = attempts.crashes + 1;
  const due = isSuspect(attempts) ? now() + Math.min(leaseMs * 2 ** (crashes - 2), longestCrashPauseMs) : 0;
  return {
    ...attempts,
    crashes,
    running: false,
    due,
    error: explain({ crashes }, "the worker died or lost its lease"),
  };
}

export const isSuspect = ({ crashes }: Pick<Attempts, "crashes">): boolean => crashes >= 2;
