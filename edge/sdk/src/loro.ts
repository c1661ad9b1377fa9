import type { LoroDoc, PeerID } from "loro-crdt";
import { type Local, type Mirror, Provider, type ProviderOptions } from "./provider.js";
import { Stream } from "./stream.js";

/** Keeps a Loro document in a stream, which it creates if there is none. Edits are uploaded when they are committed, which `flush` does, too. */
export function connectLoro(doc: LoroDoc, stream: Stream | string, options: ProviderOptions = {}): Provider {
  let applying = false;
  const local: Local = {
    apply(update) {
      applying = true;
      try {
        doc.import(update);
      } finally {
        applying = false;
      }
    },
    encode: () => doc.export({ mode: "snapshot" }),
    commit: () => { doc.commit(); },
    mirror: () => mirrorOf(doc),
    observe(edited, imported) {
      const subscriptions = [
        doc.subscribeLocalUpdates(edited),
        doc.subscribe(({ by }) => {
          if (by === "import" && !applying) imported();
        }),
      ];
      return () => { for (const unsubscribe of subscriptions) unsubscribe(); };
    },
  };
  return new Provider(local, typeof stream === "string" ? new Stream(stream) : stream, options);
}

function mirrorOf(doc: LoroDoc): Mirror {
  // Loro has one build for each kind of bundler, so the class comes from the application's document.
  const Doc = doc.constructor as new () => LoroDoc;
  const mirror = new Doc();
  const awaited = new Map<PeerID, number>(); // the ends of the updates that wait, which an export would leave out
  const lacks = (version: Map<PeerID, number>): boolean => {
    const has = mirror.oplogVersion();
    return Array.from(version).some(([peer, end]) => (has.get(peer) ?? 0) < end);
  };
  return {
    apply(update) {
      for (const [peer, { end }] of mirror.import(update).pending ?? []) awaited.set(peer, Math.max(end, awaited.get(peer) ?? 0));
    },
    encode: () => mirror.export({ mode: "snapshot" }),
    complete: () => !lacks(awaited),
    missing(state) {
      const other = new Doc();
      other.import(state);
      return lacks(other.oplogVersion().toJSON()) ? other.export({ mode: "update", from: mirror.oplogVersion() }) : undefined;
    },
  };
}
