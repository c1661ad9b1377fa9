// The page's side of `chatHandler`: a transport that also loads, follows, stops and deletes chats.
import type { BackendOptions, Question } from "../answer/backend.js";
import type { Chunk, Message } from "../answer/format.js";
import type { ResumeOptions } from "../answer/reader.js";
import { chatTransport, type Transport } from "../answer/transport.js";
import type { Cancel } from "../connection.js";
import { asError } from "../errors.js";
import { Outage } from "../outage.js";
import { type FollowChatOptions, type FollowedChat, Follower } from "./follower.js";
import type { History } from "./log.js";
import { targetIn } from "./posted.js";
import { Routes } from "./routes.js";

export type { FollowChatOptions, FollowedChat };

/** The options of `chatClient`. */
export type ChatClientOptions = Pick<BackendOptions, "api" | "headers" | "body" | "credentials" | "fetch"> &
  ResumeOptions;

/**
 * A transport for the AI SDK's `Chat` that can also load, follow, stop and delete chats.
 *
 * The client sends a chat's POSTs and stops in the order of the calls. A `stop` may miss a question whose files are
 * still being read, and may stop a question with `parts` that is sent after it in the same tick. If a POST fails, the
 * POSTs that wait for it are not sent, and fail with the same error. A new request ends the client's earlier reads of
 * that chat, as `chat.stop()` does. Neither withdraws a POST.
 */
export interface ChatClient<C extends Chunk = never> extends Transport<Question, C> {
  /**
   * Loads the stored messages into a chat, resumes an answer in progress, and does so again after another tab has
   * changed the chat. Temporary failures are retried. Returns a function that stops following, and ends the chat's
   * reading.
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

/** The backend has the history, so it needs only the IDs of the other messages. */
function slimmed(question: Question): Question {
  const target = targetIn(question.messages ?? [], question.messageId);
  return {
    ...question,
    messages: question.messages?.map((message) =>
      message === target ? message : { id: (message as Message).id, role: message.role, parts: [] },
    ),
  };
}

/**
 * Returns the page's transport for a backend that uses `chatHandler`. It is a `chatTransport` that uploads only the
 * last message, and has methods for the handler's other routes.
 */
export function chatClient<C extends Chunk = never>(options: ChatClientOptions = {}): ChatClient<C> {
  const routes = new Routes(options);
  const transport = chatTransport<C>({
    ...options,
    fetch: routes.fetch,
    prepareReconnectToStreamRequest: ({ id }) => ({ api: routes.url(id, "stream") }),
  });
  return {
    ...transport,
    sendMessages(question) {
      const slim = slimmed(question);
      return routes
        .requestsOf(question.chatId)
        .send(question, (abortSignal) => transport.sendMessages({ ...slim, abortSignal }));
    },
    reconnectToStream: (request) =>
      routes
        .requestsOf(request.chatId)
        .read(request.abortSignal, (abortSignal) => transport.reconnectToStream({ ...request, abortSignal })),
    follow(chat, { onLoad, onError = console.error } = {}) {
      const end = new AbortController();
      new Follower(routes, chat, { onLoad }, end.signal)
        .run(new Outage(`the chat ${chat.id}`, options.backoff?.onFailedAttempt))
        .catch((error: unknown) => {
          if (!end.signal.aborted) onError(asError(error));
        });
      return () => {
        end.abort();
        void chat.stop();
      };
    },
    history: (chatId, { signal } = {}) => routes.history(chatId, signal),
    async stop(chatId) {
      await routes.requestsOf(chatId).stop(() => routes.ask("POST", chatId, "stop"));
    },
    async delete(chatId) {
      await routes.ask("DELETE", chatId, "messages");
    },
  };
}
