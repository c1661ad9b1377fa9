import type { EphemeralStore, ImportStatus, LoroDoc, PeerID, VersionVector } from "loro-crdt";
import { Timer } from "./clock.js";
import { LoroRoster } from "./lororoster.js";
import type { Contents, Local, Replica } from "./provider/crdt.js";
import { jsonFormat } from "./provider/format.js";
import type { ProviderOptions } from "./provider/options.js";
import { Provider } from "./provider/provider.js";
import { hull, Ranges } from "./provider/ranges.js";
import { Stream } from "./stream.js";

/** The options of `connectLoro`. */
export interface LoroOptions extends ProviderOptions {
  /**
   * A store whose contents are shared with the document's other clients as presence. The keys that this client has set
   * last do not time out. Destroy the store yourself, after the provider.
   */
  ephemeral?: EphemeralStore;
}

/**
 * Loro has no event for an edit that is not committed, or an import without a visible change, so the document is
 * polled.
 */
const pollMs = 1000;

/**
 * Keeps a Loro document in a stream, and creates the stream if it is missing. The provider commits uncommitted edits
 * within a second, and in `flush` and `destroy`. Loro's objects may come from any copy or build of the library.
 *
 * A shallow snapshot causes a `writeError`, unless the stream has the history before it, and edits that are concurrent
 * with that history cause a `readError`. Open an empty document instead. Never publish a shallow snapshot, because
 * clients that start from it cannot merge such edits.
 */
export function connectLoro(doc: LoroDoc, stream: Stream | string, options: LoroOptions = {}): Provider<LoroDoc> {
  // Loro has one build for each kind of bundler, so the class comes from the application's document.
  const Doc = doc.constructor as new () => LoroDoc;
  const completed = new WeakSet<Uint8Array>(); // shallow snapshots whose history a mirror has found after them
  let applying = false;
  const local: Local<LoroDoc> = {
    doc,
    formats: [jsonFormat],
    apply(updates) {
      applying = true;
      try {
        // An empty document takes over the state of a snapshot, unless that is in a batch.
        const alone = doc.opCount() === 0 ? 1 : 0;
        const batches = [updates.slice(0, alone), updates.slice(alone)];
        // That of a shallow snapshot would make it refuse the edits that are concurrent with the history.
        if (updates[0] && completed.has(updates[0])) batches.reverse();
        for (const batch of batches) {
          // A batch computes the state once. One by one, concurrent changes of a tree take quadratic time.
          if (batch.length > 1) importBatch(Doc, doc, batch);
          else for (const update of batch) importOne(Doc, doc, update);
        }
      } finally {
        applying = false;
      }
    },
    version() {
      if (doc.getPendingTxnLength() > 0) doc.commit();
      return rangesOf(doc.oplogVersion());
    },
    waiting: (given) => splitByVersion(doc, given)[1],
    export: (ranges) => exportRanges(doc, ranges),
    inspect: (update) => inspect(new Doc(), update),
    unobserved: {
      uncommitted: () => doc.getPendingTxnLength() > 0,
      count: () => doc.opCount(),
      version: () => rangesOf(doc.oplogVersion()),
    },
    async draft(fill) {
      const draft = new Doc();
      await fill(draft);
      return draft.export({ mode: "update" });
    },
    replica: () => replicaOf(Doc, completed),
    observe(edited, changed) {
      let count = doc.opCount();
      const poll = (): void => {
        timer = new Timer(pollMs, poll, false);
        try {
          if (count === (count = doc.opCount())) return;
        } catch {
          timer.cancel(); // the application has freed the document
          return;
        }
        changed();
      };
      let timer = new Timer(pollMs, poll, false);
      const subscriptions = [
        doc.subscribeLocalUpdates(edited),
        doc.subscribe(({ by }) => {
          if (by === "import" && !applying) queueMicrotask(changed);
        }),
      ];
      return () => {
        timer.cancel();
        for (const unsubscribe of subscriptions) unsubscribe();
      };
    },
  };
  return new Provider(
    local,
    typeof stream === "string" ? new Stream(stream) : stream,
    options,
    options.ephemeral && new LoroRoster(options.ephemeral),
  );
}

function rangesOf(version: VersionVector): Ranges {
  const ranges = new Ranges();
  for (const [peer, end] of version.toJSON()) ranges.add(peer, 0, end);
  version.free();
  return ranges;
}

/** Divides operations into those that the document has applied, and the others. */
function splitByVersion(doc: LoroDoc, ranges: Ranges): [Ranges, Ranges] {
  const version = doc.oplogVersion();
  const parts = ranges.split((peer) => version.get(peer as PeerID) ?? 0);
  version.free();
  return parts;
}

