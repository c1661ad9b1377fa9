// Compares how far a page and a stored answer have got with a message.
import type { Answer } from "./answer.js";
import type { Fields, Message } from "./format.js";
import { hasResult, isResult, lastStep } from "./message.js";

const isTool = ({ toolCallId }: Fields): boolean => toolCallId !== undefined;

export const hasFailed = ({ chunks }: { chunks: readonly Fields[] }): boolean =>
  chunks.some(({ type }) => type === "error" || type === "abort");

/** Returns the fields by which a chunk advances its call. */
function effectOf(chunk: Fields): Partial<Fields> {
  if (isResult(chunk) || chunk.type === "tool-input-error") return { state: "output-available", preliminary: false };
  if (chunk.type === "tool-input-available") return { state: "input-available" };
  return chunk.type === "tool-approval-request" ? { approval: {} } : {};
}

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
      if (phase === "input" && !lastStep(parts).some(sameCall))
        parts.push({ type, toolCallId, state: "input-streaming" });
      Object.assign(parts.filter(sameCall).at(-1) ?? {}, effectOf(chunk));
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

/**
 * Returns the number of calls, and what the model has produced after the last. A page may lack the start of a step that
 * has nothing yet.
 */
function extent(parts: readonly Fields[]): { calls: number; tail: string } {
  const textOf = ({ type, text }: Fields): string =>
    type === "text" || type === "reasoning" ? String(text) : /^(file$|source-)/.test(type) ? `\0${type}` : "";
  return {
    calls: parts.filter(isTool).length,
    tail: parts
      .slice(parts.map(isTool).lastIndexOf(true) + 1)
      .map(textOf)
      .join(""),
  };
}

/**
 * Reports whether a call that is open in the page `lacks` something of its stored version. Both lists have the same
 * calls.
 */
function someOpenCall(
  own: readonly Fields[],
  stored: readonly Fields[],
  lacks: (call: Fields, other: Fields) => boolean,
): boolean {
  const others = stored.filter(isTool);
  return own.filter(isTool).some((call, index) => !hasResult(call) && lacks(call, others[index] ?? call));
}

/**
 * Reports whether a call lacks the end of its input, or its request for approval. Only a resume gives the page those.
 */
const isPartial = (call: Fields, other: Fields): boolean =>
  (call.state === "input-streaming" && other.state !== call.state) || (!call.approval && Boolean(other.approval));

/**
 * Reports whether a text that is open in the page is longer in its stored version. A text may go on after later parts
 * have begun.
 */
function lacksText(own: readonly Fields[], stored: readonly Fields[]): boolean {
  return ["text", "reasoning"].some((kind) => {
    const ofKind = ({ type }: Fields): boolean => type === kind;
    const lengths = stored.filter(ofKind).map(({ text }) => String(text).length);
    return own
      .filter(ofKind)
      .some(({ state, text }, index) => state === "streaming" && String(text).length < (lengths[index] ?? 0));
  });
}

/** Reports whether the page lacks a call, a part of one, a result or text that the answer has. */
export function isBehind(message: Message, answer: Answer): boolean {
  const parts = partsAfter(answer);
  const [own, stored] = [extent(message.parts), extent(parts)];
  if (own.calls !== stored.calls) return own.calls < stored.calls;
  return (
    !own.tail.startsWith(stored.tail) ||
    lacksText(message.parts, parts) ||
    someOpenCall(message.parts, parts, (call, other) => hasResult(other) || isPartial(call, other))
  );
}

/** Reports whether the answer begins where the page is, and has or may get something new for it. */
export function canJoin(message: Message, answer: Answer): boolean {
  const before = answer.continues?.parts ?? [];
  const [own, stored] = [extent(message.parts), extent(before)];
  // A text may still be empty.
  const begun = (parts: readonly Fields[]): number => parts.filter(({ state }) => state === "streaming").length;
  if (own.calls !== stored.calls || lacksText(message.parts, before) || someOpenCall(message.parts, before, isPartial))
    return false;
  return (
    own.tail === stored.tail && begun(message.parts) <= begun(before) && (!answer.end || isBehind(message, answer))
  );
}

const outdated = "message-outdated";

export const outdatedError = (): Error =>
  Object.assign(new Error("The answer has gone on without this page. Reload to see it."), { code: outdated });

export const isOutdated = (error: unknown): boolean => (error as { code?: unknown } | null)?.code === outdated;

/**
 * Returns once the message's newest answer has ended, if the page has all of it. Otherwise a new answer would fork the
 * message. The page cannot join in the middle: outside a resume, the AI SDK neither replaces a message nor continues a
 * text.
 */
export async function checkIsCurrent(message: Message, newest: Answer): Promise<void> {
  await newest.until(() => isBehind(message, newest));
  if (isBehind(message, newest)) throw outdatedError();
  if (typeof newest.end === "object") throw newest.end.error;
}
