// The routes of a chat's backend. See docs/reference/chat.md.
import { closeIfStale } from "../answer/abandoned.js";
import type { Message } from "../answer/format.js";
import { answerHeader } from "../answer/request.js";
import { type Generate, writeAnswer } from "../answer/writer.js";
import { Bucket } from "../bucket.js";
import { encodeText } from "../bytes.js";
import type { ConnectionOptions } from "../connection.js";
import { hasCode } from "../errors.js";
import { signUrl } from "../sign.js";
import { builtIn } from "../urls.js";
import { checkSite, originsOf, readBody, withHeaders } from "./http.js";
import { isAnswerId, prefixOf } from "./names.js";
import { parsePosted, type Tools } from "./posted.js";
import { Refusal } from "./refusal.js";
import { type ChatAnswer, openSource } from "./source.js";
import { StoredChat } from "./store.js";

/** The options of `streamText` that the handler supplies. Convert `messages`, and pass on the others. */
export interface ChatRun<M, T = never> {
  /**
   * The stored conversation, as UI messages. It ends with the question, or with the message that a follow-up continues.
   */
  messages: M[];
  /** The handler's option `tools`. */
  tools: T | undefined;
  /** Aborts when the answer is stopped, replaced or deleted, and not when the page leaves. */
  abortSignal: AbortSignal;
  /** Makes a tool wait until its call is stored. */
  experimental_onToolCallStart: (event: { toolCall: { toolCallId: string } }) => Promise<void>;
}

/** The user, the chat and the request to which an answer belongs. */
export interface ChatContext {
  /** The ID that the option `user` returned. */
  user: string;
  /** The ID that the page chose for the chat. */
  chatId: string;
  /** The POST, whose body has been read. */
  request: Request;
  /**
   * The parsed body of the POST, including the fields of the transport's option `body`. It is unchecked input from the
   * page.
   */
  body: Record<string, unknown>;
}

/**
 * The options of `chatHandler`. `M` is the type of a UI message, and `T` the type of the tools. Connection options,
 * such as `token`, apply to the requests to Ursula.
 */
export interface ChatHandlerOptions<M = never, T extends Tools = Tools> extends ConnectionOptions {
  /** Ursula's URL. It is required; the type includes `undefined` only so that you can pass an environment variable. */
  server: string | undefined;
  /**
   * A line of the server's `--url-key` file, with which the handler signs URLs. It is required. For a server without
   * access control, any 32 characters work.
   */
  secret: string | undefined;
  /** Returns the ID of the request's user. Without one, the response is 401. */
  user: (request: Request) => string | null | undefined | PromiseLike<string | null | undefined>;
  /** Calls the model. It is called once for each answer. */
  answer: (run: ChatRun<M, T>, context: ChatContext) => ChatAnswer | PromiseLike<ChatAnswer>;
  /** The chat's tools, which are passed on to `answer`. The page may supply the results of tools without `execute`. */
  tools?: T;
  /** The origins of pages, if they differ from the backend's. */
  origin?: string | readonly string[];
  /**
   * Receives the work that continues after a response. A serverless platform needs it, for example `after` from
   * `next/server`.
   */
  waitUntil?: (work: Promise<void>) => void;
  /**
   * The bucket for the chats, which must exist and must neither expire nor trim streams. The default is the built-in
   * bucket.
   */
  bucket?: string;
  /** Ursula's URL for pages. The default is `server`. */
  publicServer?: string;
  /** How many seconds a signed URL is valid. The default is 600. */
  urlSeconds?: number;
  /** After how many seconds of silence an answer's writer counts as dead, as in `closeIfStale`. The default is 180. */
  staleSeconds?: number;
  /** Receives each failure whose details are hidden from the page. The default is `console.error`. */
  onError?: (error: unknown) => void;
}

/** How a writer ends after a stop, a repeated request or a deletion. */
const expectedCodes = ["stream-closed", "record-mismatch", "stream-not-found", "stream-gone"];

/** How long a request retries Ursula. The writer of an answer has no such limit. */
const requestMs = 60_000;

const noContent = (): Response => new Response(null, { status: 204 });

function decoded(segment: string): string | undefined {
  try {
    return decodeURIComponent(segment);
  } catch {
    return undefined;
  }
}

class Handler<M, T extends Tools> {
  readonly #bucket: Bucket;
  readonly #origins: readonly string[];
  readonly #publicServer: string;
  readonly #secret: string;

  constructor(private readonly options: ChatHandlerOptions<M, T>) {
    const { server, publicServer, secret, user, answer, origin, urlSeconds = 600, staleSeconds = 180 } = options;
    if (!server) throw new TypeError('server must be Ursula\'s URL, such as "http://localhost:4437"');
    if (typeof secret !== "string" || encodeText(secret.trim()).length < 32)
      throw new TypeError("secret must be a line of the server's --url-key file, of at least 32 bytes");
    if (typeof user !== "function" || typeof answer !== "function")
      throw new TypeError("user and answer must be functions");
    if (!(Number.isFinite(urlSeconds) && urlSeconds > 0)) throw new TypeError("urlSeconds must be a positive number");
    if (!(staleSeconds > 2)) throw new TypeError("staleSeconds must be more than 2, the interval of heartbeats");
    this.#bucket = new Bucket(server, options);
    this.#origins = originsOf(origin);
    this.#publicServer = publicServer ?? server;
    this.#secret = secret;
  }

