// Orders a page's requests for one chat. The AI SDK lets them overlap, and then mixes their messages and statuses.
import type { Question } from "../answer/backend.js";
import type { Fields, Message } from "../answer/format.js";
import { hasResult } from "../answer/message.js";
import { pause } from "../answer/within.js";
import { asError } from "../errors.js";
import { abortable, Scope } from "../wait.js";
import { targetIn } from "./posted.js";

/** What this file uses of the AI SDK's `Chat`. */
export interface Shown {
  readonly status: string;
  readonly messages: unknown;
}

/** Sends a POST, and returns the chunks of its answer. The signal ends both. */
type Post<C> = (signal: AbortSignal) => Promise<ReadableStream<C>>;

/** A stop that has been called, but is not in the queue yet. */
interface WaitingStop {
  readonly send: () => Promise<unknown>;
  readonly resolve: (sent: Promise<unknown>) => void;
}

interface WithStatus {
  setStatus?: (change: { status: string; error?: Error }) => void;
}

/** The AI SDK has no public way to set a status, so this calls its protected method, if the chat has that method. */
export function setStatus(chat: Shown | undefined, status: string, error?: Error): void {
  (chat as WithStatus | undefined)?.setStatus?.({ status, error });
}

function isUnfinished(part: Fields): boolean {
  const isOpenCall = part.toolCallId !== undefined && !hasResult(part);
  return isOpenCall || part.state === "streaming";
}

/** Reports whether the request leaves a call or a text unfinished, which the handler then settles. */
function skipsUnfinishedPart({ messages = [], messageId }: Question): boolean {
  const target = targetIn(messages, messageId);
  const others = messages.filter((message) => message !== target) as Message[];
  return others.some(({ parts }) => parts.some(isUnfinished));
}

function isRegenerationOrFollowUp({ trigger, messages }: Question): boolean {
  return trigger === "regenerate-message" || messages?.at(-1)?.role !== "user";
}

/**
 * When a request ends an earlier read, the AI SDK handles that end later, and sets the status `ready` although the new
 * request is under way. This waits until the AI SDK has done so, and sets `submitted` again.
 */
async function restoreSubmitted(chat: Shown | undefined, reading: AbortSignal): Promise<void> {
  await pause(0);
  if (!reading.aborted && chat?.status === "ready") setStatus(chat, "submitted");
}

/** Waits for the POST's response even if `reading` aborts. Only then does `reading` end the answer's chunks. */
async function postToCompletion<C>(post: Post<C>, reading: AbortSignal): Promise<ReadableStream<C>> {
  const request = new AbortController();
  const abortRequest = (): void => {
    request.abort();
  };
  const chunks = await post(request.signal);
  if (reading.aborted) abortRequest();
  else reading.addEventListener("abort", abortRequest);
  return chunks;
}

/**
 * The requests of one chat. POSTs and stops pass through a queue, one at a time. A read delivers the chunks of one
 * answer, and lasts until that answer ends or the next POST is called.
 *
 * For example, the user asks B while the answer to A is arriving, and presses Stop at once:
 *
 * 1. `send(B)` ends the read of A. The page now lacks the end of that answer, so `gaps` grows, and the follower will
 *    load the stored answer.
 * 2. The POST of B enters the queue, and the stop enters behind it.
 * 3. The stop is sent after the response to B. It therefore stops the answer to B, and not the answer to A.
 */
export class Requests {
  /** The `Chat` objects with this ID that are followed. */
  readonly chats = new Set<Shown>();
  /** Counts the requests after which the page's earlier messages may differ from the stored ones. */
  gaps = 0;
  /** Why the latest POST has failed. */
  failure: Error | undefined;
  /** Resolves when the last POST or stop has settled. */
  last: Promise<unknown> = Promise.resolve();
  /** The number of POSTs and stops that have not settled. */
  pending = 0;
  /** The open reads, each with its `Chat` if that is known. */
  readonly #reads = new Map<Scope, Shown | undefined>();
  readonly #waitingStops = new Set<WaitingStop>();
  /** A read since the last POST has not reached its answer's end. */
  #hasCutRead = false;

  get isUnused(): boolean {
    return this.chats.size + this.pending + this.#reads.size + this.#waitingStops.size === 0;
  }

  /** Returns the followed `Chat` that makes a request. The AI SDK passes its own array of messages. */
  senderOf(question: Question): Shown | undefined {
    return [...this.chats].find(({ messages }) => messages === question.messages);
  }

  /** Returns the open reads, except those that are known to belong to another `Chat`. */
  readsOf(chat: Shown | undefined): Scope[] {
    const reads: Scope[] = [];
    for (const [read, owner] of this.#reads) {
      if (chat === undefined || owner === undefined || owner === chat) reads.push(read);
    }
    return reads;
  }

