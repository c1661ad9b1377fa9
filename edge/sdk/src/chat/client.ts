// The page's side of `chatHandler`: a transport that also loads, follows, stops and deletes chats.
import { type BackendOptions, combine, type Question, resolve } from "../answer/backend.js";
import { download } from "../answer/download.js";
import type { Chunk, Message, Stored } from "../answer/format.js";
import type { ResumeOptions } from "../answer/reader.js";
import { BackendError, isLasting } from "../answer/refusal.js";
import { answerHeader } from "../answer/request.js";
import { chatTransport, type Transport } from "../answer/transport.js";
import { pause } from "../answer/within.js";
import type { Cancel } from "../connection.js";
import { asError, hasStatus } from "../errors.js";
import { json } from "../media.js";
import { Outage } from "../outage.js";
import type { Entry, History } from "./log.js";
import { targetIn } from "./posted.js";
import { Requests, setStatus } from "./requests.js";

/** How many of the page's own answers a client remembers. Forgetting one costs a load. */
const maxSeen = 1000;

/** The AI SDK has no event for a chat's status that all frameworks share. */
const pollMs = 50;

const retryMs = 1000;

/** The options of `chatClient`. */
export type ChatClientOptions = Pick<BackendOptions, "api" | "headers" | "body" | "credentials" | "fetch"> &
  ResumeOptions;

/** What `follow` uses of the AI SDK's `Chat`. */
export interface FollowedChat<M> {
  readonly id: string;
  readonly status: string;
  messages: M[];
  resumeStream: (options: { headers: Record<string, string> }) => Promise<void>;
  clearError: () => void;
  stop: () => Promise<void>;
}

/** The options of `ChatClient.follow`. */
export interface FollowChatOptions<M> {
  /** Is called each time the stored messages have been loaded into the chat. */
  onLoad?: (history: History<M>) => void;
  /**
   * Gets the refusal that ends the following, such as one with the `status` 401, or 410 after a deletion. The default
   * is `console.error`.
   */
  onError?: (error: Error) => void;
}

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

/** The handler's routes. */
class Routes {
  /** The answers that this page has started or read. */
  readonly seen = new Set<string>();
  readonly #requests = new Map<string, Requests>();

  constructor(private readonly options: ChatClientOptions) {}

