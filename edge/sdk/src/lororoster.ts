import type { EphemeralStore, Value } from "loro-crdt";
import type { Roster } from "./provider/presence.js";
import { unref } from "./clock.js";

/** For each store that has had a provider, the keys that other clients set last. A later provider must not take them for its own. */
const imported = new WeakMap<EphemeralStore, Set<string>>();

/** Loro's default. */
const defaultTimeoutMs = 30_000;

/**
 * A client's state in an ephemeral store is the keys that it has set last. Loro times out every key, also those, so the roster
 * sets them again. The keys of others cannot be forgotten sooner: a deletion would outrank their values when these arrive again.
 */
export class LoroRoster implements Roster {
  readonly channel = "loro";
  /** With their values, because a key times out while the timers of a hidden page are slow. */
  readonly #own = new Map<string, Value>();
  readonly #deleted = new Set<string>();
  readonly #imported: Set<string>;

  constructor(private readonly store: EphemeralStore) {
    this.#imported = new Set(store.keys().filter((key) => imported.get(store)?.has(key)));
    imported.set(store, this.#imported);
    for (const key of store.keys()) if (!this.#imported.has(key)) this.#own.set(key, store.get(key));
  }

  observe(changed: () => void): () => void {
    const unsubscribe = this.store.subscribe(({ by, added, updated, removed }) => {
      for (const key of removed) this.#imported.delete(key);
      if (by === "timeout") return;
      for (const key of [...added, ...updated, ...removed]) for (const keys of [this.#own, this.#deleted, this.#imported]) keys.delete(key);
      if (by === "import") {
        for (const key of [...added, ...updated]) this.#imported.add(key);
        return;
      }
      for (const key of [...added, ...updated]) this.#own.set(key, this.store.get(key));
      for (const key of removed) this.#deleted.add(key);
      changed();
    });
    const { timeout = defaultTimeoutMs } = this.store as unknown as { timeout?: number };
    const renewals = unref(setInterval(() => { this.renew(); }, timeout / 3));
    this.renew(); // outranks the farewell of an earlier provider
    return () => {
      clearInterval(renewals);
      unsubscribe();
    };
  }

  renew(): void {
    for (const [key, value] of [...this.#own]) this.store.set(key, value);
  }

  /** A deletion is repeated until it times out. The store then encodes no entry for it. */
  state(): Uint8Array[] {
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
    const updates = keys.length > 0 ? [scratch.encodeAll()] : [];
    scratch.destroy();
    return updates;
  }

  apply(update: Uint8Array): boolean {
    this.store.apply(update);
    return false;
  }

  forget(): void {
    // They time out.
  }
}
