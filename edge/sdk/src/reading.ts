// Reads a stream from an offset or from a message's number, and follows it.
import { type Cancel, type Connection, header } from "./connection.js";
import { type Batch, readBatch, streamBatches } from "./live.js";
import { json } from "./media.js";
import { pager, readWhole } from "./resume.js";
import { longPoll } from "./slots.js";
import { withQuery } from "./urls.js";

/** The options of `Stream.read`. Without `offset` or `record`, a read begins at the start of the stream. */
export interface ReadOptions extends Cancel {
  /** Where to begin: the `offset` of an earlier batch or append, `"-1"` for the start, or `"now"` for the tail. */
  offset?: string;
  /**
   * The number of the first message to read from a JSON stream, counted from 0. Every batch then has `firstRecord`. A
   * number beyond the tail fails with 400 `record-beyond-tail`, and a trimmed one with 410 `record-gone`. With
   * `maxBytes`, the first batch has one message.
   */
  record?: number;
  /** The maximum number of stream bytes in a batch. A JSON message that is larger arrives whole. */
  maxBytes?: number;
  /** Keep following the stream at its tail, until the stream is closed or the signal aborts. */
  live?: boolean;
}

export function checkMaxBytes(maxBytes: number | undefined): void {
  if (maxBytes !== undefined && (!Number.isSafeInteger(maxBytes) || maxBytes < 1))
    throw new TypeError("maxBytes is a positive integer");
}

/** Throws unless the options name at most one valid position. */
export function checkPosition({ offset, record }: Pick<ReadOptions, "offset" | "record">): void {
  if (offset !== undefined && record !== undefined) throw new TypeError("offset and record exclude each other");
  if (record !== undefined && (!Number.isSafeInteger(record) || record < 0))
    throw new TypeError("record is the number of a message, from 0");
}

/** Returns the batch of a read by record number. */
async function recordBatch<T>(response: Response): Promise<Batch<T> & { firstRecord: number }> {
  const messages = (await response.text())
    .split("\n")
    .filter(Boolean)
    .map((line) => JSON.parse(line) as T);
  return {
    messages,
    bytes: new Uint8Array(),
    firstRecord: Number(header(response, "Stream-Record-Next")) - messages.length,
    offset: header(response, "Stream-Next-Offset"),
    upToDate: response.headers.has("Stream-Up-To-Date"),
    closed: response.headers.has("Stream-Closed"),
  };
}

/** Returns the last `count` messages of a JSON stream. */
export async function readLast<T>(
  connection: Connection,
  url: string,
  count: number,
  signal?: AbortSignal,
): Promise<Batch<T>> {
  if (!Number.isSafeInteger(count) || count < 1) throw new TypeError("the count is a positive integer");
  const request = pager(connection, "max_records");
  let all: T[] = [];
  for (let query: Record<string, string> = { tail_records: String(count) }; ;) {
    const page = await recordBatch<T>(await request(withQuery(url, query), { signal }));
    const next = page.firstRecord + page.messages.length;
    [query, all] = [{ record: String(next) }, all.concat(page.messages)];
    if (!page.upToDate && all.length < count) continue; // a response has at most 1 MiB
    const messages = all.slice(-count);
    return { ...page, messages, firstRecord: next - messages.length };
  }
}

/** The reads of one call. */
export class Reading<T> {
  /** The parameter of every read by offset. */
  readonly #limit: Record<string, string>;

  constructor(
    private readonly connection: Connection,
    private readonly url: string,
    maxBytes: number | undefined,
    private readonly signal: AbortSignal,
  ) {
    this.#limit = maxBytes === undefined ? {} : { max_bytes: String(maxBytes) };
  }

  /**
   * Yields the batches of `Stream.read`. An abort ends a live read, but fails any other, whose end means that it is
   * complete.
   */
  async *batches({ offset = "-1", record, live = false }: ReadOptions): AsyncGenerator<Batch<T>> {
    try {
      const [first, contentType] = await this.#first(offset, record);
      let next = first.firstRecord;
      for await (const batch of this.#from(first, contentType, live)) {
        const firstRecord = next;
        if (next !== undefined) next += batch.messages.length;
        yield firstRecord === undefined ? batch : { ...batch, firstRecord };
      }
    } catch (error) {
      if (!live || !this.signal.aborted) throw error;
    }
  }

  /**
   * Only the first request is by number. The server checks the offsets of the others, so all batches are of one stream.
   */
  async #first(offset: string, record: number | undefined): Promise<[Batch<T>, contentType: string]> {
    if (record === undefined) {
      const response = await this.page(offset);
      return [(await readBatch(response)) as Batch<T>, header(response, "Content-Type")];
    }
    // It cannot have max_bytes.
    const url = withQuery(this.url, {
      record: String(record),
      ...("max_bytes" in this.#limit && { max_records: "1" }),
    });
    const request = url.searchParams.has("max_records")
      ? this.connection.request.bind(this.connection)
      : pager(this.connection, "max_records");
    return [await recordBatch<T>(await request(url, { signal: this.signal })), json];
  }

  async *#from(first: Batch<T>, contentType: string, live: boolean): AsyncGenerator<Batch<T>> {
    let batch = first;
    for (yield batch; !batch.upToDate && !batch.closed; yield batch)
      batch = (await readBatch(await this.page(batch.offset))) as Batch<T>;
    if (live && !batch.closed) yield* this.follow(batch.offset, contentType);
  }

  /** Returns the response to one catch-up read. */
  page(offset: string): Promise<Response> {
    return readWhole(this.connection, withQuery(this.url, { offset, ...this.#limit }), { signal: this.signal });
  }

  /** Yields each batch after an offset that has data or closes the stream. */
  follow(from: string, contentType: string): AsyncGenerator<Batch<T>> {
    return /^text\//i.test(contentType) ? this.#poll(from) : this.#tail(from, contentType);
  }

  /** Follows a text stream by long-polls, because SSE would change its line ends and encoding. */
  async *#poll(from: string): AsyncGenerator<Batch<T>> {
    const { connection, signal } = this;
    const query: Record<string, string> = {
      offset: from,
      live: "long-poll",
      timeout_ms: String(Math.ceil(connection.timeoutMs / 3)),
      ...this.#limit,
    };
    for (let closed = false, upToDate = true; !closed;) {
      const response: Response = await longPoll(withQuery(this.url, query), upToDate, signal, (url) =>
        readWhole(connection, url, { signal }),
      );
      const [bytes, cursor] = [new Uint8Array(await response.arrayBuffer()), response.headers.get("Stream-Cursor")];
      const offset = (query.offset = header(response, "Stream-Next-Offset"));
      if (cursor !== null) query.cursor = cursor;
      [closed, upToDate] = [response.headers.has("Stream-Closed"), response.headers.has("Stream-Up-To-Date")];
      if (bytes.length > 0 || closed) yield { messages: [], bytes, offset, upToDate, closed };
    }
  }

  async *#tail(from: string, contentType: string): AsyncGenerator<Batch<T>> {
    let offset = from;
    const events = this.connection.events(() => [withQuery(this.url, { offset, live: "sse", ...this.#limit }), {}], {
      signal: this.signal,
    });
    for await (const batch of streamBatches<T>(events, contentType)) {
      offset = batch.offset;
      if (batch.messages.length > 0 || batch.bytes.length > 0 || batch.closed) yield batch;
      if (batch.closed) return;
    }
  }
}