function exportRanges(doc: LoroDoc, ranges: Ranges): Uint8Array {
  if (doc.isShallow() && ranges.overlaps(rangesOf(doc.shallowSinceVV()))) return doc.export({ mode: "snapshot" });
  // One span for each peer: Loro 1.8 panics at more.
  const spans = Array.from(ranges.authors, ([peer, counters]) => ({
    id: { peer: peer as PeerID, counter: hull(counters)[0] },
    len: hull(counters)[1] - hull(counters)[0],
  }));
  return doc.export({ mode: "updates-in-range", spans });
}

/** Returns the operations of a shallow snapshot as a plain update, and undefined for other bytes. */
function withoutState(Doc: new () => LoroDoc, bytes: Uint8Array): Uint8Array | undefined {
  const doc = new Doc();
  try {
    doc.import(bytes);
    if (!doc.isShallow()) return undefined;
    const from = doc.shallowSinceVV();
    const update = doc.export({ mode: "update", from });
    from.free();
    return update;
  } catch {
    return undefined;
  } finally {
    doc.free();
  }
}

/**
 * Lets a shallow snapshot wait for the history before it, if the document cannot take over its state. Loro 1.20 does
 * that itself, but 1.21 refuses the snapshot.
 */
function importOne(Doc: new () => LoroDoc, doc: LoroDoc, update: Uint8Array): ImportStatus {
  try {
    return doc.import(update);
  } catch (error) {
    const plain = withoutState(Doc, update);
    if (!plain) throw error;
    return doc.import(plain);
  }
}

/** Is `importOne` for several updates. */
function importBatch(Doc: new () => LoroDoc, doc: LoroDoc, updates: Uint8Array[]): void {
  try {
    doc.importBatch(updates);
  } catch (error) {
    const plain = updates.map((update) => withoutState(Doc, update) ?? update);
    if (plain.every((update, at) => update === updates[at])) throw error;
    doc.importBatch(plain);
  }
}

function imported(...spans: ImportStatus["pending"][]): Ranges {
  const ranges = new Ranges();
  for (const each of spans) for (const [peer, { start, end }] of each ?? []) ranges.add(peer, start, end);
  return ranges;
}

function inspect(empty: LoroDoc, update: Uint8Array): Contents {
  try {
    const { success, pending } = empty.import(update);
    const flaw = empty.isShallow()
      ? new Error("the document comes from a shallow snapshot, and the stream lacks the history before it")
      : undefined;
    return { ranges: imported(success, pending), flaw };
  } finally {
    empty.free();
  }
}

/**
 * Imports into a detached document only extend its history. But only an attached one takes over a snapshot without
 * decoding all of it.
 */
function replicaOf(Doc: new () => LoroDoc, completed: WeakSet<Uint8Array>): Replica {
  let [doc, empty] = [new Doc(), true];
  let waiting: { update: Uint8Array; ranges: Ranges }[] = [];
  let shallow: Uint8Array | undefined;
  const awaited = new Ranges();
  const encode = (): Uint8Array => {
    doc.attach(); // otherwise each export would compute the latest state, and then undo that
    doc.detach();
    return doc.export({ mode: "snapshot" });
  };
  const importFirst = (update: Uint8Array): ImportStatus => {
    const status = doc.import(update);
    empty = false;
    doc.detach();
    if (!doc.isShallow()) return status;
    // A shallow document would refuse the history that it lacks. In a detached one, the snapshot waits for that.
    doc.free();
    [doc, shallow] = [new Doc(), update];
    doc.detach();
    return importOne(Doc, doc, update);
  };
  return {
    apply(update) {
      const { success, pending } = empty ? importFirst(update) : importOne(Doc, doc, update);
      const ranges = imported(pending);
      if (!awaited.covers(ranges)) waiting.push({ update, ranges });
      awaited.addAll(ranges);
      if (
        shallow &&
        !waiting.some((each) => each.update === shallow && !rangesOf(doc.oplogVersion()).covers(each.ranges))
      ) {
        completed.add(shallow);
        shallow = undefined;
      }
      return imported(success, pending);
    },
    version: () => rangesOf(doc.oplogVersion()),
    export(ranges) {
      const [applied, rest] = splitByVersion(doc, ranges);
      const whole = applied.size >= doc.opCount(); // a snapshot needs no decoding of the history
      const others = rest.empty ? [] : waiting.filter((each) => each.ranges.overlaps(rest)).map(({ update }) => update);
      return applied.empty ? others : [whole ? encode() : exportRanges(doc, applied), ...others];
    },
    encode,
    waiting() {
      const version = rangesOf(doc.oplogVersion());
      waiting = waiting.filter(({ ranges }) => !version.covers(ranges));
      return waiting.map(({ update }) => update);
    },
  };
}
