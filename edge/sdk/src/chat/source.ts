// Turns what the application's `answer` returns into the chunks that the handler stores.
import type { Chunk, Fields } from "../answer/format.js";

/** The result of `streamText`, or a stream of UI message chunks. */
export type ChatAnswer = { toUIMessageStream: () => ReadableStream<Chunk> } | ReadableStream<Chunk>;

/** The answer for which a source is opened. */
export interface SourceContext {
  /** The answer's ID. */
  id: string;
  /** Aborts when the answer is stopped, replaced or deleted. */
  abortSignal: AbortSignal;
  /** Passes work that outlasts the writer to `waitUntil`, and its failure to `onError`. */
  background: (work: Promise<unknown>) => void;
}

/** Gives a message without an ID one that differs from its question's, which a page may have used as the answer's. */
function withMessageId(answer: ChatAnswer, id: string): ReadableStream<Chunk> {
  const source = answer as
    Partial<ReadableStream<Chunk> & { toUIMessageStream: () => ReadableStream<Chunk> }> | undefined;
  const chunks = source?.toUIMessageStream?.() ?? source;
  if (!chunks?.pipeThrough)
    throw new TypeError("answer must return the result of streamText, or a stream of UI message chunks");
  return chunks.pipeThrough(
    new TransformStream<Chunk, Chunk>({
      transform(chunk, to) {
        to.enqueue(
          chunk.type === "start"
            ? ({ ...chunk, messageId: (chunk as Fields).messageId ?? `answer-${id}` } as Chunk)
            : chunk,
        );
      },
    }),
  );
}

/** Calls the application with the signal for its model, and returns the chunks to store. */
export async function openSource(
  call: (abortSignal: AbortSignal) => ChatAnswer | PromiseLike<ChatAnswer>,
  { id, abortSignal }: SourceContext,
): Promise<ReadableStream<Chunk>> {
  return withMessageId(await call(abortSignal), id);
}
