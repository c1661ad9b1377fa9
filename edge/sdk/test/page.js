// The page of browser.test.js: a Yjs and a Loro document, each in a stream and in IndexedDB.
import { indexedDbStorage, Stream } from "@ursula/sdk";
import { connectLoro } from "@ursula/sdk/loro";
import { connectYjs } from "@ursula/sdk/yjs";
import { LoroDoc } from "loro-crdt/base64";
import * as Y from "yjs";
import { flush } from "./flush.js";

const docs = { yjs: new Y.Doc(), loro: new LoroDoc() };
const errors = [];
const providers = Object.entries({ yjs: connectYjs, loro: connectLoro }).map(([name, connect]) => {
  const url = new URLSearchParams(location.search).get(name);
  const renew = async () => (await fetch(`/signed?${name}`)).text();
  const options = { storage: indexedDbStorage(name), snapshotEvery: 20, trim: true, onError: (error) => errors.push(String(error)) };
  return connect(docs[name], new Stream(url, { renew, backoff: { maxDelay: 200 } }), options);
});

window.editor = {
  type(word) {
    docs.yjs.getText("t").insert(0, `${word} `);
    docs.loro.getText("t").insert(0, `${word} `);
    docs.loro.commit();
  },
  texts: () => Object.values(docs).map((doc) => doc.getText("t").toString()),
  flush: () => Promise.all(providers.map(flush)),
  stored: async () => (await indexedDbStorage("loro").load(), await indexedDbStorage("yjs").load(), true),
  healthy: () => providers.every(({ status }) => status.synced && !status.storageError),
  errors,
};
