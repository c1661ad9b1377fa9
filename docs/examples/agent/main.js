// Plays the user and the platform: starts, retries and stops runs, replaces and kills workers, and prints what a reader sees.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { Bucket } from "@ursula/sdk";
import { follow, isFinish } from "./follow.js";
import { start, stop } from "./runs.js";

const bucket = new Bucket(process.env.SERVER);
const prompt = "When can I walk to the island?";
const print = (text) => process.stdout.write(text);
const launch = (env) => spawn(process.execPath, [`${import.meta.dirname}/worker.js`], { stdio: "inherit", env: { ...process.env, ...env } });

let worker;
process.on("exit", () => worker?.kill("SIGKILL"));

async function replaceWorker(signal, env) {
  const old = worker;
  print(`[${signal}] `);
  worker = launch(env);
  old.kill(signal);
  await once(old, "exit");
}

/** Prints a turn of a run until it ends, and calls `disturb` after its third word. */
async function watch({ id, turn = 0 }, disturb) {
  let [current, words, disturbance, outcome] = [undefined, 0, undefined, "stopped"];
  for await (const item of follow(bucket, id)) {
    if ("turn" in item) current = item;
    if (current.turn < turn) continue;
    if (item.type === "answer") print(`\n  ${item.answer}: `);
    if (item.type === "text-delta") print(item.delta);
    if (item.type === "text-delta" && ++words === 3) disturbance = disturb?.();
    if (isFinish(item) || item.type === "gave-up") {
      outcome = isFinish(item) ? "finished" : "failed";
      break;
    }
  }
  print(`\n  => ${outcome}\n`);
  await disturbance;
}

async function show(title, run, disturb) {
  print(title);
  await start(bucket, run);
  await watch(run, disturb);
}

print("A run is stopped while it is queued, so it never starts.");
await start(bucket, { id: "queued", prompt });
await stop(bucket, "queued");
worker = launch();
await watch({ id: "queued" });

await show("In a deploy, the old worker finishes its answer.", { id: "deploy", prompt }, () => replaceWorker("SIGTERM", { LEASE_MS: "3000" }));
await show("After a kill, the next worker waits for the lease, and writes a new answer.", { id: "kill", prompt }, () => replaceWorker("SIGKILL"));
await show("The model fails, and the worker retries.", { id: "retry", prompt: "What if the weather is bad?" });
await show("The user asks for another answer.", { id: "retry", prompt, turn: 1 });
await show("Another process stops a run.", { id: "stop", prompt: "Count the waves." }, () => stop(bucket, "stop"));
worker.kill("SIGTERM");
