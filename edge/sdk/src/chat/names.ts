// The names of a chat's streams. See docs/internals/formats/chat.md.
import { segmentOf } from "../segments.js";
import { Refusal } from "./refusal.js";

const maxId = 1024;

const isId = (id: unknown): id is string => typeof id === "string" && id !== "" && id.length <= maxId;

/** Returns what the names of a chat's streams begin with. With more than two segments, a name has no affinity key. */
export async function prefixOf(user: unknown, chatId: unknown): Promise<string> {
  if (!isId(user)) throw new TypeError(`user must return a string of at most ${String(maxId)} characters, or nothing`);
  // A URL cannot have a segment of one or two dots, so no page could resume such a chat.
  if (!isId(chatId) || chatId === "." || chatId === "..")
    throw new Refusal(
      400,
      `The chat's ID must be a string of 1 to ${String(maxId)} characters, other than "." and "..".`,
    );
  return `chats/${await segmentOf(user)}/${await segmentOf(chatId)}/`;
}

export const isAnswerId = (id: unknown): id is string => typeof id === "string" && /^[\w-]{1,64}$/.test(id);
