// Tells the application why a loop retries: through its hook, or else with one warning.
import { now } from "./clock.js";
import { describe, withoutSecrets } from "./errors.js";

/**
 * Gets the cause of a failed attempt. The parameter is optional so that the hook also fits the official client's
 * options.
 */
export type FailureHook = (error?: unknown) => void;

/** A loop that has worked, and has not failed for this long, is over its last outage. */
const recoveredMs = 10_000;

/** Concurrent calls fail together, so a client warns of one cause at most once in this time. */
const repeatMs = 60_000;

/** A client warns of at most so many causes in `repeatMs`. */
const maxCauses = 10;

/** What the retry loops of one client have reported. */
export class Reports {
  /** The errors that the hook has got from an inner loop, and must not get again from the outer one. */
  readonly told = new WeakSet<Error>();
  readonly #warnedAt = new Map<string, number>();
  readonly #advised = new Set<string>();

  /** Warns of a likely mistake, once. The text is one of a few constants. */
  advise(text: string): void {
    if (!this.#advised.has(text)) console.warn(`ursula: ${text}`);
    this.#advised.add(text);
  }

  warn(url: string, error: unknown): void {
    const cause = describe(error);
    for (const [known, at] of this.#warnedAt) if (now() - at >= repeatMs) this.#warnedAt.delete(known);
    const key = cause.replace(/\w+:\/\/\S+/g, ""); // a proxy's refusal is described by its URL
    if (this.#warnedAt.has(key) || this.#warnedAt.size >= maxCauses) return;
    this.#warnedAt.set(key, now());
    console.warn(
      `ursula: retrying ${withoutSecrets(url)} after a failure: ${cause}. To handle this yourself, set backoff.onFailedAttempt.`,
    );
  }
}

/** The failures of one retry loop. */
export class Outage {
  #warned = false;
  #working = false;
  #failedAt = -Infinity;

  constructor(
    private readonly url: string | URL,
    private readonly hook: FailureHook | undefined,
    private readonly reports = new Reports(),
  ) {}

  /** Gives the hook a failure, before it is known whether a retry follows. The hook may throw, to end the call. */
  failed(error: unknown): void {
    if (error instanceof Error) this.reports.told.add(error);
    this.hook?.(error);
  }

  /** Reports a failure that will be retried, unless the hook has it already. It does not throw. */
  retrying(error: unknown): void {
    const routine = this.#working && now() - this.#failedAt >= recoveredMs;
    [this.#working, this.#failedAt] = [false, now()];
    if (this.hook) {
      try {
        if (!(error instanceof Error && this.reports.told.delete(error))) this.hook(error);
      } catch (thrown) {
        console.error(thrown);
      }
      return;
    }
    if (!routine && !this.#warned) this.reports.warn(String(this.url), error);
    this.#warned = !routine;
  }

  /**
   * Notes that a loop which goes on has had a success. Connections break routinely, so it warns only if the next two
   * attempts fail.
   */
  worked(): void {
    this.#working = true;
  }
}
