// Backends in a bucket of their own, and a reader of everything that they have stored.
import assert from "node:assert/strict";
import { Bucket } from "@ursula/sdk";
import { chatHandler } from "@ursula/sdk/ai";
import { all, base, textsOf } from "./handler-site.js";
import { fresh, json, secret, server, token } from "./setup.js";

/** `reindex` covers a whole bucket, so tests cannot share one. */
export async function freshBucket() {
  const bucket = new Bucket(server, { token, bucket: `chats-${fresh()}` });
  await bucket.create();
  return bucket;
}

/** Returns a question, which has a photo if `photo`, its content, is given. */
export function questionWith(id, text, photo) {
  const files = photo ? [{ type: "file", mediaType: "image/png", url: `data:image/png;base64,${btoa(photo)}` }] : [];
  return { id, role: "user", parts: [{ type: "text", text }, ...files] };
}

export function echo({ messages }) {
  const delta = `re ${textsOf(messages).at(-1)}`;
  return ReadableStream.from([{ type: "start" }, { type: "text-start", id: "t" }, { type: "text-delta", id: "t", delta }, { type: "text-end", id: "t" }]);
}

const userOf = ({ headers }) => JSON.parse(decodeURIComponent(headers.get("User") ?? '"ann"'));

export const backendOptions = (options) => ({ server, token, secret, user: userOf, answer: echo, ...options });

/** Returns a backend whose `request` waits for the answer's end, and throws a refusal with its `status`. */
export function senderTo(options) {
  const [work, errors] = [[], []];
  const handler = chatHandler({ ...options, waitUntil: (promise) => work.push(promise), onError: (error) => errors.push(error) });
  const send = (url, init) => handler(new Request(new URL(url, base), { ...init, signal: undefined }));
  async function request(method, path, headers, body) {
    const response = await send(base + path, { method, headers: { "Content-Type": json, ...headers }, body: JSON.stringify(body) });
    await Promise.all(work);
    if (!response.ok) throw Object.assign(new Error(`${await response.text()} ${errors.join()}`), { status: response.status });
    return response;
  }
  return { send, request, errors };
}

/**
 * Returns the bodies of all successful reads of a bucket, by URL: its listings, and each stream's data, snapshot, bootstrap and attributes.
 * `earlier` has further URLs, such as those of deleted streams and replaced snapshots.
 */
export async function readEverything(bucket, earlier = []) {
  const root = `${server}/v1/buckets/${bucket.name}/stream`;
  const [streams, deleted] = [await all(bucket.list("", { attrs: true })), await all(bucket.listDeleted())];
  const bodies = new Map([["the listing", JSON.stringify([streams, deleted])]]);
  const routesOf = ({ name }) => [`${root}/${name}`, ...["snapshot", "bootstrap", "attrs"].map((route) => `${root}/__ds/${route}/${name}`)];
  async function read(url) {
    const response = await fetch(url, { headers: { Authorization: `Bearer ${token}` } });
    const body = await response.text();
    assert.ok([200, 204, 404, 410].includes(response.status), `${url}: ${response.status} ${body}`);
    if (response.ok) bodies.set(url, body);
  }
  await Promise.all([...new Set([...streams.flatMap(routesOf), ...earlier])].map(read));
  return bodies;
}
