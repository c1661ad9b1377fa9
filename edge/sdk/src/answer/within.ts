export const timedOut = Symbol("timed out");

/** Waits for `work`, but no longer than `ms`, and throws when the signal aborts. */
export async function within<T>(ms: number, work: Promise<T>, signal?: AbortSignal): Promise<T | typeof timedOut> {
  const { promise: expired, resolve } = Promise.withResolvers<typeof timedOut>();
  const stop = resolve.bind(null, timedOut);
  const timer = setTimeout(stop, signal?.aborted ? 0 : ms);
  signal?.addEventListener("abort", stop);
  try {
    const result = await Promise.race([work, expired]);
    signal?.throwIfAborted();
    return result;
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", stop);
  }
}

export const pause = (ms: number, signal?: AbortSignal): Promise<unknown> =>
  within(ms, new Promise(() => undefined), signal);
