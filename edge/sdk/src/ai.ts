// Resumable answers for the Vercel AI SDK. Each answer is one JSON stream of the AI SDK's UI message chunks. See docs/use/ai-chat.md.
//
// The writer numbers the chunks, adds heartbeats, and marks the last one. So a reader can go on after any failure without
// a gap or a repeat, and it can tell a complete answer from a cut one.
import { closeIfAbandoned, closeIfStale } from "./answer/abandoned.js";
import { Backend, type BackendOptions, type Question } from "./answer/backend.js";
import { Exchange, type Recent } from "./answer/exchange.js";
import { type Chunk, type Fields, heartbeatMs, type Mark, markType, type Stored } from "./answer/format.js";
import { asContinued } from "./answer/message.js";
import { Posts } from "./answer/posts.js";
import type { Reconnect, ResumeOptions } from "./answer/reader.js";
import { answerHeader, answerOf, type ChatRequest } from "./answer/request.js";
import { Gate } from "./answer/gate.js";
import { Gatherer } from "./answer/gatherer.js";
import type { Cancel, Stream } from "./index.js";

export { answerHeader, type BackendOptions, type ChatRequest, type Chunk, closeIfAbandoned, closeIfStale, type Question, type ResumeOptions };

const failed: Stored = { type: "error", errorText: "The answer failed.", last: true };

/** The chunks whose `delta` a user reads. The first of each type is sent at once. */
const textTypes = ["text-delta", "reasoning-delta"];

/**
 * Returns a copy of a chunk of the source, or nothing for the first chunk, the heartbeats and the regular end of a stored answer.
 * Throws if it is no plain object, or if a reader would take it for the writer's own.
 */
function checked(value: unknown): Stored | undefined {
  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (kind !== "Object") {
    throw new TypeError(`a chunk must be an object such as {type: "text-delta", id, delta}, not ${kind}: pass result.toUIMessageStream(), not textStream or a response's body`);
  }
  const chunk: Stored & { toJSON?: unknown } = { ...(value as Chunk) };
  if (chunk.type !== (value as Chunk).type || typeof chunk.toJSON === "function") throw new TypeError("a chunk must not inherit its type or have its own toJSON: pass a plain object");
  if (chunk.type === markType && typeof (chunk.data as Partial<Mark> | null | undefined)?.answer === "string") return undefined;
  if (chunk.type === markType) throw new TypeError(`the chunk type "${markType}" is reserved: choose another`);
  if (chunk.last && chunk.type !== "error") throw new TypeError('the field "last" of a chunk is reserved: rename it, or move it into the data of a data part');
  return chunk;
}

export interface WriteOptions extends Cancel {
  /**
   * The least time between two appends, from 0 to 2,000 ms. The default is 100. Chunks that arrive meanwhile share the next append.
   * The first text, the first reasoning, the last chunk and 256 Ki waiting characters do not wait for it.
   */
  gatherMs?: number;
  /**
   * The chat's UI messages, as for `originalMessages`. A chat with tools needs them: a follow-up then stores the message that it continues,
   * with the tools' results and approvals, so that a reload gets the whole message.
   */
  messages?: readonly { role: string }[];
}

/**
 * Starts an answer's generation. The signal aborts when the writer has ended.
 *
 * A tool that awaits `stored` starts only when its call is stored and the answer is still open. Call it once for each run, and pass the
 * option `messages`. If the answer ends first, the promise never settles, because the AI SDK starts a tool whose callback has failed.
 */
export type Generate = (signal: AbortSignal, stored: (toolCallId: string) => Promise<void>) => ReadableStream<Chunk> | PromiseLike<ReadableStream<Chunk>>;

/**
 * Writes an answer, such as `streamText(…).toUIMessageStream()`, to an empty JSON stream, and closes the stream. Each chunk is
 * stored once, and appends are retried until the signal aborts. If the source throws or a chunk cannot be stored, readers get the
 * chunks before it and an error chunk without the details. Then, and if an append is refused or the signal aborts, the source is
 * cancelled, and the promise rejects.
 *
 * A function is called only once this call is the stream's writer, so a repeated request starts no model and no tool.
 *
 * To stop an answer from anywhere, close its stream: within 2 s and `gatherMs`, the call rejects with the code `stream-closed`.
 * If the answer is open and has had another writer, the code is `record-mismatch`. After an abort the stream stays open.
 */
