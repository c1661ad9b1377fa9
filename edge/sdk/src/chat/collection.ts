// What backend code can do with its users' chats. None of it is a route of the handler. See docs/reference/chat.md.
import type { Message } from "../answer/format.js";
import { encodeText } from "../bytes.js";
import type { Cancel, ConnectionOptions } from "../connection.js";
import { eraseUser } from "./erase.js";
import { isObject } from "./fold.js";
import type { Row } from "./list.js";
import type { History } from "./log.js";
import { userPrefixOf } from "./names.js";
import { type ChatPage, pageOf, parseCursor } from "./paging.js";
import { Refusal } from "./refusal.js";
import { reindex, type Reindexed } from "./reindex.js";
import { ChatStorage } from "./storage.js";
import type { StoredChat } from "./store.js";

/** The limit of a title, and of metadata, as JSON. */
const maxFieldBytes = 2048;

/** With the SDK's default pauses, these retries of one request take about a minute. */
const maxRetries = 30;

/** The options of `chatStore`. Give it the same values as `chatHandler`. */
export interface ChatStoreOptions extends ConnectionOptions {
  /** Ursula's URL. It is required; the type includes `undefined` only so that you can pass an environment variable. */
  server: string | undefined;
  /** The bucket for the chats. The default is the built-in bucket. */
  bucket?: string;
  /**
   * A line of the server's `--url-key` file. With it, `read` gives stored files signed URLs that last a day.
   * Without it, `read` returns their bytes in `data:` URLs, as an export needs them.
   */
  secret?: string | undefined;
  /** Ursula's URL for pages. The default is `server`. */
  publicServer?: string;
}

/** The options of `ChatStore.list`. */
export interface ListChatsOptions extends Cancel {
  /** The most chats in the page. The default is 50. `Infinity` returns the whole list as of one moment. */
  limit?: number;
  /** The `next` of the previous page. */
  after?: string | null | undefined;
}

/** A change of a chat's row in the list. An omitted field stays as it is, and `null` removes a field. */
export interface ChatUpdate {
  /** Replaces the default title. It may have 2 KiB. */
  title?: string | null;
  /** Replaces all metadata. It may have 2 KiB as JSON. */
  metadata?: Record<string, unknown> | null;
}

/**
 * The chats of all users. The store checks no access, so pass only the ID of a user whom you have authenticated.
 *
 * If a page's input is the cause of a failure, the error is a `ChatRefusal` with the `status` 400, 404, 409 or 410. A
 * request to Ursula is retried 30 times by default. After any failure or crash, a call can be repeated.
 */
export interface ChatStore {
  /**
   * Returns a page of the user's chats, the most recently used first. It needs the handler's option `list`, and sends
   * one request to Ursula, or two if the user has no list. A chat that gets a question between two pages moves to the
   * first page.
   */
  list: (user: string, options?: ListChatsOptions) => Promise<ChatPage>;
  /**
   * Sets a chat's title or metadata, without moving the chat in the list. It fails with status 404 if no page has
   * opened the chat, 410 if the chat is deleted, and 409 if the list is full.
   */
  update: (user: string, chatId: string, change: ChatUpdate, options?: Cancel) => Promise<void>;
  /**
   * Returns a chat's UI messages as its page shows them, with as much of the latest answer as is stored. Turns that
   * were edited away are not among them. `errors` has the text of each failure or stop, by its question's ID: show it,
   * or a cut answer looks complete. A new chat has no messages, and a deleted one fails with status 410.
   */
  read: <M = Message>(
    user: string,
    chatId: string,
    options?: Cancel,
  ) => Promise<Pick<History<M>, "messages" | "errors">>;
  /** Deletes a chat with its answers, files, title and metadata, as `ChatClient.delete` does. */
  delete: (user: string, chatId: string, options?: Cancel) => Promise<void>;
  /**
   * Deletes every stream of a user, and resolves only when none is left. Sign the user out first, because an open page
   * creates its chat again. It fails with status 409 if pages keep doing so, or if a fork reads one of the streams.
   */
  erase: (user: string, options?: Cancel) => Promise<void>;
  /**
   * Lists the chats of all users that were stored without the handler's option `list`, and removes those that an older
   * SDK has deleted. Call it after the last backend without that option has stopped. It reads each chat's log.
   */
  reindex: (options?: Cancel) => Promise<Reindexed>;
}

