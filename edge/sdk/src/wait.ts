/** Returns after `ms`, or when the signal aborts. */
export function sleep(ms: number, signal?: AbortSignal | null): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", done);
  });
}

/** Settles as `work` does, or rejects with the signal's reason. The work itself goes on. */
export function abortable<T>(work: Promise<T>, signal?: AbortSignal | null): Promise<T> {
  if (!signal) return work;
  return new Promise((resolve, reject) => {
    const abort = (): void => { reject(signal.reason as Error); };
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    void work.then(resolve, reject).finally(() => { signal.removeEventListener("abort", abort); });
  });
}

export const timeoutError = (what: string): Error => new DOMException(`${what} timed out`, "TimeoutError");

/** Settles as `work` does, or rejects after `ms`. The work itself goes on. */
export function within<T>(ms: number, what: string, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => { reject(timeoutError(what)); }, ms);
    void work.then(resolve, reject).finally(() => { clearTimeout(timer); });
  });
}

/** An abort controller that also aborts with a parent. Abort it when the work has ended, to release the parent. */
export class Scope {
  readonly #controller = new AbortController();
  readonly signal = this.#controller.signal;
  readonly #inherit = (): void => { this.abort(this.parent?.reason); };

  constructor(private readonly parent?: AbortSignal | null) {
    parent?.addEventListener("abort", this.#inherit);
    if (parent?.aborted) this.#inherit();
  }

  abort(reason?: unknown): void {
    this.parent?.removeEventListener("abort", this.#inherit);
    this.#controller.abort(reason);
  }

  /** Aborts if `work` takes longer than `ms`. */
  async limit<T>(ms: number, work: Promise<T>): Promise<T> {
    const timer = setTimeout(() => { this.abort(timeoutError("the request")); }, Math.min(ms, 2 ** 31 - 1));
    try {
      return await abortable(work, this.signal);
    } finally {
      clearTimeout(timer);
    }
  }
}

/** A condition variable. */
export class Condition {
  readonly #waiters = new Set<() => void>();

  notify(): void {
    for (const wake of [...this.#waiters]) wake();
  }

  /** Returns at the next `notify`, when the signal aborts, or after `ms`. With `keepAlive`, that time holds a Node process open. */
  wait(signal?: AbortSignal, ms?: number, keepAlive = true): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        this.#waiters.delete(wake);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      const timer = ms === undefined ? undefined : setTimeout(wake, ms);
      if (timer !== undefined && !keepAlive) unref(timer);
      this.#waiters.add(wake);
      signal?.addEventListener("abort", wake);
      if (signal?.aborted) wake();
    });
  }
}

/** Keeps a timer or channel from holding a Node process open. */
export function unref<T>(handle: T): T {
  (handle as { unref?: () => void }).unref?.();
  return handle;
}
