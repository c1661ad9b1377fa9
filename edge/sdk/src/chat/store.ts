// One chat in Ursula: its log, a stream for each answer, its files, and its row in the user's list.
import type { Fields, Message } from "../answer/format.js";
import { lastStep } from "../answer/message.js";
import type { Bucket } from "../bucket.js";
import type { Cancel } from "../connection.js";
import { hasCode, hasStatus } from "../errors.js";
import { json } from "../media.js";
import type { Stream } from "../stream.js";
import { ChatFiles, type Sign } from "./files.js";
import { fold, type Outcome } from "./fold.js";
import type { ChatList, Row } from "./list.js";
import { checkVersion, type Entry, type History, messagesOf, summaryOf, turnsOf, version } from "./log.js";
import { deleted, Refusal } from "./refusal.js";
import {
  type Contents,
  contentsOf,
  createClosed,
  createOpen,
  deleteAll,
  headOf,
  ifExists,
  isMissing,
  namesBelow,
  unlessMissing,
} from "./streams.js";
import type { Upload } from "./uploads.js";

/** The state of the last turn. */
export interface Latest extends Outcome {
  /** The answer that has the turn's message. That is the one before a follow-up without a writer. */
  answer: string;
  /** Whether the last entry's answer is open, and whether it has had a writer. */
  open: boolean;
  begun: boolean;
}

/** What is stored with an entry. */
interface Addition {
  /** How many entries the log must have. */
  count: number;
  row: Row | undefined;
  uploads: readonly Upload[];
}

/**
 * A deletion closes the log first. It cannot remove what a request in progress writes beside the log afterwards, so a
 * request that has written there, and then finds the log closed or missing, repeats the deletion.
 */
export class StoredChat {
  readonly id: string;
  readonly logName: string;
  readonly list: ChatList;
  readonly #prefix: string;
  readonly #log: Stream<Entry>;

  constructor(
    private readonly bucket: Bucket,
    { id, prefix, list }: { id: string; prefix: string; list: ChatList },
    private readonly cancel: Cancel,
  ) {
    this.id = id;
    this.logName = `${prefix}log`;
    this.list = list;
    this.#prefix = prefix;
    this.#log = bucket.stream(this.logName);
  }

  /** Files are among the answers, so that they are deleted with the chat. */
  files(cancel = this.cancel): ChatFiles {
    return new ChatFiles(this.bucket, this.answerName("~files/"), cancel);
  }

  answerName(id: string): string {
    return `${this.#prefix}answers/${id}`;
  }

  answer(id: string): Stream<Fields> {
    return this.bucket.stream(this.answerName(id));
  }

