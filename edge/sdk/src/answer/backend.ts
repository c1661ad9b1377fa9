import { isJson, json } from "../media.js";
import { download } from "./download.js";
import type { Chunk, Position } from "./format.js";
import { BackendError } from "./refusal.js";
import { answerHeader, answerOf, type ChatRequest } from "./request.js";

type Resolvable<T> = T | PromiseLike<T> | (() => T | PromiseLike<T>);
type HeaderList = Record<string, string | undefined> | Headers | [string, string][];
type Credentials = "include" | "omit" | "same-origin";

/** What the functions that prepare a request get. */
export interface Draft {
  api: string;
  id: string;
  body: Record<string, unknown>;
  headers: Record<string, string>;
  credentials: Credentials | undefined;
  requestMetadata: unknown;
}

/** What they return. A field that is left out stays as it is. */
export interface Prepared {
  api?: string;
  headers?: HeaderList;
  credentials?: Credentials;
}

/**
 * The options of the AI SDK's `DefaultChatTransport`, and two of the official transport. They apply to the backend
 * only. `M` is the type of a message.
 */
export interface BackendOptions<M = { id: string; role: string; parts: unknown[] }> {
  /** The URL that starts an answer. The default is `/api/chat`. */
  api?: string;
  /** The URL that resumes an answer. The default is `API/CHAT/stream`. */
  reconnectApi?: string;
  /** A function is called for each request. */
  headers?: Resolvable<HeaderList>;
  /** More fields for the body that starts an answer. */
  body?: Resolvable<object>;
  credentials?: Resolvable<Credentials>;
  fetch?: typeof fetch;
  /** The official transport's name for `fetch`. */
  fetchClient?: typeof fetch;
  prepareSendMessagesRequest?: (
    draft: Draft & { messages: M[]; trigger: "submit-message" | "regenerate-message"; messageId: string | undefined },
  ) => (Prepared & { body?: object }) | PromiseLike<Prepared & { body?: object }>;
  prepareReconnectToStreamRequest?: (draft: Draft) => Prepared | PromiseLike<Prepared>;
}

/** The AI SDK's request for a new answer. */
export interface Question extends ChatRequest {
  trigger?: string;
  messageId?: string;
  body?: object;
  metadata?: unknown;
}

export const resolve = async <T>(value: Resolvable<T>): Promise<T> =>
  typeof value === "function" ? (value as () => T | PromiseLike<T>)() : value;

/** Returns the headers with their names in lower case. Later lists win. */
export function combine(...lists: (HeaderList | undefined)[]): Record<string, string> {
  const entriesOf = (list: HeaderList): [string, string | undefined][] =>
    Symbol.iterator in list ? [...(list as Iterable<[string, string]>)] : Object.entries(list);
  return Object.fromEntries(
    lists.flatMap((list) => [
      ...new Headers(entriesOf(list ?? {}).filter((entry): entry is [string, string] => entry[1] != null)),
    ]),
  );
}

/** Asks a backend for an answer's URL as the official transport does, and reads that. A request's signal ends both. */
export class Backend<M> {
  readonly #api: string;

  constructor(private readonly options: BackendOptions<M>) {
    const { api = "/api/chat", fetch, fetchClient } = options;
    if (typeof api !== "string") throw new TypeError('api must be the URL of the backend, such as "/api/chat"');
    if (fetch && fetchClient && fetch !== fetchClient)
      throw new TypeError("fetch and fetchClient are the same option: pass one of them");
    this.#api = api;
  }

  async sendMessages(question: Question): Promise<ReadableStream<Chunk>> {
    const { chatId: id, messages, trigger, messageId } = question;
    const draft = await this.#draft(question);
    const prepared = await this.options.prepareSendMessagesRequest?.({
      ...draft,
      messages: messages as M[],
      trigger: trigger as "submit-message",
      messageId,
    });
    if ((combine(prepared?.headers)[answerHeader.toLowerCase()] ?? answerOf(question)) !== answerOf(question)) {
      throw new Error(`prepareSendMessagesRequest must not change ${answerHeader}: pass that header to sendMessage`);
    }
    const body = JSON.stringify(prepared?.body ?? { ...draft.body, id, messages, trigger, messageId });
    const endpoint = prepared?.api ?? this.#api;
    return download(
      await urlIn(await this.#ask(endpoint, question, draft, prepared, body), endpoint),
      undefined,
      question.abortSignal,
    );
  }

  async reconnectToStream(request: ChatRequest, from?: Position): Promise<ReadableStream<Chunk> | null> {
    const draft = await this.#draft(request);
    const prepared = await this.options.prepareReconnectToStreamRequest?.(draft);
    const endpoint =
      prepared?.api ??
      this.options.reconnectApi ??
      this.#api.replace(/\/?(?=[?#]|$)/, () => `/${request.chatId}/stream`);
    const response = await this.#ask(endpoint, request, draft, prepared);
    return response.status === 204 ? null : download(await urlIn(response, endpoint), from, request.abortSignal);
  }

  async #draft({ chatId: id, headers: own, body: more, metadata: requestMetadata }: Question): Promise<Draft> {
    const [body, headers, credentials] = await Promise.all([
      resolve(this.options.body),
      resolve(this.options.headers),
      resolve(this.options.credentials),
    ]);
    return {
      api: this.#api,
      id,
      body: { ...body, ...more },
      headers: combine(headers, own),
      credentials,
      requestMetadata,
    };
  }

  /** Prepared headers replace all others, except for the answer's ID. */
  async #ask(
    endpoint: string,
    request: ChatRequest,
    draft: Draft,
    prepared: Prepared = {},
    body?: string,
  ): Promise<Response> {
    const send = this.options.fetch ?? this.options.fetchClient ?? fetch;
    const headers = combine(body ? { "Content-Type": json } : undefined, prepared.headers ?? draft.headers, {
      [answerHeader]: answerOf(request) ?? undefined,
    });
    const response = await send(endpoint, {
      method: body ? "POST" : "GET",
      headers,
      body,
      credentials: prepared.credentials ?? draft.credentials,
      signal: request.abortSignal,
    });
    if (!response.ok) throw new BackendError(response, await response.text());
    return response;
  }
}

/** Returns the answer's URL, from `Location` or from the field `streamUrl` of a JSON body. */
async function urlIn(response: Response, endpoint: string): Promise<string> {
  let url: unknown = response.headers.get("Location");
  if (!url && isJson(response.headers.get("Content-Type") ?? ""))
    url = ((await response.json()) as { streamUrl?: unknown } | null)?.streamUrl;
  else response.body?.cancel().catch(() => undefined);
  if (typeof url !== "string" || !url) {
    throw new Error(
      `The backend's response lacks the answer's URL in Location.${response.type === "cors" ? " On another origin, it must list Location in Access-Control-Expose-Headers." : ""}`,
    );
  }
  if (/^https?:/i.test(url)) return url;
  return new URL(url, response.url || new URL(endpoint, (globalThis as { location?: Location }).location?.href)).href;
}
