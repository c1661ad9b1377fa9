// What the tests share. They run in a project that typescript_test.go assembles.
import { randomUUID } from "node:crypto";
import { Bucket } from "@ursula/sdk";
import { SessionStore } from "@ursula/sdk/claude";

export const server = process.env.URSULA_URL;
export const bucket = new Bucket(server);
export const freshKey = () => ({ projectKey: randomUUID(), sessionId: randomUUID() });

// Returns a store whose requests go through `intercept(send, method)`. It records their methods, and does not retry unless `backoff` says so.
export function storeThrough(intercept = (send) => send(), { backoff = { maxRetries: 0 }, ...options } = {}) {
  const methods = [];
  function send(url, init) {
    methods.push(init.method ?? "GET");
    return intercept(() => fetch(url, { ...init, signal: undefined }), methods.at(-1));
  }
  return Object.assign(new SessionStore(new Bucket(server, { fetch: send, backoff }), options), { methods });
}
