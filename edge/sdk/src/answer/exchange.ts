import { hasStatus } from "../errors.js";
import { Scope } from "../wait.js";
import { Answer } from "./answer.js";
import { Chain, type Entry } from "./chain.js";
import { checkApprovals, presumedMessage, withoutOpenCalls, withoutUsedApprovals } from "./decisions.js";
import { Calls, earlierKeys, followUpId, maxAttempts, repeats } from "./followup.js";
import { type Chunk, heartbeatMs, type Message } from "./format.js";
import { merge } from "./merge.js";
import { asContinued } from "./message.js";
import { Pacer } from "./pacer.js";
import type { Posts } from "./posts.js";
import { canJoin, checkIsCurrent, hasFailed, isOutdated } from "./progress.js";
import { type Lookup, Reader, type Reconnect, type ResumeOptions } from "./reader.js";
import { isLasting, isTimeout, refusalIn } from "./refusal.js";
import { answerOf, type ChatRequest, isEarlier, withAnswer } from "./request.js";
import { timedOut, within } from "./within.js";

/**
 * How long a message waits for the first chunk of a follow-up. Its backend may have died after it created the stream.
 */
const writerMs = 2 * heartbeatMs;

const unverifiedJoin =
  "ursula: another page has already answered these tool calls, so the results of this page are not sent, although they may differ. To get that page's results, pass messages to writeAnswer in the backend.";

/** Pages without HTTPS have no `crypto.randomUUID`. */
const randomId = (): string => crypto.getRandomValues(new Uint8Array(16)).toHex();

/** Returns the message that a request continues. */
function continuedBy({
  messages = [],
  messageId,
  trigger,
}: ChatRequest & { messageId?: string; trigger?: string }): Message | undefined {
  if (trigger === "regenerate-message") return undefined;
  return asContinued(
    messages.find((message) => messageId !== undefined && (message as Message).id === messageId) ?? messages.at(-1),
  );
}

/** Reports whether a request regenerates an answer or edits a question. */
function replaces({
  messages = [],
  messageId,
  trigger,
}: ChatRequest & { messageId?: string; trigger?: string }): boolean {
  const last = messages.at(-1) as Message | undefined;
  return (
    trigger === "regenerate-message" || (messageId !== undefined && last?.role === "user" && last.id === messageId)
  );
}

/** Throws if the backend has taken the request for a repeat of the one that started `old`. */
async function checkIsNew(answer: Answer, old: Answer): Promise<void> {
  await answer.catchUp();
  if (
    old.chunks.length > 0 &&
    JSON.stringify(old.chunks) === JSON.stringify(answer.chunks.slice(0, old.chunks.length))
  ) {
    throw new Error("The backend returned the old answer. To regenerate or edit, pass a new Answer-Id or none.");
  }
}

/** Before a post, any refusal counts as "no such answer". If that is wrong, the backend takes the post for a repeat. */
const beforePost: Lookup = { meansAbsent: isLasting };

const midMessage: Lookup = { meansAbsent: (error) => hasStatus(refusalIn(error), 404, 410), midMessage: true };

/** For a backend that stores no messages, whose lookups may always fail. */
const lenient: Lookup = { meansAbsent: (error) => !isTimeout(error) };

/** What a transport has learnt. */
export interface Recent {
  /** The application's ID in the last request. */
  named: string | null;
  readonly posts: Posts;
  /** An answer had its message, so the backend's lookups are not `lenient`. */
  storesMessages?: boolean;
}

/** One call of the AI SDK to its transport, with all the requests that it takes. */
export class Exchange<R extends ChatRequest> {
  readonly #scope: Scope;

  constructor(
    private readonly reconnect: Reconnect,
    private readonly request: R,
    private readonly options: ResumeOptions,
    private readonly recent: Recent,
  ) {
    this.#scope = new Scope(request.abortSignal);
  }

