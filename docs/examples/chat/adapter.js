// Node's server and Express have no Request and Response. Next.js and Hono need no adapter.
import { Readable } from "node:stream";

/** @import { IncomingMessage, ServerResponse } from "node:http" */
/** @typedef {(request: Request) => Promise<Response>} Handler */

/** @param {IncomingMessage} incoming */
function toRequest(incoming) {
  const { method, url, headers } = incoming;
  const body = method === "GET" || method === "HEAD" ? undefined : Readable.toWeb(incoming);
  return new Request(`http://localhost${url}`, /** @type {RequestInit} */ ({ method, headers, body, duplex: "half" }));
}

/** @param {Handler} handler @param {IncomingMessage} incoming */
async function respond(handler, incoming) {
  if (incoming.readableDidRead) {
    const message = "The request's body was already read. Mount the chat before body parsers such as express.json().";
    console.error(message);
    return new Response(message, { status: 500 });
  }
  let request;
  try {
    request = toRequest(incoming);
  } catch {
    return new Response("The request is malformed.", { status: 400 });
  }
  return handler(request).catch((error) => {
    console.error(error);
    return new Response("Something went wrong. Try again.", { status: 500 });
  });
}

/**
 * Returns a listener for Node's `createServer`, or for Express's `use`.
 * @param {Handler} handler
 * @returns {(incoming: IncomingMessage, outgoing: ServerResponse) => Promise<void>}
 */
export function toListener(handler) {
  return async (incoming, outgoing) => {
    const response = await respond(handler, incoming);
    outgoing.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.text());
  };
}
