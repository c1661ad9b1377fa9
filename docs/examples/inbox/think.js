// Stands for a model and its tools: decides on the next step from all that came before.
import { setTimeout as pause } from "node:timers/promises";

const script = [
  "The user wants to know when to walk to the island.",
  "Search: tide table for Friday.",
  "Low tide is at 13:40, and the path is dry for two hours before and after.",
  "Search: weather on Friday.",
  "Rain until noon, then sun.",
  "Search: opening hours of the lighthouse.",
  "The lighthouse is open from 14:00 to 17:00.",
  "Answer: start at 13:00, see the lighthouse at 14:00, and be back before 15:40.",
];

export async function think(steps) {
  await pause(200 + 400 * Math.random());
  const number = steps.length + 1;
  return { number, text: script[number - 1], last: number === script.length };
}
