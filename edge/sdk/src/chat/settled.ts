// Completes a message whose answer was stopped or skipped, so that a model accepts the message in later questions.
import type { Fields, Message } from "../answer/format.js";
import { hasResult } from "../answer/message.js";
import { isObject } from "./fold.js";

export const isDenied = ({ approval }: Fields): boolean => isObject(approval) && approval.approved === false;

/**
 * Returns a message that gets no more follow-ups. Each call has a result, because models refuse a call without one, and
 * no text is still streaming.
 */
export function settled(message: Message): Message {
  const parts = message.parts.flatMap((part): Fields[] => {
    if (part.state === "streaming") return part.text === "" ? [] : [{ ...part, state: "done" }];
    if (part.toolCallId === undefined || hasResult(part)) return [part];
    if (part.state === "input-streaming") return [];
    if (isDenied(part)) return [{ ...part, state: "output-denied" }];
    const errorText =
      part.state === "approval-requested"
        ? "The call was not approved, and the tool has not run."
        : "The tool was interrupted, and its outcome is unknown.";
    return [
      { ...part, state: "output-error", errorText, approval: undefined, output: undefined, preliminary: undefined },
    ];
  });
  return { ...message, parts };
}
