import * as Y from "yjs";
import type { Local, Replica } from "./provider/crdt.js";
import { hasHadProvider } from "./provider/ledger.js";
import type { ProviderOptions } from "./provider/options.js";
import { Provider } from "./provider/provider.js";
import { Stream } from "./stream.js";
import { contentsOf, exportRanges, versionOf } from "./yjsranges.js";

/** Keeps a Yjs document in a stream, which it creates if there is none. A subdocument needs a provider and a stream of its own. */
export function connectYjs(doc: Y.Doc, stream: Stream | string, options: ProviderOptions = {}): Provider {
  const origin = Symbol("ursula");
  const unsynced = new Error("a subdocument has content and no provider: call connectYjs for it, with a stream of its own");
  const local: Local = {
    doc,
    apply(updates) {
      Y.transact(doc, () => { for (const update of updates) Y.applyUpdate(doc, update, origin); }, origin, false);
    },
    version: () => versionOf(doc),
    export: (ranges) => exportRanges(doc, ranges),
    inspect: (update) => ({ ranges: contentsOf(update) }),
    flaw: () => ([...doc.subdocs].some((subdoc) => subdoc.store.clients.size > 0 && !hasHadProvider(subdoc)) ? unsynced : undefined),
    replica: () => replicaOf(doc),
    observe(edited, changed) {
      const onUpdate = (update: Uint8Array, from: unknown): void => {
        if (from !== origin) edited(update);
      };
      const onSubdocs = ({ added }: { added: Set<Y.Doc> }): void => {
        for (const subdoc of added) subdoc.once("update", () => { queueMicrotask(changed); });
      };
      doc.on("update", onUpdate);
      doc.on("subdocs", onSubdocs);
      onSubdocs({ added: doc.subdocs });
      return () => {
        doc.off("update", onUpdate);
        doc.off("subdocs", onSubdocs);
      };
    },
  };
  return new Provider(local, typeof stream === "string" ? new Stream(stream) : stream, options);
}

function replicaOf({ gc, gcFilter }: Y.Doc): Replica {
  const doc = new Y.Doc({ gc, gcFilter });
  return {
    apply(update) {
      const ranges = contentsOf(update); // Yjs would apply the beginning of a damaged update
      Y.applyUpdate(doc, update);
      return ranges;
    },
    version: () => versionOf(doc),
    encode: () => Y.encodeStateAsUpdate(doc),
    waiting: () => [], // an encoded state includes them
  };
}
