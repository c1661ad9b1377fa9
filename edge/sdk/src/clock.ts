// Time in a page that may be hidden, frozen or asleep, and whose user may set the clock.

/** Smaller differences between the two clocks may be rounding. */
const jitterMs = 200;

/** A page may have thousands of timers, and as many events a second. */
const scanEveryMs = 20;

const timers = new Set<Timer>();
let epoch: number | undefined; // the wall clock at `performance.now()` 0
let sleptMs = 0;
let scannedAt = -Infinity;

/**
 * Returns milliseconds that never go back, unlike `Date.now`, and include a sleep of the device, unlike
 * `performance.now`. A clock that is set forward counts as a sleep.
 */
export function now(): number {
  const running = performance.now();
  const current = Date.now() - running;
  const step = current - (epoch ??= current);
  if (Math.abs(step) > jitterMs) [epoch, sleptMs] = [current, sleptMs + Math.max(step, 0)];
  return running + sleptMs;
}

/**
 * Is `setTimeout`, but also fires at the first `fireOverdue` after its time. A hidden page gets its timers once a
 * minute and network events at once, and `setTimeout` does not count a sleep.
 */
export class Timer {
  readonly due: number;
  readonly #handle: ReturnType<typeof setTimeout>;

  /** With `keepAlive`, it holds a Node process open. */
  constructor(
    ms: number,
    private readonly callback: () => void,
    keepAlive = true,
  ) {
    this.due = now() + ms;
    this.#handle = setTimeout(
      () => {
        this.fire();
        fireOverdue();
      },
      Math.min(Math.max(ms, 0), 2 ** 31 - 1),
    );
    if (!keepAlive) unref(this.#handle);
    timers.add(this);
  }

  fire(): void {
    if (this.cancel()) this.callback();
  }

  /** Reports whether it was still to fire. */
  cancel(): boolean {
    clearTimeout(this.#handle);
    return timers.delete(this);
  }
}

/** Call it at events that are not throttled. A live read has one at least every 15 s: the server's heartbeat. */
export function fireOverdue(): void {
  const time = now();
  if (Math.abs(time - scannedAt) < scanEveryMs) return;
  scannedAt = time;
  const overdue = [...timers].filter(({ due }) => due <= time).sort((a, b) => a.due - b.due);
  for (const timer of overdue)
    queueMicrotask(() => {
      timer.fire();
    });
}

/**
 * Calls `expired` after `ms`, and returns a function that prevents it. After a freeze, overdue timers fire before the
 * answers that have arrived meanwhile are handled. So the last tenth of the time has a timer of its own, which starts
 * only then.
 */
export function watchdog(ms: number, expired: () => void): () => void {
  let timer = new Timer(ms * 0.9, () => (timer = new Timer(ms / 10, expired)));
  return () => {
    timer.cancel();
  };
}

/** Keeps a timer or channel from holding a Node process open. */
export function unref<T>(handle: T): T {
  (handle as { unref?: () => void }).unref?.();
  return handle;
}
