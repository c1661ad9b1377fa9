// agent.js URL: an agent whose memory is a stream. What the stream has is done; the agent goes on behind it.
import { Stream } from "@ursula/sdk";
import { think } from "./think.js";

const run = new Stream(process.argv[2]);
const read = async () => (await run.bootstrap()).messages;

// Appends a step with its number. The server writes each number once, however often and by whomever it is sent.
async function append(step) {
  const producer = { id: "agent", epoch: 0, seq: step.number - 1 };
  const { duplicate } = await run.append(JSON.stringify(step), { contentType: "application/json", producer, close: step.last });
  return !duplicate;
}

let steps = await read();
console.log(steps.length === 0 ? "(the agent begins)" : `(the agent goes on after step ${steps.length})`);
while (!steps.at(-1)?.last) {
  const step = await think(steps);
  if (await append(step)) steps.push(step);
  else steps = await read(); // this step was there already, and may say something else
}
