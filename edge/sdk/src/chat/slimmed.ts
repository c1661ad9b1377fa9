// What a page uploads of its messages. The backend has the history, so it needs little.
import type { Question } from "../answer/backend.js";
import type { Chunk, Fields, Message } from "../answer/format.js";
import { lastCalls } from "../answer/message.js";
import { targetIn } from "./posted.js";

/** How many stored outputs are remembered. Forgetting one costs its upload. */
const maxOutputs = 1000;

/** Leaves only the IDs and roles of the messages that the request is not about. */
export function slimmed(question: Question): Question {
  const target = targetIn(question.messages ?? [], question.messageId);
  return {
    ...question,
    messages: question.messages?.map((message) =>
      message === target ? message : { id: (message as Message).id, role: message.role, parts: [] },
    ),
  };
}

/**
 * The tool calls whose outputs came from the backend. A message does not tell them from the outputs of client-side
 * tools, which a follow-up must upload.
 */
export class StoredOutputs {
  readonly #keys = new Set<string>();

  has(chatId: string, toolCallId: unknown): boolean {
    return this.#keys.has(JSON.stringify([chatId, toolCallId]));
  }

  /** Takes note of a chunk that the page receives. */
  note(chatId: string, chunk: Chunk): void {
    const { type, toolCallId } = chunk as Fields;
    if (toolCallId === undefined) return;
    const key = JSON.stringify([chatId, toolCallId]);
    // Some providers use a call's ID again in a later step, so every other chunk of a call resets it.
    this.#keys.delete(key);
    if (type !== "tool-output-available") return;
    this.#keys.add(key);
    for (const oldest of [...this.#keys].slice(0, -maxOutputs)) this.#keys.delete(oldest);
  }

  clear(): void {
    this.#keys.clear();
  }
}

/** Returns what the handler reads of a follow-up's message: the page's decisions and results for the latest calls. */
export function followUpOf({ id, role, parts }: Message, chatId: string, stored: StoredOutputs): Message {
  const calls = lastCalls(parts).map((call): Fields => {
    const { type, toolCallId, approval, state, output, errorText } = call;
    const isFromBackend = call.providerExecuted === true || stored.has(chatId, toolCallId);
    return isFromBackend ? { type, toolCallId, approval } : { type, toolCallId, approval, state, output, errorText };
  });
  return { id, role, parts: calls };
}
