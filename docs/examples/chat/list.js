// The sidebar's routes. `chatHandler` has none for the list, so the application decides who may use it.
//
//   GET   /api/chats?after=NEXT      returns a page of the user's chats
//   PATCH /api/chats {id, title}     renames a chat; a title of null restores the default
import { ChatRefusal } from "@ursula/sdk/ai";

const pageSize = 20;
const maxBodyBytes = 4096;

/** @param {number} status @param {string | null} text */
const reply = (status, text) => new Response(text, { status, headers: { "Cache-Control": "no-store" } });

/** The rule of `chatHandler`. Browsers send Sec-Fetch-Site only to HTTPS and localhost. @param {Request} request */
function isSameOrigin({ headers }) {
  const site = headers.get("Sec-Fetch-Site");
  if (site !== null) return site === "same-origin";
  const host = headers.get("Origin")?.replace(/^https?:\/\//, "");
  return host === undefined || host === headers.get("Host") || host === headers.get("X-Forwarded-Host");
}

/**
 * @param {import("@ursula/sdk/ai").ChatStore} store
 * @param {(request: Request) => string | undefined} userOf
 * @returns {import("./adapter.js").Handler}
 */
export function listHandler(store, userOf) {
  /** @param {Request} request @param {string} user */
  async function list(request, user) {
    const after = new URL(request.url).searchParams.get("after") ?? undefined;
    const page = await store.list(user, { limit: pageSize, after });
    return Response.json(page, { headers: { "Cache-Control": "no-store" } });
  }

  /** @param {Request} request @param {string} user */
  async function rename(request, user) {
    // Another site's page can send the user's cookies. Its forms cannot send JSON.
    if (!isSameOrigin(request)) return reply(403, "The request comes from another site.");
    const type = request.headers.get("Content-Type")?.split(";")[0];
    if (type !== "application/json") return reply(415, "The request's Content-Type must be application/json.");
    const size = Number(request.headers.get("Content-Length") ?? Infinity);
    if (size > maxBodyBytes) return reply(413, `The request's Content-Length must be at most ${maxBodyBytes}.`);
    const body = await request.json().catch(() => null);
    const isValid = typeof body?.id === "string" && (typeof body.title === "string" || body.title === null);
    if (!isValid) return reply(400, "The request's body must have an id and a title.");
    await store.update(user, body.id, { title: body.title });
    return reply(204, null);
  }

  return async (request) => {
    const user = userOf(request);
    if (!user) return reply(401, "You are not signed in.");
    try {
      if (request.method === "GET") return await list(request, user);
      if (request.method === "PATCH") return await rename(request, user);
      return reply(404, "The chat's backend has no such route.");
    } catch (error) {
      // The store refuses bad input, an unknown chat, a full list and a deleted chat.
      if (error instanceof ChatRefusal) return reply(error.status, error.message);
      throw error;
    }
  };
}
