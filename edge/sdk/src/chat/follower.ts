// Loads a chat into a page, and watches the chat's log for the changes of other tabs.
import { download } from "../answer/download.js";
import type { Stored } from "../answer/format.js";
import { isLasting } from "../answer/refusal.js";
import { answerHeader } from "../answer/request.js";
import { pause } from "../answer/within.js";
import { hasStatus } from "../errors.js";
import type { Outage } from "../outage.js";
import type { Channel } from "./channel.js";
import type { Entry, History } from "./log.js";
import { type Requests, setStatus } from "./requests.js";
import type { Routes } from "./routes.js";

/** The AI SDK has no event for a chat's status that all frameworks share. */
const pollMs = 50;

const retryMs = 1000;

/** What `follow` uses of the AI SDK's `Chat`. */
export interface FollowedChat<M> {
  readonly id: string;
  readonly status: string;
  messages: M[];
  resumeStream: (options: { headers: Record<string, string>; metadata?: unknown }) => Promise<void>;
  clearError: () => void;
  stop: () => Promise<void>;
}

/** What a follower uses of its client. */
export interface Connection {
  readonly routes: Routes;
  /** The channel of the followed `Chat`. */
  readonly channel: Channel;
  /** Has the requests whose `Chat` is unknown, which may be the followed one. */
  readonly sharedChannel: Channel;
}

/** Keeps one chat of a page current. It changes the chat only while that has no request. */
export class Follower<M extends { id: string }> {
  /** Where the chat's messages are in the log, unless they must be loaded. */
  #offset: string | undefined;
  /** How many of the requests' `gaps` the chat's messages are free of. */
  #gaps = 0;
  readonly #requests: Requests;

  constructor(
    private readonly connection: Connection,
    private readonly chat: FollowedChat<M>,
    private readonly onLoad: (history: History<M>) => void,
    private readonly signal: AbortSignal,
  ) {
    this.#requests = connection.routes.requestsOf(chat.id);
  }

  async run(outage: Outage): Promise<never> {
    for (;;) {
      try {
        await (this.#offset === undefined ? this.#load() : this.#watch(this.#offset));
        outage.worked();
      } catch (error) {
        this.signal.throwIfAborted();
        if (isLasting(error) && !hasStatus(error, 401)) throw error; // Ursula's 401 is for an expired URL
        outage.retrying(error);
        await pause(retryMs * (1 + Math.random()), this.signal);
      }
    }
  }

  /** Passes the history to `show`, unless it may lack what the page has done meanwhile. */
  async #withHistory(show: (history: History<M>) => unknown): Promise<void> {
    const { last, gaps } = this.#requests;
    const history = await this.connection.routes.history<M>(this.chat.id, this.signal);
    this.signal.throwIfAborted();
    if (this.#isBusy() || this.#requests.last !== last) return;
    this.#gaps = gaps;
    await show(history);
  }

  async #load(): Promise<void> {
    await this.#idle();
    await this.#withHistory((history) => this.#show(history));
  }

  /**
   * Corrects the messages before the page's own last answer. That answer stays, with its error and unsent decisions,
   * and so does a refused question.
   */
  async #repair(): Promise<void> {
    const { chat } = this;
    while (this.#gaps !== this.#requests.gaps && !this.#requests.failure) {
      await this.#withHistory((history) => {
        const last = history.messages.at(-1);
        chat.messages = history.messages.map((stored) =>
          stored === last ? (chat.messages.findLast(({ id }) => id === stored.id) ?? stored) : stored,
        );
        this.connection.channel.repaired();
        this.onLoad(history);
      });
      await this.#idle();
    }
  }

  async #show(history: History<M>): Promise<void> {
    const { chat } = this;
    chat.messages = history.messages;
    this.#offset = history.offset;
    this.connection.channel.loaded();
    chat.clearError();
    const resumed = history.resume === undefined ? undefined : this.#resume(history.resume);
    this.onLoad(history);
    await resumed;
  }

  #resume(answer: string): Promise<void> {
    // The AI SDK stays `ready` until a replay begins, and would put the message after a question that is sent
    // meanwhile.
    setStatus(this.chat, "submitted");
    // The AI SDK passes `metadata` to the transport, which learns from it which `Chat` resumes.
    return this.chat.resumeStream({ headers: { [answerHeader]: answer }, metadata: this.connection.channel });
  }

  /** Reports whether the chat lacks an entry's answer or question. */
  #isNew({ answer, question }: Entry): boolean {
    const { channel, sharedChannel } = this.connection;
    if (!channel.hasSeen(answer) && !sharedChannel.hasSeen(answer)) return true;
    return question !== undefined && !this.chat.messages.some(({ id }) => channel.storedId(id) === question.id);
  }

  /** Returns when the log has an entry that the chat lacks, or is closed, or when its URL has expired. */
  async #watch(offset: string): Promise<void> {
    const { chat, signal } = this;
    const { routes } = this.connection;
    const url = (await routes.ask("POST", chat.id, "follow", signal)).headers.get("Location") ?? "";
    let reader: ReadableStreamDefaultReader<Stored> | undefined;
    try {
      // The transport's reader, because a `Stream` would more than double the page's bundle.
      reader = (
        await download(url, { path: new URL(url).pathname, offset, upToDate: false, closed: false }, signal)
      ).getReader();
      for (;;) {
        const next = await reader.read();
        if (next.done) break;
        await this.#idle(); // the entry of a POST may reach the page before its response
        if (next.value.position) this.#offset = next.value.position.offset;
        else if (this.#isNew(next.value as unknown as Entry)) break;
        else await this.#repair();
      }
    } catch (error) {
      if (reader && hasStatus(error, 401)) return; // the URL has expired
      if (!hasStatus(error, 400, 404, 410)) throw error; // the log was deleted, trimmed or restored
      await pause(retryMs, signal); // or the URL is wrong, and the next one will be too
    } finally {
      reader?.cancel().catch(() => undefined);
    }
    this.#offset = undefined;
  }

  #isBusy(): boolean {
    return this.chat.status === "submitted" || this.chat.status === "streaming" || this.#requests.pending > 0;
  }

  async #idle(): Promise<void> {
    this.signal.throwIfAborted();
    while (this.#isBusy()) await pause(pollMs, this.signal);
  }
}
