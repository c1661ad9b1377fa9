// The parts of messages that refer to stored files, and the limits on them. See docs/internals/formats/chat.md.
import type { Fields, Message } from "../answer/format.js";
import { isObject } from "./fold.js";
import { type Entry, messagesOf, turnsOf } from "./log.js";
import { Refusal } from "./refusal.js";

const mebibyte = 1024 * 1024;

/** A backend may hold all files of the conversation in memory for each question. */
const maxConversationBytes = 100 * mebibyte;

/** These include the files of questions that were edited away, which stay until the chat is deleted. */
const maxChatBytes = 500 * mebibyte;
const maxChatFiles = 1000;

/** The field `stored` of a file part, which takes the place of `url`. */
export interface StoredFile {
  hash: string;
  size: number;
}

export const isFilePart = ({ type }: Fields): boolean => type === "file" || type === "reasoning-file";

export function storedFileOf(part: Fields): StoredFile | undefined {
  const isStored = isFilePart(part) && part.url === undefined && isObject(part.stored);
  return isStored ? (part.stored as StoredFile) : undefined;
}

export const storedFilesIn = (messages: readonly Message[]): StoredFile[] =>
  messages.flatMap(({ parts }) => parts.flatMap((part) => storedFileOf(part) ?? []));

/** Returns every message in the entries, including those that were edited away. */
export const messagesIn = (entries: readonly Entry[]): Message[] =>
  entries.flatMap(({ question, previous }) => [question, previous?.message]).filter((message) => message !== undefined);

/** Returns each file that the entries refer to, by its hash. */
export const filesIn = (entries: readonly Entry[]): Map<string, StoredFile> =>
  new Map(storedFilesIn(messagesIn(entries)).map((file) => [file.hash, file]));

const totalSize = (files: readonly StoredFile[]): number => files.reduce((sum, { size }) => sum + size, 0);

export function checkFileCount(count: number): void {
  if (count > maxChatFiles) throw new Refusal(409, "This chat has no room for more files. Start a new one.");
}

/** Refuses the last entry if a chat cannot have its files. */
export function checkFileRoom(entries: readonly Entry[]): void {
  const stored = [...filesIn(entries).values()];
  const inConversation = storedFilesIn(messagesOf(turnsOf(entries)));
  checkFileCount(Math.max(stored.length, inConversation.length));
  if (totalSize(stored) > maxChatBytes || totalSize(inConversation) > maxConversationBytes)
    throw new Refusal(409, "This chat has no room for more files. Start a new one.");
}

/** Returns a media type without its parameters, in lower case. */
export const essenceOf = (mediaType: string): string => mediaType.replace(/;.*/s, "").trim().toLowerCase();
