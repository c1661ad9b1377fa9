// What the tests of Bucket.work share.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Bucket } from "@ursula/sdk";
import { backoff, bucket, create, fresh, json, server, token, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

export const range = (count, from = 0) => Array.from({ length: count }, (_, n) => from + n);
export const aborted = (signal) => signal.aborted || once(signal, "abort");
// Most tests require that no lease expires. Leases follow the wall clock, so this one outlasts a suspended virtual machine.
const longLeaseMs = 300_000;
const configOf = (id) => ({ pattern: `${id}/*`, wakeStream: `${id}-wakes`, leaseMs: longLeaseMs });
export const append = (stream, value) => stream.append(JSON.stringify(value), { contentType: json });

export const call = (method, path, body, root = "/v1/stream") =>
  fetch(`${server}${root}/${path}`, { method, headers: { Authorization: `Bearer ${token}`, "Content-Type": json }, body: JSON.stringify(body) });
export const status = async (id) => (await call("GET", `__ds/subscriptions/${id}`)).json();
export const cursors = async (id) => Object.fromEntries((await status(id)).streams.map((s) => [s.path, s.acked_offset]));
export const acknowledged = (id, name) => until(async () => (await cursors(id))[name] === (await bucket.stream(name).head()).offset);

// Creates a subscription ahead of its workers, so that a test can prepare their first claim.
export async function subscribe(leaseMs = longLeaseMs) {
  const id = fresh();
  await create(`${id}-wakes`, json);
  const response = await call("PUT", `__ds/subscriptions/${id}`, { type: "pull-wake", pattern: `${id}/*`, wake_stream: `${id}-wakes`, lease_ttl_ms: leaseMs });
  assert.equal(response.status, 201);
  return id;
}

// Starts a worker that records its batches after the handler, and its errors.
export function start(t, id, { handler, fetch, from = new Bucket(server, { token, backoff, fetch }), ...options } = {}) {
  if (!(options.leaseMs < 30_000)) ignoreStalls(t); // a stop waits only 3 s for the release, without which the lease stays
  const [stop, batches, errors] = [new AbortController(), [], []];
  const done = from.work(id, { ...configOf(id), signal: stop.signal, onError: (error, name) => errors.push({ error, name }), ...options }, async (work) => {
    await handler?.(work);
    batches.push(work);
  });
  const worker = { batches, errors, done, stop: () => (stop.abort(), done), messages: (name) => batches.flatMap((b) => (b.name === name ? b.messages : [])) };
  t.after(() => worker.stop().catch(() => undefined));
  return worker;
}

export async function trim(stream, offset) {
  await stream.publishSnapshot(offset, "state");
  await stream.trim(offset);
}
