// The worker's process. Run two or more, and one takes over when another ends.
import { Bucket } from "@ursula/sdk";
import { generate } from "./model.js";
import { work } from "./runs.js";

const deploy = new AbortController();
process.on("SIGTERM", () => deploy.abort());
const onError = (error) => error.code === "stream-closed" || console.error(`[worker: ${error.message}]`); // a stop is no failure
await work(new Bucket(process.env.SERVER), generate, { signal: deploy.signal, graceMs: 20_000, leaseMs: Number(process.env.LEASE_MS ?? 30_000), onError });
