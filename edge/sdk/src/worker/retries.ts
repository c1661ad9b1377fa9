import type { SubscribedStream } from "../subscription.js";

const firstPauseMs = 100;
const longestPauseMs = 60_000;

/** For how long one claim begins retries. New work waits for the next claim. */
const retryingMs = 1000;

/** Decides when the streams that have failed are tried again. It remembers only streams of the last claim. */
export class Retries {
  #failed = new Map<string, { count: number; due: number }>();

  /** Returns how often the stream has failed in a row. */
  fail(name: string): number {
    const count = (this.#failed.get(name)?.count ?? 0) + 1;
    this.#failed.set(name, { count, due: performance.now() + Math.min(firstPauseMs * 2 ** (count - 1), longestPauseMs) });
    return count;
  }

  /** Yields the streams to handle in a claim: the healthy ones, and then those whose pause has ended, longest overdue first. */
  *select(pending: readonly SubscribedStream[]): Generator<SubscribedStream, void> {
    const before = this.#failed;
    const failed = pending.flatMap((stream) => {
      const failure = before.get(stream.name);
      return failure ? [{ stream, failure }] : [];
    });
    this.#failed = new Map(failed.map(({ stream, failure }) => [stream.name, failure]));
    yield* pending.filter(({ name }) => !before.has(name));
    const start = performance.now();
    for (const { stream, failure } of failed.sort((a, b) => a.failure.due - b.failure.due)) {
      if (failure.due > start || performance.now() > start + retryingMs) return;
      yield stream;
    }
  }

  has(name: string): boolean {
    return this.#failed.has(name);
  }

  forget(name: string): void {
    this.#failed.delete(name);
  }
}
