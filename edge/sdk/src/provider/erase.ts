// Erases local copies. Tabs share a storage, so the copy in it may no longer be that of the provider which erases it.
import { sameIncarnation } from "../offsets.js";
import type { Pending, Storage, Stored } from "../storage.js";
import type { Ledger } from "./ledger.js";
import { type Checkpoint, decodeState } from "./mirror.js";
import { identityOf, keyOf } from "./outbox.js";
import { replaceState } from "./replace.js";

/** Erases a storage, also one without `clear`. */
export async function eraseAll(storage: Storage): Promise<void> {
  await (storage.clear ? storage.clear() : storage.save(new Uint8Array(), (await storage.load()).pending));
}

/**
 * Erases a storage if it has the ledger's document. Otherwise it deletes only that document's pending updates.
 * `obsolete` are those that have left the outbox, and may still be stored.
 */
export async function eraseOwn(storage: Storage, ledger: Ledger, obsolete: readonly Pending[]): Promise<void> {
  // It has had no stream, so it would load any copy as its own.
  if (ledger.identity === undefined && !ledger.mirror) return eraseAll(storage);
  const known = new Set([...ledger.outbox.entries, ...obsolete].map(keyOf));
  const isOwn = (update: Pending): boolean =>
    known.has(keyOf(update)) || (ledger.identity !== undefined && identityOf(update) === ledger.identity);
  const isForeign = (update: Pending): boolean => identityOf(update) !== undefined && !isOwn(update);
  // A new document has no state until it has been online. An empty storage may be in use by one, and erasing would end
  // that. Updates without an identity belong to the document of the others, because the tab that made them has loaded
  // those.
  const test = ({ state, pending }: Stored): boolean =>
    state?.length ? isOwnState(state, ledger) : pending.some(isOwn) && !pending.some(isForeign);
  if (await storage.clearIf?.(test)) return;
  const stored = await storage.load();
  if (!storage.clearIf && test(stored)) return eraseAll(storage);
  const own = stored.pending.filter(isOwn);
  if (own.length === 0) return;
  const done = await replaceState(storage, stored.state, stored.state ?? new Uint8Array(), own);
  if (!done) await eraseOwn(storage, ledger, obsolete); // another tab has saved meanwhile
}

/** A state that names no stream, as one of release 0.3 or a damaged one, counts as the ledger's own. */
function isOwnState(state: Uint8Array, { identity, mirror }: Ledger): boolean {
  let checkpoint: Checkpoint | undefined;
  try {
    ({ checkpoint } = decodeState(state));
  } catch {
    return true;
  }
  if (checkpoint?.identity !== undefined) return checkpoint.identity === identity;
  return !checkpoint || !mirror || identity !== undefined || sameIncarnation(checkpoint.offset, mirror.offset);
}
