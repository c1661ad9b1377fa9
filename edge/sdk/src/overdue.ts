// Lets a handle's request succeed after its attempt has timed out. A `timeoutMs` that is meant for appends may be
// shorter than every response takes.
import { now } from "./clock.js";
import { abortable } from "./wait.js";

/**
 * A failed attempt aborts the overdue request once that is this old, because it may hold a dead connection of a small
 * pool. The age doubles with each such request, so that a server which is even slower is still heard.
 */
const [firstMaxAgeMs, lastMaxAgeMs] = [30_000, 480_000];

type Send = (signal: AbortSignal) => Promise<Response>;

/** A request that has a signal of its own, and so can outlast its attempt. */
class Sent {
  readonly sentAt = now();
  readonly controller = new AbortController();
  readonly response: Promise<Response>;
  state: "pending" | "answered" | "failed" = "pending";
  succeeded = false;

  constructor(send: Send) {
    this.response = send(this.controller.signal);
    this.response.then(
      ({ ok }) => {
        [this.state, this.succeeded] = ["answered", ok];
      },
      () => {
        this.state = "failed";
      },
    );
  }

  async whenAnswered(): Promise<this> {
    await this.response;
    return this;
  }
}

/** Takes the response that begins first. Only the failure of the attempt's own request fails the attempt. */
function answerToRead(oldest: Sent, newest: Sent): Promise<Sent> {
  return Promise.race([oldest.whenAnswered().catch(() => newest.whenAnswered()), newest.whenAnswered()]);
}

/**
 * Waits for the attempt's own request. An abort does not recall a write, which could then undo what the caller does
 * next: a repeated delete would remove a new stream of the same name.
 */
async function answerToWrite(oldest: Sent, newest: Sent): Promise<Sent> {
  await newest.response;
  return oldest.succeeded ? oldest : newest;
}

/**
 * Keeps the oldest unanswered request of one retry loop open beside the later attempts, so that its late response still
 * counts. Attempts time out and are counted as they would be without it, so a silent server fails the call no later.
 */
export class Overdue {
  #oldest: Sent | undefined;
  #maxAgeMs = firstMaxAgeMs;

  constructor(private readonly isWrite: boolean) {}

  /**
   * Reports whether the overdue request has succeeded. The next attempt then returns its response, and sends nothing.
   */
  get succeeded(): boolean {
    return this.#oldest?.succeeded ?? false;
  }

  /** Makes one attempt. The signal ends the wait for a response, and later aborts that response's body. */
  async attempt(send: Send, signal: AbortSignal): Promise<Response> {
    signal.throwIfAborted();
    if (this.#oldest?.state === "failed") this.#oldest = undefined;
    const newest = this.#oldest?.state === "answered" ? this.#oldest : new Sent(send);
    this.#oldest ??= newest;
    const oldest = this.#oldest;
    const answer = this.isWrite ? answerToWrite(oldest, newest) : answerToRead(oldest, newest);
    let first: Sent;
    try {
      first = await abortable(answer, signal);
      signal.throwIfAborted();
    } catch (error) {
      if (newest !== oldest) newest.controller.abort(error);
      if (oldest.state !== "answered" && now() - oldest.sentAt >= this.#maxAgeMs) this.#expire(error);
      throw error;
    }
    this.#oldest = undefined;
    for (const request of [oldest, newest]) if (request !== first) request.controller.abort();
    signal.addEventListener("abort", () => {
      first.controller.abort(signal.reason);
    });
    return first.response;
  }

  /** Aborts the request that is still open. Call it when the loop ends. */
  abort(reason?: unknown): void {
    this.#oldest?.controller.abort(reason);
    this.#oldest = undefined;
  }

  #expire(reason: unknown): void {
    this.abort(reason);
    this.#maxAgeMs = Math.min(2 * this.#maxAgeMs, lastMaxAgeMs);
  }
}
