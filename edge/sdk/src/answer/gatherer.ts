import { toBase64Url } from "../bytes.js";
import { unref } from "../clock.js";
import { hasCode, hasStatus } from "../errors.js";
import type { Stream } from "../stream.js";
import { Scope, sleep } from "../wait.js";
import { heartbeatMs } from "./format.js";

/** With this many characters waiting, a `Gatherer` is full. */
const maxBatch = 256 * 1024;

/** An append of this many characters may take longer than a heartbeat although nothing is wrong. */
const largeAppend = 8 * 1024;

/**
 * In seconds. A maintenance page may ask for a pause that outlasts the outage, and after which the writer is taken for
 * dead.
 */
const maxRetryAfter = 30;

const contentType = "application/json";

/**
 * Reports whether an append was refused for what it contains, so that other messages may be accepted. Its sequence
 * number is still free: had an earlier attempt been stored, the outcome would be unknown, and a browser's own repeat
 * has the same body.
 */
const refusesContent = (error: unknown): boolean =>
  hasStatus(error, 413) || hasCode(error, "json-too-deep", "invalid-json");

/**
 * Appends JSON messages to an empty stream in order, each once, with one append at a time. Messages wait and share an
 * append until the previous one has ended and `intervalMs` have passed since it began. Urgent messages, the last one
 * and a full batch skip the interval. If the server refuses a message, those before it are stored, and `failure` takes
 * its place and closes the stream. While a large append is on its way, messages from `beat` overtake it, to show that
 * the writer lives.
 */
export class Gatherer {
  /** Every request carries it, and it only has to differ from that of a second writer of this stream. */
  readonly #producer = toBase64Url(crypto.getRandomValues(new Uint8Array(8)));
  readonly #scope: Scope;
  #appends = 0;
  #batch: string[] = [];
  #size = 0;
  #urgent = false;
  #closing = false;
  #sending: Promise<void> | undefined;
  #interval: ReturnType<typeof setTimeout> | undefined;

  /** Aborts with the error of a failed append, with the caller's signal, and at `stop`. */
  readonly stopped: AbortSignal;

  constructor(
    private readonly stream: Stream,
    private readonly intervalMs: number,
    private readonly failure: string,
    private readonly beat: () => string,
    signal?: AbortSignal,
  ) {
    this.#scope = new Scope(signal);
    this.stopped = this.#scope.signal;
  }

  get sending(): boolean {
    return this.#sending !== undefined;
  }

  /** Memory is bounded only if the caller then waits for `flush`. */
  get full(): boolean {
    return this.#size >= maxBatch;
  }

  /** The append that has the `last` message closes the stream. */
  add(message: string, { urgent = false, last = false }): void {
    this.stopped.throwIfAborted();
    this.#batch.push(message);
    this.#size += message.length;
    this.#closing = last;
    this.#urgent ||= urgent || last || this.full;
    this.#sendIfDue();
  }

  /** Returns when all messages are stored that do not wait for the interval. */
  async flush(): Promise<void> {
    while (this.#sending) await this.#sending;
    this.stopped.throwIfAborted();
  }

  /** Releases the timer and the caller's signal. */
  stop(): void {
    clearTimeout(this.#interval);
    this.#scope.abort();
  }

  #sendIfDue(): void {
    if (
      this.#batch.length === 0 ||
      this.#sending ||
      this.stopped.aborted ||
      (this.#interval !== undefined && !this.#urgent)
    )
      return;
    [this.#size, this.#urgent] = [0, false];
    if (this.intervalMs > 0) this.#startInterval();
    this.#sending = this.#append(this.#batch.splice(0), this.#closing)
      .catch((error: unknown) => this.#fail(error))
      .then(() => {
        this.#sending = undefined;
        this.#sendIfDue();
      });
  }

  async #fail(error: unknown): Promise<void> {
    // A full bucket may have room for this. Its batch is not divided, because that refusal can answer the repeat of a
    // stored request.
    if (refusesContent(error) || hasCode(error, "bucket-full"))
      await this.#append([this.failure], true).catch(() => undefined);
    this.#scope.abort(error);
  }

  #startInterval(): void {
    clearTimeout(this.#interval);
    this.#interval = unref(
      setTimeout(() => {
        this.#interval = undefined;
        this.#sendIfDue();
      }, this.intervalMs),
    );
  }

  async #append(messages: string[], close: boolean): Promise<void> {
    const seq = this.#appends;
    const producer = { id: this.#producer, epoch: 0, seq };
    const recordMatch = seq === 0 ? 0 : undefined; // refuses a second writer
    const [body, upload] = [`[${messages.join()}]`, new Scope()];
    if (seq > 0 && body.length >= largeAppend) void this.#beatDuring(upload.signal, close);
    try {
      await this.stream
        .append(body, { contentType, producer, recordMatch, close, maxRetryAfter, signal: this.stopped })
        .finally(() => {
          upload.abort();
        });
      this.#appends++;
    } catch (error) {
      if (messages.length === 1 || !refusesContent(error)) throw error;
      const half = messages.length >> 1;
      await this.#append(messages.slice(0, half), false);
      await this.#append(messages.slice(half), close);
    }
  }

  /**
   * A beat that finds the stream closed ends the upload, unless that may have closed it. Other failures are left to the
   * upload.
   */
  async #beatDuring(signal: AbortSignal, closing: boolean): Promise<void> {
    for (;;) {
      await sleep(heartbeatMs, signal);
      if (signal.aborted) return;
      await this.stream.append(this.beat(), { contentType, maxRetryAfter, signal }).catch((error: unknown) => {
        if (!closing && hasCode(error, "stream-closed", "stream-not-found", "stream-gone")) this.#scope.abort(error);
      });
    }
  }
}
