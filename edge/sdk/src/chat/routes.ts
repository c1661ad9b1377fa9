// A page's requests to the routes of `chatHandler`.
import { type BackendOptions, combine, resolve } from "../answer/backend.js";
import { BackendError } from "../answer/refusal.js";
import { answerHeader } from "../answer/request.js";
import { json } from "../media.js";
import type { History } from "./log.js";
import { Requests } from "./requests.js";

/** How many of the page's own answers a client remembers. Forgetting one costs a load. */
const maxSeen = 1000;

/** The handler's routes. */
export class Routes {
  /** The answers that this page has started or read. */
  readonly seen = new Set<string>();
  readonly #requests = new Map<string, Requests>();

  constructor(private readonly options: Pick<BackendOptions, "api" | "headers" | "credentials" | "fetch">) {}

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
