// Moves the files of one POST out of its messages, so that the log has only their hashes.
import type { Fields, Message } from "../answer/format.js";
import { type Bytes, concat, encodeText } from "../bytes.js";
import { binary } from "../media.js";
import { parseDataUrl } from "./dataurl.js";
import { checkFileCount, essenceOf, filesIn, isFilePart, messagesIn, type StoredFile } from "./fileparts.js";
import type { Entry } from "./log.js";
import { Refusal } from "./refusal.js";

/** A file that the chat lacks. */
export interface Upload {
  hash: string;
  /** The type with which Ursula serves the file. */
  contentType: string;
  bytes: Bytes;
}

/** The AI SDK also accepts a type without a subtype, such as `image`. */
const isMediaType = (essence: string): boolean => /^[\w.+-]{1,127}(\/[\w!#$&^.+*-]{1,127})?$/.test(essence);

/**
 * Returns the type with which Ursula serves a file. Only types that cannot run a script are kept, so a browser saves
 * HTML and SVG instead of showing them. JSON is not kept either, because a JSON stream would change the file's bytes.
 */
function servedType(mediaType: string, bytes: Bytes): string {
  const essence = essenceOf(mediaType);
  if (essence === "text/plain") return plainTextType(mediaType, bytes);
  const isMedia = /^(image|audio|video)\/[\w.-]+$/.test(essence) && !essence.includes("xml");
  return isMedia || essence === "application/pdf" ? essence : binary;
}

/** Without a charset, a browser guesses a legacy encoding. That suits only text that is not UTF-8. */
function plainTextType(mediaType: string, bytes: Bytes): string {
  const [, declared] = /;\s*charset="?([\w-]{1,40})"?\s*(?:;|$)/.exec(mediaType.toLowerCase()) ?? [];
  if (declared !== undefined) return `text/plain; charset=${declared}`;
  return isUtf8(bytes) ? "text/plain; charset=utf-8" : "text/plain";
}

function isUtf8(bytes: Bytes): boolean {
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    return true;
  } catch {
    return false;
  }
}

async function hashOf(contentType: string, bytes: Bytes): Promise<string> {
  const digest = await crypto.subtle.digest("SHA-256", concat([encodeText(`${contentType}\n`), bytes]));
  return new Uint8Array(digest).toHex();
}

const nameOf = ({ filename }: Fields): string =>
  typeof filename === "string" ? `The file ${JSON.stringify(filename.slice(0, 100))}` : "A file";

function asStored(part: Fields, stored: StoredFile): Fields {
  return { ...part, url: undefined, stored };
}

function foreignUrlsIn(log: readonly Entry[]): Set<unknown> {
  const questions = messagesIn(log).filter(({ role }) => role === "user");
  const urls = questions.flatMap(({ parts }) => parts.filter(isFilePart).map(({ url }) => String(url)));
  return new Set(urls.filter((url) => url.startsWith("https:")));
}

/** Collects the new files of one entry. It stores nothing itself, so a refused question leaves no file. */
export class Uploads {
  readonly #known: Map<string, StoredFile>;
  /** A question that was stored without the option `files` keeps its foreign URLs through a regeneration. */
  readonly #urlsInLog: Set<unknown>;
  readonly #uploads = new Map<string, Upload>();

  /** `movesFiles` is the handler's option `files`. Without it, only files that the chat has already are referred to. */
  constructor(
    log: readonly Entry[],
    private readonly movesFiles: boolean,
  ) {
    this.#known = filesIn(log);
    this.#urlsInLog = foreignUrlsIn(log);
  }

  get pending(): Upload[] {
    return [...this.#uploads.values()];
  }

  /** Returns a question as the log stores it. It refuses malformed files, and URLs that the model may not get. */
  async fromQuestion(question: Message): Promise<Message> {
    if (this.movesFiles) checkFileCount(question.parts.filter(isFilePart).length);
    const parts: Fields[] = [];
    for (const part of question.parts) parts.push(isFilePart(part) ? await this.#fromQuestion(part) : part);
    return { ...question, parts };
  }

  /** Returns a model's message as the log stores it. A malformed file stays in the message. */
  async fromAnswer(message: Message): Promise<Message> {
    if (!this.movesFiles) return message;
    const parts: Fields[] = [];
    for (const part of message.parts) {
      const moved = isFilePart(part) ? await this.#move(part) : undefined;
      parts.push(moved ?? part);
    }
    return { ...message, parts };
  }

  async #fromQuestion(part: Fields): Promise<Fields> {
    const url = String(part.url);
    if (url.startsWith("data:")) {
      const moved = this.movesFiles ? await this.#move(part) : part;
      if (!moved) throw new Refusal(400, `${nameOf(part)} is empty, or its data: URL or media type is malformed.`);
      return moved;
    }
    const known = this.#knownAt(url);
    if (known && !isMediaType(essenceOf(String(part.mediaType))))
      throw new Refusal(400, "A file's media type is malformed.");
    if (known) return asStored(part, known);
    if (this.#urlsInLog.has(url)) return part;
    if (this.movesFiles) throw new Refusal(400, "A new file must have a data: URL.");
    if (!url.startsWith("https:")) throw new Refusal(400, "A file must have a data: or https: URL.");
    return part;
  }

  /** A regeneration or an edit posts the signed URLs of a history. They are never fetched, and may have expired. */
  #knownAt(url: string): StoredFile | undefined {
    const [, hash] = /\/answers\/~files\/([\da-f]{64})$/.exec(new URL(url).pathname) ?? [];
    return hash === undefined ? undefined : this.#known.get(hash);
  }

  /** Returns the part with a hash in place of its URL, or nothing unless the URL has a well-formed file. */
  async #move(part: Fields): Promise<Fields | undefined> {
    const file = parseDataUrl(String(part.url));
    if (!file || file.bytes.length === 0) return undefined;
    // A browser gives a file of an unknown type an empty `mediaType`.
    const mediaType = (typeof part.mediaType === "string" && part.mediaType) || file.mediaType || binary;
    if (!isMediaType(essenceOf(mediaType))) return undefined;
    const contentType = servedType(mediaType, file.bytes);
    const hash = await hashOf(contentType, file.bytes);
    if (!this.#known.has(hash)) this.#uploads.set(hash, { hash, contentType, bytes: file.bytes });
    return asStored({ ...part, mediaType }, { hash, size: file.bytes.length });
  }
}
