// Decides whether a failed attempt is repeated, and when.
import type { BackoffOptions } from "@durable-streams/client";
import { isTemporary, mayBeMistake, UrsulaError } from "./errors.js";
import type { Outage } from "./outage.js";
import { sleep } from "./wait.js";

export interface Backoff extends BackoffOptions {
  /** The most seconds of a `Retry-After` that are obeyed. */
  maxRetryAfter?: number;
  /** Replaces `maxRetries` once a download has been cut, for callers that would otherwise start it again. */
  maxRetriesAfterCut?: number;
}

/**
 * How often a request is repeated after an error that may be the application's mistake, unless it has worked before. A
 * wrong URL should fail.
 */
export const mistakeRetries = 5;

/** Returns the pause after so many failures in a row, with jitter. It is no shorter than the error's `Retry-After`. */
export function pauseAfter(
  failures: number,
  { initialDelay, multiplier, maxDelay, maxRetryAfter = 3600 }: Backoff,
  error?: unknown,
): number {
  const asked = error instanceof UrsulaError ? Number(error.headers.get("Retry-After")) : 0;
  return Math.max(
    Math.random() * Math.min(initialDelay * multiplier ** failures, maxDelay),
    Math.min(asked || 0, maxRetryAfter) * 1000,
  );
}

/** The failed attempts of one call. */
export class Retries {
  /** In a row. A call that makes progress resets the count. */
  failures = 0;
  maxRetries: number;

  constructor(
    private readonly backoff: Backoff,
    private readonly outage: Outage,
    private readonly signal: AbortSignal | null | undefined,
    private readonly mistakes = mistakeRetries,
  ) {
    this.maxRetries = backoff.maxRetries ?? Infinity;
  }

  /** Reports a failure, and returns when the next attempt is due. It throws if there is none. */
  async failed(error: unknown): Promise<void> {
    this.signal?.throwIfAborted();
    this.outage.failed(error);
    if (
      !isTemporary(error) ||
      this.failures >= Math.min(this.maxRetries, mayBeMistake(error) ? this.mistakes : Infinity)
    )
      throw error;
    this.outage.retrying(error);
    await sleep(pauseAfter(this.failures++, this.backoff, error), this.signal);
  }
}
