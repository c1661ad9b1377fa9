// Stores chats in Ursula, and has the model answer. A chat is a stream of questions, one of follow-ups, and one stream for each answer.
import { Bucket, signUrl, UnknownOutcomeError, UrsulaError } from "@ursula/sdk";
import { closeIfStale, writeAnswer } from "@ursula/sdk/ai";
import { convertToModelMessages, generateId, isToolUIPart, readUIMessageStream, stepCountIs, streamText } from "ai";
import { model } from "./model.js";
import { tools } from "./tools.js";

/** @import { UIMessage, UIMessageChunk } from "ai" */
/** @import { Stream } from "@ursula/sdk" */
/** @typedef {{ id: string, question: string }} FollowUp an answer that continues the message of a question after approvals */

// Pages reach Ursula at SERVER. The backend may have a private address for it.
const { SERVER: server = "", PRIVATE_SERVER: privateServer = server, BACKEND_TOKEN: token, URL_SECRET: secret = "" } = process.env;
const urlSeconds = Number(process.env.URL_SECONDS ?? 10); // so short that URLs expire during an answer
const maxQuestions = 100;
const maxFollowUps = 200;
const contentType = "application/json";

// A writer with these timeouts is back within 4 s of the server. The demo gives it 5 s, so that you need not wait.
// In production keep the defaults, with which an answer survives an outage of two minutes.
const bucket = new Bucket(privateServer, { token, timeoutMs: 3000, backoff: { maxDelay: 1000 } });
const stale = { seconds: 5 };

/** An error whose message is for the user. */
export class Refusal extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Returns what a stream has now. @template T @param {Stream<T>} stream */
async function read(stream) {
  /** @type {T[]} */
  let messages = [];
  for await (const batch of stream.open()) {
    messages = messages.concat(batch.messages);
    if (batch.upToDate || batch.closed) return { messages, closed: batch.closed };
  }
  throw new Error(`${stream.url} ended early`);
}

export class StoredChat {
  /** @param {string} user @param {string} id */
  constructor(user, id) {
    this.prefix = `chats/${user}/${id}/`;
    /** @type {Stream<UIMessage>} */
    this.questions = bucket.stream(`${this.prefix}questions`);
    /** @type {Stream<FollowUp>} */
    this.followUps = bucket.stream(`${this.prefix}follow-ups`);
  }

  /** Creates the chat if it is new, and returns a URL that reads its questions. */
  async open() {
    await Promise.all([this.questions.create({ contentType }), this.followUps.create({ contentType })]);
    return this.#sign("questions");
  }

  /** Stores a question and starts its answer, once for each ID. Returns the answer's URL. @param {UIMessage} question @param {number} position */
  async ask(question, position) {
    const { questions, followUps, has } = await this.#index();
    if (has(question.id)) return this.resume(question.id); // browsers repeat requests
    if (questions.length >= maxQuestions) throw new Refusal(409, "This chat is full. Start a new one.");
    const busy = new Refusal(409, "Another tab has asked first. Send your message again after its answer.");
    if (questions.length !== position) throw busy;
    const turns = await Promise.all(questions.map((earlier) => this.#turn(earlier, followUps)));
    if (turns.at(-1)?.closed === false) throw new Refusal(409, "The last answer has not ended. Reload the page to see it.");
    return this.#start(question.id, [...turns.flatMap((turn) => turn.messages), question], busy, () => {
      return this.questions.append(JSON.stringify(question), { contentType, recordMatch: position });
    });
  }

