// Compares a page's approvals and results with those of a stored follow-up. The stored ones count.
import type { Fields, Message } from "./format.js";
import { hasResult, lastCalls, resultOf } from "./message.js";
import { outdatedError } from "./progress.js";

const approved = (part: Fields | undefined): boolean | undefined => (part?.approval as { approved?: boolean } | undefined)?.approved;

/** Returns each of the page's latest calls with its stored version. */
function pairs(own: Message, stored: Message): [Fields, Fields][] {
  const calls = lastCalls(stored.parts);
  return lastCalls(own.parts).flatMap((part) => calls.filter(({ toolCallId }) => toolCallId === part.toolCallId).map((other): [Fields, Fields] => [part, other]));
}

/** Throws if the user has decided otherwise in the stored message, or only there. Version 6 of the AI SDK has no chunk that could correct the page. */
export function checkApprovals(own: Message, stored: Message): void {
  if (pairs(own, stored).some(([part, other]) => approved(other) !== undefined && approved(part) === !approved(other))) {
    throw Object.assign(new Error("Another tab has decided otherwise, and its decision counts. Reload to see it."), { code: "approval-conflict" });
  }
  if (pairs(own, stored).some(([part, other]) => approved(other) !== undefined && part.state === "approval-requested")) throw outdatedError();
}

/** Returns the chunks that replace the page's results with the stored ones. */
export function corrections(own: Message, stored: Message): Fields[] {
  checkApprovals(own, stored);
  return pairs(own, stored).flatMap(([part, other]) => (hasResult(other) && JSON.stringify(resultOf(part)) !== JSON.stringify(resultOf(other)) ? resultOf(other) : []));
}

function withInterrupted(own: Message, calls: Fields[]): Message {
  const unknown = { state: "output-error", output: undefined, preliminary: undefined, errorText: "The tool was interrupted, and its outcome is unknown." };
  return calls.length === 0 ? own : { ...own, parts: own.parts.map((part) => (calls.includes(part) ? { ...part, ...unknown } : part)) };
}

/** Returns the message with an error for each call that a failed answer has left without a result. Models refuse such calls, or take a preliminary output for the result. */
export const withoutOpenCalls = (own: Message): Message => withInterrupted(own, lastCalls(own.parts).filter(({ state, preliminary }) => state === "input-available" || preliminary));

/** Returns the message with an error for each call without a result that an earlier follow-up, which continued `earlier`, may have begun. */
export function withoutUsedApprovals(own: Message, earlier: Message): Message {
  return withInterrupted(own, pairs(own, earlier).flatMap(([part, other]) => (approved(other) && !hasResult(part) ? [part] : [])));
}
