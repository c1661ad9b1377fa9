import { fireOverdue, Timer, watchdog } from "./clock.js";
import { describe } from "./errors.js";

/** Returns after `ms`, or when the signal aborts. */
export function sleep(ms: number, signal?: AbortSignal | null): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      timer.cancel();
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const timer = new Timer(signal?.aborted ? 0 : ms, done);
    signal?.addEventListener("abort", done);
  });
}

/** Settles as `work` does, or rejects with the signal's reason. The work itself goes on. */
export function abortable<T>(work: Promise<T>, signal?: AbortSignal | null): Promise<T> {
  if (!signal) return work;
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      reject(signal.reason as Error);
    };
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    void work.then(resolve, reject).finally(() => {
      signal.removeEventListener("abort", abort);
    });
  });
}

/** `failure` is the last one of the retries that have run out of time. */
export const timeoutError = (what: string, failure?: unknown): Error =>
  new DOMException(
    `${what} timed out${failure === undefined ? "" : ` after a failure: ${describe(failure)}`}`,
    "TimeoutError",
  );

/** Settles as `work` does, or rejects after `ms`. The work itself goes on. */
export function within<T>(ms: number, what: string, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const cancel = watchdog(ms, () => {
      reject(timeoutError(what));
    });
    void work
      .finally(() => {
        cancel();
        fireOverdue();
      })
      .then(resolve, reject);
  });
}

/** An abort controller that also aborts with a parent. Abort it when the work has ended, to release the parent. */
export class Scope {
  readonly #controller = new AbortController();
  readonly signal = this.#controller.signal;
  readonly #inherit = (): void => {
    this.abort(this.parent?.reason);
  };

  constructor(private readonly parent?: AbortSignal | null) {
    parent?.addEventListener("abort", this.#inherit);
    if (parent?.aborted) this.#inherit();
  }

  abort(reason?: unknown): void {
    this.parent?.removeEventListener("abort", this.#inherit);
    this.#controller.abort(reason);
  }

  /**
   * Aborts if `work` takes longer than `ms`. Every response and chunk passes here, so this is where the network drives
   * timers.
   */
  async limit<T>(ms: number, work: Promise<T>): Promise<T> {
    const cancel = watchdog(ms, () => {
      this.abort(timeoutError("the request"));
    });
    try {
      return await abortable(work, this.signal);
    } finally {
      cancel();
      fireOverdue();
    }
  }
}

/** A condition variable. */
export class Condition {
  readonly #waiters = new Set<() => void>();

  notify(): void {
    for (const wake of [...this.#waiters]) wake();
  }

  /**
   * Returns at the next `notify`, when the signal aborts, or after `ms`. With `keepAlive`, that time holds a Node
   * process open.
   */
  wait(signal?: AbortSignal, ms?: number, keepAlive = true): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        timer?.cancel();
        this.#waiters.delete(wake);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      const timer = ms === undefined ? undefined : new Timer(ms, wake, keepAlive);
      this.#waiters.add(wake);
      signal?.addEventListener("abort", wake);
      if (signal?.aborted) wake();
    });
  }
}
