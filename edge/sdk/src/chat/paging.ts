// Divides a user's list of chats into pages.
import { decodeText, encodeText, fromBase64Url, toBase64Url } from "../bytes.js";
import type { Row } from "./list.js";
import { Refusal } from "./refusal.js";

/** A chat in a user's list. */
export interface ListedChat {
  id: string;
  /**
   * The title from `update`, or else up to 80 characters of the first question. It is the user's text, so escape it.
   */
  title: string;
  /** When the last question was asked, in Unix milliseconds. */
  time: number;
  /** The metadata from `update`, or `{}`. */
  metadata: Record<string, unknown>;
}

/** The result of `ChatStore.list`. */
export interface ChatPage {
  chats: ListedChat[];
  /** If more chats follow: the option `after` for the next page. It needs no escaping in a URL. */
  next?: string;
}

/** The last chat of a page. It stays a valid position if that chat is deleted or moves up. */
type Cursor = Pick<ListedChat, "time" | "id">;

function recentFirst(a: Cursor, b: Cursor): number {
  if (a.time !== b.time) return b.time - a.time;
  if (a.id === b.id) return 0;
  return a.id < b.id ? -1 : 1;
}

const formatCursor = ({ time, id }: Cursor): string => toBase64Url(encodeText(JSON.stringify([time, id])));

export function parseCursor(text: string): Cursor {
  let value: unknown;
  try {
    value = JSON.parse(decodeText(fromBase64Url(text)));
  } catch {
    value = undefined;
  }
  const [time, id] = Array.isArray(value) ? (value as unknown[]) : [];
  if (typeof time !== "number" || typeof id !== "string")
    throw new Refusal(400, "The option after must be the field next of a page of chats.");
  return { time, id };
}

export function pageOf(rows: readonly Row[], limit: number, after?: Cursor): ChatPage {
  const remaining: ListedChat[] = [];
  for (const { id, time, start, title, metadata } of rows) {
    if (time === undefined || (after && recentFirst({ time, id }, after) <= 0)) continue;
    remaining.push({ id, title: title ?? start ?? "", time, metadata: metadata ?? {} });
  }
  const chats = remaining.sort(recentFirst).slice(0, limit);
  const last = chats.at(-1);
  return last && remaining.length > limit ? { chats, next: formatCursor(last) } : { chats };
}
