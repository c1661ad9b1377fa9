// A job that says in a stream how far it is. The stream ends with the job, and is forgotten a day later.
import { Stream } from "@ursula/sdk";
import { setTimeout as work } from "node:timers/promises";

const contentType = "application/json";
const photos = Array.from({ length: 40 }, (_, i) => `holiday-${i + 1}.jpg`);

export async function run(url) {
  const progress = new Stream(url);
  await progress.create({ contentType, ttlSeconds: 24 * 3600 });
  for (const [i, photo] of photos.entries()) {
    await work(200 + 400 * Math.random());
    await progress.append(JSON.stringify({ done: i + 1, of: photos.length, photo }), { contentType });
  }
  await progress.handle().close();
}
