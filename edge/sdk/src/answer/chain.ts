import type { Answer } from "./answer.js";
import { corrections } from "./decisions.js";
import { attemptOf, Calls, followUpId, maxAttempts } from "./followup.js";
import type { Fields, Message } from "./format.js";
import { chunksOf, chunksOfTool, isCall, isResult, lastStep, resultOf, silent, unannounced } from "./message.js";
import { hasFailed } from "./progress.js";

/**
 * What the page has of the message. After `resume` it starts from nothing. With `send` and `join` it has all that
 * precedes the answer, which it has started itself, or which another page has. `history` is a resume that passes no
 * call to `onToolCall`.
 */
export type Entry = "resume" | "history" | "send" | "join";

/**
 * Returns a follow-up that has its first chunk or has ended. Unless the answer is `needed`, any failure but a timeout
 * may count as a no.
 */
export type Find = (id: string, needed: boolean) => Promise<Answer | undefined>;

/**
 * Returns each call among the chunks, with its result if they have that. Models may use an ID again in a later step.
 */
function callsIn(chunks: readonly Fields[]): Map<Fields, Fields | undefined> {
  const [calls, latest] = [new Map<Fields, Fields | undefined>(), new Map<unknown, Fields>()];
  for (const chunk of chunks) {
    if (isCall(chunk)) latest.set(chunk.toolCallId, chunk);
    const call = latest.get(chunk.toolCallId);
    if (call && (call === chunk || isResult(chunk))) calls.set(call, call === chunk ? undefined : chunk);
  }
  return calls;
}

const openCallsIn = (chunks: readonly Fields[]): Fields[] =>
  [...callsIn(chunks)].flatMap(([call, result]) => (result ? [] : [call]));

/**
 * Keeps `all` calls, or those that have their result among the chunks, from `onToolCall`. Only an output clears the raw
 * input that `silent` leaves in a part.
 */
function muted(chunks: readonly Fields[], all: boolean): Fields[] {
  const [calls, inputs] = [callsIn(chunks), new Map<unknown, number[]>()];
  const result = chunks.map((chunk) => [chunk]);
  for (const [index, chunk] of chunks.entries()) {
    if (chunk.type === "start-step") inputs.clear();
    if (!chunk.type.startsWith("tool-input-")) continue;
    const [places, outcome] = [inputs.get(chunk.toolCallId) ?? [], calls.get(chunk)?.type];
    places.push(index);
    inputs.set(chunk.toolCallId, places);
    if (outcome === "tool-output-available") result[index] = silent(chunk);
    else if (outcome !== undefined || (all && isCall(chunk)))
      for (const place of places)
        result[place] = place === places[0] ? [unannounced(Object.assign({}, chunks[place], chunk))] : [];
  }
  return result.flat();
}

const refersToCall = ({ type }: Fields): boolean =>
  type.startsWith("tool-output-") || type === "tool-approval-response";

/**
 * Reads a message from one of its answers on, through the follow-ups that exist. It holds a call back until it knows
 * that none answers it.
 */
export class Chain {
  #ready: Fields[] = [];
  #taken = 0;
  #calls: Calls;
  /** The key before the current answer. */
  #keyBefore: string | undefined;
  /** The calls whose beginning the page has got, and whose input it lacks. */
  readonly #begun = new Set<unknown>();
  /** The calls that the page has, if the answer may have results of others. */
  #known: Set<unknown> | undefined;
  #started = false;

  /** `message` is what the page has, and `sent` what it has posted in its place. */
  constructor(
    private answer: Answer,
    private readonly entry: Entry,
    private readonly find: Find,
    private readonly chatId: string,
    private readonly message?: Message,
    private readonly sent = message,
  ) {
    this.#calls = new Calls(chatId, message);
    this.#keyBefore = this.#calls.key;
  }

  /** Whether the current answer was written with the option `messages`. */
  get hasMessage(): boolean {
    return this.answer.continues !== undefined;
  }

