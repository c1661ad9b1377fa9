// The page of tabs.test.js.
import { Bucket, indexedDbStorage, Stream } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import * as Y from "yjs";
import { flush, withIndexedDb } from "./patience.js";

const { server, token, crdt } = Object.fromEntries(new URLSearchParams(location.search));
const { connectLoro, LoroDoc } = crdt === "loro" ? await import("./tabs.loro.js") : {};
const options = { token, backoff: { maxDelay: 200 } };
const bucket = new Bucket(server, options);

function open(kind, name, { initial, alone } = {}) {
  const doc = kind === "yjs" ? new Y.Doc() : new LoroDoc();
  const text = doc.getText("t");
  const type = (words) => (text.insert(text.length, words), doc.commit?.());
  if (initial) type(initial);
  const stream = alone ? new Stream(bucket.stream(name).url, options) : bucket.stream(name);
  const provider = (kind === "yjs" ? connectYjs : connectLoro)(doc, stream, withIndexedDb(name, () => {}));
  return (window.doc = { provider, type, read: () => text.toString(), map: () => doc.getMap("m").toJSON() });
}

Object.assign(window, { open, flush, bucket, Stream, indexedDbStorage });
