// Runs an agent, shows its steps as any other client sees them, and kills it now and then.
import { spawn } from "node:child_process";
import { Stream } from "@ursula/sdk";

const url = `${process.env.SERVER}/v1/stream/runs/${crypto.randomUUID()}`;
const run = new Stream(url);
await run.create({ contentType: "application/json" });
const start = () => spawn(process.execPath, [`${import.meta.dirname}/agent.js`, url], { stdio: "inherit" });

let agent = start();
for await (const step of (await run.handle().stream()).jsonStream()) {
  console.log(`${step.number}. ${step.text}`);
  if (step.number % 3 === 0) {
    agent.kill("SIGKILL");
    agent = start();
  }
}
