// A worker for worker-manual.js. It prints each call. The job "fatal" kills it until the handler gives up, and "long" outlasts that.
import { writeSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { bucket, until } from "./setup.js";
import { status } from "./worker-setup.js";

const id = process.argv[2];
const longRunsOrIsDone = async () => (await status(id)).streams.some((s) => s.path === `${id}/long` && (s.attempt?.running || !s.pending_bytes));
process.stdin.on("end", () => process.exit()).resume(); // do not outlive the test
await bucket.work(id, { pattern: `${id}/*`, wakeStream: `${id}-wakes`, leaseMs: 1000, batch: false, onError() {} }, async ({ messages: [job], attempt }) => {
  writeSync(1, `${JSON.stringify([job, attempt])}\n`);
  if (job === "long") await (attempt < 3 ? until(() => false) : pause(300));
  if (job !== "fatal" || attempt > 3) return;
  if (attempt < 3) await until(longRunsOrIsDone);
  process.kill(process.pid, "SIGKILL");
});
