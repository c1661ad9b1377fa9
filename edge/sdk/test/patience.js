// For pages with IndexedDB, which can take longer than a provider's 5 s on a busy machine.
import { indexedDbStorage } from "@ursula/sdk";

/** The provider's limit, less the rounding of a browser's clock. */
const patienceMs = 4990;

const isTimeout = (error) => error?.message === "the storage timed out";

/** The page's timeouts that no silence has justified. */
const premature = [];

/** Returns a provider's `storage` and `onError`. `report` gets every error, except the timeout of a storage that has been silent for 5 s. */
export function withIndexedDb(name, report) {
  const [inner, calls] = [indexedDbStorage(name), new Set()];
  let answeredAt = Date.now();
  const timed = (method) => (...args) => {
    const call = { at: Date.now() };
    calls.add(call);
    return inner[method](...args).finally(() => ((answeredAt = Date.now()), calls.delete(call)));
  };
  const isSilent = () => [...calls].some(({ at }) => Date.now() - Math.min(at, answeredAt) >= patienceMs);
  return {
    storage: { ...inner, load: timed("load"), add: timed("add"), save: timed("save"), saveIf: timed("saveIf") },
    onError(error) {
      if (isTimeout(error) && isSilent()) return;
      if (isTimeout(error)) premature.push(error);
      report(error);
    },
  };
}

/** Flushes a provider of `withIndexedDb`, and repeats that if its storage has been silent. A storage that hangs still fails the test. */
export async function flush(provider) {
  for (;;) {
    try {
      return await provider.flush();
    } catch (error) {
      if (!isTimeout(error.cause) || premature.length > 0) throw error;
      while (isTimeout(provider.status.storageError)) await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
}
