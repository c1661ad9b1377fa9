// Shares one follower among all calls of `follow` for one `Chat`, and stops that `Chat` when the last caller has left.
import type { ResumeOptions } from "../answer/reader.js";
import { asError } from "../errors.js";
import { Outage } from "../outage.js";
import { type Connection, type FollowedChat, Follower } from "./follower.js";
import type { History } from "./log.js";

/** The options of `ChatClient.follow`. */
export interface FollowChatOptions<M> {
  /** Is called each time the stored messages have been loaded into the chat. */
  onLoad?: (history: History<M>) => void;
  /**
   * Gets the refusal that ends the following, such as one with the `status` 401, or 410 after a deletion. The default
   * is `console.error`.
   */
  onError?: (error: Error) => void;
}

/** One call of `follow`. */
interface Caller<M> extends FollowChatOptions<M> {
  /** A refusal has ended this caller's following. */
  isRefused: boolean;
}

/** Two followers would each load the `Chat` and replay its answer, which runs client-side tools twice. */
export class Following<M extends { id: string }> {
  readonly #callers = new Set<Caller<M>>();
  /** Ends the follower, if one runs. */
  #running: AbortController | undefined;
  /** What the running follower has loaded last. */
  #history: History<M> | undefined;

  constructor(
    readonly connection: Connection,
    private readonly chat: FollowedChat<M>,
    private readonly options: ResumeOptions,
  ) {}

  /** Adds a caller, and returns the function with which it leaves. */
  join({ onLoad, onError }: FollowChatOptions<M>): () => void {
    const caller = { onLoad, onError, isRefused: false };
    this.#callers.add(caller);
    this.connection.routes.requestsOf(this.chat.id).chats.add(this.chat);
    if (!this.#running) void this.#run();
    else if (this.#history) void this.#catchUp(caller, this.#history);
    return () => {
      this.#leave(caller);
    };
  }

  async #run(): Promise<void> {
    const running = new AbortController();
    this.#running = running;
    const follower = new Follower(this.connection, this.chat, this.#reportLoad.bind(this), running.signal);
    try {
      await follower.run(new Outage(`the chat ${this.chat.id}`, this.options.backoff?.onFailedAttempt));
    } catch (error) {
      if (running.signal.aborted) return;
      this.#endFollower();
      this.#reportRefusal(asError(error));
    }
  }

  #endFollower(): void {
    this.#running?.abort();
    this.#running = undefined;
    this.#history = undefined;
  }

  /** Tells a late caller of the load that it has missed, after `follow` has returned. */
  async #catchUp(caller: Caller<M>, history: History<M>): Promise<void> {
    await Promise.resolve();
    if (this.#callers.has(caller) && this.#history === history) caller.onLoad?.(history);
  }

  #reportLoad(history: History<M>): void {
    this.#history = history;
    for (const caller of this.#activeCallers()) caller.onLoad?.(history);
  }

  #reportRefusal(error: Error): void {
    for (const caller of this.#activeCallers()) {
      caller.isRefused = true;
      (caller.onError ?? console.error)(error);
    }
  }

  #activeCallers(): Caller<M>[] {
    return [...this.#callers].filter(({ isRefused }) => !isRefused);
  }

  #leave(caller: Caller<M>): void {
    if (!this.#callers.has(caller)) return;
    this.#callers.delete(caller);
    if (this.#activeCallers().length === 0) this.#endFollower();
    if (this.#callers.size === 0) void this.#stopUnlessUsedAgain();
  }

  /**
   * React's strict mode runs an effect, its cleanup, and the effect again, all in one tick. Stopping the `Chat` in the
   * cleanup would cancel a question that another effect has just sent. So the decision waits for the end of the tick.
   */
  async #stopUnlessUsedAgain(): Promise<void> {
    const { chat } = this;
    const requests = this.connection.routes.requestsOf(chat.id);
    const earlierReads = requests.readsOf(chat);
    await Promise.resolve(); // the caller's code ends
    await Promise.resolve(); // a `sendMessage({ text })` of that code reaches the transport
    if (this.#callers.size > 0) return;
    requests.chats.delete(chat);
    // A new request has ended the earlier reads itself, and the application awaits its answer.
    const hasNewRequest = requests.readsOf(chat).some((read) => !earlierReads.includes(read));
    if (!hasNewRequest) await chat.stop();
  }
}
