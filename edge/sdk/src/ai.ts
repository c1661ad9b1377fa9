// Resumable answers for the Vercel AI SDK. Each answer is one JSON stream of the AI SDK's UI message chunks. See docs/use/ai-chat.md.
//
// The writer numbers the chunks, adds heartbeats, and marks the last one. So a reader can start over after any failure and skip
// what it has, and it can tell a complete answer from a cut one.
import type { FetchError } from "@durable-streams/client";
import { now } from "./clock.js";
import { asError, hasCode, hasStatus, UrsulaError } from "./errors.js";
import { Gatherer } from "./gatherer.js";
import type { Cancel, Stream } from "./index.js";

/** The request header that names an answer. Its value is the last segment of the name of the answer's stream. */
export const answerHeader = "Answer-Id";

/** A UI message chunk of the AI SDK. The fields `seq` and `last` and the type `data-ursula` are reserved. */
export interface Chunk {
  type: string;
}

/** A chunk in the stream. All have `seq`, except for the last one. */
interface Stored extends Chunk {
  seq?: number;
  last?: true;
  data?: unknown;
  delta?: string;
  transient?: true;
  errorText?: string;
}

const contentType = "application/json";
const failed: Stored = { type: "error", errorText: "The answer failed.", last: true };

/** What a reader delivers in the place of the last chunk if the stream was closed without one. */
const stopped: Stored = { type: "error", errorText: "The answer was stopped.", last: true };

/** The type of the first chunk, of heartbeats and of a regular end. Being transient data, they are no part of the message. */
const markType = "data-ursula";
const heartbeatMs = 2000;
const silenceMs = 3 * heartbeatMs;

/** A reader waits in steps of this length. A step that takes longer, as in a frozen or sleeping page, counts only this much. */
const stepMs = 1000;

/** An end of a connection that comes this soon after its last chunk was part of the same response. */
const sameResponseMs = 10;

/** The chunks whose `delta` a user reads. The first of each type is sent at once. */
const textTypes = ["text-delta", "reasoning-delta"];

/** Pages without HTTPS have no `crypto.randomUUID`. */
const randomId = (): string => Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");

const timedOut = Symbol("timed out");

/** Waits for `work`, but no longer than `ms`, and throws when the signal aborts. */
async function within<T>(ms: number, work: Promise<T>, signal?: AbortSignal): Promise<T | typeof timedOut> {
  let stop = (): void => undefined;
  const expired = new Promise<typeof timedOut>((resolve) => (stop = resolve.bind(null, timedOut)));
  const timer = setTimeout(stop, signal?.aborted ? 0 : ms);
  signal?.addEventListener("abort", stop);
  try {
    const result = await Promise.race([work, expired]);
    signal?.throwIfAborted();
    return result;
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", stop);
  }
}

const pause = (ms: number, signal?: AbortSignal): Promise<unknown> => within(ms, new Promise(() => undefined), signal);

/** Returns a copy of a chunk of the source. Throws if it is no plain object, or if a reader would take it for the writer's own. */
function checked(value: unknown): Chunk {
  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (kind !== "Object") {
    throw new TypeError(`a chunk must be an object such as {type: "text-delta", id, delta}, not ${kind}: pass result.toUIMessageStream(), not textStream or a response's body`);
  }
  const chunk: Stored & { toJSON?: unknown } = { ...(value as Chunk) };
  if (chunk.type !== (value as Chunk).type || typeof chunk.toJSON === "function") throw new TypeError("a chunk must not inherit its type or have its own toJSON: pass a plain object");
  if (chunk.type === markType) throw new TypeError(`the chunk type "${markType}" is reserved: choose another`);
  if (chunk.last) throw new TypeError('the field "last" of a chunk is reserved: rename it, or move it into the data of a data part');
  return chunk;
}

export interface WriteOptions extends Cancel {
  /**
   * The least time between two appends, from 0 to 2,000 ms. The default is 100. Chunks that arrive meanwhile share the next append.
   * The first text, the first reasoning, the last chunk and 256 Ki waiting characters do not wait for it.
   */
  gatherMs?: number;
}

/**
 * Writes an answer, such as `streamText(…).toUIMessageStream()`, to an empty JSON stream, and closes the stream. Each chunk is
 * stored once, and appends are retried until the signal aborts. If the source throws or a chunk cannot be stored, readers get the
 * chunks before it and an error chunk without the details. Then, and if an append is refused or the signal aborts, the source is
 * cancelled, and the promise rejects.
 *
 * To stop an answer from anywhere, close its stream: within 2 s and `gatherMs`, the call rejects with the code `stream-closed`.
 * If the answer is open and has had another writer, the code is `record-mismatch`. After an abort the stream stays open.
 */
