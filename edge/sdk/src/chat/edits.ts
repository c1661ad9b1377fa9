// The option `cutIsEdit`: turns a question that takes the place of removed messages into an edit.
import type { Question } from "../answer/backend.js";
import type { Message } from "../answer/format.js";
import { targetIn } from "./posted.js";

/**
 * The handler takes a question with the ID of a stored one as an edit, so this posts the question under that ID.
 *
 * For example, a `Chat` has the questions A, B and C. The page removes B and C, and asks X. X is posted as B, which
 * replaces B and C. Until the next load, the page still calls that question X, so a regeneration of X is posted as B
 * too, and so is a question Y that takes the place of X.
 *
 * Only questions that this `Chat` has had can count as removed. A tab that lacks another tab's question, or has not
 * loaded yet, therefore replaces nothing.
 */
export class Edits {
  /** The stored IDs of the questions that the `Chat` had at its last load or question. */
  #questions: string[] = [];
  /** The stored ID of each edit, by the ID that the page gave it. It has one entry for each edit of this `Chat`. */
  readonly #storedIds = new Map<string, string>();

  /** Returns the ID under which a message of the page is stored. */
  storedId(id: string): string {
    return this.#storedIds.get(id) ?? id;
  }

  /** Takes note of the messages that the `Chat` has now. */
  remember(messages: readonly Message[]): void {
    this.#questions = messages.filter(({ role }) => role === "user").map(({ id }) => this.storedId(id));
  }

  /** Returns the request with the stored IDs, and whether its question is stored under another ID than the page's. */
  translate(request: Question): { request: Question; isRenamed: boolean } {
    const messages = (request.messages ?? []) as readonly Message[];
    const target = targetIn(messages, request.messageId);
    if (target?.role === "user") {
      const removed = this.#firstRemoved(messages, target);
      if (removed !== undefined) this.#storedIds.set(target.id, removed);
      this.remember(messages);
    }

    const renamed = messages.map((message) => ({ ...message, id: this.storedId(message.id) }));
    const isRenamed = target !== undefined && this.#storedIds.has(target.id);
    // Without `messageId`, the handler refuses a question whose ID it has stored.
    const messageId = isRenamed ? this.storedId(target.id) : request.messageId;
    return { request: { ...request, messages: renamed, messageId }, isRenamed };
  }

  /**
   * Returns the question whose place a new one takes. Only a cut at the end counts: if the page has removed A but kept
   * B, an edit of A would also drop B.
   */
  #firstRemoved(messages: readonly Message[], question: Message): string | undefined {
    const isNew = !this.#questions.includes(this.storedId(question.id));
    if (!isNew) return undefined;
    const kept = new Set(messages.map(({ id }) => this.storedId(id)));
    const lastKept = this.#questions.findLastIndex((id) => kept.has(id));
    return this.#questions[lastKept + 1];
  }
}
