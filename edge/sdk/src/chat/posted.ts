// Takes from a page's POST the little that a user may decide: a question, approvals, and the results of client-side
// tools.
import { withoutOpenCalls, withoutUsedApprovals } from "../answer/decisions.js";
import type { Fields, Message } from "../answer/format.js";
import { lastCalls } from "../answer/message.js";
import { isObject } from "./fold.js";
import { Refusal } from "./refusal.js";
import { isDenied } from "./settled.js";

const maxMessageId = 256;

/** The server's limit is 511, and a stored message is inside a record. */
const maxDepth = 500;

export interface Posted {
  /** A question, with only the fields that a user may set, or the unchecked message that a follow-up continues. */
  message: Message;
  /** The IDs of the page's messages. */
  known: Set<unknown>;
  /** The page sends the message for the first time: the request is no edit, regeneration or retry. */
  isFirst: boolean;
  /** A file of the question had a `providerReference`, which `message` lacks. */
  hadReference: boolean;
}

/** The AI SDK's tools by name. Only those without `execute` are client-side. */
export type Tools = Record<string, { execute?: unknown }>;

/** `Uploads` decides which of these URLs a chat accepts. */
function questionPart({ type, text, url, mediaType, filename, id, data }: Fields): Fields {
  if (type === "text" && typeof text === "string") return { type, text };
  if (
    type === "file" &&
    typeof url === "string" &&
    /^(data|https?):/.test(url) &&
    URL.canParse(url) &&
    typeof mediaType === "string"
  ) {
    return { type, url, mediaType, filename: typeof filename === "string" ? filename : undefined };
  }
  if (type.startsWith("data-")) return { type, id: typeof id === "string" ? id : undefined, data };
  throw new Refusal(400, "A question may have only text, data parts, and files with a data: or https: URL.");
}

const isDeeper = (value: unknown, depth: number): boolean =>
  typeof value === "object" &&
  value !== null &&
  (depth === 0 || Object.values(value).some((inner) => isDeeper(inner, depth - 1)));

/** Returns the message that a request is about: the one that `messageId` names, or the last. */
export function targetIn<M>(messages: readonly M[], messageId: unknown): M | undefined {
  return (
    messages.find((message) => isObject(message) && messageId !== undefined && message.id === messageId) ??
    messages.at(-1)
  );
}

export function parsePosted({ messages, messageId, trigger }: Record<string, unknown>): Posted {
  const list = Array.isArray(messages) ? messages.filter(isObject) : [];
  const { id, role, metadata, parts } = targetIn(list, messageId) ?? {};
  const isPart = (part: unknown): part is Fields => isObject(part) && typeof part.type === "string";
  if (
    typeof id !== "string" ||
    id === "" ||
    id.length > maxMessageId ||
    !Array.isArray(parts) ||
    !parts.every(isPart)
  ) {
    throw new Refusal(
      400,
      `The field messages must end with a message that has parts, and an ID of at most ${String(maxMessageId)} characters.`,
    );
  }
  if (isDeeper({ metadata, parts }, maxDepth)) throw new Refusal(400, "The message is nested too deeply.");
  const known = new Set(list.map((message) => message.id));
  const isFirst = trigger === "submit-message" && messageId == null;
  if (role === "assistant") return { message: { id, role, parts }, known, isFirst, hadReference: false };
  if (role !== "user") throw new Refusal(400, 'A question must have the role "user".');
  if (parts.length === 0) throw new Refusal(400, "The question is empty.");
  const hadReference = parts.some((part) => part.type === "file" && part.providerReference != null);
  return { message: { id, role, metadata, parts: parts.map(questionPart) }, known, isFirst, hadReference };
}

const toolNameOf = ({ type, toolName }: Fields): string =>
  type === "dynamic-tool" ? String(toolName) : type.slice("tool-".length);

function withDecision(call: Fields, { approval }: Partial<Fields>): Fields {
  if (call.state !== "approval-requested" || !isObject(call.approval) || !isObject(approval)) return call;
  const { id, approved, reason } = approval;
  if (id !== call.approval.id || typeof approved !== "boolean") return call;
  return {
    ...call,
    state: "approval-responded",
    approval: { ...call.approval, approved, reason: typeof reason === "string" ? reason : undefined },
  };
}

function withResult(call: Fields, { state, output, errorText }: Partial<Fields>): Fields {
  const isApproved = call.state === "approval-responded" && !isDenied(call);
  const awaitsResult = call.state === "input-available" || isApproved;
  if (!awaitsResult) return call;
  if (state === "output-available") return { ...call, state, output };
  return state === "output-error" && typeof errorText === "string" ? { ...call, state, errorText } : call;
}

/**
 * Returns the stored message with the page's decisions and results, for a follow-up.
 * A call that an earlier answer may have begun gets an error, as it does in the page, so that no tool runs twice.
 */
export function continued(stored: Message, failed: boolean, posted: Message, tools: Tools): Message {
  const calls = new Set(lastCalls(stored.parts));
  const answers = new Map(lastCalls(posted.parts).map((part) => [part.toolCallId, part]));

  function continuedCall(call: Fields): Fields {
    const name = toolNameOf(call);
    const tool = Object.hasOwn(tools, name) ? tools[name] : undefined;
    const isClientSide = tool !== undefined && !tool.execute && !call.providerExecuted;

    // The page may decide on any call, but may supply a result only for a client-side tool.
    const answer = answers.get(call.toolCallId) ?? {};
    const decided = withDecision(call, answer);
    const part = isClientSide ? withResult(decided, answer) : decided;

    const isOpen = part.state === "input-available" && !part.providerExecuted && !failed;
    if (part.state === "approval-requested" || (isOpen && isClientSide))
      throw new Refusal(409, "A tool call awaits your approval or answer.");
    if (!isOpen) return part;
    if (!tool)
      throw new TypeError(
        `the page has answered a call of ${JSON.stringify(name)}: pass client-side tools in the option tools of chatHandler`,
      );
    // A server-side call without a result may have begun in the earlier answer.
    return withoutOpenCalls({ ...stored, parts: [part] }).parts[0] ?? part;
  }

  const parts = stored.parts.map((part) => (calls.has(part) ? continuedCall(part) : part));
  const message = withoutUsedApprovals({ ...stored, parts }, stored);
  return failed ? withoutOpenCalls(message) : message;
}