export async function writeAnswer(stream: Stream, source: ReadableStream<Chunk>, { gatherMs = 100, signal }: WriteOptions = {}): Promise<void> {
  // A longer interval would hold back heartbeats, and readers would take the writer for dead.
  if (!(Number.isFinite(gatherMs) && gatherMs >= 0 && gatherMs <= heartbeatMs)) throw new TypeError("gatherMs must be a number from 0 to 2000, the interval of heartbeats");
  const answer = new URL(stream.url).pathname.split("/").at(-1);
  const mark: Stored = { type: markType, transient: true, data: { answer } };
  const reader = source.getReader();
  const gatherer = new Gatherer(stream, gatherMs, JSON.stringify(failed), signal);
  const unseen = new Set(textTypes);
  let seq = 0;
  const add = (chunk: Stored): void => {
    const text = JSON.stringify(chunk.last ? chunk : { ...chunk, seq });
    seq++;
    gatherer.add(text, { urgent: Boolean(chunk.delta) && unseen.delete(chunk.type), last: chunk.last });
  };
  const cancel = (): void => void reader.cancel().catch(() => undefined);
  gatherer.stopped.addEventListener("abort", cancel);
  const heartbeat = setInterval(() => {
    if (!gatherer.sending && !gatherer.stopped.aborted) add(mark);
  }, heartbeatMs);
  try {
    add(mark);
    for (let next; !(next = await reader.read()).done; ) {
      add(checked(next.value));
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

/**
 * Closes an answer with an error chunk if its writer stays silent for `seconds`, and returns whether it did. It returns false
 * as soon as the stream grows or is closed. Time without a response from the server does not count. A writer that was only slow
 * is refused afterwards, so keep `seconds` above the writer's `timeoutMs` plus `backoff.maxDelay`, as the default of 60 is.
 */
export async function closeIfAbandoned(stream: Stream, { seconds = 60, signal }: { seconds?: number } & Cancel = {}): Promise<boolean> {
  if (!(seconds * 1000 > heartbeatMs)) throw new TypeError("seconds must be more than 2, the interval of heartbeats");
  const { etag, closed } = await stream.head({ signal });
  if (closed) return false;
  for (let silent = 0; silent < seconds; silent++) {
    await pause(1000, signal);
    const poll = stream.head({ signal });
    if ((await within(1000, poll)) === timedOut) silent = -1; // the server was away: the writer needs time to come back, too
    if ((await poll).etag !== etag) return false;
  }
  const chunk: Stored = { type: "error", errorText: "The answer was interrupted.", last: true };
  try {
    await stream.append(JSON.stringify(chunk), { contentType, ifMatch: etag, close: true, signal });
    return true;
  } catch (error) {
    if (hasStatus(error, 409, 412)) return false;
    throw error;
  }
}

/** What every request of the AI SDK to its transport has. */
export interface ChatRequest {
  chatId: string;
  abortSignal?: AbortSignal;
  headers?: Record<string, string> | Headers;
  /** The conversation, in requests that start an answer. */
  messages?: readonly { role: string }[];
}

/** The AI SDK's `ChatTransport`, without a dependency on its types. */
export interface Transport<Send extends ChatRequest, C extends Chunk> {
  readonly resumeStreamIsReplay?: boolean;
  sendMessages: (request: Send) => Promise<ReadableStream<C>>;
  reconnectToStream: (request: ChatRequest) => Promise<ReadableStream<C> | null>;
}

export interface ResumeOptions {
  /** How long an answer may make no progress, heartbeats included, before it fails. The default is two minutes. Time in which the page does not run is not counted. */
  giveUpMs?: number;
  /** Called with true when the answer is silent for 6 s or reconnecting fails, and with false when that is over. */
  onStalled?: (stalled: boolean) => void;
}

/** The header's value, in any spelling of its name. */
const answerOf = (request: ChatRequest): string | null => new Headers(request.headers).get(answerHeader);

function withAnswer<R extends ChatRequest>(request: R, answer: string): R {
  if (answerOf(request) === answer) return request;
  const others = new Headers(request.headers);
  others.delete(answerHeader);
  return { ...request, headers: { ...Object.fromEntries(others), [answerHeader]: answer } };
}

/** Closes a connection that nobody waits for any more, once it is open. */
function discard(attempt: Promise<ReadableStream | null>): void {
  attempt.then((late) => late?.cancel()).catch(() => undefined);
}

/** Returns the server's refusal in an error of the official client. The transport may have its own copy of that class. */
const refusalIn = (error: unknown): UrsulaError | undefined => (asError(error).name === "FetchError" ? UrsulaError.from(error as FetchError) : undefined);

const gone = (): Error => new Error("The answer no longer exists.");

/** Reads one answer over as many connections as it takes. Each connection starts at the first chunk. */
class Reader<C extends Chunk> {
  readonly #cancel = new AbortController();
  readonly #signal = this.#cancel.signal;
  readonly #giveUpMs: number;
  #connection: ReadableStreamDefaultReader<C> | undefined;
  #next = 0;
  /** A connection has been open, so the stream has existed. */
  #found = false;
  /** The connection has had a new chunk. */
  #fruitful = false;
  /** When the connection was opened, or had its last chunk. */
  #heardAt = 0;
  /** `#idleMs` when a connection first ended without an error and without a new chunk, if every connection since has done so. */
  #endingSince: number | undefined;
  /** How long it has waited since the last new chunk, while the page was running. */
  #idleMs = 0;
  #failures = 0;
  #error: unknown;
  #stalled = false;

  constructor(
    private readonly reconnect: (request: ChatRequest) => Promise<ReadableStream<C> | null>,
    private request: ChatRequest,
    private readonly options: ResumeOptions,
  ) {
    this.#giveUpMs = options.giveUpMs ?? 120_000;
    const abort = (): void => {
      this.#end(request.abortSignal?.reason);
    };
    request.abortSignal?.addEventListener("abort", abort, { signal: this.#signal });
    if (request.abortSignal?.aborted) abort();
  }

  /** Returns the answer, or null if the backend has none. `sent` is the request that starts it. */
  async open(sent?: Promise<ReadableStream<C>>): Promise<ReadableStream<C> | null> {
    try {
      if (sent) await this.#start(sent);
      if (!this.#connection && !(await this.#connect())) return null;
    } finally {
      if (!this.#connection) this.#end();
    }
    return new ReadableStream<C>({
      pull: async (controller) => {
        try {
          const { last, ...chunk } = await this.#read();
          if (chunk.type !== markType) controller.enqueue(chunk as C);
          if (!last) return;
          controller.close();
        } catch (error) {
          controller.error(error);
        }
        this.#end();
      },
      cancel: () => {
        this.#end();
      },
    });
  }

  async #start(sent: Promise<ReadableStream<C>>): Promise<void> {
    try {
      let stream = await this.#wait(silenceMs, sent);
      for (; stream === timedOut; stream = await this.#wait(stepMs, sent)) {
        this.#report(true);
        if (this.#idleMs >= this.#giveUpMs) throw this.#lost();
      }
      this.#use(stream);
    } catch (error) {
      discard(sent);
      // A plain Error is final: the transport reports the backend's refusal so. After a network error the answer may have begun.
      if ((error instanceof Error && error.name === "Error") || !(await this.#connect())) throw error;
    }
  }

  /** Returns the next chunk of the model, or the last chunk of the stream. */
  async #read(): Promise<Stored> {
    for (;;) {
      if (!this.#connection && !(await this.#connect())) throw gone();
      const stored = await this.#receive();
      if (!stored) continue;
      const { seq, ...chunk } = stored;
      if (chunk.last) return chunk;
      if (seq === undefined || seq > this.#next) throw new Error("The answer lacks chunks, or writeAnswer did not write it.");
      if (seq === 0) this.#identify(chunk);
      if (seq < this.#next) continue;
      this.#next++;
      this.#idleMs = this.#failures = 0;
      [this.#fruitful, this.#endingSince] = [true, undefined];
      this.#report(false);
      if (chunk.type !== markType) return chunk;
    }
  }

  /** Makes later connections ask for the same answer, and checks that they got it. */
  #identify(first: Stored): void {
    const { answer } = first.data as { answer: string };
    if ((answerOf(this.request) ?? answer) !== answer) throw new Error(`The backend returned another answer than the one in ${answerHeader}.`);
    this.request = withAnswer(this.request, answer);
  }

  /** Returns nothing, and disconnects, if the connection fails, ends or falls silent while the answer may go on. */
  async #receive(): Promise<Stored | undefined> {
    try {
      const next = this.#connection && (await this.#wait(silenceMs, this.#connection.read()));
      if (next === timedOut) {
        this.#endingSince = undefined;
        this.#report(true);
      } else if (next?.value) {
        this.#heardAt = now();
        return next.value;
      } else if (this.#endsClosed()) {
        return stopped;
      }
    } catch (error) {
      this.#failed(error);
    }
    this.#failures++;
    this.#disconnect();
    return undefined;
  }

  /**
   * Reports whether the end of a connection shows that the stream is closed. The official client ends in the same way after three short
   * live reads, as from a server that shuts down. So the next connection decides: a closed stream has nothing new, and ends with
   * its last response. If that response is an older one from a cache, the writer's heartbeats stay away instead.
   */
  #endsClosed(): boolean {
    if (this.#fruitful) return false;
    this.#endingSince ??= this.#idleMs;
    return now() - this.#heardAt < sameResponseMs || (this.#next > 0 && this.#idleMs - this.#endingSince >= silenceMs);
  }

  /** Throws if the error shows that the stream was deleted. One that was never found may be yet to be created, as for a queued run. */
  #failed(error: unknown): void {
    const refusal = refusalIn(error);
    if (hasCode(refusal, "stream-gone") || (this.#found && hasCode(refusal, "stream-not-found", "bucket-not-found"))) throw gone();
    [this.#error, this.#endingSince] = [error, undefined];
  }

  #use(stream: ReadableStream<C>): void {
    [this.#connection, this.#found, this.#fruitful, this.#heardAt] = [stream.getReader(), true, false, now()];
  }

  /** Asks the backend for a new URL until that works. Returns false if it has no such answer. */
  async #connect(): Promise<boolean> {
    for (; ; this.#failures++) {
      this.#signal.throwIfAborted();
      if (this.#failures > 1) {
        if (this.#idleMs >= this.#giveUpMs) throw this.#lost();
        this.#report(true);
        await this.#wait(Math.random() * Math.min(50 * 2 ** this.#failures, 3000), new Promise(() => undefined));
      }
      const attempt = this.reconnect(this.request);
      try {
        // The official client retries a server that is down by itself, ever more slowly, and cannot be aborted.
        const stream = await this.#wait(silenceMs * Math.min(this.#failures + 1, 5), attempt);
        if (stream !== timedOut) {
          if (stream) this.#use(stream);
          return stream !== null;
        }
      } catch (error) {
        this.#failed(error);
      }
      discard(attempt);
    }
  }

  /** Is `within`, and counts the time as idle. */
  async #wait<T>(ms: number, work: Promise<T>): Promise<T | typeof timedOut> {
    for (const end = now() + ms; ; ) {
      const began = now();
      const result = await within(Math.min(end - began, stepMs), work, this.#signal).finally(() => (this.#idleMs += Math.min(now() - began, stepMs)));
      if (result !== timedOut || now() >= end) return result;
    }
  }

  #lost(): Error {
    return new Error("The connection is lost, and the answer is incomplete.", { cause: this.#error });
  }

  #report(stalled: boolean): void {
    if (this.#stalled !== stalled) this.options.onStalled?.((this.#stalled = stalled));
  }

  #disconnect(): void {
    this.#connection?.cancel().catch(() => undefined);
    this.#connection = undefined;
  }

  #end(reason?: unknown): void {
    this.#cancel.abort(reason);
    this.#disconnect();
    this.#report(false);
  }
}

/**
 * Wraps the transport of `@durable-streams/aisdk-transport`, for answers that `writeAnswer` writes. When a connection breaks or
 * falls silent, or its URL expires, it asks the backend for a new URL and continues after the last chunk that it delivered. An
 * answer ends without an error only if it is complete. One that was closed early ends with the error chunk "The answer was stopped."
 *
 * Requests name their answer in the header `Answer-Id`. A new answer gets a random ID, unless the request has that header.
 * The AI SDK sends a question's headers again with the results of client-side tools. That follow-up is a new answer, with a random ID.
 */
export function resumable<Send extends ChatRequest, C extends Chunk>(transport: Transport<Send, C>, options: ResumeOptions = {}): Transport<Send, C> {
  const reader = (request: ChatRequest): Reader<C> => new Reader((again) => transport.reconnectToStream(again), request, options);
  let named: string | null = null; // the ID that the application gave with the last request
  return {
    resumeStreamIsReplay: true,
    reconnectToStream: (request) => reader(request).open(),
    async sendMessages(unnamed) {
      const followUp = unnamed.messages?.at(-1)?.role === "assistant" && answerOf(unnamed) === named;
      named = answerOf(unnamed);
      const request = withAnswer(unnamed, (followUp ? null : named) ?? randomId());
      return (await reader(request).open(transport.sendMessages(request))) as ReadableStream<C>;
    },
  };
}
