// The transports that a page gives to the AI SDK.
import { Backend, type BackendOptions, type Question } from "./backend.js";
import { Exchange, type Recent } from "./exchange.js";
import type { Chunk } from "./format.js";
import { Posts } from "./posts.js";
import type { Reconnect, ResumeOptions } from "./reader.js";
import { answerOf, type ChatRequest } from "./request.js";

/** The AI SDK's `ChatTransport`, without a dependency on its types. */
export interface Transport<Send extends ChatRequest, C extends Chunk> {
  readonly resumeStreamIsReplay?: boolean;
  sendMessages: (request: Send) => Promise<ReadableStream<C>>;
  reconnectToStream: (request: ChatRequest) => Promise<ReadableStream<C> | null>;
}

function transportOf<Send extends ChatRequest, C extends Chunk>(
  post: (request: Send) => Promise<ReadableStream<Chunk>>,
  reconnect: Reconnect,
  options: ResumeOptions,
): Transport<Send, C> {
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
 * Wraps the transport of `@durable-streams/aisdk-transport`, for answers that `writeAnswer` writes. When a connection
 * breaks or falls silent, or its URL expires, it asks the backend for a new URL and continues after the last chunk that
 * it delivered. An answer ends without an error only if it is complete. One that was closed early ends with the error
 * chunk "The answer was stopped."
 *
 * Requests name their answer in the header `Answer-Id`. A new answer gets a random ID, unless the request has that
 * header. The follow-up with the results or approvals of tools is a new answer, whose ID derives from its message. A
 * resume includes the follow-ups.
 */
export function resumable<Send extends ChatRequest, C extends Chunk>(
  transport: Transport<Send, C>,
  options: ResumeOptions = {},
): Transport<Send, C> {
  return transportOf(
    (request) => transport.sendMessages(request),
    (request) => transport.reconnectToStream(request),
    options,
  );
}

/**
 * Returns a transport for the AI SDK's `Chat` that resumes an answer after a reload, a broken connection or an expired
 * URL. It works with `chatHandler` and with backends that use `writeAnswer`, and takes the options of the AI SDK's
 * default transport. Unlike `resumable`, it also reads in a hidden tab, and continues a broken read at its offset.
 *
 * `giveUpMs` is five minutes by default, so that a page outlasts an outage, and sees `closeIfStale` end an answer. `C`
 * defaults to a type that every chat accepts. To read the chunks yourself, pass `UIMessageChunk`.
 */
export function chatTransport<C extends Chunk = never, M = { id: string; role: string; parts: unknown[] }>({
  giveUpMs = 300_000,
  ...options
}: BackendOptions<M> & ResumeOptions = {}): Transport<Question, C> {
  const backend = new Backend(options);
  return transportOf(
    (request) => backend.sendMessages(request),
    (request, from) => backend.reconnectToStream(request, from),
    { ...options, giveUpMs },
  );
}
