import type { EphemeralStore, Value } from "loro-crdt";
import { greeting, type Message, type Roster } from "./provider/presence.js";

/**
 * For each store that has had a provider, the keys that other clients set last. A later provider must not take them for
 * its own.
 */
const imported = new WeakMap<EphemeralStore, Set<string>>();

/** Loro's default. */
const defaultTimeoutMs = 30_000;

/** Loro has no getter for it. Up to 1.20 it is a field, and from 1.21 on twice the interval of the store's cleanup. */
function timeoutOf(store: EphemeralStore): number {
  const { timeout, handle } = store as unknown as { timeout?: number; handle?: { intervalMs?: number } };
  return timeout ?? (handle?.intervalMs === undefined ? defaultTimeoutMs : 2 * handle.intervalMs);
}

/**
 * A client's state in an ephemeral store is the keys that it has set last. Loro times out every key, also those, so the
 * roster sets them again. The keys of others cannot be forgotten sooner: a deletion would outrank their values when
 * these arrive again.
 */
export class LoroRoster implements Roster {
  readonly channel = "loro";
  readonly timeoutMs: number;
  /** With their values, because a key times out while the timers of a hidden page are slow. */
  readonly #own = new Map<string, Value>();
  readonly #deleted = new Set<string>();
  readonly #imported: Set<string>;
  /** The keys that this client has changed since the last `state`. */
  readonly #unsent = new Set<string>();
  #restamping = false;

  constructor(private readonly store: EphemeralStore) {
    this.timeoutMs = timeoutOf(store);
    this.#imported = new Set(store.keys().filter((key) => imported.get(store)?.has(key)));
    imported.set(store, this.#imported);
    for (const key of store.keys()) if (!this.#imported.has(key)) this.#own.set(key, store.get(key));
  }

  observe(changed: () => void): () => void {
    const unsubscribe = this.store.subscribe(({ by, added, updated, removed }) => {
      for (const key of removed) this.#imported.delete(key);
      if (by === "timeout") return;
      for (const key of [...added, ...updated, ...removed])
        for (const keys of [this.#own, this.#deleted, this.#imported, this.#unsent]) keys.delete(key);
      if (by === "import") {
        for (const key of [...added, ...updated]) this.#imported.add(key);
        return;
      }
      for (const key of [...added, ...updated]) this.#own.set(key, this.store.get(key));
      for (const key of removed) this.#deleted.add(key);
      if (this.#restamping) return;
      for (const key of [...added, ...updated, ...removed]) this.#unsent.add(key);
      changed();
    });
    this.renew(); // outranks the farewell of an earlier provider
    return unsubscribe;
  }

  renew(): void {
    for (const [key, value] of [...this.#own]) this.store.set(key, value);
  }

  /**
   * Gives changes the time at which they are sent. Loro ignores an update with the millisecond of the previous one, and
   * Loro 1.8 also one that was made before the previous one arrived.
   */
  #restamp(): void {
    const keys = [...this.#unsent];
    this.#unsent.clear();
    this.#restamping = true;
    try {
      for (const key of keys) {
        if (this.#own.has(key)) this.store.set(key, this.#own.get(key));
        else if (this.#deleted.has(key)) this.store.delete(key);
      }
    } finally {
      this.#restamping = false;
    }
  }

  /** A deletion is repeated until it times out. The store then encodes no entry for it. */
  state(): Uint8Array[] {
    this.#restamp();
    return [...this.#own.keys(), ...this.#deleted].flatMap((key) => {
      const update = this.store.encode(key);
      if (update.length > 1) return [update];
      this.#deleted.delete(key);
      return [];
    });
  }

  farewell(): Uint8Array[] {
    const scratch = new (this.store.constructor as new () => EphemeralStore)();
    const keys = [...this.#own.keys(), ...this.#deleted];
    for (const key of keys) scratch.delete(key);
    const updates = keys.length > 0 ? [greeting, scratch.encodeAll()] : [];
    scratch.destroy();
    return updates;
  }

  /**
   * Updates have their own times. A farewell may be that of this client's previous provider, so it takes no key from
   * this one.
   */
  apply(update: Uint8Array, { farewell }: Message): boolean {
    const own = farewell ? [...this.#own] : [];
    this.store.apply(update);
    for (const [key, value] of own) if (!this.#own.has(key)) this.store.set(key, value);
    return false;
  }

  forget(): void {
    // They time out.
  }
}
