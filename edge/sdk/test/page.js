// The page of browser.test.js: a Yjs and a Loro document, each in a stream and in IndexedDB.
import { indexedDbStorage, Stream } from "@ursula/sdk";
import { connectLoro } from "@ursula/sdk/loro";
import { connectYjs } from "@ursula/sdk/yjs";
import { LoroDoc } from "loro-crdt/base64";
import * as Y from "yjs";
import { flush, withIndexedDb } from "./patience.js";

const docs = { yjs: new Y.Doc(), loro: new LoroDoc() };
const errors = [];

// Checks each 401, also one that a renewal cures. That of a HEAD has no body, so only the token shows whether it was due.
const [send, expiredHeader] = [window.fetch, "Test-Expired"];
window.fetch = async (url, init) => {
  const response = await send(url, init);
  if (response.status !== 401) return response;
  const claims = new Headers(init.headers).get("Authorization")?.split(".")[1];
  const leftMs = claims ? 1000 * JSON.parse(atob(claims.replaceAll("-", "+").replaceAll("_", "/"))).exp - Date.now() : NaN;
  if (leftMs <= 0) return new Response(response.body, { status: 401, headers: [...response.headers, [expiredHeader, "true"]] });
  errors.push(`${init.method ?? "GET"} ${url}: 401 with a signed URL that expires in ${leftMs} ms`);
  return response;
};

// On a busy machine, even a renewed URL can expire before its request arrives. Providers must report that (providers.test.js).
const report = (error) => error.headers?.has(expiredHeader) || errors.push(String(error));

const providers = Object.entries({ yjs: connectYjs, loro: connectLoro }).map(([name, connect]) => {
  const url = new URLSearchParams(location.search).get(name);
  const renew = async () => (await fetch(`/signed?${name}`)).text();
  const options = { ...withIndexedDb(name, report), snapshotEvery: 20, trim: true };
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