  async create(): Promise<void> {
    if (!(await createOpen(this.#log, this.cancel))) throw deleted();
  }

  /** Without `sign`, the messages have the bytes of their stored files. */
  async history(sign?: Sign): Promise<History> {
    const { records, offset } = await this.load();
    const [turns, last] = [turnsOf(records), records.at(-1)];
    const latest = last && (await this.latest(last));
    Object.assign(turns.at(-1) ?? {}, { message: latest?.message, error: latest?.error });
    const errors = Object.fromEntries(
      turns.flatMap(({ question, error }) => (error === undefined ? [] : [[question.id, error] as const])),
    );
    // A replay would drop a decision that the user makes meanwhile, so approvals alone cause none.
    const hasCalls = lastStep(latest?.message?.parts ?? []).some(
      ({ toolCallId, state }) => toolCallId !== undefined && state !== "approval-requested",
    );
    let messages: Message[];
    try {
      messages = await this.files().withUrls(messagesOf(turns), sign);
    } catch (error) {
      if (!isMissing(error)) throw error;
      // A file is missing if the chat has been deleted since its log was read. The log then tells what has happened.
      const now = await this.load();
      if (now.records.length > 0) throw error;
      return { messages: [], errors: {}, offset: now.offset };
    }
    return {
      messages,
      errors,
      resume: latest && (latest.open || latest.error !== undefined || hasCalls) ? latest.answer : undefined,
      offset,
    };
  }

  /** Returns the answer with that ID, or the latest, if it exists. The cost does not depend on the chat's length. */
  async find(id: string | null): Promise<{ id: string; closed: boolean } | undefined> {
    const last = id === null ? await this.#last() : { v: version, answer: id };
    const head = last && (await headOf(this.bucket, this.answerName(last.answer), this.cancel));
    if (!last || !head) return undefined;
    // A follow-up without a writer has no chunk, or only the error of `closeIfStale`.
    const answer =
      last.continues !== undefined && (head.nextRecord ?? 0) <= 1 ? (await this.latest(last)).answer : last.answer;
    return { id: answer, closed: head.closed || answer !== last.answer };
  }

  /** Stores an entry and what belongs to it, and reports whether the log still had `count` entries. */
  async append(entry: Entry, { count, row, uploads }: Addition): Promise<boolean> {
    if (count === 0) await this.create();
    let isStored = false;
    try {
      // The entry comes last, so that after a crash no chat lacks its row, and no entry its files or its answer.
      // The row follows the files, so that a refused upload lists no empty chat.
      await this.files().store(uploads);
      if (row) await this.list.add([row]);
      const isOpen = await createOpen(this.answer(entry.answer), this.cancel);
      isStored = isOpen && (await this.#appendEntry(entry, count));
    } finally {
      if (!isStored && row) await this.#correctRow();
      if (!isStored) await this.#refuseIfDeleted();
    }
    return isStored;
  }

  /** A row whose entry was not stored may have a title that the log lacks, or that an edit has just replaced. */
  async #correctRow(): Promise<void> {
    try {
      const { records } = await this.load();
      if (records.length > 0) await this.list.add([{ id: this.id, ...summaryOf(records) }]);
    } catch {
      // The request has a failure of its own to report. The chat's next question, or `reindex`, corrects the row.
    }
  }

  /** Changes the chat's title or metadata. */
  async update(change: Pick<Row, "title" | "metadata">): Promise<void> {
    const head = await headOf(this.bucket, this.logName, this.cancel);
    if (!head) throw new Refusal(404, "There is no such chat.");
    if (head.closed) throw deleted();
    const row = { ...change, id: this.id };
    const rows = await this.list.read();
    if (rows.get(this.id)?.deleted) throw deleted();
    rows.checkRoom(row);
    await this.list.add([row]);
    await this.#refuseIfDeleted();
    // The change is stored. The next question compacts again, and reports a failure to the handler's `onError`.
    await this.list.compactIfLong().catch(() => undefined);
  }

  /** Stops the latest answer, unless it has ended. */
  async stop(): Promise<void> {
    const last = await this.#last();
    if (last) await this.close(last);
  }

  /** Leaves only the log, closed and empty, which refuses later requests. A call that has failed can be repeated. */
  async delete(): Promise<void> {
    await createOpen(this.#log, this.cancel);
    await this.#log.close(this.cancel);
    await this.#deleteAnswers();
    await this.#emptyLog();
    // The row goes last, so that a chat that is half deleted stays listed. Its removal is an append, which a full
    // bucket refuses unless the steps above have made room.
    await this.list.remove([this.id]);
  }

  async #deleteAnswers(): Promise<void> {
    const answers = await namesBelow(this.bucket, this.answerName(""), this.cancel);
    await deleteAll(this.bucket, answers, this.cancel);
  }

  async #emptyLog(): Promise<void> {
    await this.#log.setAttrs({}, this.cancel);
    const { offset, firstRecord, nextRecord } = await this.#log.head(this.cancel);
    if (firstRecord === nextRecord) return;
    await this.#log.publishSnapshot(offset, "null", { contentType: json, ...this.cancel }); // a trim needs one
    await this.#log.trim(offset, this.cancel);
  }

  /** Repeats a deletion that this request's writes may have outlasted, and then refuses the request. */
  async #refuseIfDeleted(): Promise<void> {
    const state = await this.#ensureLog();
    if (state === "open") return;
    // Unlike `delete`, these steps create no log, and expect that `erase` may remove the log at any time.
    await this.#log.close(this.cancel).catch(unlessMissing);
    await this.#deleteAnswers();
    await this.#emptyLog().catch(unlessMissing);
    await this.list.remove([this.id]);
    // The log's name has the ID of a user who was erased.
    if (state === "created") await this.#log.delete({ missingOk: true, ...this.cancel });
    throw deleted();
  }

  /**
   * Returns the log's state, and creates a closed log in place of a missing one. `erase` leaves no log, but a 404 may
   * also be a proxy's, so only the creation proves that the log was missing.
   */
  async #ensureLog(): Promise<"created" | "closed" | "open"> {
    const head = await this.#log.head(this.cancel).catch(unlessMissing);
    if (!head) return createClosed(this.#log, { contentType: json }, this.cancel);
    return head.closed ? "closed" : "open";
  }

  async #appendEntry(entry: Entry, count: number): Promise<boolean> {
    try {
      await this.#log.append(entry, { recordMatch: count, ...this.cancel });
      return true;
    } catch (error) {
      if (hasCode(error, "record-mismatch", "stream-closed") || isMissing(error)) return false;
      if (hasStatus(error, 400, 413))
        throw new Refusal(error.status, "The message is too large, or nested too deeply.");
      throw error;
    }
  }

  /** Reads the log. A new chat has no entries, and a deleted one is refused. */
  async load(): Promise<Contents<Entry>> {
    const contents = await contentsOf<Entry>(this.bucket, this.logName, this.cancel).catch(async (error: unknown) => {
      throw hasStatus(error, 410) && (await this.#log.head(this.cancel)).closed ? deleted() : error;
    });
    if (contents?.closed) throw deleted();
    contents?.records.forEach(checkVersion);
    return contents ?? { records: [], offset: "-1", closed: false };
  }

  /** A chat that is new or deleted has no last entry. */
  async #last(): Promise<Entry | undefined> {
    const batch = await ifExists(this.bucket, this.logName, this.cancel, (log: Stream<Entry>) =>
      log.last(1, this.cancel),
    );
    const entry = batch?.closed ? undefined : batch?.messages[0];
    if (entry) checkVersion(entry);
    return entry;
  }

  /** Returns the state of the turn whose last entry this is. */
  async latest({ answer, continues }: Entry): Promise<Latest> {
    const contents = await contentsOf<Fields>(this.bucket, this.answerName(answer), this.cancel);
    const { records = [], closed = true } = contents ?? {};
    const outcome = fold(records, closed);
    if (outcome) return { ...outcome, answer, open: !closed, begun: true };
    const before =
      continues === undefined
        ? { answer, error: closed ? "The answer was interrupted." : undefined }
        : await this.latest({ v: version, answer: continues });
    return { ...before, open: !closed, begun: false };
  }

  /** Stops an entry's answer, unless it has ended. */
  async close({ answer }: Entry): Promise<void> {
    await ifExists(this.bucket, this.answerName(answer), this.cancel, (stream) => stream.close(this.cancel));
  }
}
