// The backend's HTTP API, as the page's transport expects it. It keeps no state, so any number of instances can run.
import { createServer } from "node:http";
import { UrsulaError } from "@ursula/sdk";
import { answerHeader } from "@ursula/sdk/ai";
import { z } from "zod";
import { Refusal, StoredChat } from "./chats.js";

/** @import { IncomingMessage } from "node:http" */

const maxBody = 64 * 1024;
const Id = z.string().regex(/^[\w-]{1,64}$/); // IDs become parts of stream names
const Question = z.object({
  id: Id,
  role: z.literal("user"),
  parts: z.tuple([z.object({ type: z.literal("text"), text: z.string().min(1).max(4000) })]),
});
const Ask = z.object({ id: Id, position: z.int().nonnegative(), messages: z.tuple([Question]) });
const Approval = z.object({ id: z.string(), approved: z.boolean().default(false) });
const Decide = z.object({ id: Id, messages: z.tuple([z.object({ role: z.literal("assistant"), parts: z.array(z.object({ approval: Approval.optional() })) })]) });

/** @param {IncomingMessage} request */
async function readJson(request) {
  let text = "";
  for await (const piece of request.setEncoding("utf8")) {
    if (text.length <= maxBody) text += piece;
  }
  if (text.length > maxBody) throw new Refusal(413, "The message is too long.");
  try {
    return JSON.parse(text);
  } catch {
    throw new Refusal(400, "The request is not JSON.");
  }
}

/** Returns the signed URL that answers a request, if there is one. @param {IncomingMessage} request */
async function route(request) {
  const user = "ann"; // a real backend takes it from the session
  const answerId = () => Id.parse(request.headers[answerHeader.toLowerCase()]);
  if (request.method === "POST" && request.url === "/api/chat") {
    const body = await readJson(request);
    if (body?.messages?.[0]?.role === "assistant") {
      const { id, messages: [{ parts }] } = Decide.parse(body);
      return new StoredChat(user, id).decide(answerId(), parts.flatMap(({ approval }) => approval ?? []));
    }
    const { id, position, messages: [question] } = Ask.parse(body);
    if (answerId() !== question.id) throw new Refusal(400, `${answerHeader} must be the ID of the question.`);
    return new StoredChat(user, id).ask(question, position);
  }
  const [, id, action] = request.url?.match(/^\/api\/chat\/([^/]+)\/(\w+)$/) ?? [];
  if (request.method === "POST" && action === "open") return new StoredChat(user, Id.parse(id)).open();
  // The transport asks for the latest answer before a follow-up. It gets none, because `decide` checks the stored message itself.
  if (request.method === "GET" && action === "stream") return request.headers[answerHeader.toLowerCase()] === undefined ? undefined : new StoredChat(user, Id.parse(id)).resume(answerId());
  throw new Refusal(404, "There is no such route.");
}

/** @param {unknown} error */
function toRefusal(error) {
  if (error instanceof Refusal) return error;
  if (error instanceof z.ZodError) return new Refusal(400, z.prettifyError(error));
  if (error instanceof UrsulaError && error.status === 404) return new Refusal(404, "There is no such chat.");
  console.error(error);
  return new Refusal(500, "Something went wrong. Try again.");
}

createServer(async (request, response) => {
  response.setHeader("Cache-Control", "no-store");
  try {
    const url = await route(request);
    response.writeHead(url ? 200 : 204, url ? { Location: url } : {}).end();
  } catch (error) {
    const { status, message } = toRefusal(error);
    response.writeHead(status, { "Content-Type": "text/plain; charset=utf-8" }).end(message);
  }
}).listen(process.argv[2], () => process.send?.("listening"));
process.on("disconnect", () => process.exit());
