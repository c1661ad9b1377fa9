import { type BackoffOptions, DurableStream, type DurableStreamOptions } from "@durable-streams/client";
import { concat, decodeText, fromBase64, toBytes } from "./bytes.js";
import { type Cancel, Connection, type ConnectionOptions, hasStatus } from "./connection.js";
import { parseMultipart } from "./multipart.js";
import { extensionUrl, withQuery } from "./urls.js";

/** What follows an offset: `messages` in a JSON stream, `bytes` in any other. Both may be empty. */
export interface Batch<T = unknown> {
  messages: T[];
  bytes: Uint8Array;
  /** After the batch. */
  offset: string;
  upToDate: boolean;
  closed: boolean;
}

/** An application's state after all messages before an offset. */
export interface Snapshot {
  offset: string;
  contentType: string;
  data: Uint8Array;
  digest: string;
}

/** A batch of a document. With `reset`, it replaces everything before it: the state is `snapshot`, if any, and the batch. */
export interface DocumentEvent<T = unknown> extends Batch<T> {
  reset: boolean;
  snapshot?: Snapshot;
  /** With `reset`: retention has deleted the first messages, and no snapshot replaces them. */
  truncated?: boolean;
}

export interface Head {
  contentType: string;
  /** The tail. */
  offset: string;
  etag: string;
  closed: boolean;
  snapshotOffset?: string;
}

/** Identifies an append, so that the server stores it once however often it is sent. */
export interface Producer {
  id: string;
  epoch: number;
  seq: number;
}

export interface AppendOptions {
  contentType: string;
  /** Append only if the stream has this ETag. Otherwise the error has status 412. */
  ifMatch?: string;
  /** Append only if the JSON stream has this many messages. Otherwise the error has status 412. */
  recordMatch?: number;
  /** Without it the append is sent once, and a lost response leaves its outcome unknown. */
  producer?: Producer;
  close?: boolean;
}

export interface Appended {
  offset: string;
  /** For the next conditional append. A duplicate may have none, and in a transaction only an operation with `ifMatch` has one. */
  etag?: string;
  /** The server had the producer's append already. */
  duplicate: boolean;
}

const isJson = (contentType: string): boolean => /^application\/json\s*(;|$)/i.test(contentType);

function header(response: Response, name: string): string {
  const value = response.headers.get(name);
  if (value === null) throw new Error(`the response lacks the header ${name}`);
  return value;
}

/** One stream, with Ursula's extensions. `T` is the type of its JSON messages, which is not checked. */
export class Stream<T = unknown> {
  /** Without a token. */
  readonly url: string;
  readonly #connection: Connection;

  /** `url` may be a signed URL. */
  constructor(url: string | URL, options: ConnectionOptions | Connection = {}) {
    const parsed = new URL(url);
    const token = parsed.searchParams.get("token");
    parsed.searchParams.delete("token");
    this.url = parsed.href;
    this.#connection = options instanceof Connection ? options : new Connection({ ...options, token: token ?? options.token });
  }

  /** How temporary failures are retried. */
  get backoff(): Readonly<BackoffOptions> {
    return this.#connection.backoff;
  }

