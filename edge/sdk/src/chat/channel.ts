// The transport of one `Chat`, and what that `Chat` has received through it.
import type { BackendOptions, Question } from "../answer/backend.js";
import type { Chunk, Message } from "../answer/format.js";
import type { ResumeOptions } from "../answer/reader.js";
import { answerHeader, type ChatRequest } from "../answer/request.js";
import { chatTransport, type Transport } from "../answer/transport.js";
import { Edits } from "./edits.js";
import type { Shown } from "./requests.js";
import type { Routes } from "./routes.js";
import { followUpOf, slimmed, StoredOutputs } from "./slimmed.js";

/** How many answers a channel remembers. Forgetting one costs a load. */
const maxSeen = 1000;

/**
 * A page may show one chat in two `Chat` objects, and an answer that one has read is still news to the other. So each
 * followed `Chat` has its own channel. The client has one more, for the requests whose `Chat` it does not know.
 */
export class Channel {
  /** The answers that were started or read. */
  readonly #seen = new Set<string>();
  readonly #outputs = new StoredOutputs();
  readonly #edits: Edits | undefined;
  readonly #transport: Transport<Question, Chunk>;

  constructor(
    private readonly routes: Routes,
    private readonly options: BackendOptions & ResumeOptions & { cutIsEdit?: boolean },
    readonly chat?: Shown,
  ) {
    this.#edits = options.cutIsEdit && chat ? new Edits() : undefined;
    this.#edits?.remember(chat?.messages as Message[]);
    this.#transport = chatTransport<Chunk>({
      // The transport compares the whole message with the stored one, so a follow-up is reduced only in the body.
      prepareSendMessagesRequest: ({ body, id, messages, trigger, messageId }) => ({
        body: { ...body, id, messages: this.#uploaded(id, messages as Message[]), trigger, messageId },
      }),
      ...options,
      fetch: (url, init) => this.#fetch(url, init),
      prepareReconnectToStreamRequest: ({ id }) => ({ api: routes.url(id, "stream") }),
    });
  }

  hasSeen(answer: string): boolean {
    return this.#seen.has(answer);
  }

  /** Returns the ID under which a message of the `Chat` is stored. */
  storedId(id: string): string {
    return this.#edits?.storedId(id) ?? id;
  }

  /** Takes note that a load has replaced all messages of the `Chat`. */
  loaded(): void {
    this.#outputs.clear();
    this.repaired();
  }

  /** Takes note that a load has replaced the messages before the last answer. */
  repaired(): void {
    this.#edits?.remember(this.chat?.messages as Message[]);
  }

  send(question: Question): Promise<ReadableStream<Chunk>> {
    const requests = this.routes.requestsOf(question.chatId);
    const { request, isRenamed } = this.#edits?.translate(question) ?? { request: question, isRenamed: false };
    if (isRenamed) requests.gaps++; // the follower then gives the page the stored ID
    const slim = slimmed(request);
    return requests.send(question, async (abortSignal) => {
      const chunks = await this.#transport.sendMessages({ ...slim, abortSignal });
      return this.#noteOutputs(question.chatId, chunks);
    });
  }

  resume(request: ChatRequest): Promise<ReadableStream<Chunk> | null> {
    const requests = this.routes.requestsOf(request.chatId);
    return requests.read(this.chat, request.abortSignal, async (abortSignal) => {
      const chunks = await this.#transport.reconnectToStream({ ...request, abortSignal });
      return chunks && this.#noteOutputs(request.chatId, chunks);
    });
  }

  #uploaded(chatId: string, messages: Message[]): Message[] {
    return messages.map((message) =>
      message.role === "assistant" ? followUpOf(message, chatId, this.#outputs) : message,
    );
  }

  #noteOutputs(chatId: string, chunks: ReadableStream<Chunk>): ReadableStream<Chunk> {
    const source = chunks.getReader();
    const pull = async (controller: ReadableStreamDefaultController<Chunk>): Promise<void> => {
      const next = await source.read();
      if (next.done) {
        controller.close();
        return;
      }
      this.#outputs.note(chatId, next.value);
      controller.enqueue(next.value);
    };
    // The transport merges the chunks that wait for the page, so nothing may read ahead.
    return new ReadableStream({ pull, cancel: (reason) => source.cancel(reason) }, { highWaterMark: 0 });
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
