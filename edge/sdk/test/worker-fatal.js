// A worker for worker-manual.js. It prints each call. The job "fatal" kills it until the handler gives up, and "long" outlasts that.
import { writeSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { bucket, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";
import { status } from "./worker-setup.js";

// A slow claim would be taken for an outage, which excuses a crash, so that a busy machine would never get to the next attempt.
ignoreStalls({ after() {} });

const id = process.argv[2];
const isDone = async (job) => (await status(id)).streams.some((s) => s.path === `${id}/${job}` && !s.pending_bytes);
let longWaits = false; // the server does not show a call that has outlasted its lease
process.stdin.on("end", () => process.exit()).resume(); // do not outlive the test
await bucket.work(id, { pattern: `${id}/*`, wakeStream: `${id}-wakes`, leaseMs: 1000, batch: false, onError() {} }, async ({ messages: [job], attempt }) => {
  writeSync(1, `${JSON.stringify([job, attempt])}\n`);
  // A stall ends the lease, and can put either job's count ahead. "long" then dies by itself, or "fatal" waits for its end.
  if (job === "long") {
    if (attempt >= 3) return pause(300);
    longWaits = true;
    await until(() => isDone("fatal"));
  } else {
    if (attempt > 3) return;
    if (attempt < 3) await until(() => longWaits || isDone("long"));
  }
  process.kill(process.pid, "SIGKILL");
});
