// Runs agents for a user, and is the backend of the page that shows them.
import { setTimeout as pause } from "node:timers/promises";
import { Bucket, signUrl } from "@ursula/sdk";
import { createServer } from "vite";
import { think } from "./think.js";

const { SERVER: server, BACKEND_TOKEN: token, URL_SECRET: secret } = process.env;
const prefix = "inbox/ann/"; // a real backend takes it from the user's session
const bucket = new Bucket(server, { token });
const contentType = "application/json";
const titles = ["Ben", "Cleo", "Dan", "Eva", "Finn", "Gus", "Hana", "Ivo", "Jo", "Kim", "Lea", "Max"].map((guest) => `Island walk with ${guest}`);

async function run(title) {
  const stream = bucket.stream(prefix + crypto.randomUUID());
  await stream.create({ contentType, attrs: { title } });
  for (const steps = []; !steps.at(-1)?.last; ) {
    const step = await think(steps);
    await stream.append(JSON.stringify(step), { contentType, producer: { id: "agent", epoch: 0, seq: steps.length }, close: step.last });
    steps.push(step);
  }
}

const sign = async (_, response) => response.end(await signUrl(server, secret, { prefix, seconds: 60 }));
const backend = { name: "backend", configureServer: ({ middlewares }) => void middlewares.use("/inbox-url", sign) };
const pages = await createServer({ root: import.meta.dirname, cacheDir: "../node_modules/.vite-inbox", logLevel: "warn", plugins: [backend] });
await pages.listen();
console.log(`Watch the inbox: ${pages.resolvedUrls.local[0]}`);
await Promise.all(titles.map((title, n) => pause(600 * n).then(() => run(title))));
console.log("All runs are done. Ctrl-C ends the example.");
