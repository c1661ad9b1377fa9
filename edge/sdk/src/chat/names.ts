// The names of a chat's streams. See docs/internals/formats/chat.md.
import { segmentOf, unescape } from "../segments.js";
import { Refusal } from "./refusal.js";

const maxId = 1024;

/** What the names of all streams of chats begin with. */
export const root = "chats/";

const isId = (id: unknown): id is string => typeof id === "string" && id !== "" && id.length <= maxId;

/** Returns what the names of a user's streams begin with. With more than two segments, a name has no affinity key. */
export async function userPrefixOf(user: unknown): Promise<string> {
  if (!isId(user)) throw new TypeError(`user must be a string of 1 to ${String(maxId)} characters`);
  return `${root}${await segmentOf(user)}/`;
}

export function checkChatId(chatId: unknown): asserts chatId is string {
  // A URL cannot have a segment of one or two dots, so no page could resume such a chat.
  if (!isId(chatId) || chatId === "." || chatId === "..")
    throw new Refusal(
      400,
      `The chat's ID must be a string of 1 to ${String(maxId)} characters, other than "." and "..".`,
    );
}

/** No chat's segment can be `~list`, because an escape has four hexadecimal digits. */
export const listNameOf = (userPrefix: string): string => `${userPrefix}~list`;

/** Returns the parts of a log's name, or nothing for another stream. */
export function parseLogName(name: string): { userPrefix: string; chatSegment: string } | undefined {
  const [, userPrefix, chatSegment] = /^(chats\/[^/]+\/)([^/]+)\/log$/.exec(name) ?? [];
  return userPrefix === undefined || chatSegment === undefined ? undefined : { userPrefix, chatSegment };
}

/** Returns the ID from which a segment was made, or nothing if the segment has only the hash of a long ID. */
export function idOf(segment: string): string | undefined {
  const id = unescape(segment);
  return isId(id) ? id : undefined;
}

export const isAnswerId = (id: unknown): id is string => typeof id === "string" && /^[\w-]{1,64}$/.test(id);
