// The routes of a chat's backend. See docs/reference/chat.md.
import { closeIfStale } from "../answer/abandoned.js";
import type { Message } from "../answer/format.js";
import { answerHeader } from "../answer/request.js";
import { type Generate, writeAnswer } from "../answer/writer.js";
import type { ConnectionOptions } from "../connection.js";
import { hasCode } from "../errors.js";
import type { Stream } from "../stream.js";
import type { Sign } from "./files.js";
import { checkSite, ConsumedBodyError, originsOf, readBody, withHeaders } from "./http.js";
import { isAnswerId, userPrefixOf } from "./names.js";
import { parsePosted, type Tools } from "./posted.js";
import { Refusal } from "./refusal.js";
import { withContinuedForModel } from "./settled.js";
import { type ChatAnswer, openSource } from "./source.js";
import { startAnswer } from "./start.js";
import { ChatStorage } from "./storage.js";
import type { StoredChat } from "./store.js";
import { unlessMissing } from "./streams.js";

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
  /**
   * Keeps a list of each user's chats, which `chatStore` reads. If chats were stored without this option, call
   * `ChatStore.reindex` once to add them.
   */
  list?: boolean;
  /**
   * Stores attachments beside the chat's log, and deletes them with the chat. Pages get signed URLs. The value says
   * what the model gets: `"bytes"` for `data:` URLs, or `"urls"` for signed URLs, which its provider must be able to
   * reach. With this option, the files of a new question must have `data:` URLs.
   */
  files?: "bytes" | "urls";
  /** The origins of pages, if they differ from the backend's. */
  origin?: string | readonly string[];
  /**
   * Receives the work that continues after a response, such as writing the answer. Pass, for example, `after` from
   * `next/server`. Without it, a serverless platform ends the answer with the response, and a shutdown does not wait.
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

/** The limits of a POST's body, without and with the option `files`. */
const maxBodyBytes = 8 * 1024 * 1024;
const maxBodyBytesWithFiles = 32 * 1024 * 1024;

const noContent = (): Response => new Response(null, { status: 204 });

function decoded(segment: string): string | undefined {
  try {
    return decodeURIComponent(segment);
  } catch {
    return undefined;
  }
}

/** Awaits a write to an answer. A full bucket refuses even an error chunk, but closing the answer needs no room. */
async function closeIfFull(answer: Stream, write: Promise<unknown>): Promise<void> {
  try {
    await write;
  } catch (error) {
    if (hasCode(error, "bucket-full"))
      await answer.close({ signal: AbortSignal.timeout(requestMs) }).catch(unlessMissing);
    throw error;
  }
}

class Handler<M, T extends Tools> {
  readonly #storage: ChatStorage;
  readonly #sign: Sign;
  readonly #origins: readonly string[];
  readonly #urlSeconds: number;
  #hasWarnedOfReference = false;

  constructor(private readonly options: ChatHandlerOptions<M, T>) {
    const { secret, user, answer, list = false, files, origin, urlSeconds = 600, staleSeconds = 180 } = options;
    this.#storage = new ChatStorage(options, { isListOptional: !list });
    this.#sign = this.#storage.signerWith(secret);
    if (typeof user !== "function" || typeof answer !== "function")
      throw new TypeError("user and answer must be functions");
    if (!(Number.isFinite(urlSeconds) && urlSeconds > 0)) throw new TypeError("urlSeconds must be a positive number");
    if (!(staleSeconds > 2)) throw new TypeError("staleSeconds must be more than 2, the interval of heartbeats");
    if (typeof list !== "boolean") throw new TypeError("list must be true or false");
    if (![undefined, "bytes", "urls"].includes(files)) throw new TypeError('files must be "bytes" or "urls"');
    this.#origins = originsOf(origin);
    this.#urlSeconds = urlSeconds;
  }

  async handle(request: Request): Promise<Response> {
    const response = await this.#route(request).catch((error: unknown) => {
      if (error instanceof ConsumedBodyError) this.#report(error);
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
        return Response.json(await (await chat()).history(this.#sign));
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
    const { list = false, files } = this.options;
    const tools = this.options.tools ?? {};
    const id = request.headers.get(answerHeader);
    if (!isAnswerId(id))
      throw new Refusal(
        400,
        `The header ${answerHeader} must have 1 to 64 letters, digits, "_" or "-". The transports of @ursula/sdk/ai send it.`,
      );
    const body = await readBody(request, files ? maxBodyBytesWithFiles : maxBodyBytes);
    const chat = await this.#chat(user, body.id);
    const response = await this.#locate(chat.answerName(id));
    const posted = parsePosted(body);
    if (posted.hadReference) this.#warnOfReference();
    const started = startAnswer(chat, { id, posted, tools, keepsList: list, movesFiles: files !== undefined });
    const write = async (messages: Message[] | undefined): Promise<void> => {
      if (messages) await this.#write(chat, id, messages, { user, chatId: chat.id, request, body });
    };
    // A platform may end a request whose page has left, also between the entry and the answer's first chunk.
    this.#background(started.then(write, () => undefined));
    await started;
    if (list) this.#background(chat.list.compactIfLong());
    return response;
  }

  /** Calls the application's `answer`, and stores the chunks. `messages` are those of the log, without their files. */
  async #write(chat: StoredChat, id: string, messages: Message[], context: ChatContext): Promise<void> {
    const { answer, tools, files } = this.options;
    const closing: Promise<unknown>[] = [];
    const generate: Generate = async (writerSignal, stored) => {
      const sign = files === "urls" ? this.#sign : undefined;
      const withFiles = await chat.files({ signal: writerSignal }).forModel(messages, sign);
      const call = (abortSignal: AbortSignal): ChatAnswer | PromiseLike<ChatAnswer> => {
        const run: ChatRun<M, T> = {
          messages: withContinuedForModel(withFiles) as M[],
          tools,
          abortSignal,
          experimental_onToolCallStart: ({ toolCall }) => stored(toolCall.toolCallId),
        };
        return answer(run, context);
      };
      return openSource(call, { id, abortSignal: writerSignal, background: (work) => void closing.push(work) });
    };
    const stream = chat.answer(id);
    await closeIfFull(stream, writeAnswer(stream, generate, { messages })).finally(() => Promise.all(closing));
  }

  /** Any page can cause the warning, so a handler logs it once. */
  #warnOfReference(): void {
    if (this.#hasWarnedOfReference) return;
    this.#hasWarnedOfReference = true;
    console.warn(
      "ursula: chatHandler has dropped the providerReference of a file, because a page could name any file in the provider's account. The model gets the file's url.",
    );
  }

  async #resume(chat: StoredChat, id: string | null): Promise<Response> {
    const found = id === null || isAnswerId(id) ? await chat.find(id) : undefined;
    if (!found) return noContent();
    if (!found.closed) {
      const stream = chat.answer(found.id);
      const cleanup = closeIfStale(stream, {
        seconds: this.options.staleSeconds,
        signal: AbortSignal.timeout(requestMs),
      });
      this.#background(closeIfFull(stream, cleanup));
    }
    return this.#locate(chat.answerName(found.id));
  }

  async #follow(chat: StoredChat): Promise<Response> {
    await chat.create();
    return this.#locate(chat.logName);
  }

  async #chat(user: string, chatId: unknown): Promise<StoredChat> {
    return this.#storage.chat(await userPrefixOf(user), chatId, { signal: AbortSignal.timeout(requestMs) });
  }

  async #locate(name: string): Promise<Response> {
    return new Response(null, { headers: { Location: await this.#sign(name, this.#urlSeconds) } });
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
