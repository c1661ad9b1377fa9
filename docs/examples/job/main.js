// Runs a job, and serves the page that shows its progress.
import { createServer } from "vite";
import { run } from "./job.js";

const url = `${process.env.SERVER}/v1/stream/jobs/${crypto.randomUUID()}`;
const pages = await createServer({ root: import.meta.dirname, cacheDir: "../node_modules/.vite-job", logLevel: "warn" });
await pages.listen();
console.log(`Watch the job, from as many pages as you like: ${pages.resolvedUrls.local[0]}?job=${url}`);
await run(url);
console.log("The job is done. Pages show that, also those that open later. Ctrl-C ends the example.");
