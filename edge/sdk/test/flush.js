// For pages with IndexedDB, which can take over 5 s on a busy machine.

const isTimeout = (error) => error?.message === "the storage timed out";

/** Flushes a provider, and repeats that if its storage has timed out. A storage that hangs still fails the test. */
export async function flush(provider) {
  for (;;) {
    try {
      return await provider.flush();
    } catch (error) {
      if (!isTimeout(error.cause)) throw error;
      while (isTimeout(provider.status.storageError)) await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
}
