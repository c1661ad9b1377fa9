// What a transport remembers of its own follow-ups. A backend need not store messages, nor resume an answer that has
// ended.
import { hasNewInput } from "./decisions.js";
import { attemptOf } from "./followup.js";
import type { Message } from "./format.js";
import { lastCalls } from "./message.js";

/** Beyond this many keys, the oldest post is forgotten. */
const maxPosts = 100;

/** The transport's last follow-up with one key. */
interface Post {
  readonly id: string;
  readonly attempt: number;
  /** A copy of the posted message, with only its latest calls. */
  readonly message: Message;
  /** The backend has started the answer, so its ID is taken. */
  started: boolean;
}

/** The last follow-up that a transport has posted with each key. */
export class Posts {
  readonly #byKey = new Map<string, Post>();

  /** Reports whether the transport has posted that answer itself. */
  has(id: string | undefined): boolean {
    return this.#byKey.values().some((post) => post.id === id);
  }

  /** Reports whether an attempt's ID is known to be used, whatever a lookup says. */
  isTaken(key: string, attempt: number): boolean {
    const post = this.#byKey.get(key);
    return post !== undefined && (attempt < post.attempt || (attempt === post.attempt && post.started));
  }

  /**
   * Reports whether an attempt cannot be the answer to a message: the transport has posted a later attempt, or other
   * results or approvals.
   */
  rulesOut(key: string, attempt: number, message: Message): boolean {
    const post = this.#byKey.get(key);
    return post !== undefined && (attempt < post.attempt || hasNewInput(message, post.message));
  }

  /**
   * Records a follow-up, if its ID derives from its key. The call must precede the request, which may arrive although
   * it fails or is aborted.
   */
  add(key: string | undefined, id: string, message: Message): Post | undefined {
    const attempt = key === undefined ? undefined : attemptOf(id, key);
    if (key === undefined || attempt === undefined) return undefined;
    // The AI SDK changes parts in place, and `structuredClone` refuses the proxies of reactive frameworks.
    const post = {
      id,
      attempt,
      message: JSON.parse(JSON.stringify({ ...message, parts: lastCalls(message.parts) })) as Message,
      started: false,
    };
    this.#byKey.delete(key);
    this.#byKey.set(key, post);
    for (const oldest of [...this.#byKey.keys()].slice(0, -maxPosts)) this.#byKey.delete(oldest);
    return post;
  }
}