  /**
   * Adds a stop to the queue, in the order of the application's calls. That can differ from the order in which calls
   * arrive here, because `sendMessage({ text })` takes a microtask to reach the transport. So a stop waits as long:
   *
   * | the application calls | arrives first | the queue gets |
   * |---|---|---|
   * | `sendMessage({ text }); stop()` | the stop, which waits | the question, the stop |
   * | `stop(); sendMessage({ text })` | the stop, whose wait ends first | the stop, the question |
   * | `stop(); regenerate()` | the stop, whose wait `send` ends | the stop, the regeneration |
   */
  stop(send: () => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve) => {
      const stop = { send, resolve };
      this.#waitingStops.add(stop);
      queueMicrotask(() => {
        this.#enqueueStop(stop);
      });
    });
  }

  /**
   * Ends the earlier reads, and posts in turn. An abort ends only the reading: the page shows the question, so it must
   * be stored.
   */
  send<C>(question: Question, post: Post<C>): Promise<ReadableStream<C>> {
    const chat = this.senderOf(question);
    // With an empty queue, the page has been told of the failure, and the user has chosen to go on.
    if (this.pending === 0) this.failure = undefined;
    // These requests reach the transport at once, so a waiting stop was called before them.
    if (isRegenerationOrFollowUp(question)) {
      for (const stop of this.#waitingStops) this.#enqueueStop(stop);
    }

    for (const read of this.readsOf(chat)) read.abort();
    const followsCutRead = this.#hasCutRead;
    this.#hasCutRead = false;
    if (followsCutRead || skipsUnfinishedPart(question)) this.gaps++;

    const open: Post<C> = (reading) => {
      const statusRestored = followsCutRead ? restoreSubmitted(chat, reading) : undefined;
      return this.#enqueue(async () => {
        await statusRestored;
        return this.#post(post, chat, reading);
      });
    };
    return this.read(chat, question.abortSignal, open) as Promise<ReadableStream<C>>;
  }

  /**
   * Returns the chunks of `open`. They end with an `AbortError` at the next `send`, which the AI SDK does not report.
   */
  async read<C>(
    chat: Shown | undefined,
    parent: AbortSignal | undefined,
    open: (signal: AbortSignal) => Promise<ReadableStream<C> | null>,
  ): Promise<ReadableStream<C> | null> {
    parent?.throwIfAborted();
    const read = this.#beginRead(chat, parent);
    try {
      const chunks = await abortable(open(read.signal), read.signal);
      if (chunks) return this.#relay(chunks.getReader(), read);
      read.abort();
      return null;
    } catch (error) {
      read.abort();
      throw error;
    }
  }

  #enqueueStop(stop: WaitingStop): void {
    if (!this.#waitingStops.has(stop)) return;
    this.#waitingStops.delete(stop);
    stop.resolve(this.#enqueue(stop.send));
  }

  /** Runs `work` after all earlier POSTs and stops. */
  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    this.pending++;
    const done = this.last.then(work).finally(() => {
      this.pending--;
    });
    this.last = done.catch(() => undefined);
    return done;
  }

  /** Sends a POST whose turn has come. If the POST before it has failed, this one builds on that, and fails too. */
  async #post<C>(post: Post<C>, chat: Shown | undefined, reading: AbortSignal): Promise<ReadableStream<C>> {
    try {
      if (this.failure) throw this.failure;
      return await postToCompletion(post, reading);
    } catch (error) {
      this.failure = asError(error);
      // After `chat.stop()`, the AI SDK awaits neither this request nor a later one, and would show no error.
      const isAwaited = !reading.aborted || this.readsOf(chat).length > 0;
      if (!isAwaited) setStatus(chat, "error", this.failure);
      throw error;
    }
  }

  /** Registers a read. It counts as cut if it is aborted before `#completeRead`. */
  #beginRead(chat: Shown | undefined, parent: AbortSignal | undefined): Scope {
    const read = new Scope(parent);
    this.#reads.set(read, chat);
    read.signal.addEventListener("abort", () => {
      if (this.#reads.has(read)) this.#hasCutRead = true;
      this.#reads.delete(read);
    });
    return read;
  }

  #completeRead(read: Scope): void {
    this.#reads.delete(read);
    read.abort(); // releases the parent signal
  }

  /** Passes on chunks as the AI SDK asks for them, and ends the read with the last one. */
  #relay<C>(source: ReadableStreamDefaultReader<C>, read: Scope): ReadableStream<C> {
    const pull = async (controller: ReadableStreamDefaultController<C>): Promise<void> => {
      try {
        const next = await source.read();
        read.signal.throwIfAborted();
        if (next.done) {
          this.#completeRead(read);
          controller.close();
        } else {
          controller.enqueue(next.value);
        }
      } catch (error) {
        read.abort();
        throw error;
      }
    };
    const cancel = (): void => {
      read.abort();
    };
    return new ReadableStream<C>({ pull, cancel }, { highWaterMark: 0 });
  }
}
