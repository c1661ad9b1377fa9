import { now, Timer } from "../clock.js";
import { pauseAfter } from "../connection.js";
import { asError, hasCode, hasStatus } from "../errors.js";
import type { Channel } from "../follower.js";
import { fromFrames, toFrames } from "../frames.js";
import type { Outage } from "../outage.js";
import { statusIs } from "../proofs.js";
import { inPresenceSlot } from "../slots.js";
import { clientOf, type Stream } from "../stream.js";
import { withQuery } from "../urls.js";
import { Condition, Scope } from "../wait.js";
import { type Faults, isRefusal } from "./faults.js";

/** What is known about the message that has brought an update. */
export interface Message {
  ageMs: number;
  /** It begins with a greeting, which marks its removals as a provider's and not the application's. */
  farewell: boolean;
}

/**
 * The states of this client and the others, as a CRDT library keeps them. Its updates may be lost, repeated and
 * reordered.
 */
export interface Roster {
  readonly channel: string;
  /** After this time without an update, the others remove a state. */
  readonly timeoutMs: number;
  /**
   * Calls `changed` after each change of the local state, and after a `renew`. Returns a function that ends the calls.
   */
  observe(changed: () => void): () => void;
  /** Makes the local state, if there is one, newer than every update so far. */
  renew(): void;
  /** Returns the whole local state, or its removal. It is empty if the others have nothing to learn. */
  state(): Uint8Array[];
  /** Returns updates that remove the local state elsewhere. The state itself stays. */
  farewell(): Uint8Array[];
  /**
   * Reports whether its sender or the others need the local state, as after a greeting. Throws if the bytes are no
   * update.
   */
  apply(update: Uint8Array, message: Message): boolean;
  /** Removes the states of others that no other provider hears, if the library can. */
  forget(): void;
}

/** Asks the others for their states. To Yjs and Loro it is an update without entries. */
export const greeting = Uint8Array.of(0);

const isGreeting = (update: Uint8Array): boolean => update.length === 1 && update[0] === 0;

/** No document has this type, so a message whose query a relay has dropped is refused instead of appended. */
const headers = { "Content-Type": "application/x-awareness" };

/** The least time between two messages. A 429 doubles it, up to `slowestMs`. */
const fastestMs = 100;
const slowestMs = 2000;

/** How long a message waits for edits to be uploaded first. */
const yieldMs = 500;

/** A newcomer is answered within one to three of these. The official provider posts its state before it listens. */
const answerMs = 100;

/**
 * How long a message may take at first. That doubles after a timeout, until a message is fast again: a large state may
 * be on a slow link.
 */
const postMs = 5000;
const farewellMs = 1000;

/**
 * Keeps a roster in an awareness channel of the document's stream. It posts states only while a live read carries that
 * channel.
 */
export class Presence implements Channel {
  offset = "-1";
  /** Why states do not arrive, or cannot be sent. */
  error: Error | undefined;
  readonly #stop = new Scope();
  readonly #wake = new Condition();
  readonly #outage: Outage;
  readonly #unobserve: () => void;
  #listening = false;
  #away = false;
  /** The others may have a state of this client. */
  #shown = false;
  #due = false;
  #greet = false;
  #answer: Timer | undefined;
  #renewal: Timer;
  #sentAt = now();
  #intervalMs = fastestMs;
  #postMs = postMs;
  #failures = 0;
  #reported: string | undefined;

