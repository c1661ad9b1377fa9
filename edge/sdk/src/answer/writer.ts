// Writes an answer. It numbers the chunks, adds heartbeats, and marks the last one. So a reader can go on after any
// failure without a gap or a repeat, and it can tell a complete answer from a cut one.
import type { Cancel } from "../connection.js";
import type { Stream } from "../stream.js";
import { type Chunk, type Fields, heartbeatMs, type Mark, markType, type Stored } from "./format.js";
import { Gate } from "./gate.js";
import { Gatherer } from "./gatherer.js";
import { asContinued } from "./message.js";

const failed: Stored = { type: "error", errorText: "The answer failed.", last: true };

/** The chunks whose `delta` a user reads. The first of each type is sent at once. */
const textTypes = ["text-delta", "reasoning-delta"];

/**
 * Returns a copy of a chunk of the source, or nothing for the first chunk, the heartbeats and the regular end of a
 * stored answer. Throws if it is no plain object, or if a reader would take it for the writer's own.
 */
function checked(value: unknown): Stored | undefined {
  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (kind !== "Object") {
    throw new TypeError(
      `a chunk must be an object such as {type: "text-delta", id, delta}, not ${kind}: pass result.toUIMessageStream(), not textStream or a response's body`,
    );
  }
  const chunk: Stored & { toJSON?: unknown } = { ...(value as Chunk) };
  if (chunk.type !== (value as Chunk).type || typeof chunk.toJSON === "function")
    throw new TypeError("a chunk must not inherit its type or have its own toJSON: pass a plain object");
  if (chunk.type === markType && typeof (chunk.data as Partial<Mark> | null | undefined)?.answer === "string")
    return undefined;
  if (chunk.type === markType) throw new TypeError(`the chunk type "${markType}" is reserved: choose another`);
  if (chunk.last && chunk.type !== "error")
    throw new TypeError('the field "last" of a chunk is reserved: rename it, or move it into the data of a data part');
  return chunk;
}

/** The options of `writeAnswer`. */
export interface WriteOptions extends Cancel {
  /**
   * The least time between two appends, from 0 to 2,000 ms. The default is 100. Chunks that arrive meanwhile share the
   * next append. The first text, the first reasoning, the last chunk and 256 Ki waiting characters do not wait for it.
   */
  gatherMs?: number;
  /**
   * The chat's UI messages, as for `originalMessages`. A chat with tools needs them: a follow-up then stores the
   * message that it continues, with the tools' results and approvals, so that a reload gets the whole message.
   */
  messages?: readonly { role: string }[];
}

/**
 * Starts an answer's generation. The signal aborts when the writer has ended.
 *
 * A tool that awaits `stored` starts only when its call is stored and the answer is still open. Call it once for each
 * run, and pass the option `messages`. If the answer ends first, the promise never settles, because the AI SDK starts a
 * tool whose callback has failed.
 */
export type Generate = (
  signal: AbortSignal,
  stored: (toolCallId: string) => Promise<void>,
) => ReadableStream<Chunk> | PromiseLike<ReadableStream<Chunk>>;

/**
 * Writes an answer, such as `streamText(…).toUIMessageStream()`, to an empty JSON stream, and closes the stream. Each
 * chunk is stored once, and appends are retried until the signal aborts.
 *
 * If `source` is a function, it is called only after this call has become the stream's writer. A repeated request
 * therefore starts no model and no tool. If the answer is open and has had another writer, the call rejects with the
 * code `record-mismatch`.
 *
 * If the source throws or a chunk cannot be stored, readers get the earlier chunks, and then an error chunk without the
 * details. In that case, and also if an append is refused or the signal aborts, the source is cancelled and the promise
 * rejects. After an abort, the stream stays open.
 *
 * To stop an answer from anywhere, close its stream. Within 2 s plus `gatherMs`, the call rejects with the code
 * `stream-closed`.
 */
export async function writeAnswer(
  stream: Stream,
  source: ReadableStream<Chunk> | Generate,
  { gatherMs = 100, messages, signal }: WriteOptions = {},
): Promise<void> {
  // A longer interval would hold back heartbeats, and readers would take the writer for dead.
  if (!(Number.isFinite(gatherMs) && gatherMs >= 0 && gatherMs <= heartbeatMs))
    throw new TypeError("gatherMs must be a number from 0 to 2000, the interval of heartbeats");
  if (messages !== undefined && Object.prototype.toString.call(messages) !== "[object Array]")
    throw new TypeError("messages must be the array of the chat's UI messages");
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
    for (let next; !(next = await reader.read()).done;) {
      const chunk = checked(next.value);
      if (!chunk) continue;
      // Follow-ups are named by their message's ID, so every page must get the same.
      if (messages && chunk.type === "start")
        (chunk as Fields).messageId = continues?.id ?? (chunk as Fields).messageId ?? answer;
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
    await gatherer.flush().finally(() => {
      gatherer.stop();
    });
  }
}
