// What `require` gets in place of yjs.ts. Yjs has a separate copy for `require`; the rest of the SDK is loaded only
// once.
import Y = require("yjs");
import provider = require("./yjsprovider.js");
import type * as Imported from "./yjs.js";

declare const require: (path: "./yjs.js") => typeof Imported;

const isOfThisCopy = (doc: unknown): boolean => doc instanceof Y.Doc;

// A program may also import Yjs. That copy is loaded only then, because Yjs warns of a second one.
const connectYjs: typeof Imported.connectYjs = (doc, stream, options) =>
  isOfThisCopy(doc) ? provider.connect(Y, doc, stream, options) : require("./yjs.js").connectYjs(doc, stream, options);

export = { connectYjs };
