// What the tests of providers share.
import { createRequire } from "node:module";
import { Stream } from "@ursula/sdk";
import { connectLoro } from "@ursula/sdk/loro";
import { connectYjs } from "@ursula/sdk/yjs";
import { LoroDoc } from "loro-crdt";
import * as Y from "yjs";
import { backoff, token, until } from "./setup.js";

export const kinds = {
  yjs: {
    create: () => new Y.Doc(), connect: connectYjs, apply: Y.applyUpdate, record: (doc, take) => doc.on("update", take),
    type: (doc, text) => doc.getText("t").insert(doc.getText("t").length, text), encode: Y.encodeStateAsUpdate,
  },
  loro: {
    create: () => new LoroDoc(), connect: connectLoro, apply: (doc, update) => doc.import(update), record: (doc, take) => doc.subscribeLocalUpdates(take),
    type: (doc, text) => (doc.getText("t").push(text), doc.commit()), encode: (doc) => doc.export({ mode: "snapshot" }),
  },
};

// Loads a package from the checkout. The project has only what the SDK depends on.
export const tool = (name) => createRequire(`${process.env.URSULA_TEST_SDK}/`)(name);

// Opens a document with the protocol's official provider, which has its own copy of Yjs.
export async function openOfficial(t, { url }, state) {
  const doc = new (tool("yjs").Doc)();
  const awareness = state && new (tool("y-protocols/awareness").Awareness)(doc);
  awareness?.setLocalState(state);
  const [baseUrl, docId] = url.split("/docs/");
  const provider = new (tool("@durable-streams/y-durable-streams").YjsProvider)({ doc, baseUrl, docId, awareness, headers: { Authorization: `Bearer ${token}` } });
  t.after(async () => (await provider.disconnect(), provider.destroy(), doc.destroy()));
  await until(async () => (await provider.connect(), provider.synced)); // it gives up after one failed request
  return { doc, provider, awareness };
}

export const read = (doc) => doc.getText("t").toString();
export const base64 = (update) => JSON.stringify(Buffer.from(update).toString("base64"));

export function memoryStorage() {
  let state;
  const pending = new Map();
  const key = (p) => `${p.producer} ${p.seq}`;
  return {
    load: async () => ({ state, pending: [...pending.values()] }),
    add: async (p) => void pending.set(key(p), p),
    save: async (newer, uploaded) => ((state = newer), uploaded.forEach((p) => pending.delete(key(p)))),
  };
}

// Opens a document. `intercept` may answer a request in the server's place, and `traffic` counts the bytes of bodies.
export function openDocument(t, kind, { url }, { doc = kind.create(), intercept, ...options } = {}) {
  const [errors, traffic] = [[], { sent: 0, received: 0 }];
  const send = async (to, init) => {
    const answer = await intercept?.(String(to), init);
    if (answer) return answer;
    traffic.sent += init.body?.length ?? 0;
    const response = await fetch(to, init);
    const counter = new TransformStream({ transform: (chunk, out) => ((traffic.received += chunk.length), out.enqueue(chunk)) });
    return new Response(response.body?.pipeThrough(counter), response);
  };
  const provider = kind.connect(doc, new Stream(url, { token, backoff, fetch: send }), { onError: (error) => errors.push(error), ...options });
  t.after(() => provider.destroy());
  return { doc, provider, errors, traffic };
}

// Returns the text that a new client sees.
export async function readAnew(t, kind, stream) {
  const { doc, provider } = openDocument(t, kind, stream, { create: false });
  await provider.loaded;
  await provider.destroy();
  return read(doc);
}
