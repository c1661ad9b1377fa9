// Documents of Yjs: the official provider and the official server package between it
// and this server.
import { YjsProvider } from "@durable-streams/y-durable-streams";
import { YjsServer } from "@durable-streams/y-durable-streams/server";
import { afterAll, beforeAll, expect } from "vitest";
import * as Y from "yjs";
import { serverUrl } from "./setup.js";

// A server of documents for the tests of a file.
export function documents(options = {}) {
  const server = new YjsServer({ dsServerUrl: serverUrl, ...options });
  beforeAll(async () => {
    await server.start();
    // Pages share this event loop. If it lags, the idle timeout closes connections that they are reusing.
    server.server.keepAliveTimeout = 0;
  });
  afterAll(() => server.stop());
  return server;
}

export const service = ({ url }) => `${url}/v1/yjs/test`;

// A page that shows a document. Its errors are those of the provider.
export async function open(docId, from) {
  const doc = new Y.Doc();
  const provider = new YjsProvider({ doc, baseUrl: service(from), docId, connect: false });
  const errors = [];
  provider.on("error", (error) => errors.push(error));
  await Promise.all([synced(provider), provider.connect()]);
  if (errors.length > 0) throw errors[0];
  return { doc, provider, errors, text: doc.getText("text"), edits: doc.getMap("edits") };
}

const synced = (provider) => new Promise((resolve, reject) => {
  provider.once("synced", resolve);
  provider.once("error", reject);
});

export async function leave(page) {
  await page.provider.disconnect();
  page.provider.destroy();
  expect(page.errors.map((error) => error.cause ?? error)).toEqual([]);
}
