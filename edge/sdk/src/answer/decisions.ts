// Compares a page's approvals and results with those of a stored follow-up. The stored ones count.
import type { Fields, Message } from "./format.js";
import { hasResult, lastCalls, resultOf } from "./message.js";
import { outdatedError } from "./progress.js";

const approved = (part: Fields | undefined): boolean | undefined =>
  (part?.approval as { approved?: boolean } | undefined)?.approved;

/** Returns each of the page's latest calls with its stored version. */
function pairs(own: Message, stored: Message): [Fields, Fields][] {
  const calls = lastCalls(stored.parts);
  return lastCalls(own.parts).flatMap((part) =>
    calls.filter(({ toolCallId }) => toolCallId === part.toolCallId).map((other): [Fields, Fields] => [part, other]),
  );
}

/**
 * Throws if the user has decided otherwise in the stored message, or only there. Version 6 of the AI SDK has no chunk
 * that could correct the page.
 */
export function checkApprovals(own: Message, stored: Message): void {
  if (
    pairs(own, stored).some(([part, other]) => approved(other) !== undefined && approved(part) === !approved(other))
  ) {
    throw Object.assign(new Error("Another tab has decided otherwise, and its decision counts. Reload to see it."), {
      code: "approval-conflict",
    });
  }
  if (pairs(own, stored).some(([part, other]) => approved(other) !== undefined && part.state === "approval-requested"))
    throw outdatedError();
}

/** Returns the chunks that replace the page's results with the stored ones. */
export function corrections(own: Message, stored: Message): Fields[] {
  checkApprovals(own, stored);
  return pairs(own, stored).flatMap(([part, other]) =>
    hasResult(other) && JSON.stringify(resultOf(part)) !== JSON.stringify(resultOf(other)) ? resultOf(other) : [],
  );
}

/** Returns a call's result as JSON with sorted keys, because a database may have reordered them. */
function resultText({ output, errorText }: Fields): string {
  const sorted = (_: string, value: unknown): unknown =>
    value && typeof value === "object" && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
      : value;
  return JSON.stringify({ output, errorText }, sorted);
}

/**
 * Reports whether the page has an approval or a result that it has not `posted`. The result of an approved call, or of
 * the provider's, comes from the backend.
 */
export function hasNewInput(own: Message, posted: Message): boolean {
  return pairs(own, posted).some(([part, other]) => {
    if (approved(part) !== undefined && approved(part) !== approved(other)) return true;
    return (
      hasResult(part) &&
      (hasResult(other) ? resultText(part) !== resultText(other) : !part.approval && !part.providerExecuted)
    );
  });
}

/**
 * Stands in for the message of a follow-up that was stored without it. Only a stored denial proves that the follow-up
 * has not used an approval.
 */
export function presumedMessage(own: Message, chunks: readonly Fields[]): Message {
  const denied = new Set(
    chunks.filter(({ type }) => type === "tool-output-denied").map(({ toolCallId }) => toolCallId),
  );
  return { ...own, parts: lastCalls(own.parts).filter(({ toolCallId }) => !denied.has(toolCallId)) };
}

function withInterrupted(own: Message, calls: Fields[]): Message {
  const unknown = {
    state: "output-error",
    output: undefined,
    preliminary: undefined,
    errorText: "The tool was interrupted, and its outcome is unknown.",
  };
  return calls.length === 0
    ? own
    : { ...own, parts: own.parts.map((part) => (calls.includes(part) ? { ...part, ...unknown } : part)) };
}

/**
 * Returns the message with an error for each call that a failed answer has left without a result. Models refuse such
 * calls, or take a preliminary output for the result.
 */
export const withoutOpenCalls = (own: Message): Message =>
  withInterrupted(
    own,
    lastCalls(own.parts).filter(({ state, preliminary }) => state === "input-available" || preliminary),
  );

/**
 * Returns the message with an error for each call without a result that an earlier follow-up, which continued
 * `earlier`, may have begun.
 */
export function withoutUsedApprovals(own: Message, earlier: Message): Message {
  return withInterrupted(
    own,
    pairs(own, earlier).flatMap(([part, other]) => (approved(other) && !hasResult(part) ? [part] : [])),
  );
}
