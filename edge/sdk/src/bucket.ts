import { encodeText, fromBase64, toBase64, toBytes } from "./bytes.js";
import { type Cancel, Connection, type ConnectionOptions, UrsulaError } from "./connection.js";
import { type Appended, type AppendOptions, type Batch, Stream } from "./stream.js";
import { bucketUrls, builtIn, escapeName, withQuery } from "./urls.js";

export interface ListedStream {
  name: string;
  contentType: string;
  /** The tail. */
  offset: string;
  size: number;
  closed: boolean;
  createdAtMs: number;
}

/** An event of `follow`: a batch of one stream, or the refusal with which it ends. */
export type Update<T = unknown> =
  | ({ type: "batch"; name: string; contentType: string } & Batch<T>)
  | { type: "error"; name: string; error: UrsulaError; /** Where the stream can be read after a 410. */ offset?: string };

/** An event of `watch`. After `current`, all streams that existed when the client connected have been reported. */
export type Change = { type: "stream"; stream: ListedStream } | { type: "deleted"; name: string } | { type: "current" };

/** One append of a transaction. `stream` is its name after the affinity key. */
export interface Operation extends AppendOptions {
  stream: string;
  data: string | Uint8Array;
}

interface Entry {
  stream_id: string;
  status: string;
  content_type: string;
  next_offset: string;
  size: number;
  created_at_ms: number;
}

const listed = (e: Entry): ListedStream => ({
  name: e.stream_id, contentType: e.content_type, offset: e.next_offset, size: e.size, closed: e.status === "Closed", createdAtMs: e.created_at_ms,
});

interface DataEvent<T> {
  stream_id: string;
  next_offset: string;
  content_type?: string;
  up_to_date?: true;
  closed?: true;
  messages?: T[];
  text?: string;
  base64?: string;
}

interface ErrorEvent {
  stream_id: string;
  status: number;
  code: string;
  detail?: string;
  next_offset?: string;
}

const asJson = { "Content-Type": "application/json" };

/** The streams of one bucket on a server. */
export class Bucket {
  readonly name: string;
  readonly #urls: { root: string; listing: string };
  readonly #connection: Connection;

  /** `server` is a URL such as `https://streams.example.com`. The default bucket is the one below `/v1/stream/`. */
  constructor(server: string, options: ConnectionOptions & { bucket?: string } = {}) {
    this.name = options.bucket ?? builtIn;
    this.#urls = bucketUrls(server, this.name);
    this.#connection = new Connection(options);
  }

  /** Returns one of the streams. It shares the bucket's credential. */
  stream<T = unknown>(name: string): Stream<T> {
    return new Stream(this.#urls.root + escapeName(name), this.#connection);
  }

  /** Lists the streams whose names begin with a prefix, in order. */
  async *list(prefix = "", { signal }: Cancel = {}): AsyncGenerator<ListedStream> {
    for (let after = "", more = true; more; ) {
      const response = await this.#connection.request(withQuery(this.#urls.listing, { prefix, after }), { signal });
      const page = (await response.json()) as { streams: Entry[]; next_cursor?: string; has_more: boolean };
      yield* page.streams.map(listed);
      [after, more] = [page.next_cursor ?? "", page.has_more];
    }
  }

  /**
   * Follows up to 10,000 streams in one request, each from its offset, `"-1"` or `"now"`, across lost connections. It ends
   * when every stream is closed or refused, or the signal aborts.
   */
  async *follow<T = unknown>(from: Readonly<Record<string, string>> | ReadonlyMap<string, string>, cancel: Cancel = {}): AsyncGenerator<Update<T>> {
    const offsets = new Map<string, string>(from instanceof Map ? from : Object.entries(from));
    const types = new Map<string, string>();
    if (offsets.size === 0) return;
    const request = (): [URL, RequestInit] => {
      const streams = Array.from(offsets, ([name, offset]) => ({ stream_id: name, offset }));
      return [withQuery(this.#urls.listing, { live: "sse" }), { method: "POST", headers: asJson, body: JSON.stringify({ streams }) }];
    };
    for await (const { event, data } of this.#connection.events(request, cancel)) {
      if (event === "error") {
        const e = JSON.parse(data) as ErrorEvent;
        offsets.delete(e.stream_id);
        yield { type: "error", name: e.stream_id, error: new UrsulaError(e.status, e.code, e.detail ?? ""), offset: e.next_offset };
      } else if (event === "data") {
        const e = JSON.parse(data) as DataEvent<T>;
        if (e.closed) offsets.delete(e.stream_id);
        else offsets.set(e.stream_id, e.next_offset);
        if (e.content_type !== undefined) types.set(e.stream_id, e.content_type);
        yield {
          type: "batch", name: e.stream_id, contentType: types.get(e.stream_id) ?? "", messages: e.messages ?? [],
          bytes: e.text === undefined ? fromBase64(e.base64 ?? "") : encodeText(e.text),
          offset: e.next_offset, upToDate: e.up_to_date ?? false, closed: e.closed ?? false,
        };
      }
      if (offsets.size === 0) return;
    }
  }

  /**
   * Reports the streams with a prefix, and then each one that is created, grows, is closed or is deleted, until the signal
   * aborts. Changes may be coalesced, but the final state is reported, also after a lost connection.
   */
  async *watch(prefix = "", cancel: Cancel = {}): AsyncGenerator<Change> {
    const known = new Map<string, string>(); // the last event of each stream
    let unlisted = new Set<string>(); // known, and not yet in the listing in progress
    for await (const { event, data } of this.#connection.events(() => [withQuery(this.#urls.listing, { prefix, live: "sse" }), {}], cancel)) {
      if (event === "listing") {
        unlisted = new Set(known.keys());
      } else if (event === "listed") {
        for (const name of unlisted) if (known.delete(name)) yield { type: "deleted", name };
        yield { type: "current" };
      } else if (event === "deleted") {
        const name = (JSON.parse(data) as Entry).stream_id;
        if (known.delete(name)) yield { type: "deleted", name };
      } else if (event === "stream") {
        const stream = listed(JSON.parse(data) as Entry);
        unlisted.delete(stream.name);
        if (known.get(stream.name) === data) continue;
        known.set(stream.name, data);
        yield { type: "stream", stream };
      }
    }
  }

  /** Appends to streams of one affinity key: to all or none. It is retried only if every operation has a producer. */
  async transact(key: string, operations: readonly Operation[], { signal }: Cancel = {}): Promise<Appended[]> {
    if (this.name === builtIn) throw new TypeError("the built-in bucket has no affinity keys");
    if (operations.some((o) => !Number.isSafeInteger(o.recordMatch ?? 0))) throw new TypeError("recordMatch is an integer");
    const body = JSON.stringify({
      operations: operations.map((o) => ({
        stream: o.stream, content_type: o.contentType, payload_base64: toBase64(toBytes(o.data)),
        close_after: o.close, if_match: o.ifMatch, record_match: o.recordMatch,
        producer: o.producer && { producer_id: o.producer.id, producer_epoch: o.producer.epoch, producer_seq: o.producer.seq },
      })),
    });
    const url = `${this.#urls.root}${escapeName(key)}/$transaction`;
    const response = await this.#connection.request(url, { method: "POST", headers: asJson, body, signal }, operations.every((o) => o.producer));
    const results = (await response.json()) as { status: number; stream_next_offset: string; etag?: string }[];
    return results.map((r, i) => ({ offset: r.stream_next_offset, etag: r.etag, duplicate: r.status === 204 && operations[i]?.producer !== undefined }));
  }
}