  /** Returns a chat's requests, and forgets the chats that are not in use. */
  requestsOf(chatId: string): Requests {
    for (const [id, { isUnused }] of this.#requests) if (isUnused) this.#requests.delete(id);
    const requests = this.#requests.get(chatId) ?? new Requests();
    this.#requests.set(chatId, requests);
    return requests;
  }

  url(chatId: string, action: string): string {
    return (this.options.api ?? "/api/chat").replace(/\/?(?=[?#]|$)/, () => `/${encodeURIComponent(chatId)}/${action}`);
  }

  /** Is the transport's `fetch`. A POST that fails may have started an answer, which the page has not seen. */
  readonly fetch: typeof fetch = async (url, init) => {
    const answer = new Headers(init?.headers).get(answerHeader);
    const sent = (this.options.fetch ?? fetch)(url, init);
    if (answer !== null && (await sent).status === 200) this.seen.add(answer);
    for (const oldest of [...this.seen].slice(0, -maxSeen)) this.seen.delete(oldest);
    return sent;
  };

  async ask(method: string, chatId: string, action: string, signal?: AbortSignal): Promise<Response> {
    const [own, credentials] = await Promise.all([resolve(this.options.headers), resolve(this.options.credentials)]);
    const headers = combine(own, method === "POST" ? { "Content-Type": json } : undefined);
    const response = await (this.options.fetch ?? fetch)(this.url(chatId, action), {
      method,
      headers,
      credentials,
      signal,
      body: method === "POST" ? "{}" : undefined,
    });
    if (!response.ok) throw new BackendError(response, await response.text());
    return response;
  }

  async history<M>(chatId: string, signal?: AbortSignal): Promise<History<M>> {
    return (await this.ask("GET", chatId, "messages", signal)).json() as Promise<History<M>>;
  }
}

/** Keeps one chat of a page current. It changes the chat only while that has no request. */
class Follower<M extends { id: string }> {
  /** Where the chat's messages are in the log, unless they must be loaded. */
  #offset: string | undefined;
  /** How many of the requests' `gaps` the chat's messages are free of. */
  #gaps = 0;
  readonly #requests: Requests;

  constructor(
    private readonly routes: Routes,
    private readonly chat: FollowedChat<M>,
    private readonly options: FollowChatOptions<M>,
    private readonly signal: AbortSignal,
  ) {
    this.#requests = routes.requestsOf(chat.id);
    this.#requests.chats.set(signal, chat);
    signal.addEventListener("abort", () => this.#requests.chats.delete(signal));
  }

  async run(outage: Outage): Promise<never> {
    for (;;) {
      try {
        await (this.#offset === undefined ? this.#load() : this.#watch(this.#offset));
        outage.worked();
      } catch (error) {
        this.signal.throwIfAborted();
        if (isLasting(error) && !hasStatus(error, 401)) throw error; // Ursula's 401 is for an expired URL
        outage.retrying(error);
        await pause(retryMs * (1 + Math.random()), this.signal);
      }
    }
  }

  /** Passes the history to `show`, unless it may lack what the page has done meanwhile. */
  async #withHistory(show: (history: History<M>) => unknown): Promise<void> {
    const { last, gaps } = this.#requests;
    const history = await this.routes.history<M>(this.chat.id, this.signal);
    this.signal.throwIfAborted();
    if (this.#isBusy() || this.#requests.last !== last) return;
    this.#gaps = gaps;
    await show(history);
  }

  async #load(): Promise<void> {
    await this.#idle();
    await this.#withHistory((history) => this.#show(history));
  }

  /**
   * Corrects the messages before the page's own last answer. That answer stays, with its error and unsent decisions,
   * and so does a refused question.
   */
  async #repair(): Promise<void> {
    const { chat } = this;
    while (this.#gaps !== this.#requests.gaps && !this.#requests.failure) {
      await this.#withHistory((history) => {
        const last = history.messages.at(-1);
        chat.messages = history.messages.map((stored) =>
          stored === last ? (chat.messages.findLast(({ id }) => id === stored.id) ?? stored) : stored,
        );
        this.options.onLoad?.(history);
      });
      await this.#idle();
    }
  }

  async #show(history: History<M>): Promise<void> {
    const { chat } = this;
    [chat.messages, this.#offset] = [history.messages, history.offset];
    chat.clearError();
    // The AI SDK stays `ready` until a replay begins, and would put the message after a question that is sent
    // meanwhile.
    if (history.resume !== undefined) setStatus(chat, "submitted");
    const resumed =
      history.resume === undefined ? undefined : chat.resumeStream({ headers: { [answerHeader]: history.resume } });
    this.options.onLoad?.(history);
    await resumed;
  }

  /** Returns when the log has an entry that the chat lacks, or is closed, or when its URL has expired. */
  async #watch(offset: string): Promise<void> {
    const { chat, routes, signal } = this;
    const url = (await routes.ask("POST", chat.id, "follow", signal)).headers.get("Location") ?? "";
    const isNew = ({ answer, question }: Entry): boolean =>
      !routes.seen.has(answer) || (question !== undefined && !chat.messages.some(({ id }) => id === question.id));
    let reader: ReadableStreamDefaultReader<Stored> | undefined;
    try {
      // The transport's reader, because a `Stream` would more than double the page's bundle.
      reader = (
        await download(url, { path: new URL(url).pathname, offset, upToDate: false, closed: false }, signal)
      ).getReader();
      for (let next; !(next = await reader.read()).done;) {
        await this.#idle(); // the entry of a POST may reach the page before its response
        if (next.value.position) this.#offset = next.value.position.offset;
        else if (isNew(next.value as unknown as Entry)) break;
        else await this.#repair();
      }
    } catch (error) {
      if (reader && hasStatus(error, 401)) return; // the URL has expired
      if (!hasStatus(error, 400, 404, 410)) throw error; // the log was deleted, trimmed or restored
      await pause(retryMs, signal); // or the URL is wrong, and the next one will be too
    } finally {
      reader?.cancel().catch(() => undefined);
    }
    this.#offset = undefined;
  }

  #isBusy(): boolean {
    return this.chat.status === "submitted" || this.chat.status === "streaming" || this.#requests.pending > 0;
  }

  async #idle(): Promise<void> {
    this.signal.throwIfAborted();
    while (this.#isBusy()) await pause(pollMs, this.signal);
  }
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
