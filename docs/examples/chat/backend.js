// The backend. It keeps no state, so any number of instances can run.
import { once } from "node:events";
import { createServer } from "node:http";
import { chatHandler, chatStore } from "@ursula/sdk/ai";
import { convertToModelMessages, isStepCount, streamText } from "ai";
import { toListener } from "./adapter.js";
import { listHandler } from "./list.js";
import { model } from "./model.js";
import { tools } from "./tools.js";

// Pages reach Ursula at SERVER. The backend may have a private address for it.
const { SERVER: publicServer, PRIVATE_SERVER: server = publicServer } = process.env;
const { BACKEND_TOKEN: token, URL_SECRET: secret, URL_SECONDS = 10, SHUTDOWN_SECONDS = 25 } = process.env;

// With these times, URLs expire during an answer, and a dead backend is noticed after 5 s, so that you need not wait.
// In production keep the defaults, with which an answer survives an outage of two minutes.
const impatient = { urlSeconds: Number(URL_SECONDS), staleSeconds: 5, timeoutMs: 3000, backoff: { maxDelay: 1000 } };

const user = () => "ann"; // a real backend takes it from the request's session

/** The answers that are still being written. @type {Set<Promise<void>>} */
const running = new Set();
const deadline = new AbortController();

const chat = chatHandler({
  server, publicServer, token, secret, user, tools, ...impatient,
  list: true,
  files: "bytes", // "urls" if the model's provider can reach Ursula
  waitUntil(work) {
    running.add(work);
    work.finally(() => running.delete(work));
  },
  answer: async ({ messages, abortSignal, ...run }) => streamText({
    ...run,
    model,
    messages: await convertToModelMessages(messages),
    abortSignal: AbortSignal.any([abortSignal, deadline.signal]),
    stopWhen: isStepCount(10),
  }),
});
const list = listHandler(chatStore({ server, token }), user);

/** @param {Request} request */
const route = (request) => (new URL(request.url).pathname === "/api/chats" ? list(request) : chat(request));

/** Sends main.js a message, unless it has exited. @param {"listening" | "draining"} state */
const report = (state) => process.send?.(state, () => undefined);

// The backend ends with main.js, which may have exited while this module was loading.
if (process.connected === false) process.exit();
process.on("disconnect", () => process.exit());

const http = createServer(toListener(route)).listen(process.argv[2], () => report("listening"));

// A deploy lets running answers finish. Those that miss the deadline are marked as interrupted.
process.once("SIGTERM", async () => {
  setTimeout(() => deadline.abort(), Number(SHUTDOWN_SECONDS) * 1000);
  http.close();
  setInterval(() => http.closeIdleConnections(), 100); // or a busy proxy would keep its connections for ever
  report("draining");
  await once(http, "close");
  while (running.size > 0) await Promise.all(running);
  process.exit();
});
