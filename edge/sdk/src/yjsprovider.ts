// The Yjs provider. Each entry point passes its own copy of Yjs, because one copy cannot work on the documents of
// another.
import type * as Y from "yjs";
import type { Local } from "./provider/crdt.js";
import { framedFormat, jsonFormat } from "./provider/format.js";
import type { ProviderOptions } from "./provider/options.js";
import { Provider } from "./provider/provider.js";
import { Stream } from "./stream.js";
import { canRestore, discardedOf, isMarked, markRanges, markUpdate, obeyMark } from "./yjshistory.js";
import { exportRanges, rangesOf, versionOf, type Yjs } from "./yjsranges.js";
import { replicaOf } from "./yjsreplica.js";
import { type Awareness, YjsRoster } from "./yjsroster.js";

/** The options of `connectYjs`. */
export interface YjsOptions<A extends Awareness = Awareness> extends ProviderOptions {
  /**
   * An `Awareness` of `y-protocols`, whose state is shared with the document's other clients as presence. Destroy it
   * yourself.
   */
  awareness?: A;
  /**
   * Permanently marks the document as one that keeps deleted content, which versions from `Y.snapshot` need. Every
   * provider that sees the mark sets its document's `gc` to false. Each subdocument needs its own mark.
   *
   * `flush` also waits for the mark, but the mark never counts as `pending`. If the server refuses the mark, for
   * example from a reader or in a closed stream, a client without edits warns once and is `synced`. It tries again when
   * it reconnects, and before its first edit.
   *
   * If a document has `gc: false` but no mark, the provider warns once on the console. `keepHistory: false` silences
   * that warning, and does not remove a mark.
   */
  keepHistory?: boolean;
}

/** The provider that `connectYjs` returns. It adds these members to `Provider`. */
export interface YjsProvider<A extends Awareness = Awareness> extends Provider<Y.Doc> {
  /** The option `awareness`, where editor bindings such as Tiptap's carets look for it. */
  awareness: A | undefined;
  /**
   * Reports whether the document still has all content that a version shows. Otherwise `Y.createDocFromSnapshot` throws
   * or gives wrong content, so ask before you restore one. It walks the whole document.
   */
  hasHistory(version: Y.Snapshot): boolean;
}

/** The documents that have a provider, or have not changed since they had one, with the number of their providers. */
const providers = new WeakMap<Y.Doc, number>();

const isUnsynced = (doc: Y.Doc): boolean => doc.store.clients.size > 0 && !providers.has(doc);

const anotherCopy =
  'the document is no Doc of the Yjs that the SDK has loaded. If you require "yjs", require "@ursula/sdk/yjs" too, or import both. ' +
  'Otherwise two copies are installed or bundled: "npm ls yjs" lists them, and "npm dedupe" or an alias in the bundler leaves one';

const unmarked =
  "the document has gc: false, but does not keep its history, so a snapshot by another client can erase its versions. " +
  "Pass keepHistory: true, or false if it needs no versions";

export function connect<A extends Awareness>(
  Y: Yjs,
  doc: Y.Doc,
  stream: Stream | string,
  options: YjsOptions<A> = {},
): YjsProvider<A> {
  // Yjs tells its structures apart by their classes. With another copy's, text reads as empty and is exported as
  // deleted.
  if (!(doc instanceof Y.Doc)) throw new TypeError(anotherCopy);
  const { awareness, keepHistory } = options;
  if (keepHistory) doc.gc = false;
  const origin = Symbol("ursula");
  const unsynced = new Error(
    "a subdocument has content and no provider: call connectYjs for it, with a stream of its own",
  );
  const held = (): number => (doc.store.pendingStructs?.update.length ?? 0) + (doc.store.pendingDs?.length ?? 0);
  let onRelease: (() => void) | undefined;
  const local: Local<Y.Doc> = {
    doc,
    formats: [jsonFormat, framedFormat],
    apply(updates) {
      const before = held();
      Y.transact(
        doc,
        () => {
          for (const update of updates) Y.applyUpdate(doc, update, origin);
        },
        origin,
        false,
      );
      // Imports of the application may have waited for these.
      if (onRelease && held() < before) queueMicrotask(onRelease);
    },
    version: () => versionOf(Y, doc),
    waiting: (given) => given.split((author) => Y.getState(doc.store, Math.abs(Number(author))))[1],
    export: (ranges) => exportRanges(Y, doc, ranges),
    inspect: (update) => ({ ranges: rangesOf(Y, Y.decodeUpdate(update)) }),
    flaw: () => ([...doc.subdocs].some(isUnsynced) ? unsynced : undefined),
    async draft(fill) {
      const draft = new Y.Doc({ gc: doc.gc });
      obeyMark(draft);
      await fill(draft);
      if (keepHistory) Y.applyUpdate(draft, markUpdate()); // the content may overtake the outbox
      if ([...draft.subdocs].some(isUnsynced)) throw unsynced;
      return Y.encodeStateAsUpdate(draft);
    },
    marks: markRanges(),
    prelude: keepHistory ? { update: markUpdate(), ranges: markRanges() } : undefined,
    warning: () => (keepHistory === undefined && !doc.gc && !isMarked(doc) ? unmarked : undefined),
    discarded: () => discardedOf(Y, doc),
    replica: () => replicaOf(Y, doc),
    observe(edited, changed) {
      onRelease = changed;
      const onUpdate = (update: Uint8Array, from: unknown): void => {
        if (from !== origin) edited(update);
      };
      const listen = (): void => {
        doc.on("update", onUpdate);
      };
      // Yjs encodes an update for each transaction, right after this event, if anybody listens. For a whole document,
      // that takes almost half as long as loading it. Beside other listeners, leaving would only change their order.
      const onCleanup = (transaction: Y.Transaction): void => {
        if (transaction.origin === origin && doc._observers.get("update")?.size === 1) doc.off("update", onUpdate);
        else listen();
      };
      const onSubdocUpdate = (_: Uint8Array, __: unknown, subdoc: Y.Doc): void => {
        if (!providers.get(subdoc)) queueMicrotask(changed);
      };
      const onSubdocs = ({ added }: { added: Set<Y.Doc> }): void => {
        for (const subdoc of added) subdoc.on("update", onSubdocUpdate);
      };
      const unwatch = obeyMark(doc);
      listen();
      doc.on("afterTransactionCleanup", onCleanup);
      doc.on("afterAllTransactions", listen);
      doc.on("subdocs", onSubdocs);
      onSubdocs({ added: doc.subdocs });
      providers.set(doc, (providers.get(doc) ?? 0) + 1);
      return () => {
        unwatch();
        doc.off("afterTransactionCleanup", onCleanup);
        doc.off("afterAllTransactions", listen);
        doc.off("update", onUpdate);
        doc.off("subdocs", onSubdocs);
        for (const subdoc of doc.subdocs) subdoc.off("update", onSubdocUpdate);
        providers.set(doc, (providers.get(doc) ?? 1) - 1);
        doc.once("update", () => providers.get(doc) === 0 && providers.delete(doc));
      };
    },
  };
  const provider = new Provider(
    local,
    typeof stream === "string" ? new Stream(stream) : stream,
    options,
    awareness && new YjsRoster(awareness, origin),
  );
  return Object.assign(provider, { awareness, hasHistory: (version: Y.Snapshot) => canRestore(Y, doc, version) });
}
