import type { Fields, Message } from "./format.js";
import { isCall } from "./message.js";

/**
 * Tells a tool when the writer has got its call. Each call lets one tool pass, because models may use an ID again in a
 * later step.
 */
export class Gate {
  readonly #calls = new Set<unknown>();
  readonly #waiting = new Map<unknown, (() => void)[]>();

  /** An approved call is in the message that the answer continues, and has no chunk. */
  constructor(continues?: Message | null) {
    for (const { state, approval, toolCallId } of continues?.parts ?? []) {
      if (state === "approval-responded" && (approval as { approved?: boolean } | undefined)?.approved)
        this.#calls.add(toolCallId);
    }
  }

  add(chunk: Fields): void {
    if (!isCall(chunk)) return;
    this.#calls.add(chunk.toolCallId);
    for (const wake of this.#waiting.get(chunk.toolCallId)?.splice(0) ?? []) wake();
  }

  async pass(toolCallId: string): Promise<void> {
    if (!this.#calls.has(toolCallId))
      await new Promise<void>((wake) =>
        this.#waiting.set(toolCallId, [...(this.#waiting.get(toolCallId) ?? []), wake]),
      );
    this.#calls.delete(toolCallId);
  }
}
