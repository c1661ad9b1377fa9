/** A local update, with the numbers by which the server recognises it if it is sent again. */
export interface Pending {
  producer: string;
  seq: number;
  update: Uint8Array;
}

/** Keeps a document across restarts. Calls take effect in the order in which they are made. Several providers may share it. */
export interface Storage {
  /** Returns the last state and all pending updates, as of one moment. */
  load(): Promise<{ state?: Uint8Array; pending: Pending[] }>;
  add(pending: Pending): Promise<void>;
  /** Replaces the state and deletes the updates that the server has, atomically. */
  save(state: Uint8Array, uploaded: readonly Pending[]): Promise<void>;
}

const result = <T>(request: IDBRequest<T>): Promise<T> =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => { resolve(request.result); };
    request.onerror = () => { reject(request.error ?? new Error("IndexedDB failed")); };
  });

/** Returns a storage in the browser's IndexedDB database of this name. Use one name for each document and user. */
export function indexedDbStorage(name: string): Storage {
  const opening = indexedDB.open(name, 1);
  opening.onupgradeneeded = () => {
    opening.result.createObjectStore("state");
    opening.result.createObjectStore("pending", { keyPath: ["producer", "seq"] });
  };
  const database = result(opening);

  async function transact<T>(mode: IDBTransactionMode, work: (state: IDBObjectStore, pending: IDBObjectStore) => T): Promise<T> {
    const transaction = (await database).transaction(["state", "pending"], mode);
    const requests = work(transaction.objectStore("state"), transaction.objectStore("pending"));
    return new Promise((resolve, reject) => {
      transaction.oncomplete = () => { resolve(requests); };
      transaction.onabort = () => { reject(transaction.error ?? new Error("IndexedDB aborted a transaction")); };
    });
  }

  return {
    async load() {
      const found = await transact("readonly", (state, pending) => ({ state: state.get(0), pending: pending.getAll() }));
      return { state: found.state.result as Uint8Array | undefined, pending: found.pending.result as Pending[] };
    },
    async add(update) {
      await transact("readwrite", (_, pending) => pending.put(update));
    },
    async save(data, uploaded) {
      await transact("readwrite", (state, pending) => {
        state.put(data, 0);
        for (const { producer, seq } of uploaded) pending.delete([producer, seq]);
      });
    },
  };
}