/** Refuses, for example, `erase(user, chatId)`, which would erase more than its caller wants. */
function cancelOf(options: unknown = {}): Cancel {
  if (!isObject(options))
    throw new TypeError(`the last argument has the call's options, and cannot be a ${typeof options}`);
  return { signal: (options as Cancel).signal };
}

function isTooLarge(value: unknown): boolean {
  try {
    return encodeText(JSON.stringify(value ?? null)).length > maxFieldBytes;
  } catch {
    return true; // the value is nested too deeply, or has a cycle
  }
}

/** The change may be a page's input, so it is checked at run time. */
function checkedChange(change: unknown): Pick<Row, "title" | "metadata"> {
  if (!isObject(change)) throw new Refusal(400, "The change must be an object with a title or metadata.");
  const { title, metadata, ...others } = change;
  if (Object.keys(others).length > 0 || (title === undefined && metadata === undefined))
    throw new Refusal(400, "The change must have a title or metadata, and no other field.");
  if (title != null && typeof title !== "string") throw new Refusal(400, "The title must be a string.");
  if (metadata != null && !isObject(metadata)) throw new Refusal(400, "The metadata must be an object.");
  if (isTooLarge(title)) throw new Refusal(400, "The title is longer than 2 KiB.");
  if (isTooLarge(metadata)) throw new Refusal(400, "The metadata is larger than 2 KiB, or is not JSON.");
  return JSON.parse(JSON.stringify({ title, metadata })) as Pick<Row, "title" | "metadata">;
}

/**
 * Returns the chats that `chatHandler` stores, for backend code such as a sidebar's routes, an export or an erasure.
 */
export function chatStore(options: ChatStoreOptions): ChatStore {
  const storage = new ChatStorage({ ...options, backoff: { maxRetries, ...options.backoff } });
  const sign = options.secret === undefined ? undefined : storage.signerWith(options.secret);
  const chatOf = async (user: string, chatId: string, call?: Cancel): Promise<StoredChat> =>
    storage.chat(await userPrefixOf(user), chatId, cancelOf(call));
  return {
    async list(user, call) {
      const cancel = cancelOf(call);
      const { limit = 50, after } = call ?? {};
      const isLimit = limit === Infinity || (Number.isInteger(limit) && limit >= 1);
      if (!isLimit) throw new Refusal(400, "The limit must be a positive integer, or Infinity.");
      const cursor = after == null ? undefined : parseCursor(after);
      const userPrefix = await userPrefixOf(user);
      const rows = await storage.list(userPrefix, cancel).read();
      if (rows.offset === undefined) await storage.checkBucket(userPrefix, cancel);
      return pageOf(rows.live(), limit, cursor);
    },
    async update(user, chatId, change, call) {
      const checked = checkedChange(change);
      const chat = await chatOf(user, chatId, call);
      await chat.update(checked);
    },
    async read<M>(user: string, chatId: string, call?: Cancel): Promise<Pick<History<M>, "messages" | "errors">> {
      const chat = await chatOf(user, chatId, call);
      const { messages, errors } = await chat.history(sign);
      if (messages.length === 0) await storage.checkBucket(await userPrefixOf(user), cancelOf(call));
      return { messages: messages as M[], errors };
    },
    async delete(user, chatId, call) {
      const chat = await chatOf(user, chatId, call);
      await chat.delete();
    },
    async erase(user, call) {
      await eraseUser(storage.bucket, await userPrefixOf(user), cancelOf(call));
    },
    async reindex(call) {
      return reindex(storage, cancelOf(call));
    },
  };
}
