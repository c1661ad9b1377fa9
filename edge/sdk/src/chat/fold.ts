// Builds the message that a page has after an answer's chunks. The tests compare it with the AI SDK's
// `readUIMessageStream`.
import { type Fields, type Mark, markType, type Message } from "../answer/format.js";
import { lastStep } from "../answer/message.js";

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Returns the fields that have a value. */
const given = (fields: Record<string, unknown>): Record<string, unknown> =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));

function merged(base: unknown, update: unknown): unknown {
  if (!isObject(base) || !isObject(update)) return update;
  return {
    ...base,
    ...Object.fromEntries(Object.entries(update).map(([key, value]) => [key, merged(base[key], value)])),
  };
}

/** Gives a call whose chunks have ended early its input, if that is complete. No model gets such a call. */
function withInput(part: Fields): Fields {
  if (part.state !== "input-streaming" || typeof part.rawInput !== "string") return part;
  try {
    return { ...part, input: JSON.parse(part.rawInput) as unknown };
  } catch {
    return part;
  }
}

class Builder {
  readonly parts: Fields[];
  metadata: unknown;
  readonly #texts = new Map<string, Fields>();

  constructor(
    public id: string,
    continued?: Message | null,
  ) {
    this.parts = structuredClone([...(continued?.parts ?? [])]);
    this.metadata = continued?.metadata;
  }

  add(chunk: Fields): void {
    const { type } = chunk;
    if (/^(text|reasoning)-(start|delta|end)$/.test(type)) this.#text(chunk);
    else if (type.startsWith("tool-input-")) this.#input(chunk);
    else if (type.startsWith("tool-")) this.#outcome(chunk);
    else if (type.startsWith("data-")) this.#data(chunk);
    else if (type === "start-step") this.parts.push({ type: "step-start" });
    else if (type === "finish-step") this.#finishStep(chunk);
    else if (type === "reset-step") this.parts.length -= lastStep(this.parts).length;
    else if (/^(file|reasoning-file|source-url|source-document|custom|steering-message)$/.test(type))
      this.parts.push(chunk);
    else if (chunk.messageMetadata != null) this.metadata = merged(this.metadata, chunk.messageMetadata);
    if (type === "start" && typeof chunk.messageId === "string") this.id = chunk.messageId;
  }

  #text({ type, id, delta, providerMetadata, citations }: Fields): void {
    const [kind = "", phase] = type.split("-");
    const key = `${kind} ${String(id)}`;
    if (phase === "start") {
      const begun = { type: kind, ...(kind === "reasoning" && { id }), text: "", state: "streaming" };
      this.#texts.set(key, begun);
      this.parts.push(begun);
    }
    const part = this.#texts.get(key);
    if (!part) return;
    if (phase === "delta") part.text = String(part.text) + String(delta);
    Object.assign(part, given({ providerMetadata, citations, state: phase === "end" ? "done" : undefined }));
  }

  #input({
    type,
    toolCallId,
    toolName,
    dynamic,
    input,
    inputTextDelta,
    errorText,
    title,
    toolMetadata,
    providerExecuted,
    providerMetadata,
  }: Fields): void {
    let part = lastStep(this.parts).find((each) => each.toolCallId === toolCallId);
    if (type === "tool-input-delta") {
      if (part) part.rawInput = ((part.rawInput ?? "") as string) + String(inputTextDelta);
      return;
    }
    if (!part)
      this.parts.push(
        (part = dynamic
          ? { type: "dynamic-tool", toolName, toolCallId }
          : { type: `tool-${String(toolName)}`, toolCallId }),
      );
    const fields =
      type === "tool-input-error"
        ? { state: "output-error", errorText, resultProviderMetadata: providerMetadata }
        : {
            state: type === "tool-input-start" ? "input-streaming" : "input-available",
            title,
            callProviderMetadata: providerMetadata,
          };
    Object.assign(part, { rawInput: undefined }, given({ ...fields, input, toolMetadata, providerExecuted }));
  }

  #outcome(chunk: Fields): void {
    const {
      type,
      toolCallId,
      approvalId,
      reason,
      output,
      errorText,
      preliminary,
      providerExecuted,
      providerMetadata,
      toolMetadata,
    } = chunk;
    const part = this.parts.findLast((each) =>
      toolCallId === undefined
        ? isObject(each.approval) && each.approval.id === approvalId
        : each.toolCallId === toolCallId,
    );
    if (!part) return;
    if (type === "tool-approval-request") {
      const { approvalDescriptor: descriptor, inputSchemaInput, isAutomatic, signature } = chunk;
      Object.assign(part, {
        state: "approval-requested",
        approval: given({
          id: approvalId,
          descriptor,
          inputSchemaInput,
          requestReason: reason,
          isAutomatic,
          signature,
        }),
      });
    } else if (type === "tool-approval-response") {
      const approval = { ...(part.approval as object), ...given({ approved: chunk.approved, reason }) };
      Object.assign(
        part,
        given({ state: "approval-responded", approval, providerExecuted, callProviderMetadata: providerMetadata }),
      );
    } else if (type.startsWith("tool-output-")) {
      Object.assign(
        part,
        { state: type.slice("tool-".length), output, errorText, preliminary },
        given({ providerExecuted, toolMetadata, resultProviderMetadata: providerMetadata }),
      );
    }
  }

  #data(chunk: Fields): void {
    if (chunk.transient) return;
    const part =
      chunk.id == null ? undefined : this.parts.find(({ type, id }) => type === chunk.type && id === chunk.id);
    if (part) part.data = chunk.data;
    else this.parts.push(chunk);
  }

  /** Version 7 notes in a step's first part which results came after the step. */
  #finishStep({ runningToolResults = [], lateToolCallIds = [] }: Fields): void {
    const note = (before: number, field: string, value: unknown): void => {
      const step = this.parts.slice(0, Math.max(before, 0)).findLast(({ type }) => type === "step-start");
      if (step) step[field] = [...((step[field] ?? []) as unknown[]), value];
    };
    for (const result of runningToolResults as Fields[])
      note(
        this.parts.findLastIndex(({ toolCallId }) => toolCallId === result.toolCallId),
        "runningToolResults",
        result,
      );
    for (const id of lateToolCallIds as unknown[]) note(this.parts.length, "lateToolCallIds", id);
  }
}

/** The error of an answer that was cut by anything but a stop. */
export const interrupted = "The answer was interrupted.";

/** What an answer has come to. */
export interface Outcome {
  /** An answer that has failed before its first part may have none. */
  message?: Message;
  /** The error that a page gets at the answer's end. */
  error?: string;
}

/** Returns the outcome of an answer's stored chunks. It returns nothing if the answer has had no writer. */
export function fold(stored: readonly Fields[], closed: boolean): Outcome | undefined {
  const [first, ...chunks] = stored;
  if (first?.type !== markType) return undefined;
  const { answer, continues } = first.data as Mark;
  const builder = new Builder(continues?.id ?? answer, continues);
  let error = closed && !stored.at(-1)?.last ? "The answer was stopped." : undefined;
  for (const chunk of chunks) {
    if (chunk.type === "error") {
      error = String(chunk.errorText);
      break;
    }
    if (chunk.type === "abort") error ??= interrupted; // release 0.9 stored no error after it
    builder.add(given({ ...chunk, seq: undefined }) as Fields);
  }
  const { id, metadata, parts } = builder;
  const begun = parts.length > 0 || Boolean(continues) || chunks.some(({ type }) => type === "start");
  return { message: begun ? { id, role: "assistant", metadata, parts: parts.map(withInput) } : undefined, error };
}