  /** Returns nothing at the end. */
  async next(): Promise<Fields | undefined> {
    for (;;) {
      const chunk = this.#ready[this.#taken];
      if (!chunk) {
        [this.#ready, this.#taken] = [await this.#more(), 0];
        if (this.#ready.length > 0) continue;
        if (typeof this.answer.end === "object") throw this.answer.end.error;
        return undefined;
      }
      if (this.entry === "history" && isCall(chunk)) {
        this.#ready.splice(
          this.#taken,
          1,
          ...(this.#begun.has(chunk.toolCallId) ? silent(chunk) : [unannounced(chunk)]),
        );
        continue;
      }
      this.#taken++;
      if (chunk.type === "tool-input-start") this.#begun.add(chunk.toolCallId);
      else if (chunk.type !== "tool-input-delta") this.#begun.delete(chunk.toolCallId);
      if (chunk.type.startsWith("tool-input-")) this.#known?.add(chunk.toolCallId);
      if (!this.#known || !chunk.type.startsWith("tool-output-") || this.#known.has(chunk.toolCallId)) return chunk;
    }
  }

  async #more(): Promise<Fields[]> {
    if (this.#started || !this.message || !this.sent) return this.#read();
    // Another page's follow-up may have won, also after this one has posted its own.
    await this.answer.until(() => this.answer.id !== undefined);
    const stored = this.answer.continues ?? this.sent;
    const corrected = new Calls(this.chatId, stored).key === this.#calls.key ? corrections(this.message, stored) : [];
    return corrected.concat(await this.#read());
  }

  get #resumes(): boolean {
    return this.entry === "resume" || this.entry === "history";
  }

  async #read(): Promise<Fields[]> {
    const stored = !this.#started && this.entry !== "send";
    this.#started = true;
    if (stored) {
      await this.answer.catchUp();
      const empty = this.answer.chunks.length === 0;
      const before = await this.#begin();
      const chunks = empty && this.answer.continues === undefined ? before : await this.#follow(before, true);
      if (chunks.length > 0) return chunks;
    }
    await this.answer.until(() => this.answer.chunks.length > 0);
    if (this.answer.continues === undefined || !this.answer.chunks.some(isCall)) return this.#take();
    return this.#follow([], false); // another page may have run the tool while this one was away
  }

  /** Returns the chunks that the page needs before those of the first answer. */
  async #begin(): Promise<Fields[]> {
    const { answer } = this;
    await answer.until(() => answer.id !== undefined);
    if (!this.#resumes || answer.continues === null) return [];
    if (answer.continues) return chunksOf(this.#enter(answer.continues));
    // A follow-up that was stored without its message may begin with results, whose calls are lost. Without its
    // `start`, the AI SDK keeps the text that the page has loaded.
    await answer.until(() => answer.chunks.some(({ type }) => type !== "start"));
    const [first, second] = answer.chunks;
    if (first?.type !== "start" || !second || !refersToCall(second)) return [];
    this.#known = new Set();
    answer.chunks.shift();
    return [];
  }

  #enter(message: Message): Message {
    this.#calls = new Calls(this.chatId, message);
    this.#keyBefore = this.#calls.key;
    return message;
  }

  #take(): Fields[] {
    const chunks = this.answer.chunks.splice(0);
    for (const chunk of chunks) this.#calls.add(chunk);
    return chunks;
  }

  /**
   * Returns `chunks`, and after them all that is stored of the current answer and its follow-ups. With `replay`, none
   * of that is live.
   */
  async #follow(chunks: Fields[], replay: boolean): Promise<Fields[]> {
    const whole = replay && this.#resumes;
    for (; ; replay = true) {
      const { answer } = this;
      await answer.catchUp();
      const own = this.#take();
      const open = openCallsIn(own);
      if (typeof answer.end === "object") return chunks.concat(open[0] ? own.slice(0, own.indexOf(open[0])) : own);
      chunks = chunks.concat(replay && answer.continues !== undefined ? muted(own, this.entry === "history") : own);
      // A message without calls is rarely continued unless it has failed, so most resumes save that request.
      if (this.#calls.isEmpty && !(answer.continues !== undefined && hasFailed({ chunks: own }))) return chunks;
      const next = (replay || (answer.end && open.length > 0)) && (await this.#followUp());
      if (!next) return chunks;
      answer.close();
      [this.answer, this.#keyBefore] = [next, this.#calls.key];
      if (next.continues) this.#enter(next.continues);
      chunks =
        whole && next.continues
          ? chunksOf(next.continues)
          : this.#answered(
              chunks.filter(({ type }) => type !== "error"),
              next.continues,
            );
    }
  }

  async #followUp(): Promise<Answer | undefined> {
    const [{ key }, { id, continues }] = [this.#calls, this.answer];
    if (key === undefined) return undefined;
    const own = attemptOf(id, key);
    if (own === undefined && key === this.#keyBefore) return undefined; // the application has named this follow-up
    for (let attempt = (own ?? -1) + 1; attempt < maxAttempts; attempt++) {
      const next = await this.find(followUpId(key, attempt), continues !== undefined);
      if (!next || next.id !== undefined) return next;
      if (typeof next.end === "object") throw next.end.error;
    }
    return undefined;
  }

  /** Gives the open calls among the chunks what the message of their follow-up has for them. */
  #answered(chunks: Fields[], message?: Message | null): Fields[] {
    const [step, parts] = [
      lastStep(chunks),
      new Map(lastStep(message?.parts ?? []).map((part) => [part.toolCallId, part])),
    ];
    const open = new Set(openCallsIn(step).map(({ toolCallId }) => toolCallId));
    const replaced = new Set<unknown>();
    return chunks.slice(0, chunks.length - step.length).concat(
      step.flatMap((chunk) => {
        const [id, part] = [chunk.toolCallId, parts.get(chunk.toolCallId)];
        if (!open.has(id) || part?.state === "input-available") return chunk;
        if (!part || this.#begun.has(id))
          return isCall(chunk) ? [...silent(chunk), ...(part ? resultOf(part) : [])] : chunk;
        if (replaced.has(id)) return [];
        replaced.add(id);
        return chunksOfTool(part);
      }),
    );
  }
}
