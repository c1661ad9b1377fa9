// The transport of one `Chat`, and what that `Chat` has received through it.
import type { BackendOptions, Question } from "../answer/backend.js";
import type { Chunk } from "../answer/format.js";
import type { ResumeOptions } from "../answer/reader.js";
import { answerHeader, type ChatRequest } from "../answer/request.js";
import { chatTransport, type Transport } from "../answer/transport.js";
import type { Shown } from "./requests.js";
import type { Routes } from "./routes.js";
import { slimmed } from "./upload.js";

/** How many answers a channel remembers. Forgetting one costs a load. */
const maxSeen = 1000;

/**
 * A page may show one chat in two `Chat` objects, and an answer that one has read is still news to the other. So each
 * followed `Chat` has its own channel. The client has one more, for the requests whose `Chat` it does not know.
 */
export class Channel {
  /** The answers that were started or read. */
  readonly #seen = new Set<string>();
  readonly #transport: Transport<Question, Chunk>;

  constructor(
    private readonly routes: Routes,
    private readonly options: BackendOptions & ResumeOptions,
    readonly chat?: Shown,
  ) {
    this.#transport = chatTransport<Chunk>({
      ...options,
      fetch: (url, init) => this.#fetch(url, init),
      prepareReconnectToStreamRequest: ({ id }) => ({ api: routes.url(id, "stream") }),
    });
  }

  hasSeen(answer: string): boolean {
    return this.#seen.has(answer);
  }

  send(question: Question): Promise<ReadableStream<Chunk>> {
    const requests = this.routes.requestsOf(question.chatId);
    const slim = slimmed(question);
    return requests.send(question, (abortSignal) => this.#transport.sendMessages({ ...slim, abortSignal }));
  }

  resume(request: ChatRequest): Promise<ReadableStream<Chunk> | null> {
    const requests = this.routes.requestsOf(request.chatId);
    return requests.read(this.chat, request.abortSignal, (abortSignal) =>
      this.#transport.reconnectToStream({ ...request, abortSignal }),
    );
  }

  /** A POST that fails may have started an answer, which the page has not seen. */
  async #fetch(...[url, init]: Parameters<typeof fetch>): Promise<Response> {
    const answer = new Headers(init?.headers).get(answerHeader);
    const response = await (this.options.fetch ?? fetch)(url, init);
    if (answer !== null && response.status === 200) this.#seen.add(answer);
    for (const oldest of [...this.#seen].slice(0, -maxSeen)) this.#seen.delete(oldest);
    return response;
  }
}
