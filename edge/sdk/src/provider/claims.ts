// Tabs that share an empty storage may find different streams under one name, but the storage holds one document. It
// has no compare-and-swap, and a frozen tab would keep a lock. So the tabs agree by claims, which they only add and
// read.
import type { Pending } from "../storage.js";
import { identityOf, newProducerId } from "./outbox.js";

/** Begins the producer of a claim, which is stored among the pending updates. */
const mark = "~";

export const isClaim = ({ producer }: Pending): boolean => producer.startsWith(mark);

const claimed = (claim: Pending): string => identityOf({ ...claim, producer: claim.producer.slice(mark.length) }) ?? "";

/**
 * Returns the agreed identity, or the claim to add before the next read. Its `seq` is its round, and its update is
 * `empty`.
 *
 * A claim repeats one of the last round that its tab has read. So once two successive rounds name one identity, the
 * later round and all after it can name no other, however late another tab's claim arrives.
 */
export function nextClaim(claims: readonly Pending[], found: string, empty: () => Uint8Array): string | Pending {
  const last = Math.max(-1, ...claims.map(({ seq }) => seq));
  const since = (round: number): string[] => claims.filter(({ seq }) => seq >= round).map(claimed);
  const [identity = found] = since(last).sort();
  if (last > 0 && since(last - 1).every((other) => other === identity)) return identity;
  return { producer: mark + newProducerId(identity), seq: last + 1, update: empty() };
}
