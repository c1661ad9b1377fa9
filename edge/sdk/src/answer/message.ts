// The AI SDK's UI message, and the chunks that make a page build a given one without running its tools.
import { type Fields, markType, type Message } from "./format.js";

/** Returns the message if a follow-up can continue it. */
export function asContinued(message: { role: string } | undefined): Message | undefined {
  const { id, role, parts } = (message ?? {}) as Partial<Message>;
  return role === "assistant" && typeof id === "string" && id !== "" && Array.isArray(parts)
    ? (message as Message)
    : undefined;
}

/** Reports whether the AI SDK passes a chunk to `onToolCall`. */
export const isCall = (chunk: Fields): boolean => chunk.type === "tool-input-available" && !chunk.providerExecuted;

export const isResult = (chunk: Fields): boolean => chunk.type.startsWith("tool-output-") && !chunk.preliminary;

export const hasResult = (part: Fields): boolean => String(part.state).startsWith("output-") && !part.preliminary;

/** Returns the parts or chunks of the last step. */
export function lastStep(items: readonly Fields[]): Fields[] {
  return items.slice(items.map(({ type }) => type === "step-start" || type === "start-step").lastIndexOf(true) + 1);
}

/** Returns the calls of the last step that has any. */
export function lastCalls(parts: readonly Fields[]): Fields[] {
  const isTool = ({ toolCallId }: Fields): boolean => toolCallId !== undefined;
  return lastStep(parts.slice(0, parts.map(isTool).lastIndexOf(true) + 1)).filter(isTool);
}

/** Returns chunks that give the page a call's whole input, but do not reach `onToolCall`. */
export function silent({ input, ...call }: Fields): Fields[] {
  const start = { ...call, type: "tool-input-start" };
  return input === undefined
    ? [start]
    : [start, { type: "tool-input-delta", toolCallId: call.toolCallId, inputTextDelta: JSON.stringify(input) }];
}

/** Returns the chunk with the output or the error of a tool's part, if it has one. */
export function resultOf({
  state,
  toolCallId,
  output,
  errorText,
  preliminary,
  resultProviderMetadata: providerMetadata,
}: Fields): Fields[] {
  if (state === "output-available")
    return [{ type: "tool-output-available", toolCallId, output, preliminary, providerMetadata }];
  return state === "output-error" ? [{ type: "tool-output-error", toolCallId, errorText, providerMetadata }] : [];
}

/**
 * Returns a chunk that adds a part as it is. No regular chunk can: version 6 of the AI SDK has none for the response to
 * an approval. The AI SDK adds the very object of a data chunk to the message, after it has read `transient`. That is
 * when this one becomes the part.
 */
function verbatim(part: Fields): Fields {
  const chunk: Fields = { type: markType };
  const become = (): undefined => {
    delete chunk.transient;
    Object.assign(chunk, part);
  };
  // `onData` gets the part, and may expect these fields in whatever it gets. They are not enumerable, so copies lack
  // them.
  return Object.defineProperties(chunk, {
    data: { value: {}, configurable: true },
    transient: { get: become, configurable: true },
  });
}

/** Returns a chunk with the effect of a call and the chunks of its input, which does not reach `onToolCall`. */
export function unannounced({
  dynamic,
  toolName,
  toolCallId,
  input,
  title,
  toolMetadata,
  providerExecuted,
  providerMetadata: callProviderMetadata,
}: Fields): Fields {
  const name = dynamic ? { type: "dynamic-tool", toolName } : { type: `tool-${String(toolName)}` };
  return verbatim({
    ...name,
    toolCallId,
    state: "input-available",
    input,
    title,
    toolMetadata,
    providerExecuted,
    callProviderMetadata,
  });
}

export function chunksOfTool(part: Fields): Fields[] {
  const {
    type,
    state,
    toolCallId,
    input,
    title,
    toolMetadata,
    providerExecuted,
    callProviderMetadata: providerMetadata,
  } = part;
  const name =
    type === "dynamic-tool" ? { toolName: part.toolName, dynamic: true } : { toolName: type.slice("tool-".length) };
  const call = {
    type: "tool-input-available",
    toolCallId,
    ...name,
    input,
    title,
    toolMetadata,
    providerExecuted,
    providerMetadata,
  };
  if (part.approval === undefined && state === "input-available") return [call];
  return part.approval === undefined && state === "output-available"
    ? [...silent(call), ...resultOf(part)]
    : [verbatim(part)];
}

function chunksOfPart(part: Fields, index: number): Fields[] {
  if (part.toolCallId !== undefined) return chunksOfTool(part);
  const { type, text, state, id = `earlier-${String(index)}`, ...rest } = part;
  if (type === "step-start") return [Object.keys(part).length > 1 ? verbatim(part) : { type: "start-step" }];
  if (type !== "text" && type !== "reasoning") return [{ ...part }]; // files, sources and data are their own chunks
  const chunks = [
    { ...rest, type: `${type}-start`, id },
    { type: `${type}-delta`, id, delta: text },
  ];
  return state === "streaming" ? chunks : [...chunks, { ...rest, type: `${type}-end`, id }];
}

export const chunksOf = ({ id, metadata, parts }: Message): Fields[] => [
  { type: "start", messageId: id, messageMetadata: metadata },
  ...parts.flatMap(chunksOfPart),
];
