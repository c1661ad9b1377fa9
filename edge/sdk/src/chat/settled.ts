// Completes a message whose answer was stopped or skipped, so that a model accepts the message in later questions.
import type { Fields, Message } from "../answer/format.js";
import { hasResult } from "../answer/message.js";
import { isObject, type Outcome } from "./fold.js";

const unknownOutcome = "The tool was interrupted, and its outcome is unknown.";

export const isDenied = ({ approval }: Fields): boolean => isObject(approval) && approval.approved === false;

const isStreaming = ({ state }: Fields): boolean => state === "streaming" || state === "input-streaming";

const isReasoning = ({ type }: Fields): boolean => type === "reasoning";

/**
 * Reports whether the provider was running a call itself when the answer was interrupted. A provider accepts only its
 * own result for such a call, and not the error that `settled` has added.
 */
const isLostCall = (part: Fields): boolean =>
  part.providerExecuted === true && !part.approval && part.errorText === unknownOutcome;

const isWholeCall = (part: Fields): boolean => part.toolCallId !== undefined && !isStreaming(part) && !isLostCall(part);

function stepsOf(parts: readonly Fields[]): Fields[][] {
  const steps: Fields[][] = [];
  for (const part of parts) {
    if (part.type === "step-start" || steps.length === 0) steps.push([]);
    steps.at(-1)?.push(part);
  }
  return steps;
}

/**
 * Divides a step after its last whole call. The head must stay as it is, because Anthropic and Google require the
 * signatures that precede a call.
 */
function split(step: readonly Fields[]): { head: Fields[]; tail: Fields[] } {
  const end = step.findLastIndex(isWholeCall) + 1;
  return { head: step.slice(0, end), tail: step.slice(end) };
}

/** Removes the IDs by which OpenAI's provider would refer to the items of a response that has not ended. */
function detached(step: readonly Fields[]): Fields[] {
  const { head, tail } = split(step);
  const plain = tail.map((part) => {
    const copy = { ...part };
    if (part.type === "text" || isReasoning(part)) delete copy.providerMetadata;
    return copy;
  });
  return [...head, ...plain];
}

/** Anthropic refuses blank text, and a message whose only part is reasoning without a signature. */
function withoutCutParts(step: readonly Fields[]): Fields[] {
  const { head, tail } = split(detached(step));
  const isBlank = ({ type, text }: Fields): boolean => type === "text" && String(text).trim() === "";
  return [...head, ...tail.filter((part) => !isReasoning(part) && !isBlank(part) && part.state !== "input-streaming")];
}

/** OpenAI refuses reasoning without the item that follows it. */
function withoutDanglingReasoning(step: readonly Fields[]): Fields[] {
  const last = step.findLastIndex((part) => part.type === "text" || part.type === "file" || isWholeCall(part));
  return step.filter((part, index) => index < last || !isReasoning(part));
}

/**
 * Returns a turn or an outcome whose message lacks the parts that would make a provider refuse the conversation. The
 * stored message keeps those parts for pages.
 */
export function forModel<T extends Outcome>(outcome: T): T {
  const { message, error } = outcome;
  if (!message) return outcome;
  const hasFailed = error !== undefined;
  const steps = stepsOf(message.parts);
  const parts = steps.flatMap((step) => {
    // Release 0.9 stored cut parts as done. So after an error, the last step always counts as cut.
    const isLastBeforeError = hasFailed && step === steps.at(-1);
    const isCut = step.some(isStreaming) || step.some(isLostCall) || isLastBeforeError;
    if (!isCut) return hasFailed ? withoutDanglingReasoning(step) : step;
    const wholeParts = withoutCutParts(step).filter((part) => !isLostCall(part));
    return withoutDanglingReasoning(wholeParts);
  });
  return { ...outcome, message: { ...message, parts } };
}

/** Applies `forModel` to the message that a follow-up continues. The answer must store that message unchanged. */
export function withContinuedForModel(messages: readonly Message[]): Message[] {
  const last = messages.at(-1);
  if (last?.role !== "assistant") return [...messages];
  // The message lacks the `error` of its answer, so any of its steps may end with dangling reasoning.
  const parts = stepsOf(forModel({ message: last }).message.parts).flatMap(withoutDanglingReasoning);
  return messages.with(-1, { ...last, parts });
}

/**
 * Returns a message that gets no more follow-ups. Each call has a result, because models refuse a call without one, and
 * no text is still streaming.
 */
export function settled(message: Message): Message {
  const steps = stepsOf(message.parts).map((step) => (step.some(isStreaming) ? detached(step) : step));
  const parts = steps.flat().flatMap((part): Fields[] => {
    if (part.state === "streaming") return part.text === "" ? [] : [{ ...part, state: "done" }];
    if (part.toolCallId === undefined || hasResult(part)) return [part];
    if (part.state === "input-streaming") return [];
    if (isDenied(part)) return [{ ...part, state: "output-denied" }];
    const errorText =
      part.state === "approval-requested" ? "The call was not approved, and the tool has not run." : unknownOutcome;
    return [
      { ...part, state: "output-error", errorText, approval: undefined, output: undefined, preliminary: undefined },
    ];
  });
  return { ...message, parts };
}
