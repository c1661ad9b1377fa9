// Yjs updates as ranges. A deletion is no operation in Yjs, so the deleted clocks of client 7 count as those of the
// author "-7".
import type * as Y from "yjs";
import { hull, Ranges } from "./provider/ranges.js";

/** A copy of the library, as far as yjsimports.ts lists it. */
export type Yjs = typeof import("./yjsimports.js");

export type Update = ReturnType<typeof Y.decodeUpdate>;

type DeleteSet = ReturnType<typeof Y.createDeleteSetFromStructStore>;

function addDeletions(ranges: Ranges, { clients }: DeleteSet): Ranges {
  for (const [client, items] of clients) {
    const author = `-${String(client)}`;
    for (const { clock, len } of items) ranges.add(author, clock, clock + len);
  }
  return ranges;
}

export function versionOf(Y: Yjs, { store }: Y.Doc): Ranges {
  const ranges = new Ranges();
  for (const client of store.clients.keys()) ranges.add(String(client), 0, Y.getState(store, client));
  return addDeletions(ranges, Y.createDeleteSetFromStructStore(store));
}

export function rangesOf(Y: Yjs, { structs, ds }: Update): Ranges {
  const ranges = new Ranges();
  let [client, start, end] = [0, 0, 0];
  for (const struct of structs) {
    if (!(struct instanceof Y.Item || struct instanceof Y.GC)) continue;
    if (struct.id.client !== client || struct.id.clock !== end) {
      ranges.add(String(client), start, end);
      ({ client, clock: start } = struct.id);
    }
    end = struct.id.clock + struct.length;
  }
  return addDeletions(ranges.add(String(client), start, end), ds);
}

/**
 * Writes an update in Yjs's version 1 encoding. Yjs itself exports only up to the end, and always with all deletions.
 */
export function exportRanges(Y: Yjs, { store }: Y.Doc, ranges: Ranges): Uint8Array {
  const encoder = new Y.UpdateEncoderV1();
  const authors = [...ranges.authors].sort(([a], [b]) => Math.abs(Number(b)) - Math.abs(Number(a)));
  const [insertions, deletions] = [
    authors.filter(([author]) => !author.startsWith("-")),
    authors.filter(([author]) => author.startsWith("-")),
  ];
  encoder.writeLen(insertions.length);
  for (const [author, clocks] of insertions) {
    const all = store.clients.get(Number(author)) ?? [];
    const [start, end] = [
      hull(clocks)[0] - splitsPair(Y, all, hull(clocks)[0]),
      hull(clocks)[1] + splitsPair(Y, all, hull(clocks)[1]),
    ];
    const structs = all.slice(Y.findIndexSS(all, start), Y.findIndexSS(all, end - 1) + 1);
    for (const number of [structs.length, Number(author), start]) encoder.writeLen(number);
    for (const struct of structs)
      truncated(Y, struct, end - struct.id.clock).write(encoder, Math.max(start - struct.id.clock, 0));
  }
  encoder.writeLen(deletions.length);
  for (const [author, clocks] of deletions) {
    for (const number of [Number(author.slice(1)), clocks.length]) encoder.writeLen(number);
    for (const [start, end] of clocks) for (const number of [start, end - start]) encoder.writeLen(number);
  }
  return encoder.toUint8Array();
}

/** Is `exportRanges` for operations that may still wait for others. */
export function exportReceived(Y: Yjs, doc: Y.Doc, ranges: Ranges): Uint8Array {
  const [applied, rest] = ranges.split((author) =>
    author.startsWith("-") ? Infinity : Y.getState(doc.store, Number(author)),
  );
  const [update, waiting] = [exportRanges(Y, doc, applied), doc.store.pendingStructs?.update];
  return waiting && !rest.empty ? Y.mergeUpdates([update, Y.convertUpdateFormatV2ToV1(waiting)]) : update;
}

/** Returns 1 if the clock is inside a surrogate pair, whose halves Yjs would replace with U+FFFD, and otherwise 0. */
function splitsPair(Y: Yjs, structs: (Y.Item | Y.GC)[], clock: number): number {
  const struct = clock > 0 ? structs[Y.findIndexSS(structs, clock - 1)] : undefined;
  if (!(struct instanceof Y.Item && struct.content instanceof Y.ContentString)) return 0;
  return Number((struct.content.str.codePointAt(clock - 1 - struct.id.clock) ?? 0) > 0xffff);
}

function truncated(Y: Yjs, struct: Y.Item | Y.GC, length: number): Y.Item | Y.GC {
  if (length >= struct.length) return struct;
  if (!(struct instanceof Y.Item)) return new Y.GC(struct.id, length);
  const content = struct.content.copy();
  content.splice(length);
  return new Y.Item(struct.id, null, struct.origin, null, struct.rightOrigin, struct.parent, struct.parentSub, content);
}