  async handle(request: Request): Promise<Response> {
    const response = await this.#route(request).catch((error: unknown) => {
      if (error instanceof Refusal) return new Response(error.message, { status: error.status });
      this.#report(error);
      return new Response("Something went wrong. Try again.", { status: 500 });
    });
    return withHeaders(response, request, this.#origins);
  }

  /** Only the end of the path counts, so the application can mount the handler anywhere. */
  async #route(request: Request): Promise<Response> {
    if (request.method === "OPTIONS") return noContent();
    checkSite(request, this.#origins);
    const user = await this.options.user(request);
    if (!user) throw new Refusal(401, "You are not signed in.");
    const [, chatId = "", action = ""] =
      /\/([^/]+)\/(stream|messages|follow|stop)\/?$/.exec(new URL(request.url).pathname) ?? [];
    const chat = (): Promise<StoredChat> => this.#chat(user, decoded(chatId));
    switch (`${request.method} ${action}`) {
      case "POST ":
      case "POST stream": // the handler's own path may end like this
      case "POST messages":
        return this.#start(request, user);
      case "GET stream":
        return this.#resume(await chat(), request.headers.get(answerHeader));
      case "GET messages":
        return Response.json(await (await chat()).history());
      case "POST follow":
        return this.#follow(await chat());
      case "POST stop":
        return (await chat()).stop().then(noContent);
      case "DELETE messages":
        return (await chat()).delete().then(noContent);
      default:
        throw new Refusal(404, "The chat's backend has no such route.");
    }
  }

  async #start(request: Request, user: string): Promise<Response> {
    const { answer, tools } = this.options;
    const id = request.headers.get(answerHeader);
    if (!isAnswerId(id))
      throw new Refusal(
        400,
        `The header ${answerHeader} must have 1 to 64 letters, digits, "_" or "-". The transports of @ursula/sdk/ai send it.`,
      );
    const body = await readBody(request);
    const chat = await this.#chat(user, body.id);
    const response = await this.#locate(chat.answerName(id));
    const write = (messages: Message[] | undefined): Promise<void> | undefined => {
      const generate: Generate = (writerSignal, stored) => {
        const call = (abortSignal: AbortSignal): ChatAnswer | PromiseLike<ChatAnswer> => {
          const run: ChatRun<M, T> = {
            messages: messages as M[],
            tools,
            abortSignal,
            experimental_onToolCallStart: ({ toolCall }) => stored(toolCall.toolCallId),
          };
          return answer(run, { user, chatId: body.id as string, request, body });
        };
        return openSource(call, {
          id,
          abortSignal: writerSignal,
          background: (work) => {
            this.#background(work);
          },
        });
      };
      return messages && writeAnswer(chat.answer(id), generate, { messages });
    };
    const started = chat.start(id, parsePosted(body), tools ?? {});
    // A platform may end a request whose page has left, also between the entry and the answer's first chunk.
    this.#background(started.then(write, () => undefined));
    await started;
    return response;
  }

  async #resume(chat: StoredChat, id: string | null): Promise<Response> {
    const found = id === null || isAnswerId(id) ? await chat.find(id) : undefined;
    if (!found) return noContent();
    if (!found.closed)
      this.#background(
        closeIfStale(chat.answer(found.id), {
          seconds: this.options.staleSeconds,
          signal: AbortSignal.timeout(requestMs),
        }),
      );
    return this.#locate(chat.answerName(found.id));
  }

  async #follow(chat: StoredChat): Promise<Response> {
    await chat.create();
    return this.#locate(chat.logName);
  }

  async #chat(user: string, chatId: unknown): Promise<StoredChat> {
    return new StoredChat(this.#bucket, await prefixOf(user, chatId), { signal: AbortSignal.timeout(requestMs) });
  }

  async #locate(name: string): Promise<Response> {
    const { bucket, urlSeconds: seconds } = this.options;
    const url = await signUrl(this.#publicServer, this.#secret, {
      name,
      seconds,
      ...(bucket !== undefined && bucket !== builtIn && { bucket }),
    });
    return new Response(null, { headers: { Location: url } });
  }

  #background(work: Promise<unknown>): void {
    const done = work.then(
      () => undefined,
      (error: unknown) => {
        if (!hasCode(error, ...expectedCodes)) this.#report(error);
      },
    );
    this.options.waitUntil?.(done);
  }

  #report(error: unknown): void {
    (this.options.onError ?? console.error)(error);
  }
}

/**
 * Returns the backend of a chat, as a function from a `Request` to a `Response`. Route all methods on one path, and on
 * the paths below it, to that function. The handler stores each user's chats in Ursula, and keeps no state itself.
 *
 * Pages use `chatClient` or `chatTransport`. From a page, the handler accepts only a question, pending approvals, and
 * the results of pending client-side tools.
 *
 * `M` defaults to a type that `convertToModelMessages` accepts. To read the messages yourself, annotate `run` with
 * `ChatRun<UIMessage, typeof tools>`.
 */
export function chatHandler<M = never, T extends Tools = never>(
  options: ChatHandlerOptions<M, T>,
): (request: Request) => Promise<Response> {
  const handler = new Handler(options);
  return (request) => handler.handle(request);
}
