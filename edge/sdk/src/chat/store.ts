// One chat in Ursula: its log, and a stream for each answer. DESIGN.md has the table of its states.
import type { Fields, Message } from "../answer/format.js";
import { lastStep } from "../answer/message.js";
import type { Bucket } from "../bucket.js";
import type { Cancel } from "../connection.js";
import { hasCode, hasStatus } from "../errors.js";
import { json } from "../media.js";
import type { Stream } from "../stream.js";
import { fold, type Outcome } from "./fold.js";
import { checkVersion, type Entry, type History, messagesOf, turnsOf, version } from "./log.js";
import { continued, type Posted, type Tools } from "./posted.js";
import { deleted, Refusal } from "./refusal.js";
import { settled } from "./settled.js";

/** Each POST reads the whole log, so these limit its memory and time. */
const maxAnswers = 2000;
const maxCharacters = 16 * 1024 * 1024;

/** How often a POST starts over because another was first. */
const maxRaces = 5;

/** How many answers are deleted at a time. */
const deleteBatch = 16;

interface Contents<T> {
  records: T[];
  offset: string;
  closed: boolean;
}

/** The state of the last turn. */
interface Latest extends Outcome {
  /** The answer that has the turn's message. That is the one before a follow-up without a writer. */
  answer: string;
  /** Whether the last entry's answer is open, and whether it has had a writer. */
  open: boolean;
  begun: boolean;
}

/** What a POST does: the entry to append, unless the log has it, and the messages for the model. */
interface Plan {
  entry?: Entry;
  messages: Message[];
}

/** The response to a HEAD has no code. The 410 of a trimmed stream is no absence. */
const isMissing = (error: unknown): boolean => hasStatus(error, 404) || hasCode(error, "stream-gone");

function unlessMissing(error: unknown): undefined {
  if (!isMissing(error)) throw error;
  return undefined;
}

/** Returns what a stream has now, if it exists. */
async function contentsOf<T>(stream: Stream<T>, { signal }: Cancel): Promise<Contents<T> | undefined> {
  let contents: Contents<T> = { records: [], offset: "-1", closed: false };
  try {
    for await (const { messages, offset, closed } of stream.read({ record: 0, signal }))
      contents = { records: contents.records.concat(messages), offset, closed };
  } catch (error) {
    unlessMissing(error);
    return undefined;
  }
  return contents;
}

/** Creates a stream, and reports whether it is open. */
async function createOpen(stream: Stream, cancel: Cancel): Promise<boolean> {
  try {
    await stream.create({ contentType: json, ...cancel });
    return true;
  } catch (error) {
    if (hasStatus(error, 409) && (await stream.head(cancel)).closed) return false;
    throw error;
  }
}

/** A follow-up's entry lacks its `message`, which the entry of the next question must store. */
function checkRoom(entries: readonly Entry[], message?: Message): void {
  if (entries.length > maxAnswers || JSON.stringify([entries, message]).length > maxCharacters)
    throw new Refusal(409, "This chat is full. Start a new one.");
}

export class StoredChat {
  readonly logName: string;
  readonly #log: Stream<Entry>;

  constructor(
    private readonly bucket: Bucket,
    private readonly prefix: string,
    private readonly cancel: Cancel,
  ) {
    this.logName = `${prefix}log`;
    this.#log = bucket.stream(this.logName);
  }

  answerName(id: string): string {
    return `${this.prefix}answers/${id}`;
  }

  answer(id: string): Stream<Fields> {
    return this.bucket.stream(this.answerName(id));
  }

