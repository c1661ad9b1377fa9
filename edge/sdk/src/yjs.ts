import * as Y from "yjs";
import { type Local, type Mirror, Provider, type ProviderOptions } from "./provider.js";
import { Stream } from "./stream.js";

/** Keeps a Yjs document in a stream, which it creates if there is none. */
export function connectYjs(doc: Y.Doc, stream: Stream | string, options: ProviderOptions = {}): Provider {
  const origin = Symbol("ursula");
  const local: Local = {
    apply: (update) => { Y.applyUpdate(doc, update, origin); },
    encode: () => Y.encodeStateAsUpdate(doc),
    mirror: () => mirrorOf(doc),
    observe(edited, imported) {
      const listener = (update: Uint8Array, from: unknown, _: Y.Doc, transaction: Y.Transaction): void => {
        if (transaction.local) edited(update);
        else if (from !== origin) imported();
      };
      doc.on("update", listener);
      return () => { doc.off("update", listener); };
    },
  };
  return new Provider(local, typeof stream === "string" ? new Stream(stream) : stream, options);
}

function mirrorOf(doc: Y.Doc): Mirror {
  const mirror = new Y.Doc({ gc: doc.gc, gcFilter: doc.gcFilter });
  return {
    apply: (update) => { Y.applyUpdate(mirror, update); },
    encode: () => Y.encodeStateAsUpdate(mirror),
    complete: () => mirror.store.pendingStructs === null && mirror.store.pendingDs === null,
    missing(state) {
      const other = new Y.Doc({ gc: doc.gc, gcFilter: doc.gcFilter });
      Y.applyUpdate(other, state);
      // Not by snapshotContainsUpdate: an encoded state includes the updates that wait, which the mirror may have, too.
      const [has, wants] = [Y.snapshot(mirror), Y.snapshot(other)];
      const inserted = Array.from(wants.sv).some(([client, clock]) => clock > (has.sv.get(client) ?? 0));
      const deleted = !Y.equalDeleteSets(has.ds, Y.mergeDeleteSets([Y.snapshot(mirror).ds, wants.ds]));
      return inserted || deleted ? Y.encodeStateAsUpdate(other, Y.encodeStateVector(mirror)) : undefined;
    },
  };
}
