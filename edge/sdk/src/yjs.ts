import type { Doc } from "yjs";
import type { Stream } from "./stream.js";
import * as Y from "./yjsimports.js";
import { connect, type YjsOptions, type YjsProvider } from "./yjsprovider.js";
import type { Awareness } from "./yjsroster.js";

export type { Awareness, YjsOptions, YjsProvider };

/**
 * Keeps a Yjs document in a stream, and creates the stream if it is missing. A subdocument needs its own provider and
 * stream: one with content causes a `writeError`, unless its own provider has its latest edits.
 *
 * The call throws a `TypeError` if the document comes from another copy of Yjs, for example because two are installed
 * or bundled. Yjs also has one copy for `import` and another for `require`, so if you require `yjs`, require
 * `@ursula/sdk/yjs` too. An `Awareness` may come from any copy.
 */
export function connectYjs<A extends Awareness = Awareness>(
  doc: Doc,
  stream: Stream | string,
  options?: YjsOptions<A>,
): YjsProvider<A> {
  return connect(Y, doc, stream, options);
}