  async create(): Promise<void> {
    if (!(await createOpen(this.#log, this.cancel))) throw deleted();
  }

  async history(): Promise<History> {
    const { records, offset } = await this.#load();
    const [turns, last] = [turnsOf(records), records.at(-1)];
    const latest = last && (await this.#latest(last));
    Object.assign(turns.at(-1) ?? {}, { message: latest?.message, error: latest?.error });
    const errors = Object.fromEntries(
      turns.flatMap(({ question, error }) => (error === undefined ? [] : [[question.id, error] as const])),
    );
    // A replay would drop a decision that the user makes meanwhile, so approvals alone cause none.
    const hasCalls = lastStep(latest?.message?.parts ?? []).some(
      ({ toolCallId, state }) => toolCallId !== undefined && state !== "approval-requested",
    );
    return {
      messages: messagesOf(turns),
      errors,
      resume: latest && (latest.open || latest.error !== undefined || hasCalls) ? latest.answer : undefined,
      offset,
    };
  }

  /** Returns the answer with that ID, or the latest, if it exists. The cost does not depend on the chat's length. */
  async find(id: string | null): Promise<{ id: string; closed: boolean } | undefined> {
    const last = id === null ? await this.#last() : { v: version, answer: id };
    const head = last && (await this.answer(last.answer).head(this.cancel).catch(unlessMissing));
    if (!last || !head) return undefined;
    // A follow-up without a writer has no chunk, or only the error of `closeIfStale`.
    const answer =
      last.continues !== undefined && (head.nextRecord ?? 0) <= 1 ? (await this.#latest(last)).answer : last.answer;
    return { id: answer, closed: head.closed || answer !== last.answer };
  }

  /**
   * Makes an answer the latest, and returns the messages for its writer. It returns nothing for a repeated request
   * whose answer needs none.
   */
  async start(id: string, posted: Posted, tools: Tools): Promise<Message[] | undefined> {
    for (let races = 0; races < maxRaces; races++) {
      const { records } = await this.#load();
      const plan = await (records.some(({ answer }) => answer === id)
        ? this.#repeat(records, id, posted, tools)
        : this.#plan(records, id, posted, tools));
      if (!plan?.entry) return plan?.messages;
      checkRoom([...records, plan.entry]);
      if (records.length === 0) await this.create();
      // The stream comes first, so that a deletion finds the answer of every entry.
      if ((await createOpen(this.answer(id), this.cancel)) && (await this.#append(plan.entry, records.length)))
        return plan.messages;
    }
    throw new Refusal(409, "Other requests keep changing this chat. Try again.");
  }

  /** Stops the latest answer, unless it has ended. */
  async stop(): Promise<void> {
    const last = await this.#last();
    if (last) await this.#close(last);
  }

  /** Leaves only the log, closed and empty, which refuses later requests. A call that has failed can be repeated. */
  async delete(): Promise<void> {
    await createOpen(this.#log, this.cancel);
    await this.#log.close(this.cancel);
    const names: string[] = [];
    for await (const { name } of this.bucket.list(this.answerName(""), this.cancel)) names.push(name);
    while (names.length > 0)
      await Promise.all(
        names
          .splice(0, deleteBatch)
          .map((name) => this.bucket.stream(name).delete({ missingOk: true, ...this.cancel })),
      );
    const { offset, firstRecord, nextRecord } = await this.#log.head(this.cancel);
    if (firstRecord === nextRecord) return;
    await this.#log.publishSnapshot(offset, "null", { contentType: json, ...this.cancel }); // a trim needs one
    await this.#log.trim(offset, this.cancel);
  }

  async #plan(records: Entry[], id: string, posted: Posted, tools: Tools): Promise<Plan> {
    const [turns, last, { message }] = [turnsOf(records), records.at(-1), posted];
    const entry: Entry = { v: version, answer: id };
    if (message.role === "assistant") {
      let latest = last && (await this.#latest(last));
      // The closed stream refuses a writer that is only late.
      if (last && latest?.open && !latest.begun && latest.message?.id === message.id)
        latest = await this.#close(last).then(() => this.#latest(last));
      if (latest?.open && latest.message?.id === message.id) throw new Refusal(409, "The answer has not ended.");
      return {
        entry: { ...entry, continues: latest?.answer },
        messages: this.#followUp(records, latest, message, tools),
      };
    }
    // A retry has overtaken this request, which would replace the retry's answer and all later turns.
    if (posted.isFirst && records.some(({ question }) => question?.id === message.id))
      throw new Refusal(409, "The chat has a question with this ID already.");
    entry.question = message;
    checkRoom([...records, entry]);
    if (last && turns.some(({ question }) => question.id === message.id)) {
      await this.#close(last);
    } else if (last) {
      let latest = await this.#latest(last);
      if (latest.open && !posted.known.has(turns.at(-1)?.question.id))
        throw new Refusal(409, "Another tab has asked first. Send your message again after its answer.");
      if (latest.open) latest = await this.#close(last).then(() => this.#latest(last));
      entry.previous = { message: latest.message && settled(latest.message), error: latest.error };
    }
    return { entry, messages: messagesOf(turnsOf([...records, entry])) };
  }

  /**
   * The first request may have died before it began to write. If it has not, `writeAnswer` lets only one of them write.
   */
  async #repeat(records: Entry[], id: string, { message }: Posted, tools: Tools): Promise<Plan | undefined> {
    const last = records.at(-1);
    if (last?.answer !== id) return undefined;
    const latest = await this.#latest(last);
    if (latest.begun || !latest.open) return undefined;
    return { messages: last.question ? messagesOf(turnsOf(records)) : this.#followUp(records, latest, message, tools) };
  }

  #followUp(records: Entry[], latest: Latest | undefined, posted: Message, tools: Tools): Message[] {
    if (latest?.message?.id !== posted.id)
      throw new Refusal(409, "This message is not the chat's last. Reload to see the chat.");
    const message = continued(latest.message, latest.error !== undefined, posted, tools);
    checkRoom(records, message);
    return [...messagesOf(turnsOf(records)), message];
  }

  /** Reports whether the log still had `count` records. */
  async #append(entry: Entry, count: number): Promise<boolean> {
    try {
      await this.#log.append(entry, { recordMatch: count, ...this.cancel });
      return true;
    } catch (error) {
      if (hasCode(error, "record-mismatch")) return false;
      if (hasStatus(error, 400, 413))
        throw new Refusal(error.status, "The message is too large, or nested too deeply.");
      if (!hasCode(error, "stream-closed")) throw error;
      await this.answer(entry.answer).delete({ missingOk: true, ...this.cancel });
      throw deleted();
    }
  }

  async #load(): Promise<Contents<Entry>> {
    const contents = await contentsOf(this.#log, this.cancel).catch(async (error: unknown) => {
      throw hasStatus(error, 410) && (await this.#log.head(this.cancel)).closed ? deleted() : error;
    });
    if (contents?.closed) throw deleted();
    contents?.records.forEach(checkVersion);
    return contents ?? { records: [], offset: "-1", closed: false };
  }

  /** A chat that is new or deleted has no last entry. */
  async #last(): Promise<Entry | undefined> {
    const batch = await this.#log.last(1, this.cancel).catch(unlessMissing);
    const entry = batch?.closed ? undefined : batch?.messages[0];
    if (entry) checkVersion(entry);
    return entry;
  }

  async #latest({ answer, continues }: Entry): Promise<Latest> {
    const { records = [], closed = true } = (await contentsOf(this.answer(answer), this.cancel)) ?? {};
    const outcome = fold(records, closed);
    if (outcome) return { ...outcome, answer, open: !closed, begun: true };
    const before =
      continues === undefined
        ? { answer, error: closed ? "The answer was interrupted." : undefined }
        : await this.#latest({ v: version, answer: continues });
    return { ...before, open: !closed, begun: false };
  }

  async #close({ answer }: Entry): Promise<void> {
    await this.answer(answer).close(this.cancel).catch(unlessMissing);
  }
}
