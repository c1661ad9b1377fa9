// Orders a page's requests for one chat. The AI SDK lets them overlap, and then mixes their messages and statuses.
import type { Question } from "../answer/backend.js";
import type { Message } from "../answer/format.js";
import { hasResult } from "../answer/message.js";
import { pause } from "../answer/within.js";
import { asError } from "../errors.js";
import { Scope } from "../wait.js";
import { targetIn } from "./posted.js";

/** What this file uses of the AI SDK's `Chat`. */
interface Shown {
  readonly status: string;
  readonly messages: unknown;
}

/** The method is protected in the AI SDK. */
export function setStatus(chat: Shown | undefined, status: string, error?: Error): void {
  (chat as { setStatus?: (change: { status: string; error?: Error }) => void } | undefined)?.setStatus?.({
    status,
    error,
  });
}

/** Reports whether the request leaves a call or a text unfinished, which the handler then settles. */
function skips({ messages = [], messageId }: Question): boolean {
  const target = targetIn(messages, messageId);
  return messages.some(
    (message) =>
      message !== target &&
      (message as Message).parts.some(
        (part) => part.state === "streaming" || (part.toolCallId !== undefined && !hasResult(part)),
      ),
  );
}

export class Requests {
  /** The chats that are followed, each by the signal that ends the following. */
  readonly chats = new Map<AbortSignal, Shown>();
  /** Counts the requests after which the page's earlier messages may differ from the stored ones. */
  gaps = 0;
  /** Why the latest POST has failed. */
  failure: Error | undefined;
  /** Resolves when the last POST or stop has settled. */
  last: Promise<unknown> = Promise.resolve();
  /** The number of POSTs and stops that have not settled. */
  pending = 0;
  readonly #reads = new Set<Scope>();
  /** Each adds a stop to the queue. */
  readonly #stops = new Set<() => void>();
  /** A read since the last POST has not reached its answer's end. */
  #cut = false;

  get isUnused(): boolean {
    return this.chats.size + this.pending + this.#reads.size + this.#stops.size === 0;
  }

  /** Waits for a microtask, because `sendMessage({ text })` takes one to reach the transport. */
  stop(work: () => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve) => {
      const enqueue = (): void => {
        if (this.#stops.delete(enqueue)) resolve(this.#enqueue(work));
      };
      this.#stops.add(enqueue);
      queueMicrotask(enqueue);
    });
  }

  /** Runs `work` after all earlier POSTs and stops. */
  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    this.pending++;
    const done = this.last.then(work).finally(() => this.pending--);
    this.last = done.catch(() => undefined);
    return done;
  }

  /**
   * Ends the earlier reads, and posts in turn. An abort ends only the reading: the page shows the question, so it must
   * be stored.
   */
  send<C>(question: Question, post: (signal: AbortSignal) => Promise<ReadableStream<C>>): Promise<ReadableStream<C>> {
    const chat = [...this.chats.values()].find(({ messages }) => messages === question.messages);
    if (this.pending === 0) this.failure = undefined;
    // A regeneration or a follow-up reaches the transport at once, so a waiting stop was called before it.
    if (question.trigger === "regenerate-message" || question.messages?.at(-1)?.role !== "user")
      for (const enqueue of this.#stops) enqueue();
    for (const read of this.#reads) read.abort();
    const cut = this.#cut;
    this.#cut = false;
    if (cut || skips(question)) this.gaps++;
    return this.read(question.abortSignal, (reading) => {
      // The end of an earlier request makes the AI SDK `ready`.
      const resubmitted = cut
        ? pause(0).then(() => {
            if (!reading.aborted && chat?.status === "ready") setStatus(chat, "submitted");
          })
        : undefined;
      return this.#enqueue(async () => {
        await resubmitted;
        const scope = new Scope();
        try {
          if (this.failure) throw this.failure; // this request builds on one that has failed
          const stream = await post(scope.signal);
          if (reading.aborted) scope.abort();
          else
            reading.addEventListener("abort", () => {
              scope.abort();
            });
          return stream;
        } catch (error) {
          this.failure = asError(error);
          // The AI SDK awaits no request.
          if (reading.aborted && this.#reads.size === 0) setStatus(chat, "error", this.failure);
          throw error;
        }
      });
    }) as Promise<ReadableStream<C>>;
  }

  /**
   * Returns the chunks of `open`. They end with an `AbortError` at the next `send`, which the AI SDK does not report.
   */
  async read<C>(
    parent: AbortSignal | undefined,
    open: (signal: AbortSignal) => Promise<ReadableStream<C> | null>,
  ): Promise<ReadableStream<C> | null> {
    parent?.throwIfAborted();
    const scope = new Scope(parent);
    const { signal } = scope;
    const onAbort = (react: () => void): void => {
      signal.addEventListener("abort", react);
    };
    const fail = (error: unknown): never => {
      scope.abort();
      throw error;
    };
    this.#reads.add(scope);
    onAbort(() => {
      if (this.#reads.delete(scope)) this.#cut = true;
    });
    const reader = (
      await new Promise<ReadableStream<C> | null>((resolve, reject) => {
        onAbort(() => {
          reject(signal.reason as Error);
        });
        open(signal).then(resolve, reject);
      }).catch(fail)
    )?.getReader();
    if (!reader) return (scope.abort(), null);
    return new ReadableStream<C>(
      {
        pull: async (controller) => {
          const next = await reader.read().catch(fail);
          signal.throwIfAborted();
          if (next.done) {
            this.#reads.delete(scope);
            scope.abort();
            controller.close();
          } else {
            controller.enqueue(next.value);
          }
        },
        cancel: () => {
          scope.abort();
        },
      },
      { highWaterMark: 0 },
    );
  }
}