export async function writeAnswer(stream: Stream, source: ReadableStream<Chunk> | Generate, { gatherMs = 100, messages, signal }: WriteOptions = {}): Promise<void> {
  // A longer interval would hold back heartbeats, and readers would take the writer for dead.
  if (!(Number.isFinite(gatherMs) && gatherMs >= 0 && gatherMs <= heartbeatMs)) throw new TypeError("gatherMs must be a number from 0 to 2000, the interval of heartbeats");
  if (messages !== undefined && Object.prototype.toString.call(messages) !== "[object Array]") throw new TypeError("messages must be the array of the chat's UI messages");
  const continues = messages && (asContinued(messages.at(-1)) ?? null);
  const answer = new URL(stream.url).pathname.split("/").at(-1) ?? "";
  const mark: Stored = { type: markType, transient: true, data: { answer } };
  let reader = typeof source === "function" ? undefined : source.getReader();
  let beats = 0;
  const beat = (): string => JSON.stringify({ ...mark, data: { answer, beat: ++beats } satisfies Mark, seq: 0 });
  const gatherer = new Gatherer(stream, gatherMs, JSON.stringify(failed), beat, signal);
  const unseen = new Set(textTypes);
  let seq = 0;
  let ended = false;
  const add = (chunk: Stored, urgent = false): void => {
    const text = JSON.stringify(chunk.last ? chunk : { ...chunk, seq });
    seq++;
    ended ||= Boolean(chunk.last);
    gatherer.add(text, { urgent: urgent || (Boolean(chunk.delta) && unseen.delete(chunk.type)), last: chunk.last });
  };
  const gate = new Gate(continues);
  const stored = async (toolCallId: string): Promise<void> => {
    if (!messages) throw new TypeError("stored needs the option messages, which has the approved calls");
    await gate.pass(toolCallId);
    // The call may have been stored before a stop, so a heartbeat checks that the stream is open.
    if (!ended && !gatherer.stopped.aborted) add(mark, true);
    await gatherer.flush().catch(() => undefined);
    if (ended || gatherer.stopped.aborted) await new Promise(() => undefined);
  };
  const cancel = (): void => void reader?.cancel().catch(() => undefined);
  gatherer.stopped.addEventListener("abort", cancel);
  const heartbeat = setInterval(() => {
    if (!gatherer.sending && !gatherer.stopped.aborted) add(mark);
  }, heartbeatMs);
  try {
    add({ ...mark, data: { answer, continues } satisfies Mark });
    if (!reader) {
      await gatherer.flush();
      reader = (await (source as Generate)(gatherer.stopped, stored)).getReader();
      gatherer.stopped.throwIfAborted();
    }
    for (let next; !(next = await reader.read()).done; ) {
      const chunk = checked(next.value);
      if (!chunk) continue;
      // Follow-ups are named by their message's ID, so every page must get the same.
      if (messages && chunk.type === "start") (chunk as Fields).messageId = continues?.id ?? (chunk as Fields).messageId ?? answer;
      // A page stops at an error, but streamText goes on. Its tools would run unseen, and again in a retry.
      if (messages && chunk.type === "error") chunk.last = true;
      add(chunk);
      gate.add(chunk as Fields);
      if (chunk.last) {
        cancel();
        return;
      }
      if (gatherer.full) await gatherer.flush();
    }
    add({ ...mark, last: true });
  } catch (error) {
    cancel();
    add(failed);
    throw error;
  } finally {
    clearInterval(heartbeat);
    await gatherer.flush().finally(() => { gatherer.stop(); });
  }
}

/** The AI SDK's `ChatTransport`, without a dependency on its types. */
export interface Transport<Send extends ChatRequest, C extends Chunk> {
  readonly resumeStreamIsReplay?: boolean;
  sendMessages: (request: Send) => Promise<ReadableStream<C>>;
  reconnectToStream: (request: ChatRequest) => Promise<ReadableStream<C> | null>;
}

function transportOf<Send extends ChatRequest, C extends Chunk>(post: (request: Send) => Promise<ReadableStream<Chunk>>, reconnect: Reconnect, options: ResumeOptions): Transport<Send, C> {
  const recent: Recent = { named: null, posts: new Posts() };
  return {
    resumeStreamIsReplay: true,
    async reconnectToStream(request) {
      recent.named = answerOf(request) ?? recent.named;
      return (await new Exchange(reconnect, request, options, recent).resume()) as ReadableStream<C> | null;
    },
    async sendMessages(request) {
      return (await new Exchange(reconnect, request, options, recent).send(post)) as ReadableStream<C>;
    },
  };
}

/**
 * Wraps the transport of `@durable-streams/aisdk-transport`, for answers that `writeAnswer` writes. When a connection breaks or
 * falls silent, or its URL expires, it asks the backend for a new URL and continues after the last chunk that it delivered. An
 * answer ends without an error only if it is complete. One that was closed early ends with the error chunk "The answer was stopped."
 *
 * Requests name their answer in the header `Answer-Id`. A new answer gets a random ID, unless the request has that header.
 * The follow-up with the results or approvals of tools is a new answer, whose ID derives from its message. A resume includes the follow-ups.
 */
export function resumable<Send extends ChatRequest, C extends Chunk>(transport: Transport<Send, C>, options: ResumeOptions = {}): Transport<Send, C> {
  return transportOf((request) => transport.sendMessages(request), (request) => transport.reconnectToStream(request), options);
}

/**
 * Returns a `resumable` transport for the same backends as the official one, with the options of the AI SDK's default transport.
 * It reads in a hidden tab, too, and continues a broken read at its offset.
 * Its `giveUpMs` is five minutes by default, so that a page outlasts an outage, and sees `closeIfStale` end an answer.
 * `C` defaults to a type that every chat accepts. To read the chunks yourself, pass `UIMessageChunk`.
 */
export function chatTransport<C extends Chunk = never, M = { id: string; role: string; parts: unknown[] }>(
  { giveUpMs = 300_000, ...options }: BackendOptions<M> & ResumeOptions = {},
): Transport<Question, C> {
  const backend = new Backend(options);
  return transportOf((request) => backend.sendMessages(request), (request, from) => backend.reconnectToStream(request, from), { ...options, giveUpMs });
}
