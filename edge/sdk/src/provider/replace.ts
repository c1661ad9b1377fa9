// Replaces the state of a storage that other tabs write to.
import { sameBytes } from "../bytes.js";
import type { Pending, Storage } from "../storage.js";
import { receivedMark } from "./dependencies.js";
import { decodeState } from "./mirror.js";
import { newProducerId } from "./outbox.js";

/**
 * Saves a state if the storage still has the `expected` one, and it is still `wanted`. If it reports false, read the
 * storage again.
 */
export async function replaceState(
  storage: Storage,
  expected: Uint8Array | undefined,
  state: Uint8Array,
  uploaded: readonly Pending[],
  wanted = (): boolean => true,
): Promise<boolean> {
  if (storage.saveIf) return storage.saveIf(expected, state, uploaded);
  const current = await storage.load();
  if (!sameBytes(current.state, expected) || !wanted()) return false;
  // Another tab can still come first. Calls take effect in order, so this load returns what the save overwrites.
  const [{ state: lost }] = await Promise.all([storage.load(), storage.save(state, uploaded)]);
  if (!lost?.length || sameBytes(lost, expected) || sameBytes(lost, state)) return true;
  if (!wanted()) return false; // the storage may have been erased since
  const { updates, checkpoint } = decodeState(lost);
  const producer = newProducerId(checkpoint?.identity, receivedMark);
  await Promise.all(updates.map((update, seq) => storage.add({ producer, seq, update: new Uint8Array(update) })));
  return false;
}
