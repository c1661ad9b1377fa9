// What the tests share. They run in a project that has installed the packed package: see integration/client/sdk_test.go.
import { setTimeout as pause } from "node:timers/promises";
import { Bucket } from "@ursula/sdk";

export const { URSULA_TEST_URL: server, URSULA_TEST_PROXY_URL: lossy, URSULA_TEST_TOKEN: token, URSULA_TEST_SECRET: secret } = process.env;
export const backoff = { initialDelay: 10, maxDelay: 100 };
export const json = "application/json";
export const bucket = new Bucket(server, { token, backoff });
export const fresh = () => crypto.randomUUID();

export async function create(name, contentType, body, from = bucket) {
  const stream = from.stream(name);
  await stream.handle().create({ contentType, body });
  return stream;
}

// Kills the node that serves the test, and returns when the deployment serves again.
export async function killNode() {
  const response = await fetch(`${process.env.URSULA_TEST_CONTROL_URL}/fail`, { method: "POST" });
  if (!response.ok) throw new Error(await response.text());
}

// The wait ends with the Go test.
export async function until(holds) {
  while (!(await holds())) await pause(20);
}

// Reads an async iterable into an array in the background.
export function collect(t, iterate) {
  const stop = new AbortController();
  const seen = [];
  seen.done = (async () => {
    for await (const event of iterate({ signal: stop.signal })) seen.push(event);
  })();
  t.after(() => (stop.abort(), seen.done));
  return seen;
}
