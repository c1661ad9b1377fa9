import type { Doc } from "yjs";
import type { Provider } from "./provider/provider.js";
import type { Stream } from "./stream.js";
import * as Y from "./yjsimports.js";
import { connect, type YjsOptions } from "./yjsprovider.js";

export type { Awareness } from "./yjsroster.js";
export type { YjsOptions };

/**
 * Keeps a Yjs document in a stream, which it creates if there is none. A subdocument needs a provider and a stream of its own.
 * It throws a `TypeError` if the document comes from another copy of Yjs.
 */
export function connectYjs(doc: Doc, stream: Stream | string, options?: YjsOptions): Provider {
  return connect(Y, doc, stream, options);
}