  resume(): Promise<ReadableStream<Chunk> | null> {
    return this.#deliver(async () => {
      const reader = this.#reader(answerOf(this.request));
      return (await reader.open())
        ? this.#chain(new Answer(reader), isEarlier(this.request) ? "history" : "resume")
        : undefined;
    });
  }

  /** Starts an answer, unless that would repeat a follow-up. */
  send(post: (request: R) => Promise<ReadableStream<Chunk>>): Promise<ReadableStream<Chunk> | null> {
    const { recent } = this;
    // `sendAutomaticallyWhen` repeats the metadata of the resume. After an abort, the AI SDK is ready and does not ask
    // again.
    if (isEarlier(this.request) && continuedBy(this.request))
      return this.#deliver(() =>
        Promise.reject(new DOMException("An earlier message gets no follow-up.", "AbortError")),
      );
    const used = answerOf(this.request) === recent.named;
    recent.named = answerOf(this.request);
    return this.#deliver(async () => {
      const message = continuedBy(this.request);
      const named =
        used && (message ?? this.request.messages?.at(-1))?.role === "assistant" ? null : answerOf(this.request);
      // Another page may post between two lookups. A second pass finds its follow-up, and joins it.
      const choose = (of: Message): Promise<[string | Answer, Message]> =>
        this.#choose(of, named).catch((error: unknown) => {
          if (!isOutdated(error)) throw error;
          return this.#choose(of, named);
        });
      const [chosen, sent] = message ? await choose(message) : [named ?? randomId(), message];
      if (chosen instanceof Answer) {
        if (!chosen.continues && !recent.posts.has(chosen.id)) console.warn(unverifiedJoin);
        return this.#chain(chosen, "join", message);
      }
      const old = named !== null && replaces(this.request) ? await this.#find(named) : undefined;
      old?.close();
      const request =
        sent === message
          ? this.request
          : { ...this.request, messages: this.request.messages?.map((each) => (each === message ? sent : each)) };
      const reader = this.#reader(chosen);
      const posted = sent && recent.posts.add(new Calls(this.request.chatId, sent).key, chosen, sent);
      await reader.open((abortSignal) => post({ ...withAnswer(request, chosen), abortSignal }));
      if (posted) posted.started = true;
      const answer = new Answer(reader);
      if (old) await checkIsNew(answer, old);
      return this.#chain(answer, "send", message, sent);
    });
  }

  /**
   * Returns the ID for a follow-up, or the answer that it would repeat, and the message to post.
   * A follow-up only ever succeeds the message's newest answer, once that has ended and the page has all of it.
   */
  async #choose(message: Message, named: string | null): Promise<[string | Answer, Message]> {
    const { posts } = this.recent;
    const keyOf = (of: Message): string | undefined => new Calls(this.request.chatId, of).key;
    const calls = new Calls(this.request.chatId, message);
    const key = calls.isEmpty && named !== null ? undefined : calls.key;
    let [sent, free] = [message, key === undefined ? named : null];
    let newest: Answer | undefined;
    // The AI SDK repeats the headers of the previous request, so the application's ID counts only if it is new.
    for (let attempt = named === null ? 0 : -1; key !== undefined && attempt < maxAttempts; attempt++) {
      const id = attempt < 0 && named !== null ? named : followUpId(key, attempt);
      const taken = attempt >= 0 && posts.isTaken(key, attempt);
      const found = await this.#find(id, attempt < 0 || taken);
      if (!found && taken) {
        sent = withoutUsedApprovals(sent, sent);
        continue;
      }
      if (!found || (found.id === undefined && !found.end)) {
        found?.close(); // it has no writer yet
        free = id;
        break;
      }
      // An answer without a first chunk has started no tool.
      if (found.id === undefined || (attempt < 0 && !(found.continues && keyOf(found.continues) === key))) {
        found.close();
        continue;
      }
      newest?.close();
      newest = found;
      if (found.continues) checkApprovals(message, found.continues);
      if (hasFailed(found)) await found.until(() => false); // the page gets an error before the stream is closed
      if (found.continues ? canJoin(message, found) : !posts.rulesOut(key, attempt, message) && repeats(message, found))
        return [found, sent];
      sent = withoutUsedApprovals(sent, found.continues ?? presumedMessage(sent, found.chunks));
    }
    newest ??= await this.#origin(message);
    if (newest?.continues !== undefined)
      await checkIsCurrent(message, newest).finally(() => {
        newest.close();
      });
    newest?.close();
    return [free ?? randomId(), newest && hasFailed(newest) ? withoutOpenCalls(sent) : sent];
  }

  /**
   * Returns the newest answer of a message whose latest calls have no follow-up. The first answer has no derived ID, so
   * it is found only as the chat's latest.
   */
  async #origin(message: Message): Promise<Answer | undefined> {
    for (const key of earlierKeys(this.request.chatId, message)) {
      let newest: Answer | undefined;
      for (let attempt = 0; attempt < maxAttempts; attempt++) {
        const found = await this.#find(followUpId(key, attempt));
        if (!found) break;
        (found.id === undefined ? found : newest)?.close();
        if (found.id !== undefined) newest = found;
      }
      if (newest) return newest;
    }
    const latest = await this.#find(null);
    if ((latest?.continues?.id ?? latest?.chunks.find(({ type }) => type === "start")?.messageId) === message.id)
      return latest;
    latest?.close();
    return undefined;
  }

  /**
   * Returns an answer with what is stored of it, if it exists. The lookup is `lenient` unless the answer is `needed`,
   * or the backend stores messages.
   */
  async #find(id: string | null, needed = false, strict = beforePost): Promise<Answer | undefined> {
    const lookup = needed || this.recent.storesMessages ? strict : lenient;
    const reader = this.#reader(id, lookup);
    try {
      if (!(await reader.open())) return undefined;
      const answer = new Answer(reader);
      await answer.catchUp();
      if (answer.id === undefined && typeof answer.end === "object") throw answer.end.error;
      return answer;
    } catch (error) {
      this.#scope.signal.throwIfAborted();
      if (lookup.meansAbsent(error)) return undefined;
      throw error;
    }
  }

  #reader(id: string | null, lookup?: Lookup): Reader {
    return new Reader(
      this.reconnect,
      { ...withAnswer(this.request, id), abortSignal: this.#scope.signal },
      this.options,
      lookup,
    );
  }

  #chain(answer: Answer, entry: Entry, message?: Message, sent?: Message): Chain {
    const find = async (id: string, needed: boolean): Promise<Answer | undefined> => {
      const found = await this.#find(id, needed, midMessage);
      if (
        !found ||
        (await within(
          writerMs,
          found.until(() => found.id !== undefined),
          this.#scope.signal,
        )) !== timedOut
      )
        return found;
      found.close();
      return undefined;
    };
    return new Chain(answer, entry, find, this.request.chatId, message, sent);
  }

  async #deliver(open: () => Promise<Chain | undefined>): Promise<ReadableStream<Chunk> | null> {
    const end = (): null => (this.#scope.abort(), null);
    const fail = (error: unknown): never => {
      end();
      throw error;
    };
    const chain = await open().catch(fail);
    if (!chain) return end();
    const pacer = new Pacer(() => chain.next(), this.options.merge === false ? (chunks) => chunks : merge);
    return new ReadableStream<Chunk>({
      pull: async (controller) => {
        const chunk = await pacer.next().catch(fail);
        this.recent.storesMessages ||= chain.hasMessage;
        this.request.abortSignal?.throwIfAborted();
        if (chunk) {
          controller.enqueue(chunk);
        } else {
          end();
          controller.close();
        }
      },
      cancel: () => void end(),
    });
  }
}