  /** `uploading` reports whether there are edits to send. */
  constructor(
    private readonly roster: Roster,
    private readonly stream: Stream,
    private readonly faults: Faults,
    private readonly uploading: () => boolean,
  ) {
    this.#outage = clientOf(stream).connection.outage(stream.url);
    this.#unobserve = roster.observe(() => {
      this.#due = true;
      this.#wake.notify();
    });
    this.#renewal = this.#renewLater();
    this.#run().catch(faults.report);
  }

  get name(): string {
    return this.roster.channel;
  }

  opened(): void {
    if (this.#listening || this.#stop.signal.aborted) return;
    this.#listening = true;
    this.#fail(undefined);
    this.#join();
  }

  receive(bytes: Uint8Array, ageMs: number): void {
    if (this.#away) return;
    const updates = fromFrames(bytes);
    if (!updates) this.#report(new TypeError("skipped a presence message that is not framed"));
    const message = { ageMs, farewell: updates?.findIndex(isGreeting) === 0 };
    for (const update of updates ?? []) {
      this.#guard(() => {
        if (isGreeting(update) || this.roster.apply(update, message)) this.#answerSoon();
      });
    }
  }

  lost(reason?: unknown): void {
    if (this.#stop.signal.aborted) return;
    [this.#listening, this.offset] = [false, "-1"];
    // Otherwise a farewell is still due: Chromium ends the live read before `pagehide`.
    if (hasCode(reason, "presence-unsupported")) this.#shown = false;
    this.#fail(reason);
    this.#guard(() => {
      this.roster.forget();
    });
  }

  /** Tells the others that this client is gone, until `resume`. The request outlives a page, and never fails. */
  async leave(): Promise<void> {
    const shown = this.#shown;
    [this.#away, this.#shown] = [true, false];
    // The state times out instead.
    if (shown) await this.#post(() => this.roster.farewell(), farewellMs, true).catch(() => undefined);
  }

  resume(): void {
    if (!this.#away || this.#stop.signal.aborted) return;
    this.#away = false;
    this.#join();
  }

  /** Leaves for good, and lets go of the roster at once. */
  stop(): Promise<void> {
    const leaving = this.leave();
    this.#stop.abort();
    this.#answer?.cancel();
    this.#renewal.cancel();
    this.#guard(() => {
      this.#unobserve();
      this.roster.forget();
    });
    return leaving;
  }

  #join(): void {
    this.#greet = true;
    this.#guard(() => {
      this.roster.renew();
    });
    this.#wake.notify();
  }

  #answerSoon(): void {
    this.#answer ??= new Timer(
      answerMs * (1 + 2 * Math.random()),
      () => {
        this.#answer = undefined;
        this.#guard(() => {
          this.roster.renew();
        });
      },
      false,
    );
  }

  /** A third of the usual 30 s leaves time for the 15 s until the heartbeat that fires a hidden page's timers. */
  get #renewMs(): number {
    return this.roster.timeoutMs / 3;
  }

  #renewLater(): Timer {
    return new Timer(
      this.#renewMs,
      () => {
        this.#renewal = this.#renewLater();
        this.#guard(() => {
          this.roster.renew();
        });
      },
      false,
    );
  }

  get #ready(): boolean {
    return this.#due && this.#listening && !this.#away;
  }

  /**
   * Sends the latest state, one request at a time. Edits go first, and while they fail nothing competes with them for
   * the client's limits.
   */
  async #run(): Promise<void> {
    const [{ signal }, { faults }] = [this.#stop, this];
    const ready = (): boolean => this.#ready;
    while (!signal.aborted) {
      if (!ready()) {
        await this.#wake.wait(signal);
        continue;
      }
      // A renewal cannot wait for a second late timer.
      const end = Math.min(now() + yieldMs, this.#sentAt + this.#renewMs);
      while (ready() && (faults.current.connection || (this.uploading() && now() < end)))
        await faults.changed.wait(signal, now() < end ? end - now() : undefined, false);
      const pause = await inPresenceSlot(this.stream.url, async () => (ready() ? this.#send() : 0));
      if (pause > 0) await new Condition().wait(signal, pause, false);
    }
  }

  /** Returns the pause before the next message. */
  async #send(): Promise<number> {
    const [greet, { backoff }] = [this.#greet, this.stream];
    this.#due = false;
    try {
      const state = this.roster.state();
      if (state.length === 0) return 0;
      [this.#greet, this.#shown, this.#sentAt] = [false, true, now()];
      await this.#post(() => (greet ? [...state, greeting] : state), this.#postMs, false);
      if (now() - this.#sentAt < postMs) this.#postMs = postMs;
      [this.#failures, this.#intervalMs] = [0, Math.max(this.#intervalMs * 0.95, fastestMs)];
      if (this.#listening) this.#fail(undefined);
      return this.#intervalMs;
    } catch (error) {
      this.#greet ||= greet;
      if (asError(error).name === "TimeoutError") this.#postMs *= 2;
      if (this.#listening) this.#fail(error);
      if (hasStatus(error, 429)) this.#intervalMs = Math.min(this.#intervalMs * 2, slowestMs);
      this.#due ||= !isRefusal(error); // after a refusal, the next change or renewal tries again
      return Math.max(
        this.#intervalMs,
        isRefusal(error) ? backoff.maxDelay : pauseAfter(this.#failures++, backoff, error),
      );
    }
  }

  async #post(updates: () => Uint8Array[], timeoutMs: number, keepalive: boolean): Promise<void> {
    const [body, scope] = [toFrames(updates()), new Scope()];
    if (body.length === 0) return;
    const init = { method: "POST", headers, body, keepalive, signal: scope.signal, proof: statusIs(204) };
    await scope.limit(
      timeoutMs,
      clientOf(this.stream).connection.once(withQuery(this.stream.url, { awareness: this.name }), init),
    );
  }

  #fail(reason: unknown): void {
    const error = reason === undefined ? undefined : asError(reason);
    if (!error) this.#outage.worked();
    else if (!isRefusal(error)) this.#outage.retrying(error);
    if (error?.message === this.error?.message) return;
    this.error = error;
    if (isRefusal(error)) this.#report(error);
    this.faults.changed.notify();
  }

  /**
   * The roster calls the application's observers. Their exceptions, and the messages of others, must not end the live
   * read.
   */
  #guard(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#report(asError(error));
    }
  }

  #report(error: Error): void {
    if (error.message !== this.#reported) this.faults.report(error);
    this.#reported = error.message;
  }
}
