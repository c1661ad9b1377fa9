// The backend. It keeps no state, so any number of instances can run.
import { createServer } from "node:http";
import { Readable } from "node:stream";
import { chatHandler } from "@ursula/sdk/ai";
import { convertToModelMessages, stepCountIs, streamText } from "ai";
import { model } from "./model.js";
import { tools } from "./tools.js";

// Pages reach Ursula at SERVER. The backend may have a private address for it.
const { SERVER: publicServer, PRIVATE_SERVER: server = publicServer, BACKEND_TOKEN: token, URL_SECRET: secret, URL_SECONDS = 10 } = process.env;

// With these times, URLs expire during an answer, and a dead backend is noticed after 5 s, so that you need not wait.
// In production keep the defaults, with which an answer survives an outage of two minutes.
const impatient = { urlSeconds: Number(URL_SECONDS), staleSeconds: 5, timeoutMs: 3000, backoff: { maxDelay: 1000 } };

const chat = chatHandler({
  server, publicServer, token, secret, tools, ...impatient,
  user: () => "ann", // a real backend takes it from the request's session
  answer: async ({ messages, ...run }) => streamText({ ...run, model, stopWhen: stepCountIs(10), messages: await convertToModelMessages(messages) }),
});

// Node's server has no Request and Response. Frameworks such as Next.js and Hono take the handler as it is.
createServer(async (incoming, outgoing) => {
  const { method = "GET", url, headers } = incoming;
  const init = /** @type {RequestInit} */ ({ method, headers, body: method === "POST" ? Readable.toWeb(incoming) : undefined, duplex: "half" });
  const response = await Promise.resolve().then(() => chat(new Request(`http://localhost${url}`, init))).catch(() => new Response(null, { status: 400 }));
  outgoing.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.text());
}).listen(process.argv[2], () => process.send?.("listening"));
process.on("disconnect", () => process.exit());
