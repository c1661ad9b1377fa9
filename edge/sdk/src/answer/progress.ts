// Compares how far a page and a stored answer have got with a message.
import type { Answer } from "./answer.js";
import type { Fields, Message } from "./format.js";
import { hasResult, isResult, lastStep } from "./message.js";

const isTool = ({ toolCallId }: Fields): boolean => toolCallId !== undefined;

export const hasFailed = ({ chunks }: { chunks: readonly Fields[] }): boolean => chunks.some(({ type }) => type === "error" || type === "abort");

/** Returns as much of the parts after an answer as a comparison needs. A page reads nothing after an error. */
function partsAfter({ continues, chunks }: Answer): Fields[] {
  const parts = (continues?.parts ?? []).map((part) => ({ ...part }));
  const texts = new Map<string, Fields>();
  for (const chunk of chunks) {
    const { type, id, delta, toolCallId } = chunk;
    const [kind = "", phase] = type.split("-");
    const sameCall = (part: Fields): boolean => part.toolCallId === toolCallId;
    if (type === "error") break;
    if (type === "reset-step") parts.length -= lastStep(parts).length;
    else if (isTool(chunk)) {
      if (phase === "input" && !lastStep(parts).some(sameCall)) parts.push({ type, toolCallId });
      if (isResult(chunk)) Object.assign(parts.filter(sameCall).at(-1) ?? {}, { state: "output-available", preliminary: false });
    } else if (kind === "text" || kind === "reasoning") {
      const name = `${kind} ${String(id)}`;
      const part = (phase === "start" ? undefined : texts.get(name)) ?? { type: kind, text: "" };
      if (phase === "start") parts.push(part);
      if (phase === "delta") part.text = String(part.text) + String(delta);
      texts.set(name, part);
    } else parts.push(chunk);
  }
  return parts;
}

/** Returns the number of calls, and what the model has produced after the last. A page may lack the start of a step that has nothing yet. */
function extent(parts: readonly Fields[]): { calls: number; tail: string } {
  const textOf = ({ type, text }: Fields): string => (type === "text" || type === "reasoning" ? String(text) : /^(file$|source-)/.test(type) ? `\0${type}` : "");
  return { calls: parts.filter(isTool).length, tail: parts.slice(parts.map(isTool).lastIndexOf(true) + 1).map(textOf).join("") };
}

/** Reports whether the page lacks a call, a result or text that the answer has. */
export function isBehind(message: Message, answer: Answer): boolean {
  const parts = partsAfter(answer);
  const [own, stored, results] = [extent(message.parts), extent(parts), message.parts.filter(isTool).map(hasResult)];
  if (own.calls !== stored.calls) return own.calls < stored.calls;
  return !own.tail.startsWith(stored.tail) || parts.filter(isTool).some((part, index) => hasResult(part) && !results[index]);
}

/** Reports whether the answer begins where the page is, and has or may get something new for it. */
export function canJoin(message: Message, answer: Answer): boolean {
  const before = answer.continues?.parts ?? [];
  const [own, stored] = [extent(message.parts), extent(before)];
  const begun = (parts: readonly Fields[]): number => parts.filter(({ state }) => state === "streaming").length; // a text may still be empty
  return own.calls === stored.calls && own.tail === stored.tail && begun(message.parts) <= begun(before) && (!answer.end || isBehind(message, answer));
}

const outdated = "message-outdated";

export const outdatedError = (): Error => Object.assign(new Error("The answer has gone on without this page. Reload to see it."), { code: outdated });

export const isOutdated = (error: unknown): boolean => (error as { code?: unknown } | null)?.code === outdated;

/**
 * Returns once the message's newest answer has ended, if the page has all of it. Otherwise a new answer would fork the message.
 * The page cannot join in the middle: outside a resume, the AI SDK neither replaces a message nor continues a text.
 */
export async function checkIsCurrent(message: Message, newest: Answer): Promise<void> {
  await newest.until(() => isBehind(message, newest));
  if (isBehind(message, newest)) throw outdatedError();
  if (typeof newest.end === "object") throw newest.end.error;
}
