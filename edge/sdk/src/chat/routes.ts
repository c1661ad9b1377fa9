// A page's requests to the routes of `chatHandler`.
import { type BackendOptions, combine, resolve } from "../answer/backend.js";
import { BackendError } from "../answer/refusal.js";
import { json } from "../media.js";
import type { History } from "./log.js";
import { Requests } from "./requests.js";

/** The handler's routes. */
export class Routes {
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
    // No URL can have such an ID. A refusal, unlike the error of `encodeURIComponent`, is not retried.
    if (!chatId.isWellFormed())
      throw new BackendError(new Response(null, { status: 400 }), "The chat's ID has an unpaired surrogate.");
    return (this.options.api ?? "/api/chat").replace(/\/?(?=[?#]|$)/, () => `/${encodeURIComponent(chatId)}/${action}`);
  }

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
