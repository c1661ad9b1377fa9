import type { Doc } from "yjs";
import type { Stream } from "./stream.js";
import * as Y from "./yjsimports.js";
import { connect, type YjsOptions, type YjsProvider } from "./yjsprovider.js";
import type { Awareness } from "./yjsroster.js";

export type { Awareness, YjsOptions, YjsProvider };

/**
 * Keeps a Yjs document in a stream, which it creates if there is none. A subdocument needs a provider and a stream of its own.
 * It throws a `TypeError` if the document comes from another copy of Yjs.
 */
export function connectYjs<A extends Awareness = Awareness>(doc: Doc, stream: Stream | string, options?: YjsOptions<A>): YjsProvider<A> {
  return connect(Y, doc, stream, options);
}