  /**
   * Continues the last message with the user's decisions, once for each ID. Returns the answer's URL. The tools' inputs are the stored ones.
   * @param {string} id @param {{ id: string, approved: boolean }[]} decisions
   */
  async decide(id, decisions) {
    const { questions, followUps, has } = await this.#index();
    if (has(id)) return this.resume(id);
    if (followUps.length >= maxFollowUps) throw new Refusal(409, "This chat is full. Start a new one.");
    const turns = await Promise.all(questions.map((question) => this.#turn(question, followUps)));
    const [question, message] = turns.at(-1)?.messages ?? [];
    const open = message?.parts.filter(isToolUIPart).filter((part) => part.state === "approval-requested") ?? [];
    const outdated = new Refusal(409, "Nothing awaits this approval. Reload the page to see why.");
    if (!turns.at(-1)?.closed || open.length === 0) throw outdated;
    for (const part of open) {
      const decision = decisions.find(({ id }) => id === part.approval.id);
      if (!decision) throw outdated;
      Object.assign(part, { state: "approval-responded", approval: { ...part.approval, approved: decision.approved } });
    }
    return this.#start(id, turns.flatMap((turn) => turn.messages), outdated, () => {
      return this.followUps.append(JSON.stringify({ id, question: question.id }), { contentType, recordMatch: followUps.length });
    });
  }

  /** Returns a new URL for an answer, or nothing if there is no such answer. @param {string} id */
  async resume(id) {
    if (!(await this.#index()).has(id)) return undefined;
    closeIfStale(this.#answer(id), stale).catch(console.error);
    return this.#sign(`answers/${id}`);
  }

  async #index() {
    const [{ messages: questions }, { messages: followUps }] = await Promise.all([read(this.questions), read(this.followUps)]);
    return { questions, followUps, has: (/** @type {string} */ id) => [...questions, ...followUps].some((entry) => entry.id === id) };
  }

  /**
   * Starts an answer if `record`, a conditional append, succeeds. If another request was first, it throws `lost`.
   * @param {string} id @param {UIMessage[]} messages @param {Refusal} lost @param {() => Promise<unknown>} record
   */
  async #start(id, messages, lost, record) {
    // The answer's stream comes first, so that every recorded ID has one.
    const answer = this.#answer(id);
    await answer.create({ contentType });
    try {
      await record();
    } catch (error) {
      if (error instanceof UnknownOutcomeError || !(error instanceof UrsulaError && error.status === 412)) throw error;
      const url = await this.resume(id); // the winner may be a repeat of this request
      if (url) return url;
      await answer.handle().delete();
      throw lost;
    }
    // Models refuse a prompt with a call that has no result, as when the user has asked on without deciding.
    const prompt = messages.map((message, n) => ({
      ...message,
      parts: message.parts.filter((part) => n === messages.length - 1 || !isToolUIPart(part) || part.state.startsWith("output-")),
    }));
    /** @param {AbortSignal} abortSignal */
    async function generate(abortSignal) {
      const result = streamText({ model, tools, stopWhen: stepCountIs(10), messages: await convertToModelMessages(prompt), abortSignal });
      return result.toUIMessageStream({ originalMessages: messages, generateMessageId: generateId });
    }
    // Not awaited, and not tied to the request: the answer goes on when the page is gone.
    writeAnswer(answer, generate, { messages }).catch(console.error);
    return this.#sign(`answers/${id}`);
  }

  /** Returns a question and as much of its message as is stored. @param {UIMessage} question @param {FollowUp[]} followUps */
  async #turn(question, followUps) {
    let { message, closed } = await this.#message(question.id);
    for (const followUp of followUps) if (followUp.question === question.id) ({ message, closed } = await this.#message(followUp.id, message));
    return { messages: message ? [question, message] : [question], closed };
  }

  /** Returns the message after an answer. @param {string} id @param {UIMessage} [before] */
  async #message(id, before) {
    const { messages: chunks, closed } = await read(this.#answer(id));
    // The first chunk of a follow-up has the message with the user's decisions.
    let message = /** @type {{ data?: { continues?: UIMessage } } | undefined} */ (chunks[0])?.data?.continues ?? before;
    const stream = new ReadableStream({
      start(controller) {
        for (const chunk of chunks) controller.enqueue(chunk);
        controller.close();
      },
    });
    for await (const next of readUIMessageStream({ stream, message })) message = next;
    return { message, closed };
  }

  /** @param {string} id @returns {Stream<UIMessageChunk>} */
  #answer(id) {
    return bucket.stream(`${this.prefix}answers/${id}`);
  }

  /** @param {string} name */
  #sign(name) {
    return signUrl(server, secret, { name: this.prefix + name, seconds: urlSeconds });
  }
}
