// The page's side of `chatHandler`: a transport that also loads, follows, stops and deletes chats.
import type { BackendOptions, Question } from "../answer/backend.js";
import type { Chunk, Message } from "../answer/format.js";
import type { ResumeOptions } from "../answer/reader.js";
import type { Transport } from "../answer/transport.js";
import type { Cancel } from "../connection.js";
import { Channel } from "./channel.js";
import type { FollowedChat } from "./follower.js";
import { type FollowChatOptions, Following } from "./following.js";
import type { History } from "./log.js";
import { renaming } from "./rename.js";
import { Routes } from "./routes.js";

export type { FollowChatOptions, FollowedChat };

/** The options of `chatClient`. */
export type ChatClientOptions = Pick<BackendOptions, "api" | "headers" | "body" | "credentials" | "fetch"> &
  ResumeOptions & {
    /**
     * If the page removes the last messages of a followed `Chat` and then asks, the question replaces the removed turns
     * in the stored chat. assistant-ui edits in that way. The question is stored under the ID of the first removed
     * question, and gets that ID in the page once its answer has ended.
     *
     * By default, and in a `Chat` that is not followed, a question with a new ID is added at the end.
     */
    cutIsEdit?: boolean;
  };

/**
 * A transport for the AI SDK's `Chat` that can also load, follow, stop and delete chats.
 *
 * The client sends a chat's POSTs and stops in the order of the calls. A `stop` may miss a question whose files are
 * still being read, and may stop a question with `parts` that is sent after it in the same tick. If a POST fails, the
 * POSTs that wait for it are not sent, and fail with the same error. A new request ends the earlier reads of its
 * `Chat`, as `chat.stop()` does. Neither withdraws a POST.
 */
export interface ChatClient<C extends Chunk = never> extends Transport<Question, C> {
  /**
   * Loads the stored messages into a chat, resumes an answer in progress, and does so again after another tab has
   * changed the chat. Temporary failures are retried. Returns a function that stops following, and ends the chat's
   * reading.
   *
   * Calls for the same `Chat` share their loads, and a later call's `onLoad` first gets the latest load. The reading
   * ends when the last caller has left, unless the `Chat` is followed again or makes a request in the same tick.
   * React's strict mode therefore cancels nothing.
   *
   * A load replaces the chat's messages, which removes a question that was refused. If a request comes after a failed
   * POST or an unfinished read, or skips a pending tool call, the earlier messages are loaded again once the chat is
   * idle. The last answer keeps its error and its unsent approvals.
   */
  follow: <M extends { id: string }>(chat: FollowedChat<M>, options?: FollowChatOptions<M>) => () => void;
  /** Returns what is stored of a chat, in one request. */
  history: <M = Message>(chatId: string, options?: Cancel) => Promise<History<M>>;
  /** Stops the model. In every tab, the answer ends with the error "The answer was stopped." */
  stop: (chatId: string) => Promise<void>;
  /** Deletes a chat with its answers. Its ID cannot be used again. */
  delete: (chatId: string) => Promise<void>;
}

/**
 * Returns the page's transport for a backend that uses `chatHandler`. It is a `chatTransport` that uploads only the
 * question, or the approvals and results of a follow-up, and has methods for the handler's other routes.
 */
export function chatClient<C extends Chunk = never>(options: ChatClientOptions = {}): ChatClient<C> {
  if (options.cutIsEdit !== undefined && typeof options.cutIsEdit !== "boolean")
    throw new TypeError("cutIsEdit must be true or false");
  const routes = new Routes(options);
  const sharedChannel = new Channel(routes, options);
  const followings = new WeakMap<object, unknown>();

  function followingOf<M extends { id: string }>(chat: FollowedChat<M>): Following<M> {
    if (!followings.has(chat)) {
      const channel = new Channel(routes, options, chat);
      followings.set(chat, new Following({ routes, channel, sharedChannel }, chat, options));
    }
    return followings.get(chat) as Following<M>;
  }

  /** Returns the chats that may show what a channel reads. */
  function chatsOf({ chat }: Channel, chatId: string): Iterable<{ messages: unknown }> {
    return chat ? [chat] : routes.requestsOf(chatId).chats;
  }

  return {
    resumeStreamIsReplay: true,
    sendMessages(question) {
      const sender = routes.requestsOf(question.chatId).senderOf(question) as FollowedChat<Message> | undefined;
      const channel = sender ? followingOf(sender).connection.channel : sharedChannel;
      const sent = channel.send(question) as Promise<ReadableStream<C>>;
      return sent.then((chunks) => renaming(chunks, () => chatsOf(channel, question.chatId), false));
    },
    reconnectToStream(request) {
      const { metadata } = request as Question;
      const channel = metadata instanceof Channel ? metadata : sharedChannel;
      const resumed = channel.resume(request) as Promise<ReadableStream<C> | null>;
      return resumed.then((chunks) => chunks && renaming(chunks, () => chatsOf(channel, request.chatId), true));
    },
    follow: (chat, callbacks = {}) => followingOf(chat).join(callbacks),
    history: (chatId, { signal } = {}) => routes.history(chatId, signal),
    async stop(chatId) {
      await routes.requestsOf(chatId).stop(() => routes.ask("POST", chatId, "stop"));
    },
    async delete(chatId) {
      await routes.ask("DELETE", chatId, "messages");
    },
  };
}
