// The streams of one chat's files. Each is closed, and is named by the hash of its type and bytes.
import type { Fields, Message } from "../answer/format.js";
import type { Bucket } from "../bucket.js";
import { type Bytes, concat } from "../bytes.js";
import type { Cancel } from "../connection.js";
import { hasStatus } from "../errors.js";
import { isRead } from "../proofs.js";
import { clientOf } from "../stream.js";
import { toDataUrl } from "./dataurl.js";
import { essenceOf, storedFileOf, type StoredFile } from "./fileparts.js";
import { Refusal } from "./refusal.js";
import { createClosed, mapInBatches } from "./streams.js";
import type { Upload } from "./uploads.js";

/** A page shows a file long after it has loaded the history, for example when the user scrolls up. */
const urlSeconds = 24 * 60 * 60;

/** Returns a URL at which a page can read a stream for that many seconds. */
export type Sign = (name: string, seconds: number) => Promise<string>;

export class ChatFiles {
  constructor(
    private readonly bucket: Bucket,
    private readonly prefix: string,
    private readonly cancel: Cancel,
  ) {}

  async store(uploads: readonly Upload[]): Promise<void> {
    await mapInBatches(uploads, (upload) => this.#store(upload));
  }

  /** Returns the messages with a URL in each stored file's part: a signed one, or without `sign` a `data:` URL. */
  async withUrls(messages: readonly Message[], sign?: Sign): Promise<Message[]> {
    return mapInBatches(messages, async (message) => {
      const parts: Fields[] = [];
      for (const part of message.parts) parts.push(await this.#withUrl(part, sign));
      return { ...message, parts };
    });
  }

  /**
   * Returns the messages for a model. Providers accept URLs only in questions, so an answer's files are always bytes.
   */
  async forModel(messages: readonly Message[], sign?: Sign): Promise<Message[]> {
    const resolved = await mapInBatches(messages, (message) =>
      this.withUrls([message], message.role === "user" ? sign : undefined),
    );
    return resolved.flat();
  }

  async #store(upload: Upload): Promise<void> {
    const name = this.prefix + upload.hash;
    const state = await createClosed(this.bucket.stream(name), upload, this.cancel).catch((error: unknown) => {
      throw hasStatus(error, 413) ? new Refusal(413, "A file is too large.") : error;
    });
    if (state === "open") throw new Error(`the stream ${name} is open, so it is not a chat's file`);
    await this.#checkServedWhole(name, upload.bytes.length);
  }

  /** A browser or a provider downloads a file with one GET, and would take the first page for the whole. */
  async #checkServedWhole(name: string, size: number): Promise<void> {
    const stream = this.bucket.stream(name);
    const response = await clientOf(stream).connection.request(stream.url, { proof: isRead, ...this.cancel });
    const { byteLength } = await response.arrayBuffer();
    if (byteLength < size) throw new Refusal(413, "A file is larger than the server's --page-bytes allows.");
  }

  async #withUrl(part: Fields, sign?: Sign): Promise<Fields> {
    const file = storedFileOf(part);
    if (!file) return part;
    const url = sign
      ? await sign(this.prefix + file.hash, urlSeconds)
      : toDataUrl({ mediaType: essenceOf(String(part.mediaType)), bytes: await this.#read(file) });
    const resolved: Fields = { ...part, url };
    delete resolved.stored;
    return resolved;
  }

  async #read({ hash, size }: StoredFile): Promise<Bytes> {
    const name = this.prefix + hash;
    const pieces: Uint8Array[] = [];
    for await (const { bytes } of this.bucket.stream(name).read(this.cancel)) pieces.push(bytes);
    const bytes = concat(pieces);
    if (bytes.length !== size) throw new Error(`the file ${name} has ${String(bytes.length)} of ${String(size)} bytes`);
    return bytes;
  }
}
