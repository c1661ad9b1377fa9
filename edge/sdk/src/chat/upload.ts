// What a page uploads of its messages. The backend has the history, so it needs little.
import type { Question } from "../answer/backend.js";
import type { Message } from "../answer/format.js";
import { targetIn } from "./posted.js";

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
