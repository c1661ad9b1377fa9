// Decides which entry a POST adds to a chat's log, and which messages the model gets. DESIGN.md has the table of
// states.
import type { Message } from "../answer/format.js";
import { checkFileRoom, messagesIn, storedFilesIn } from "./fileparts.js";
import type { Row } from "./list.js";
import { type Entry, filesVersion, messagesOf, summaryOf, turnsOf, version } from "./log.js";
import { continued, type Posted, type Tools } from "./posted.js";
import { deleted, Refusal } from "./refusal.js";
import { forModel, settled } from "./settled.js";
import type { Latest, StoredChat } from "./store.js";
import { type Upload, Uploads } from "./uploads.js";

/** Each POST reads the whole log, so these limit its memory and time. */
const maxAnswers = 2000;
const maxCharacters = 16 * 1024 * 1024;

/** How often a POST starts over because another was first. */
const maxRaces = 5;

/** A POST, and the handler's options that decide what it stores. */
export interface StartRequest {
  /** The ID of the new answer. */
  id: string;
  posted: Posted;
  tools: Tools;
  keepsList: boolean;
  movesFiles: boolean;
}

/** The entry to append, the files that it needs, and the messages for the model. */
interface Plan {
  entry: Entry;
  uploads: Upload[];
  messages: Message[];
}

const promptOf = (entries: readonly Entry[]): Message[] => messagesOf(turnsOf(entries).map(forModel));

/** A follow-up's entry lacks its `message`, which the entry of the next question must store. */
function checkRoom(entries: readonly Entry[], message?: Message): void {
  if (entries.length > maxAnswers || JSON.stringify([entries, message]).length > maxCharacters)
    throw new Refusal(409, "This chat is full. Start a new one.");
}

/** One attempt of a POST, with the log as the attempt has read it. */
class Attempt {
  readonly #last: Entry | undefined;

  constructor(
    private readonly chat: StoredChat,
    private readonly log: readonly Entry[],
    private readonly request: StartRequest,
  ) {
    this.#last = log.at(-1);
  }

  /** The log has this POST's entry already. */
  get isRepeated(): boolean {
    return this.log.some(({ answer }) => answer === this.request.id);
  }

  /**
   * Returns the messages for a repeated POST, if its answer still needs a writer: the first request may have died
   * before it began to write. If that request is only slow, `writeAnswer` lets one of the two write.
   */
  async repeat(): Promise<Message[] | undefined> {
    const last = this.#last;
    if (last?.answer !== this.request.id) return undefined;
    const latest = await this.chat.latest(last);
    if (latest.begun || !latest.open) return undefined;
    return last.question ? promptOf(this.log) : this.#followUpMessages(latest);
  }

  /** Stores the POST's entry, and returns the messages for the model. It returns nothing if another POST was first. */
  async store(): Promise<Message[] | undefined> {
    const isFollowUp = this.request.posted.message.role === "assistant";
    const { entry, uploads, messages } = await (isFollowUp ? this.#planFollowUp() : this.#planQuestion());
    checkRoom([...this.log, entry]);
    const row = this.request.keepsList && !isFollowUp ? await this.#rowFor(entry) : undefined;
    const isStored = await this.chat.append(entry, { count: this.log.length, row, uploads });
    return isStored ? messages : undefined;
  }

  async #planFollowUp(): Promise<Plan> {
    const { id, posted } = this.request;
    const last = this.#last;
    let latest = last && (await this.chat.latest(last));
    if (last && latest?.open && latest.message?.id === posted.message.id) {
      if (latest.begun) throw new Refusal(409, "The answer has not ended.");
      // The closed stream refuses a writer that is only late.
      await this.chat.close(last);
      latest = await this.chat.latest(last);
    }
    const entry = { v: version, answer: id, continues: latest?.answer };
    return { entry, uploads: [], messages: this.#followUpMessages(latest) };
  }

  #followUpMessages(latest: Latest | undefined): Message[] {
    const { posted, tools } = this.request;
    if (latest?.message?.id !== posted.message.id)
      throw new Refusal(409, "This message is not the chat's last. Reload to see the chat.");
    const message = continued(latest.message, latest.error !== undefined, posted.message, tools);
    checkRoom(this.log, message);
    return [...promptOf(this.log), message];
  }

  async #planQuestion(): Promise<Plan> {
    const { id, posted, movesFiles } = this.request;
    const last = this.#last;
    // A retry has overtaken this request, which would replace the retry's answer and all later turns.
    if (posted.isFirst && this.log.some(({ question }) => question?.id === posted.message.id))
      throw new Refusal(409, "The chat has a question with this ID already.");
    const files = new Uploads(this.log, movesFiles);
    const entry: Entry = { v: version, answer: id, question: await files.fromQuestion(posted.message) };
    // A question that does not fit must not stop the answer in progress.
    checkRoom([...this.log, entry]);
    checkFileRoom([...this.log, entry]);

    const replacesTurn = turnsOf(this.log).some(({ question }) => question.id === posted.message.id);
    if (last && replacesTurn) {
      await this.chat.close(last);
    } else if (last) {
      const { message, error } = await this.#endTurn(last);
      entry.previous = { message: message && (await files.fromAnswer(settled(message))), error };
      checkFileRoom([...this.log, entry]);
    }
    if (storedFilesIn(messagesIn([entry])).length > 0) entry.v = filesVersion;
    return { entry, uploads: files.pending, messages: promptOf([...this.log, entry]) };
  }

  /** Returns the outcome of the last turn. An answer in progress is stopped, if the page has seen its question. */
  async #endTurn(last: Entry): Promise<Latest> {
    const latest = await this.chat.latest(last);
    if (!latest.open) return latest;
    if (!this.request.posted.known.has(turnsOf(this.log).at(-1)?.question.id))
      throw new Refusal(409, "Another tab has asked first. Send your message again after its answer.");
    await this.chat.close(last);
    return this.chat.latest(last);
  }

  /** Returns the change of the user's list. Only a new chat needs room, and therefore reads the list. */
  async #rowFor(entry: Entry): Promise<Row> {
    const row = { id: this.chat.id, time: Date.now(), ...summaryOf([...this.log, entry]) };
    if (this.log.length > 0) return row;
    const rows = await this.chat.list.read();
    if (rows.get(row.id)?.deleted) throw deleted();
    rows.checkRoom(row);
    return row;
  }
}

/**
 * Makes an answer the chat's latest, and returns the messages for its writer. It returns nothing for a repeated request
 * whose answer needs no writer.
 */
export async function startAnswer(chat: StoredChat, request: StartRequest): Promise<Message[] | undefined> {
  for (let races = 0; races < maxRaces; races++) {
    const { records } = await chat.load();
    const attempt = new Attempt(chat, records, request);
    if (attempt.isRepeated) return attempt.repeat();
    const messages = await attempt.store();
    if (messages) return messages;
  }
  throw new Refusal(409, "Other requests keep changing this chat. Try again.");
}
