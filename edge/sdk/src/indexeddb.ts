import { sameBytes } from "./bytes.js";
import { documentLength } from "./provider/mirror.js";
import type { Pending, Storage, Stored } from "./storage.js";

// The keys in the store "state". The generation counts the calls of `clear`, and each call leaves a fence for the
// writes of other tabs. The time of the last call is for providers that connected before it, but had not read the
// generation yet.
const [stateKey, generationKey, clearedAtKey, probeKey] = [0, 1, 2, 3];
const fenceKey = (generation: number): IDBValidKey => [generationKey, generation];

/**
 * Whether a failed request aborts a transaction after `commit()`. In Firefox only the last request does, and the others
 * are stored without it.
 */
let commitIsAtomic: boolean | undefined;

/** Sets `commitIsAtomic` by a transaction that changes nothing, however it ends. */
function probeCommit(database: IDBDatabase): void {
  const transaction = database.transaction("state", "readwrite");
  const state = transaction.objectStore("state");
  state.put(0, probeKey);
  state.add(0, probeKey);
  state.delete(probeKey);
  transaction.oncomplete = () => (commitIsAtomic = false);
  transaction.onabort = () => {
    if (transaction.error?.name === "ConstraintError") commitIsAtomic = true;
  };
  transaction.commit();
}

let lastTime = 0;

/** Is `Date.now`, but later at each call, so that it also orders the calls of a page within one millisecond. */
const now = (): number => (lastTime = Math.max(Date.now(), lastTime + 0.001));

/** Releases 0.4 to 0.10 stored a view of the state's document, over a buffer that has the whole state. */
function widen(view: Uint8Array): Uint8Array {
  const whole = new Uint8Array(view.buffer);
  return view.byteOffset === 0 && documentLength(whole) === view.length ? whole : view;
}

/** Starts to read both stores. The result can be called once later requests of the transaction have succeeded. */
function read(state: IDBObjectStore, pending: IDBObjectStore): () => Stored {
  const [view, updates] = [
    state.get(stateKey) as IDBRequest<Uint8Array | undefined>,
    pending.getAll() as IDBRequest<Pending[]>,
  ];
  return () => ({ state: view.result && widen(view.result), pending: updates.result });
}

function write(state: IDBObjectStore, pending: IDBObjectStore, data: Uint8Array, uploaded: readonly Pending[]): void {
  state.put(data, stateKey);
  for (const { producer, seq } of uploaded) pending.delete([producer, seq]);
}

/** Reports whether an error means that this page has no IndexedDB, or may not use it. */
const isUnavailable = (error: unknown): boolean =>
  !("indexedDB" in globalThis) || (error instanceof DOMException && error.name === "SecurityError");

/**
 * Returns a storage in the browser's IndexedDB database of this name. Use one name for each document and user. Where
 * IndexedDB is absent or throws a `SecurityError`, the storage counts as empty, and only its writes fail.
 *
 * The storage's `clear()`, and `indexedDB.deleteDatabase`, erase a document without opening it, so its unsent edits are
 * not uploaded.
 */
