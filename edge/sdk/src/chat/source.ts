// Turns what the application's `answer` returns into the chunks that the handler stores. It trusts neither how the
// source begins nor how it ends.
import type { Chunk, Fields } from "../answer/format.js";
import { isCall, isResult } from "../answer/message.js";
import { timedOut, within } from "../answer/within.js";
import { now } from "../clock.js";
import { interrupted, isObject } from "./fold.js";
import { isEarly } from "./rename.js";

/** The result of `streamText`, or a stream of UI message chunks. */
export type ChatAnswer = { toUIMessageStream: () => ReadableStream<Chunk> } | ReadableStream<Chunk>;

/** The answer for which a source is opened. */
export interface SourceContext {
  /** The answer's ID. */
  id: string;
  /** Aborts when the answer is stopped, replaced or deleted. */
  abortSignal: AbortSignal;
  /** Takes work that outlasts the writer. It is called before the writer ends. */
  background: (work: Promise<unknown>) => void;
}

/** How long data waits for the `start` that names its message, and how many chunks may wait. */
const holdMs = 1000;
const maxHeld = 100;

/** How long, and for how many chunks, a source is read after an abort. */
const drainMs = 1000;
const maxDrained = 10_000;

/** Replaces `drainMs` while a tool runs. Version 6 of the AI SDK notices an abort only when the tool returns. */
const toolDrainMs = 10_000;

const interruption: Fields = { type: "error", errorText: interrupted };

/** The writer refuses other values, and explains why. */
const isChunk = (value: unknown): value is Fields => isObject(value) && typeof value.type === "string";

/** Reports whether a page adds a message for the chunk, if it has none yet. */
function needsMessage({ type, transient, messageMetadata }: Fields): boolean {
  if (type.startsWith("data-")) return !transient;
  if (type === "finish") return messageMetadata != null;
  return type !== "error";
}

/** The application's stream. It ends with an error chunk if it was cut. */
class Source {
  readonly #reader: ReadableStreamDefaultReader<Chunk>;
  /** The texts, reasonings and tool inputs that have begun and not ended. */
  readonly #openParts = new Set<string>();
  readonly #openCalls = new Set<unknown>();
  #hasSteps = false;
  /**
   * No new part has begun since the last `abort`. An application may go on after one, for example with another model.
   */
  #hasAborted = false;

  constructor(answer: ChatAnswer) {
    const given = answer as
      Partial<ReadableStream<Chunk> & { toUIMessageStream: () => ReadableStream<Chunk> }> | undefined;
    const chunks = given?.toUIMessageStream?.() ?? given;
    if (!chunks?.getReader)
      throw new TypeError("answer must return the result of streamText, or a stream of UI message chunks");
    this.#reader = chunks.getReader();
  }

