// Reads a stream of JSON strings until it is up to date, and prints their digest and what that cost:
// node open.mjs SDK_DIRECTORY sdk|official SERVER_URL STREAM
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";

const [directory, client, server, name] = process.argv.slice(2);
const entry = resolve(directory, "dist/index.js");
const digest = createHash("sha256");

function consume(tokens, upToDate) {
  for (let at = 0; at < tokens.length; at += 1000) digest.update(tokens.slice(at, at + 1000).join("\n") + "\n");
  if (!upToDate) return;
  // The maxRSS of getrusage would include the memory of the process that started this one.
  const memory = 1024 * /VmHWM:\s*(\d+)/.exec(readFileSync("/proc/self/status", "utf8"))[1];
  const { user, system } = process.cpuUsage();
  console.log(JSON.stringify({ digest: digest.digest("hex"), memory, cpu: (user + system) / 1e6 }));
  process.exit();
}

if (client === "sdk") {
  const { Bucket } = await import(pathToFileURL(entry));
  for await (const batch of new Bucket(server).stream(name).open()) consume(batch.messages, batch.upToDate);
} else {
  const response = await createRequire(entry)("@durable-streams/client").stream({ url: `${server}/v1/stream/${name}` });
  response.subscribeJson((batch) => consume(batch.items, batch.upToDate));
}
