// The mirror's document for Yjs. Most clients only read, and of the mirror they need no more than the operations that
// it has.
import type * as Y from "yjs";
import type { Replica } from "./provider/crdt.js";
import { discardedOf, includesMark } from "./yjshistory.js";
import { exportReceived, rangesOf, type Update, versionOf, type Yjs } from "./yjsranges.js";

/** The most memory that deferred updates take, besides the first. */
const deferredBytes = 2 << 20;

/** About the memory of an empty `Uint8Array`. */
const arrayBytes = 200;

/**
 * Returns a replica that applies sound updates only when its content is needed, and then in one transaction.
 * The mark of history ends the garbage collection in it and in `original`, and so in all later replicas.
 */
export function replicaOf(Y: Yjs, original: Y.Doc): Replica {
  const doc = new Y.Doc({ gc: original.gc, gcFilter: original.gcFilter });
  let [marked, collected] = [false, false];
  doc.on("beforeObserverCalls", (transaction: Y.Transaction) => {
    // After a remote transaction, Yjs deletes the format marks that it finds redundant. The mirror must make no edits
    // of its own.
    transaction.local = true;
    collected ||= doc.gc && transaction.deleteSet.clients.size > 0;
  });
  const deferred: Uint8Array[] = [];
  const ends = new Map<number, number>();
  let size = 0;
  let wary = false; // an unsound update may wait in the document, and fail the one that releases it
  const current = (): Y.Doc => {
    size = 0;
    if (deferred.length === 0) return doc;
    ignoreFailure(() => {
      Y.transact(
        doc,
        () => {
          for (const update of deferred.splice(0))
            ignoreFailure(() => {
              Y.applyUpdate(doc, update);
            });
        },
        undefined,
        false,
      );
    });
    return doc;
  };
  return {
    apply(update, deferrable) {
      const decoded = Y.decodeUpdate(update); // Yjs would apply the beginning of a damaged update
      const ranges = rangesOf(Y, decoded);
      if (includesMark(ranges)) [marked, doc.gc, original.gc] = [true, false, false];
      wary ||= !isSound(Y, decoded, ends);
      if (wary || !deferrable) Y.applyUpdate(current(), update);
      // A copy, because bytes in the application's values can be views of the update, and it may transfer their buffer.
      else if (deferred.push(new Uint8Array(update)) > 1 && (size += update.length + arrayBytes) > deferredBytes)
        current();
      return ranges;
    },
    history: () => (marked ? (collected ? "partial" : "whole") : undefined),
    discarded: () => discardedOf(Y, current()),
    version: () => versionOf(Y, current()),
    export: (ranges) => [exportReceived(Y, current(), ranges)],
    mayBeEdited() {
      const structs = [...current().store.clients.values()].flat();
      return (
        structs.some((struct) => struct.deleted) &&
        structs.some((struct) => struct instanceof Y.Item && struct.content instanceof Y.ContentFormat)
      );
    },
    encode: () => Y.encodeStateAsUpdate(current()),
    waiting: () => [], // an encoded state includes them
  };
}

/** The application's document has had the same updates, and the ledger has reported its failure. */
function ignoreFailure(apply: () => void): void {
  try {
    apply();
  } catch {
    // The other updates must still be applied.
  }
}

/**
 * Reports whether an update has the form that Yjs takes for granted: one run of structs for each client, nothing empty,
 * and no reference to a later operation of the same client. Yjs waits for those of other clients, but throws at these.
 * It can also throw at an update that overlaps earlier ones. So `ends` has each client's clock after those, and is
 * advanced.
 */
function isSound(Y: Yjs, { structs, ds }: Update, ends: Map<number, number>): boolean {
  const clients = new Set<number>();
  let [client, clock] = [-1, 0];
  const isLater = (to: unknown): boolean => to instanceof Y.ID && to.client === client && to.clock >= clock;
  for (const struct of structs) {
    if (struct.id.client !== client || struct.id.clock !== clock) {
      if (clients.has(struct.id.client) || struct.id.clock < (ends.get(struct.id.client) ?? 0)) return false;
      ({ client, clock } = struct.id);
      clients.add(client);
    }
    if (
      struct.length === 0 ||
      (struct instanceof Y.Item && (isLater(struct.origin) || isLater(struct.rightOrigin) || isLater(struct.parent)))
    )
      return false;
    ends.set(client, (clock += struct.length));
  }
  return ds.clients.values().every((items) => items.every(({ len }) => len > 0));
}