export function indexedDbStorage(name: string): Storage & Required<Omit<Storage, "saveIf">> {
  const listeners = new Set<() => void>();
  let opening: Promise<IDBDatabase> | undefined;
  let seen: { generation?: number; connectedAt?: number } = {};

  function cleared(generation?: number): void {
    seen = { generation };
    for (const listener of [...listeners]) listener();
  }

  // The version stays 1, because a frozen tab would block an upgrade.
  const open = (): Promise<IDBDatabase> =>
    new Promise((resolve, reject) => {
      const request = indexedDB.open(name, 1);
      request.onupgradeneeded = () => {
        request.result.createObjectStore("state");
        request.result.createObjectStore("pending", { keyPath: ["producer", "seq"] });
      };
      request.onerror = () => {
        reject(request.error ?? new Error("IndexedDB failed"));
      };
      request.onsuccess = () => {
        const database = request.result;
        database.onclose = () => (opening = undefined);
        database.onversionchange = ({ newVersion }) => {
          database.close();
          opening = undefined;
          if (newVersion === null) cleared(); // deleteDatabase
        };
        resolve(database);
        if (commitIsAtomic === undefined) probeCommit(database);
      };
    });

  /**
   * Runs a transaction, and then erases the storage if `erases` says so. Without `erases`, it fails if the storage was
   * erased after this object last used it.
   */
  async function transact<T>(
    mode: IDBTransactionMode,
    work: (state: IDBObjectStore, pending: IDBObjectStore) => T,
    erases?: (requests: T) => boolean,
  ): Promise<T> {
    const [expected, calledAt] = [seen, now()];
    let transaction: IDBTransaction;
    try {
      transaction = (await (opening ??= open())).transaction(["state", "pending"], mode);
    } catch (error) {
      opening = undefined;
      throw error;
    }
    const [state, pending] = [transaction.objectStore("state"), transaction.objectStore("pending")];
    // The database itself checks the fence, so a write commits even if the page is unloaded before it hears of it
    // again. Where that is not atomic, the write waits for `check`, and a failed request aborts it.
    const fence =
      commitIsAtomic && mode === "readwrite" && !erases && expected.generation !== undefined
        ? fenceKey(expected.generation)
        : undefined;
    if (fence) state.add(0, fence);
    if (fence) state.delete(fence);
    const requests = work(state, pending);
    const clearedAt = state.get(clearedAtKey) as IDBRequest<number | undefined>;
    const check = state.get(generationKey) as IDBRequest<number | undefined>;
    if (fence) transaction.commit();
    return new Promise((resolve, reject) => {
      const erased = (generation?: number): void => {
        if (seen === expected) cleared(generation);
        reject(new Error("the local copy was erased"));
      };
      check.onsuccess = () => {
        const generation = check.result ?? 0;
        const time = clearedAt.result ?? 0; // in the future if the clock was set back
        const missed = expected.generation === undefined && (expected.connectedAt ?? Infinity) < time && time < now();
        if (erases?.(requests)) {
          state.delete(stateKey);
          pending.clear();
          state.put(0, fenceKey(generation));
          state.put((expected.generation = generation + 1), generationKey);
          state.put(calledAt, clearedAtKey);
        } else if (missed || (expected.generation ??= generation) !== generation) {
          erased(generation);
          if (!fence) transaction.abort();
        }
      };
      transaction.oncomplete = () => {
        resolve(requests);
      };
      transaction.onabort = () => {
        if (transaction.error?.name === "ConstraintError") erased();
        else reject(transaction.error ?? new Error("IndexedDB aborted a transaction"));
      };
    });
  }

  async function saveIf(
    expected: Uint8Array | undefined,
    data: Uint8Array,
    uploaded: readonly Pending[],
  ): Promise<boolean> {
    let same = false;
    let failure: unknown;
    await transact(
      "readwrite",
      (state, pending) => {
        const view = state.get(stateKey) as IDBRequest<Uint8Array | undefined>;
        view.onsuccess = () => {
          same = sameBytes(view.result && widen(view.result), expected);
          try {
            if (same) write(state, pending, data, uploaded);
          } catch (error) {
            // it would be an uncaught error of the page
            failure = error;
            state.transaction.abort();
          }
        };
      },
      () => false,
    ) // so that the transaction is not committed before the comparison
      .catch((error: unknown) => {
        throw failure ?? error;
      });
    return same;
  }

  const methods: Required<Omit<Storage, "saveIf">> = {
    async load() {
      try {
        return (await transact("readonly", read))();
      } catch (error) {
        if (!isUnavailable(error)) throw error;
        return { pending: [] }; // there is no copy for a provider to wait for, and its writes report the failure
      }
    },
    async add(update) {
      await transact("readwrite", (_, pending) => pending.put(update));
    },
    async save(data, uploaded) {
      await transact("readwrite", (state, pending) => {
        write(state, pending, data, uploaded);
      });
    },
    async clear() {
      cleared();
      await transact(
        "readwrite",
        () => undefined,
        () => true,
      );
    },
    async clearIf(test) {
      // Providers that start after this call use the storage as it is afterwards, so only the earlier ones are told.
      const [earlier, before, after] = [[...listeners], seen, (seen = {}) as typeof seen];
      const outcome = { erased: false };
      await transact("readwrite", read, (stored) => (outcome.erased = test(stored())));
      if (outcome.erased || (before.generation ?? after.generation) !== after.generation)
        for (const listener of earlier) if (listeners.has(listener)) listener();
      return outcome.erased;
    },
    onCleared(listener) {
      listeners.add(listener);
      seen.connectedAt ??= now();
      // Opens the database at once, so that a `deleteDatabase` from now on is noticed. The provider's own load reports
      // a failure.
      transact("readonly", () => undefined).catch(() => undefined);
      return () => listeners.delete(listener);
    },
  };
  // An application may wrap `load` and `save`, for example to encrypt. An inherited `saveIf` would bypass them.
  return Object.defineProperty({ ...methods }, "saveIf", {
    configurable: true,
    get(this: Storage) {
      return this.load === methods.load && this.save === methods.save ? saveIf : undefined;
    },
  });
}
