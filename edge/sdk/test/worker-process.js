// A worker for worker.js to kill. It prints each message when it has handled it.
import { writeSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { bucket } from "./setup.js";

const id = process.argv[2];
process.stdin.on("end", () => process.exit()).resume(); // do not outlive the test
await bucket.work(id, { pattern: `${id}/*`, wakeStream: `${id}-wakes`, leaseMs: 1000, onError() {} }, async ({ name, messages, signal }) => {
  for (const n of messages) {
    await pause(2, undefined, { signal });
    writeSync(1, `${JSON.stringify([name, n])}\n`);
  }
});
