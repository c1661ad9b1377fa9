// The mark by which a Yjs document says that it keeps its history. docs/internals/formats/document.md describes it.
import type * as Y from "yjs";
import { concat } from "./bytes.js";
import { varUint } from "./frames.js";
import { Ranges } from "./provider/ranges.js";
import type { Yjs } from "./yjsranges.js";

/** The client that is reserved for the mark: "ursu" in ASCII. */
const client = 0x75727375;

/** Returns the mark's operations. */
export const markRanges = (): Ranges => new Ranges().add(String(client), 0, 1).add(`-${String(client)}`, 0, 1);

/** Returns the mark as an update: one collected struct of length 1 at clock 0, and its deletion. */
export const markUpdate = (): Uint8Array =>
  concat([1, 1, client, 0, 0, 1, 1, client, 1, 0, 1].map((number) => varUint(number)));

export const includesMark = (ranges: Ranges): boolean => ranges.authors.has(String(client));

export const isMarked = ({ store }: Y.Doc): boolean => store.clients.has(client);

/** Returns the operations whose content the document has collected, or has only been given in that form. */
export function discardedOf(Y: Yjs, { store }: Y.Doc): Ranges {
  const ranges = new Ranges();
  for (const [author, structs] of store.clients) {
    if (author === client) continue;
    for (const struct of structs) {
      if (struct instanceof Y.Item && !(struct.content instanceof Y.ContentDeleted)) continue;
      ranges.add(String(author), struct.id.clock, struct.id.clock + struct.length);
    }
  }
  return ranges;
}

/**
 * Reports whether the document has all operations of a version, and has discarded only content that was deleted by
 * then.
 */
export function canRestore(Y: Yjs, doc: Y.Doc, { sv, ds }: Y.Snapshot): boolean {
  const [inserted, deleted] = [new Ranges(), new Ranges()];
  for (const [author, end] of sv) {
    if (Y.getState(doc.store, author) < end) return false;
    inserted.add(String(author), 0, end);
  }
  for (const [author, items] of ds.clients)
    for (const { clock, len } of items) deleted.add(String(author), clock, clock + len);
  return !doc.gc && !inserted.minus(deleted).overlaps(discardedOf(Y, doc));
}

/**
 * Ends a document's garbage collection in the transaction that brings the mark, from whatever source. It returns a
 * function that stops watching.
 */
export function obeyMark(doc: Y.Doc): () => void {
  const check = (): void => {
    if (isMarked(doc)) doc.gc = false;
  };
  check();
  doc.on("beforeObserverCalls", check);
  return () => {
    doc.off("beforeObserverCalls", check);
  };
}