  /**
   * A stream with steps comes from `streamText`, which ends every part, so an end inside a part is a cut. An
   * application's own chunks need neither the end of a part nor `finish`.
   */
  async read(): Promise<IteratorResult<Chunk, undefined>> {
    for (;;) {
      const { done, value } = await this.#reader.read();
      if (done) {
        const isCut = this.#hasAborted || (this.#hasSteps && this.#openParts.size > 0);
        return isCut ? { value: interruption } : { done, value: undefined };
      }
      if (!isChunk(value)) return { value };
      this.#note(value);
      if (value.type === "abort") continue;
      return { value: value.type === "finish" && this.#hasAborted ? interruption : value };
    }
  }

  /** The AI SDK tells `onFinish` of an abort only if the chunk `abort` is read before the stream is cancelled. */
  async close(isStopped: boolean): Promise<void> {
    // The answer has its outcome already, so a failure of the source changes nothing.
    if (isStopped || this.#hasAborted) await this.#drain().catch(() => undefined);
    const cancelled = this.#reader.cancel().catch(() => undefined);
    await within(drainMs, cancelled);
  }

  async #drain(): Promise<void> {
    const deadline = now() + (this.#openCalls.size > 0 ? toolDrainMs : drainMs);
    for (let count = 0; count < maxDrained && now() < deadline; count++) {
      const next = await within(deadline - now(), this.#reader.read());
      if (next === timedOut || next.done) return;
    }
  }

  #note(chunk: Fields): void {
    const { type, id, toolCallId } = chunk;
    const [, kind, phase] = /^(text|reasoning|tool-input)-(start|end|available|error)$/.exec(type) ?? [];
    if (kind !== undefined) {
      const part = `${kind} ${String(toolCallId ?? id)}`;
      if (phase === "start") this.#openParts.add(part);
      else this.#openParts.delete(part);
    }
    if (type === "finish" || type === "finish-step" || type === "reset-step") this.#openParts.clear();
    if (type === "start-step") this.#hasSteps = true;
    if (type === "abort") {
      this.#hasAborted = true;
      this.#openParts.clear();
    }
    if (phase === "start" || type === "file") this.#hasAborted = false;
    if (isCall(chunk)) this.#openCalls.add(toolCallId);
    if (isResult(chunk)) this.#openCalls.delete(toolCallId);
  }
}

/**
 * Puts a `start` with the message's ID before the first chunk that a page shows. Without one, each page invents an ID,
 * and after a change of the ID, the AI SDK adds a second message.
 */
class Opening {
  #held: Chunk[] = [];
  #heldUntil = 0;
  #hasStarted = false;
  /** The source has named the message, or the message has content, on whose ID follow-ups depend. */
  #isIdFinal = false;

  constructor(private messageId: unknown) {}

  /** How much longer the held chunks may wait, if there are any. */
  get remainingMs(): number | undefined {
    return this.#held.length > 0 ? this.#heldUntil - now() : undefined;
  }

  /** Returns the chunks to store now. */
  add(chunk: Chunk): Chunk[] {
    if (!isChunk(chunk)) return [...this.release(), chunk];
    if (chunk.type === "start") return this.#start(chunk);
    if (!isEarly(chunk)) this.#isIdFinal = true;
    if (this.#hasStarted) return [chunk];
    if (this.#held.length === 0) {
      if (!needsMessage(chunk)) return [chunk];
      this.#heldUntil = now() + holdMs;
    }
    this.#held.push(chunk);
    return this.#isIdFinal || this.#held.length >= maxHeld ? this.release() : [];
  }

  /** Ends the wait for the source's `start`. If that comes after all, `renaming` moves the message to its ID. */
  release(): Chunk[] {
    return this.#held.length > 0 ? this.#start({ type: "start" }) : [];
  }

  #start(chunk: Fields): Chunk[] {
    if (!this.#isIdFinal && chunk.messageId != null) {
      this.messageId = chunk.messageId;
      this.#isIdFinal = true;
    }
    this.#hasStarted = true;
    const start: Fields = { ...chunk, messageId: this.messageId };
    const held = this.#held.splice(0);
    // Later metadata overrides earlier metadata, so the chunk with it keeps its place.
    const bare: Fields = { type: "start", messageId: this.messageId };
    return held.length > 0 && chunk.messageMetadata != null ? [bare, ...held, start] : [start, ...held];
  }
}

async function* chunksOf(source: Source, opening: Opening): AsyncGenerator<Chunk, undefined> {
  try {
    for (;;) {
      const reading = source.read();
      const { remainingMs } = opening;
      if (remainingMs !== undefined && (await within(remainingMs, reading)) === timedOut) yield* opening.release();
      const next = await reading;
      if (next.done) return;
      yield* opening.add(next.value);
    }
  } finally {
    yield* opening.release();
  }
}

/** The writer's reason is Ursula's refusal of an append, which the AI SDK would report as a failure of the model. */
function withAbortError(signal: AbortSignal): AbortSignal {
  const controller = new AbortController();
  const abort = (): void => {
    const error = new Error("The answer has ended.", { cause: signal.reason });
    // An application may tell a stop from a deletion by these fields of the refusal.
    const { status, code } = (signal.reason ?? {}) as { status?: unknown; code?: unknown };
    controller.abort(Object.assign(error, { name: "AbortError", status, code }));
  };
  if (signal.aborted) abort();
  else signal.addEventListener("abort", abort);
  return controller.signal;
}

/** Calls the application with the signal for its model, and returns the chunks to store. */
export async function openSource(
  call: (abortSignal: AbortSignal) => ChatAnswer | PromiseLike<ChatAnswer>,
  { id, abortSignal, background }: SourceContext,
): Promise<ReadableStream<Chunk>> {
  const source = new Source(await call(withAbortError(abortSignal)));
  // The default ID differs from the question's, which a page may have used as the answer's.
  const chunks = chunksOf(source, new Opening(`answer-${id}`));
  let isCancelled = false;
  return new ReadableStream<Chunk>(
    {
      async pull(controller) {
        const next = await chunks.next();
        if (isCancelled) return;
        if (next.done) controller.close();
        else controller.enqueue(next.value);
      },
      cancel() {
        isCancelled = true;
        background(source.close(abortSignal.aborted));
      },
    },
    { highWaterMark: 0 },
  );
}
