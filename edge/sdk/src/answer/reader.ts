import { now } from "../clock.js";
import { describe, hasCode, hasStatus } from "../errors.js";
import { type FailureHook, Outage } from "../outage.js";
import { slowestUpload } from "../uploads.js";
import { Scope, timeoutError } from "../wait.js";
import { type Chunk, heartbeatMs, type Mark, markType, type Position, type Stored } from "./format.js";
import { BackendError, isLasting, refusalIn } from "./refusal.js";
import { answerHeader, answerOf, type ChatRequest, withAnswer } from "./request.js";
import { timedOut, within } from "./within.js";

/** What a reader delivers in the place of the last chunk if the stream was closed without one. */
const stopped: Stored = { type: "error", errorText: "The answer was stopped.", last: true };

const silenceMs = 3 * heartbeatMs;

/**
 * A reader waits in steps of this length. A step that takes longer, as in a frozen or sleeping page, counts only this
 * much.
 */
const stepMs = 1000;

/**
 * How much time counts towards giving up while an open connection has had no chunk, although an earlier one had. The
 * stored chunks come in one response, so their download is under way. Without that earlier chunk, there may be none.
 */
const downloadWeight = 0.1;

/**
 * How long refusals of a new URL are retried once a read has worked. A login cookie may be under renewal, or the
 * backend under deployment.
 */
const refusalGraceMs = 10_000;

/** An end of a connection that comes this soon after its last chunk was part of the same response. */
const sameResponseMs = 10;

/**
 * The official client begins its live reads while it downloads the stored chunks. In a longer download, they may all
 * have ended.
 */
const quickDownloadMs = 50;

/** How a transport reads answers. */
export interface ResumeOptions {
  /**
   * How long an answer may make no progress, heartbeats included, before it fails. The default of `resumable` is two
   * minutes. Time in which the page does not run is not counted, and once the answer has begun, the download of a large
   * chunk may take ten times as long.
   */
  giveUpMs?: number;
  /** Called with true when the answer is silent for 6 s or reconnecting fails, and with false when that is over. */
  onStalled?: (stalled: boolean) => void;
  /**
   * With false, a backlog is delivered chunk by chunk, as it was written. By default its deltas are joined, which saves
   * renders.
   */
  merge?: boolean;
  /**
   * `onFailedAttempt` gets the cause of each failure that is retried. Without it, an outage causes one warning on the
   * console.
   */
  backoff?: { onFailedAttempt?: FailureHook };
}

/** Asks the backend for an answer. The result may begin at `from`, instead of the first chunk. */
export type Reconnect = (request: ChatRequest, from?: Position) => Promise<ReadableStream<Chunk> | null>;

/** How a reader asks for an answer that may not exist. It does not wait for the stream to be created. */
export interface Lookup {
  /** Reports whether a failure counts as "no such answer". `open` throws such a failure without a retry. */
  meansAbsent: (error: unknown) => boolean;
  /** The page is reading the answer before this one, so a read has worked. */
  midMessage?: boolean;
}

/**
 * Closes a connection that nobody waits for any more. If the transport ignores the signal, that happens once it is
 * open.
 */
function discard(attempt: Promise<ReadableStream | null>, scope: Scope): void {
  scope.abort();
  attempt.then((late) => late?.cancel()).catch(() => undefined);
}

const gone = (cause?: { status: number }): Error =>
  Object.assign(new Error("The answer no longer exists.", { cause }), { status: cause?.status });

/** One read of an answer. It shows whole chunks, and not the bytes that arrive. */
interface Connection {
  readonly reader: ReadableStreamDefaultReader<Stored>;
  /** Aborts its request. */
  readonly scope: Scope;
  /** The read whose result has not been taken. */
  read?: Promise<{ done: boolean; value?: Stored }>;
  readonly openedAt: number;
  /** How long its first chunk took, if it has had one. */
  downloadMs?: number;
  /** It has had a new chunk. */
  fruitful: boolean;
  /** When it was opened, or had its last chunk. */
  heardAt: number;
}

