// Yjs and Loro behind one interface, without the SDK's adapters.
import { connectLoro } from "@ursula/sdk/loro";
import { connectYjs } from "@ursula/sdk/yjs";
import { LoroDoc } from "loro-crdt";
import * as Y from "yjs";

export const textOf = (doc) => doc.getText("t").toString();
export const contentOf = (doc) => ({ text: textOf(doc), map: doc.getMap("m").toJSON() });

// `change` runs `edit` as one update. It returns the update, and a function that reports whether a document has integrated it.
// `snapshot` encodes a document that consists of `updates`, unless that would leave out one that waits for another.
export const crdts = {
  yjs: {
    connect: connectYjs,
    connectIn: (page) => page.sdk.connectYjs,
    create: (id) => Object.assign(new Y.Doc(), id && { clientID: id }),
    apply: (doc, update) => Y.applyUpdate(doc, update),
    commit: () => {},
    snapshot: (doc) => Y.encodeStateAsUpdate(doc),
    change(doc, edit) {
      let update;
      const take = (made) => (update ??= made);
      doc.on("update", take);
      doc.transact(edit);
      doc.off("update", take);
      const [client, clock, { structs, ds }] = [doc.clientID, Y.getState(doc.store, doc.clientID), Y.decodeUpdate(update)];
      const deleted = [...ds.clients].flatMap(([owner, ranges]) => ranges.map((range) => Y.createID(owner, range.clock)));
      const isIn = ({ store }) =>
        (structs.length === 0 || Y.getState(store, client) >= clock) && deleted.every((id) => Y.getState(store, id.client) > id.clock && Y.getItem(store, id).deleted);
      return { update, isIn };
    },
  },
  loro: {
    connect: connectLoro,
    connectIn: (page) => page.sdk.connectLoro,
    create(id) {
      const doc = new LoroDoc();
      if (id) doc.setPeerId(id);
      return doc;
    },
    apply: (doc, update) => doc.import(update),
    commit: (doc) => doc.commit(),
    snapshot: (doc, updates) => (updates.some((update) => doc.import(update).pending?.size) ? undefined : doc.export({ mode: "snapshot" })),
    change(doc, edit) {
      doc.commit();
      const from = doc.oplogVersion();
      edit();
      doc.commit();
      const [peer, end] = [doc.peerIdStr, doc.oplogVersion().get(doc.peerIdStr)];
      return { update: doc.export({ mode: "update", from }), isIn: (other) => (other.oplogVersion().get(peer) ?? 0) >= end };
    },
  },
};
