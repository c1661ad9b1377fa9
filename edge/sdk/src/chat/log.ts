// The records of a chat's log, and the conversation that they add up to. See docs/internals/formats/chat.md.
import type { Message } from "../answer/format.js";
import { isObject, type Outcome } from "./fold.js";

export const version = 1;

/** The version of an entry that refers to stored files. */
export const filesVersion = 2;

/** How many characters of the first question are a chat's default title. */
const maxStart = 80;

/** Makes an answer the chat's latest. It has either `question` or `continues`. */
export interface Entry {
  v: number;
  answer: string;
  /** A question with the ID of an earlier one replaces that one and all after it. */
  question?: Message;
  /** With a question that replaces none: how the turn before it has ended. */
  previous?: Outcome;
  /** In a follow-up: the answer whose message it continues. */
  continues?: string;
}

/** A question, and what its answers have come to. The log has no outcome for the last turn. */
export interface Turn extends Outcome {
  question: Message;
}

const isKnown = (v: unknown): boolean => v === version || v === filesVersion;

export function checkVersion({ v }: Entry): void {
  if (!isKnown(v))
    throw new Error(
      `the chat's log has a record of version ${String(v)}, and this release of @ursula/sdk reads versions up to ${String(filesVersion)}`,
    );
}

export const isEntry = (record: unknown): record is Entry =>
  isObject(record) && isKnown(record.v) && typeof record.answer === "string";

export function turnsOf(entries: readonly Entry[]): Turn[] {
  const turns: Turn[] = [];
  for (const { question, previous } of entries) {
    if (!question) continue;
    const replaced = turns.findIndex((turn) => turn.question.id === question.id);
    if (replaced >= 0) turns.length = replaced;
    else Object.assign(turns.at(-1) ?? {}, previous);
    turns.push({ question });
  }
  return turns;
}

export const messagesOf = (turns: readonly Turn[]): Message[] =>
  turns.flatMap(({ question, message }) => (message ? [question, message] : [question]));

/** Returns the beginning of a question's text as one line, or else the names of its files. */
function startOf({ parts }: Message): string {
  const lineOf = (field: string): string =>
    parts
      .flatMap((part) => (typeof part[field] === "string" ? [part[field]] : []))
      .join(" ")
      .replace(/\s+/g, " ")
      .trim();
  const line = lineOf("text") || lineOf("filename");
  // A character has at most two UTF-16 code units, and must not be divided.
  return Array.from(line.slice(0, 2 * maxStart))
    .slice(0, maxStart)
    .join("");
}

/** Returns what the user's list knows of a log. */
export function summaryOf(entries: readonly Entry[]): { start: string; entries: number } {
  const [first] = turnsOf(entries);
  return {
    start: first ? startOf(first.question) : "",
    entries: entries.findLastIndex(({ question }) => question) + 1,
  };
}

/** The body of `GET CHAT/messages`. */
export interface History<M = Message> {
  /** The conversation, with as much of the latest answer as is stored. */
  messages: M[];
  /** The error of each answer that has failed or was stopped, by the ID of its question. */
  errors: Record<string, string>;
  /** The answer that a page must resume, because it is in progress, has failed, or has calls for the page. */
  resume?: string;
  /** The offset in the log after which this history is outdated. */
  offset: string;
}