function close(connection: Connection | undefined): void {
  connection?.reader.cancel().catch(() => undefined);
  connection?.scope.abort();
}

/** Reads one answer over as many connections as it takes. */
export class Reader {
  readonly #cancel = new AbortController();
  readonly #signal = this.#cancel.signal;
  readonly #giveUpMs: number;
  readonly #outage: Outage;
  #connection: Connection | undefined;
  #position: Position | undefined;
  /** `#idleMs` when a new URL was refused, if every request since has been refused too. */
  #refusedAt: number | undefined;
  /**
   * The connections that have fallen silent since the last progress, the oldest first. Each doubles `#patienceMs`, so
   * they are few.
   */
  readonly #silent: Connection[] = [];
  #patienceMs = silenceMs;
  #next = 0;
  #beat = 0;
  /** A connection has been open, so the stream has existed. */
  #found = false;
  /**
   * When the first connection was opened that ended without an error and without a new chunk, if every one since has
   * done so.
   */
  #endingSince: number | undefined;
  /** How long it has waited since the last new chunk, while the page was running. */
  #idleMs = 0;
  #failures = 0;
  #error: unknown;
  #stalled = false;
  #complete = false;

  constructor(
    private readonly reconnect: Reconnect,
    private request: ChatRequest,
    private readonly options: ResumeOptions,
    private readonly lookup?: Lookup,
  ) {
    this.#outage = new Outage(`the chat ${request.chatId}`, options.backoff?.onFailedAttempt);
    this.#giveUpMs = options.giveUpMs ?? 120_000;
    const abort = (): void => {
      this.#end(request.abortSignal?.reason);
    };
    request.abortSignal?.addEventListener("abort", abort, { signal: this.#signal });
    if (request.abortSignal?.aborted) abort();
  }

  /** Reports whether the backend has the answer. `send` makes the request that starts it. */
  async open(send?: (signal: AbortSignal) => Promise<ReadableStream<Chunk>>): Promise<boolean> {
    try {
      if (send) await this.#start(send);
      return await this.#connect();
    } finally {
      if (!this.#connection) this.#end();
    }
  }

  /**
   * Returns the next chunk, or nothing after the last. Of the chunks of `markType`, it returns the first, and those
   * with a position.
   */
  async take(): Promise<Stored | undefined> {
    if (this.#complete) return undefined;
    try {
      const { last = false, ...chunk } = await this.#read();
      this.#complete = last;
      if (last) this.#end();
      return last && chunk.type === markType ? undefined : chunk;
    } catch (error) {
      this.#end();
      throw error;
    }
  }

  close(): void {
    this.#end();
  }

  async #start(send: (signal: AbortSignal) => Promise<ReadableStream<Chunk>>): Promise<void> {
    this.#signal.throwIfAborted();
    const scope = new Scope();
    const sent = send(scope.signal);
    try {
      let stream = await this.#wait(silenceMs, sent);
      // The messages may have large files, whose upload shows no progress.
      const uploadMs = stream === timedOut ? JSON.stringify(this.request.messages ?? []).length / slowestUpload : 0;
      for (; stream === timedOut; stream = await this.#wait(stepMs, sent)) {
        this.#report(true);
        if (this.#idleMs >= this.#giveUpMs + uploadMs) throw this.#lost();
      }
      this.#idleMs = 0;
      this.#use(stream, scope);
    } catch (error) {
      discard(sent, scope);
      // A plain Error is final: the transport reports the backend's refusal so. After a network error the answer may
      // have begun.
      if (error instanceof Error && error.name === "Error") throw error;
      this.#signal.throwIfAborted();
      this.#failed(error, true);
      if (!(await this.#connect())) throw error;
    }
  }

  async #read(): Promise<Stored> {
    for (;;) {
      if (!(await this.#connect())) throw gone();
      const connection = this.#connection;
      const stored = connection && (await this.#receive(connection));
      if (!stored) continue;
      const { seq, ...chunk } = stored;
      if (chunk.last) return chunk;
      if (chunk.type === markType && chunk.position) return (this.#position = chunk.position).closed ? stopped : chunk;
      if (seq === undefined || seq > this.#next)
        throw new Error("The answer lacks chunks, or writeAnswer did not write it.");
      if (seq === 0) this.#note(chunk.data as Mark, connection);
      if (seq < this.#next) continue;
      this.#next++;
      this.#progress(connection);
      if (chunk.type !== markType || seq === 0) return chunk;
    }
  }

  /** Makes later connections ask for the same answer, and checks that they got it. */
  #note({ answer, beat = 0 }: Mark, connection: Connection): void {
    if ((answerOf(this.request) ?? answer) !== answer)
      throw new Error(`The backend returned another answer than the one in ${answerHeader}.`);
    this.request = withAnswer(this.request, answer);
    if (beat <= this.#beat) return;
    this.#beat = beat;
    this.#progress(connection);
  }

  #progress(connection: Connection): void {
    [connection.fruitful, this.#endingSince, this.#idleMs, this.#failures, this.#patienceMs] = [
      true,
      undefined,
      0,
      0,
      silenceMs,
    ];
    for (const silent of this.#silent.splice(0)) close(silent);
    this.#outage.worked();
    this.#error = this.#refusedAt = undefined;
    this.#report(false);
  }

  /** Returns nothing, and leaves the connection, if that fails, ends or falls silent while the answer may go on. */
  async #receive(connection: Connection): Promise<Stored | undefined> {
    const begun = connection.downloadMs !== undefined;
    const weight = begun || this.#next === 0 ? 1 : downloadWeight;
    const ms = Math.min(this.#patienceMs, Math.max((this.#giveUpMs - this.#idleMs) / weight, silenceMs));
    const read = (connection.read ??= connection.reader.read());
    const next = await this.#wait(ms, read, weight).catch((error: unknown) => {
      this.#failed(error, false);
    });
    if (this.#connection !== connection) return undefined;
    if (next === timedOut) {
      if (begun) this.#endingSince = undefined;
      this.#patienceMs *= 2;
      this.#retrying(timeoutError("the wait for the answer's next chunk"));
      this.#keep(connection, read);
      this.#report(true);
    } else if (next?.value) {
      [connection.read, connection.heardAt] = [undefined, now()];
      connection.downloadMs ??= connection.heardAt - connection.openedAt;
      return next.value;
    } else {
      if (next && this.#endsClosed(connection)) return stopped;
      close(connection);
    }
    this.#failures++;
    this.#connection = undefined;
    return undefined;
  }

  /**
   * A silent connection may be busy with a large chunk. If it delivers after all, it is ahead of the later ones, and
   * replaces them.
   */
  #keep(connection: Connection, read: Promise<{ done: boolean }>): void {
    this.#silent.push(connection);
    read.then(
      ({ done }) => {
        if (done || !this.#silent.includes(connection)) return;
        for (const later of [...this.#silent.splice(this.#silent.indexOf(connection)).slice(1), this.#connection])
          close(later);
        this.#connection = connection;
      },
      () => undefined,
    );
  }

  /**
   * Reports whether the end of a connection shows that the stream is closed. The official client ends in the same way
   * after three short live reads, as from a server that shuts down. So the next connection decides: a closed stream has
   * nothing new, and ends with its last response. If that response is slow, or an older one from a cache, the writer's
   * heartbeats stay away instead.
   */
  #endsClosed({ fruitful, openedAt, downloadMs = 0, heardAt }: Connection): boolean {
    if (fruitful) return false;
    this.#endingSince ??= openedAt;
    return (
      (downloadMs < quickDownloadMs && now() - heardAt < sameResponseMs) ||
      (this.#next > 0 && openedAt - this.#endingSince >= silenceMs)
    );
  }

  /**
   * Throws if the error is final. A refusal counts only for a `fresh` URL, because URLs expire, and Ursula's first 401
   * is always retried. A stream that was never found may be yet to be created, as for a queued run.
   */
  #failed(error: unknown, fresh: boolean): void {
    this.#signal.throwIfAborted();
    const refusal = error instanceof BackendError ? undefined : refusalIn(error);
    if (!this.#found && this.lookup?.meansAbsent(error)) throw error;
    if (hasCode(refusal, "stream-gone") || (this.#found && hasCode(refusal, "stream-not-found", "bucket-not-found")))
      throw gone(refusal);
    const expired = hasStatus(refusal, 401) && this.#refusedAt === undefined;
    const refused = fresh && isLasting(error) && !hasCode(refusal, "stream-not-found");
    this.#refusedAt = refused ? (this.#refusedAt ?? this.#idleMs) : undefined;
    const graceMs = this.#found || this.lookup?.midMessage ? refusalGraceMs : 0;
    if (
      this.#refusedAt !== undefined &&
      !expired &&
      this.#idleMs >= Math.min(this.#refusedAt + graceMs, this.#giveUpMs)
    )
      throw refusal ?? error;
    this.#endingSince = undefined;
    if (fresh || !expired) this.#retrying(error);
  }

  #retrying(error: unknown): void {
    this.#error = error;
    this.#outage.retrying(error);
  }

  #use(stream: ReadableStream<Chunk>, scope: Scope): void {
    [this.#found, this.#refusedAt] = [true, undefined];
    if (this.#connection)
      discard(Promise.resolve(stream), scope); // a silent one is back
    else this.#connection = { reader: stream.getReader(), scope, openedAt: now(), fruitful: false, heardAt: now() };
  }

  /** Asks the backend for a new URL until there is a connection. Returns false if it has no such answer. */
  async #connect(): Promise<boolean> {
    const connected = (): boolean => this.#connection !== undefined;
    for (; !connected(); this.#failures++) {
      this.#signal.throwIfAborted();
      if (this.#failures > 1) {
        if (this.#idleMs >= this.#giveUpMs) throw this.#lost();
        this.#report(true);
        await this.#wait(Math.random() * Math.min(50 * 2 ** this.#failures, 3000), new Promise(() => undefined));
        if (connected()) break;
      }
      const scope = new Scope();
      const attempt = this.reconnect({ ...this.request, abortSignal: scope.signal }, this.#position);
      try {
        // The official client retries a server that is down by itself, ever more slowly.
        const stream = await this.#wait(silenceMs * Math.min(this.#failures + 1, 5), attempt);
        if (stream !== timedOut) {
          if (stream) this.#use(stream, scope);
          break;
        }
        if (!connected()) throw timeoutError("the request for the answer");
        discard(attempt, scope);
      } catch (error) {
        discard(attempt, scope);
        this.#failed(error, true);
      }
    }
    return connected();
  }

  /** Is `within`, and counts the time as idle, by its `weight`. It also times out when a silent connection is back. */
  async #wait<T>(ms: number, work: Promise<T>, weight = 1): Promise<T | typeof timedOut> {
    for (const [end, connection] = [now() + ms, this.#connection]; ;) {
      const began = now();
      const result = await within(Math.min(end - began, stepMs), work, this.#signal).finally(
        () => (this.#idleMs += weight * Math.min(now() - began, stepMs)),
      );
      if (result !== timedOut || now() >= end || this.#connection !== connection) return result;
    }
  }

  #lost(): Error {
    const cause = this.#error ?? timeoutError("the request for the answer");
    return new Error(`The connection is lost, and the answer is incomplete. The last failure: ${describe(cause)}`, {
      cause,
    });
  }

  #report(stalled: boolean): void {
    if (this.#stalled !== stalled) this.options.onStalled?.((this.#stalled = stalled));
  }

  #end(reason?: unknown): void {
    this.#cancel.abort(reason);
    for (const connection of [...this.#silent.splice(0), this.#connection]) close(connection);
    this.#connection = undefined;
    this.#report(false);
  }
}
