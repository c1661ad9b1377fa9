// Names the follow-ups of a message. A page computes the same names from the message as from its chunks, before it
// knows any result.
import { encodeText } from "../bytes.js";
import type { Answer } from "./answer.js";
import type { Fields, Message } from "./format.js";
import { hasResult, isResult, lastStep } from "./message.js";

/** The most follow-ups with one key. Later ones get random IDs. */
export const maxAttempts = 100;

/** FNV-1a with 128 bits. Pages without HTTPS have no `crypto.subtle`. */
function hash(text: string): string {
  let sum = 0x6c62272e07bb014262b821756295c58dn;
  for (const byte of encodeText(text)) sum = BigInt.asUintN(128, (sum ^ BigInt(byte)) * 0x1000000000000000000013bn);
  return sum.toString(16).padStart(32, "0");
}

/** Follows the tool calls of a message, through its parts or its chunks. */
export class Calls {
  #messageId: unknown;
  /** The first call of each step that has calls. A page that has stopped reading may lack the others. */
  readonly #firsts: unknown[] = [];
  #stepHasCalls = false;

  constructor(
    private readonly chatId: string,
    message?: Message,
  ) {
    this.#messageId = message?.id;
    for (const part of message?.parts ?? []) this.add(part);
  }

  add({ type, messageId, toolCallId, state }: Fields): void {
    if (type === "start") this.#messageId = messageId ?? this.#messageId;
    if (type === "reset-step" && this.#stepHasCalls) this.#firsts.pop();
    if (["step-start", "start-step", "reset-step"].includes(type)) this.#stepHasCalls = false;
    if (toolCallId === undefined || this.#stepHasCalls || (state === undefined && !type.startsWith("tool-input-")))
      return;
    this.#firsts.push(toolCallId);
    this.#stepHasCalls = true;
  }

  get isEmpty(): boolean {
    return this.#firsts.length === 0;
  }

  /**
   * The ID of the first follow-up to the latest calls, or to a message without calls. A message without an ID has none.
   */
  get key(): string | undefined {
    if (!this.#messageId) return undefined;
    return hash(JSON.stringify([this.chatId, this.#messageId, this.#firsts.length, this.#firsts.at(-1)]));
  }
}

/** Returns the keys that a message had before its present one, the latest first. */
export function earlierKeys(chatId: string, { parts, ...message }: Message): string[] {
  const calls = new Calls(chatId, { ...message, parts: [] });
  const keys = new Set<string>();
  for (const part of parts) {
    calls.add(part);
    if (part.toolCallId !== undefined && calls.key !== undefined) keys.add(calls.key);
  }
  return [...keys].reverse().slice(1);
}

/** A follow-up that is retried or continued has the same key, and the next number. */
export const followUpId = (key: string, attempt: number): string => (attempt === 0 ? key : `${key}-${String(attempt)}`);

/** Returns the number in the ID of a follow-up with that key. */
export function attemptOf(id: string | undefined, key: string): number | undefined {
  return id === key ? 0 : id?.startsWith(`${key}-`) ? Number(id.slice(key.length + 1)) : undefined;
}

const isContent = ({ type }: Fields): boolean => !/^(start|finish|error$|abort$|message-metadata$|data-)/.test(type);

/**
 * Guesses whether sending a message would repeat a follow-up that was stored without its message. If not, the page has
 * seen that one, or there is nothing to see.
 */
export function repeats({ parts }: Message, { chunks, end }: Answer): boolean {
  const firstStep = chunks.findIndex(({ type }) => type === "start-step" || type.startsWith("tool-input-"));
  const results = new Set(
    chunks
      .slice(0, firstStep < 0 ? undefined : firstStep)
      .filter(isResult)
      .map(({ toolCallId }) => toolCallId),
  );
  const upToCalls = parts.slice(0, parts.map(({ toolCallId }) => toolCallId !== undefined).lastIndexOf(true) + 1);
  const calls = lastStep(upToCalls);
  if (calls.some(({ state, toolCallId }) => state === "approval-responded" && (!end || results.has(toolCallId))))
    return true;
  if (calls.some((call) => hasResult(call) && results.has(call.toolCallId)) || (end && !chunks.some(isContent)))
    return false;
  const later = parts.slice(upToCalls.length).map(({ type }) => type === "step-start");
  if (parts.some(({ type }) => type === "step-start"))
    return !later.includes(true) || later.slice(later.indexOf(true)).every(Boolean);
  return parts.length === 0;
}
