// Runs the workers of integration/client/workers_test.go, which describes the commands and events.
import { createInterface } from "node:readline";
import { Bucket } from "@ursula/sdk";
import { ignoreStalls } from "./stalls.js";

// A stop waits only 3 s for the release, without which the lease stays. The process ends with the tests.
ignoreStalls({ after() {} });

const [stops, calls] = [new Map(), new Map()];
const emit = (event) => console.log(JSON.stringify(event));

function start({ worker, server, bucket, options }) {
  const stop = new AbortController();
  stops.set(worker, stop);
  new Bucket(server, { bucket, backoff: { initialDelay: 10, maxDelay: 100 } }).work("w", {
    pattern: options.pattern, start: "beginning", batch: false, leaseMs: 600_000, concurrency: options.lanes, graceMs: options.grace * 1000,
    abortOnDelete: !options.outlast_delete, wakeEvents: options.wake_events, wakeStream: options.wake_stream, signal: stop.signal,
    onError: (error, name) => emit({ event: "report", text: `${bucket} ${name} ${error.status} ${error.code} ${error.message}` }),
  }, async ({ name, messages: [message], attempt, skippedBytes, signal }) => {
    if (options.broken) throw new Error("why");
    const call = calls.size + 1;
    const outcome = await new Promise((resolve) => {
      calls.set(call, resolve);
      signal.addEventListener("abort", () => resolve("cancelled"));
      emit({ event: "call", worker, call, stream: name, message, attempt, skipped: skippedBytes });
    });
    if (outcome === "cancelled") emit({ event: "cancelled", worker, call });
    if (outcome === "throw" || (outcome === "cancelled" && options.throw_if_cancelled)) throw new Error("why");
  }).then(() => "", (error) => `${error.status} ${error.code}`).then((text) => emit({ event: "ended", worker, text }));
}

for await (const line of createInterface(process.stdin)) {
  const command = JSON.parse(line);
  if (command.do === "start") start(command);
  else if (command.do === "stop") stops.get(command.worker).abort(), emit({ event: "stopping", worker: command.worker });
  else calls.get(command.call)(command.do);
}
process.exit();