  /** Returns the official client's handle, with this stream's credential: to create, read, close and delete it, and for `IdempotentProducer`. */
  handle(options: Omit<DurableStreamOptions, "url" | "fetch"> = {}): DurableStream {
    return new DurableStream({ backoffOptions: this.#connection.backoff, ...options, url: this.url, fetch: this.#connection.fetch });
  }

  async head({ signal }: Cancel = {}): Promise<Head> {
    const response = await this.#connection.request(this.url, { method: "HEAD", signal });
    return {
      contentType: header(response, "Content-Type"),
      offset: header(response, "Stream-Next-Offset"),
      etag: header(response, "ETag"),
      closed: response.headers.has("Stream-Closed"),
      snapshotOffset: response.headers.get("Stream-Snapshot-Offset") ?? undefined,
    };
  }

  /** Appends, and with `ifMatch` or `recordMatch` compares first. With `lastSeq`, the append takes all the producer's numbers up to that one. */
  async append(data: string | Uint8Array, options: AppendOptions & Cancel & { lastSeq?: number }): Promise<Appended> {
    const { producer, lastSeq, signal } = options;
    if (lastSeq !== undefined && !producer) throw new TypeError("lastSeq needs a producer");
    const headers = new Headers({ "Content-Type": options.contentType });
    const set = (name: string, value?: string | number): void => {
      if (value !== undefined) headers.set(name, String(value));
    };
    set("If-Match", options.ifMatch);
    set("Stream-Record-Match", options.recordMatch);
    set("Stream-Closed", options.close ? "true" : undefined);
    set("Producer-Id", producer?.id);
    set("Producer-Epoch", producer?.epoch);
    if (lastSeq === undefined) set("Producer-Seq", producer?.seq);
    else set("Producer-Seq-Range", [producer?.seq, lastSeq].join("-"));
    const response = await this.#connection.request(this.url, { method: "POST", headers, body: toBytes(data), signal }, producer !== undefined);
    return {
      offset: header(response, "Stream-Next-Offset"),
      etag: response.headers.get("ETag") ?? undefined,
      duplicate: producer !== undefined && response.status === 204 && data.length > 0,
    };
  }

  /** Reads the snapshot and everything after it in one request. `parts` are the appends of a stream that is not JSON. */
  async bootstrap({ signal }: Cancel = {}): Promise<Batch<T> & { snapshot?: Snapshot; parts: Uint8Array[]; truncated: boolean }> {
    const response = await this.#connection.request(extensionUrl(this.url, "bootstrap"), { signal });
    const [first, ...rest] = parseMultipart(header(response, "Content-Type"), new Uint8Array(await response.arrayBuffer()));
    const at = header(response, "Stream-Snapshot-Offset");
    const json = isJson(rest[0]?.contentType ?? "");
    const parts = json ? [] : rest.map((part) => part.data);
    return {
      snapshot: first && at !== "-1" ? { ...first, offset: at, digest: header(response, "Stream-Snapshot-Digest") } : undefined,
      messages: json ? rest.map((part) => JSON.parse(decodeText(part.data)) as T) : [],
      parts,
      truncated: at === "-1" && !/^0+_/.test(header(response, "Stream-Retained-Offset")),
      bytes: concat(parts),
      offset: header(response, "Stream-Next-Offset"),
      upToDate: response.headers.get("Stream-Up-To-Date") === "true",
      closed: response.headers.has("Stream-Closed"),
    };
  }

  /**
   * Opens a document by its bootstrap and follows it, across lost connections, until it is closed or the signal aborts. If
   * the server no longer has the reader's offset, it starts again with another `reset`.
   */
  async *open({ signal }: Cancel = {}): AsyncGenerator<DocumentEvent<T>> {
    for (;;) {
      let following = false;
      try {
        const start = await this.bootstrap({ signal });
        yield { ...start, reset: true };
        if (start.closed) return;
        const { contentType } = await this.head({ signal });
        following = true;
        const batches = /^text\//i.test(contentType) ? this.#poll(start.offset, signal) : this.#tail(start.offset, contentType, signal);
        for await (const batch of batches) yield { ...batch, reset: false };
        return;
      } catch (error) {
        if (signal?.aborted) return;
        if (!following || !hasStatus(error, 410)) throw error;
      }
    }
  }

  /** Follows a text stream by long-polls, because SSE would change its line ends and encoding. */
  async *#poll(from: string, signal?: AbortSignal): AsyncGenerator<Batch<T>> {
    const query: Record<string, string> = { offset: from, live: "long-poll", timeout_ms: String(Math.ceil(this.#connection.timeoutMs / 3)) };
    for (let closed = false; !closed; ) {
      const response = await this.#connection.request(withQuery(this.url, query), { signal });
      const [bytes, cursor] = [new Uint8Array(await response.arrayBuffer()), response.headers.get("Stream-Cursor")];
      const offset = (query.offset = header(response, "Stream-Next-Offset"));
      if (cursor !== null) query.cursor = cursor;
      closed = response.headers.has("Stream-Closed");
      if (bytes.length > 0 || closed) yield { messages: [], bytes, offset, upToDate: response.headers.has("Stream-Up-To-Date"), closed };
    }
  }

  /** Data counts when its control event has arrived, so a connection that breaks between the two loses nothing. */
  async *#tail(from: string, contentType: string, signal?: AbortSignal): AsyncGenerator<Batch<T>> {
    const json = isJson(contentType);
    let offset = from;
    let held: string[] = [];
    for await (const { event, data } of this.#connection.events(() => [withQuery(this.url, { offset, live: "sse" }), {}], { signal })) {
      if (event === "open") held = [];
      if (event === "data") held.push(data);
      if (event !== "control") continue;
      const control = JSON.parse(data) as { streamNextOffset: string; upToDate?: true; streamClosed?: true };
      const closed = control.streamClosed ?? false;
      offset = control.streamNextOffset;
      if (held.length === 0 && !closed) continue;
      const texts = held.splice(0);
      const messages = json ? texts.flatMap((text) => JSON.parse(text) as T[]) : [];
      yield { messages, bytes: concat(json ? [] : texts.map(fromBase64)), offset, upToDate: control.upToDate ?? false, closed };
      if (closed) return;
    }
  }

  /**
   * Publishes the state after all messages before `offset`, and returns its digest. With `replaces`, the current snapshot
   * must have that digest. If another client was first, the error has status 409.
   */
  async publishSnapshot(offset: string, data: string | Uint8Array, options: { contentType?: string; replaces?: string } & Cancel = {}): Promise<string> {
    const headers = new Headers({ "Content-Type": options.contentType ?? "application/octet-stream" });
    if (options.replaces !== undefined) headers.set("Stream-Snapshot-Match", options.replaces);
    const init = { method: "PUT", headers, body: toBytes(data), signal: options.signal };
    return header(await this.#connection.request(extensionUrl(this.url, "snapshot", offset), init), "Stream-Snapshot-Digest");
  }

  /** Deletes the data before an offset, which must not be after the snapshot. */
  async trim(offset: string, { signal }: Cancel = {}): Promise<void> {
    await this.#connection.request(extensionUrl(this.url, "retention", offset), { method: "PUT", signal });
  }
}
