// Serves the page, and runs the backend in a process of its own, which it replaces after a kill.
import { fork } from "node:child_process";
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { globalAgent } from "node:http";
import { createServer } from "vite";

const { URSULA_DATA: data, PORT: port = 5173 } = process.env;
const socketPath = `${data}/backend.sock`;

function startBackend() {
  rmSync(socketPath, { force: true });
  const backend = fork(`${import.meta.dirname}/backend.js`, [socketPath]);
  writeFileSync(`${data}/backend.pid`, `${backend.pid}\n`);
  let isDraining = false;
  backend.on("message", (state) => {
    if (state !== "draining") return;
    isDraining = true;
    startBackend(); // as in a deploy, the new backend serves while the old one finishes its answers
  });
  backend.on("exit", (status, signal) => {
    if (isDraining) return;
    if (signal === "SIGKILL") startBackend();
    else process.exit(status ?? 0);
  });
  return once(backend, "message");
}

const pages = await createServer({
  root: import.meta.dirname,
  cacheDir: "../node_modules/.vite-chat",
  logLevel: "warn",
  server: {
    port: Number(port),
    cors: false, // by default, Vite lets pages on other local ports read the backend's responses
    forwardConsole: false,
    // The agent keeps connections open. Without it, a quick response can fail the proxy's last write with EPIPE.
    proxy: { "/api": { agent: globalAgent, target: { socketPath, host: "localhost", port: 80 } } },
  },
});
await Promise.all([pages.listen(), startBackend()]);
console.log(`Chat: ${pages.resolvedUrls?.local[0]}`);
console.log("In the middle of an answer, reload the page, or try these. Both programs start again.");
console.log(`  kill -9 $(cat ${data}/server.pid)    # Ursula: the answer continues`);
console.log(`  kill -9 $(cat ${data}/backend.pid)   # the backend: the answer is marked as interrupted`);
console.log(`  kill $(cat ${data}/backend.pid)      # a deploy: the old backend finishes the answer`);
