import type { BackoffOptions, DurableStream } from "@durable-streams/client";
import { refuseOptions } from "./appender.js";
import { fetchBootstrap } from "./bootstrap.js";
import { concat, toBytes } from "./bytes.js";
import { interruptible } from "./cancel.js";
import { Client } from "./client.js";
import { type Cancel, type Connection, type ConnectionOptions, header } from "./connection.js";
import { fork, type ForkOptions } from "./fork.js";
import { Handle, type HandleOptions } from "./handle.js";
import { fetchHead, originOf } from "./head.js";
import type { Batch } from "./live.js";
import { binary, isJson, json } from "./media.js";
import { encode, encodeAll } from "./messages.js";
import { isStart } from "./offsets.js";
import { Opening, type OpenOptions } from "./opening.js";
import { isCreated, statusIs } from "./proofs.js";
import { checkMaxBytes, checkPosition, Reading, readLast, type ReadOptions } from "./reading.js";
import type { Bootstrap, DocumentEvent, Head, Origin, Snapshot } from "./results.js";
import { extensionUrl, locate, type Place } from "./urls.js";
import { append, type Appended, type AppendOptions, type Attrs, checkAttrs, type CreateOptions, creationHeaders, type DeleteOptions, headersOf, remove, type WriteOptions } from "./writing.js";

export type { Appended, AppendOptions, Attrs, CreateOptions, DocumentEvent, ForkOptions, Head, Origin, Snapshot };

/** One stream, with Ursula's extensions. `T` is the type of its JSON messages, which is not checked. */
export class Stream<T = unknown> {
  /** Without a token. */
  readonly url: string;
  /** @internal */
  readonly client: Client;
  /** @internal */
  readonly place: Place;
  #connection: Connection;

  /** `url` may be a signed URL. */
  constructor(url: string | URL, options?: ConnectionOptions);
  /** @internal */
  constructor(url: string | URL, client: Client);
  constructor(url: string | URL, options: ConnectionOptions | Client = {}) {
    const parsed = new URL(url);
    const token = parsed.searchParams.get("token");
    parsed.searchParams.delete("token");
    this.url = parsed.href;
    this.client = options instanceof Client ? options : new Client({ ...options, token: token ?? options.token });
    this.place = locate(parsed, this.client.bucket);
    this.#connection = this.client.connection;
  }

  /** @internal Returns the same stream, whose requests fail at the first error, except that a cut download goes on. */
  withoutRetries(): Stream<T> {
    const stream = new Stream<T>(this.url, this.client);
    stream.#connection = this.#connection.withoutRetries();
    return stream;
  }

  /** How temporary failures are retried. */
  get backoff(): Readonly<BackoffOptions> {
    return this.#connection.backoff;
  }

  /** Returns the official client's handle, with this stream's credential and exactly-once appends. */
  handle(options: HandleOptions = {}): DurableStream {
    return new Handle(this.url, this.client, options);
  }

  /** Creates a JSON stream. If it exists with other options, the error has status 409. */
  create(): Promise<void>;
  /** Creates the stream. If it exists with other options, the error has status 409. */
  // eslint-disable-next-line @typescript-eslint/unified-signatures -- an optional parameter would change `Parameters` of this method
  create(options: CreateOptions & Cancel): Promise<void>;
  async create(options: CreateOptions & Cancel = { contentType: json }): Promise<void> {
    const [{ identity, signal }, headers] = [options, creationHeaders(this.#connection, options)];
    const response = await this.#connection.request(this.url, { method: "PUT", headers, signal, proof: isCreated });
    if (identity !== undefined && originOf(response).identity !== identity) throw new Error("the server has ignored the identity: it needs release 0.4");
  }

  /**
   * Creates `target` as a fork of this stream, and returns it. The target's credential must also permit reading this stream.
   * The call can be repeated. If the target exists, but is not such a fork, the error has status 409.
   */
  async fork<F extends Stream>(target: F, options: ForkOptions & Cancel = {}): Promise<F> {
    if (!(#connection in Object(target))) throw new TypeError("the target of a fork is a Stream, such as bucket.stream(name)");
    await fork({ stream: this, connection: this.#connection }, { stream: target, connection: target.#connection }, options);
    return target;
  }

  async attrs({ signal }: Cancel = {}): Promise<Attrs> {
    return (await this.#connection.request(extensionUrl(this.place, "attrs"), { signal, proof: ({ headers }) => headers.has("ETag") && isJson(headers.get("Content-Type") ?? "") })).json() as Promise<Attrs>;
  }

  /** Replaces all attributes. It takes the `create` permission. */
  async setAttrs(attrs: Attrs, { signal }: Cancel = {}): Promise<void> {
    checkAttrs(attrs);
    await this.#connection.request(extensionUrl(this.place, "attrs"), { method: "PUT", headers: { "Content-Type": json }, body: JSON.stringify(attrs), signal, proof: statusIs(204) });
  }

  /**
   * Yields the stream's batches up to its tail, and with `live` beyond it. The last batch before the tail is `upToDate`, and may
   * be empty. If the signal aborts, a live read ends, and any other throws.
   */
  read({ signal, ...options }: ReadOptions = {}): AsyncGenerator<Batch<T>> {
    checkPosition(options);
    checkMaxBytes(options.maxBytes);
    return interruptible(signal, (stop) => new Reading<T>(this.#connection, this.url, options.maxBytes, stop).batches(options));
  }

  /** Returns the last `count` messages of a JSON stream, or all that it has, with `firstRecord`. Follow it from the batch's `offset`. */
  async last(count: number, { signal }: Cancel = {}): Promise<Batch<T>> {
    return readLast(this.#connection, this.url, count, signal);
  }

  async head({ signal }: Cancel = {}): Promise<Head> {
    return fetchHead(this.#connection, this.url, signal);
  }

  /**
   * Appends a value as one JSON message, exactly once. For a string, use `appendAll`. It throws `UnknownOutcomeError` if the
   * retries end without an answer that settles the append.
   */
  append(value: T, options?: WriteOptions & { contentType?: undefined }): Promise<Appended>;
  /** Appends data that is encoded already, exactly once. A JSON stream stores each element of an array as a message. */
  append(data: string | Uint8Array, options: AppendOptions & WriteOptions): Promise<Appended>;
  async append(value: unknown, options: WriteOptions & { contentType?: string } = {}): Promise<Appended> {
    return append(this.client, this.#connection, this.url, encode(value, options.contentType), options);
  }

  /** Appends each value as a JSON message: all or none, and exactly once. Only an append that closes the stream may have no values. */
  async appendAll(values: readonly T[], options: WriteOptions = {}): Promise<Appended> {
    const content = encodeAll(values);
    refuseOptions(options, ["contentType"], "the values are stored as JSON");
    if (values.length === 0 && !options.close) throw new TypeError("there are no values to append");
    return append(this.client, this.#connection, this.url, content, options);
  }

  /** Ends the stream, so that it takes no more appends and live reads end. It returns the final offset, and can be repeated. */
  async close({ signal }: Cancel = {}): Promise<{ offset: string }> {
    const { offset } = await append(this.client, this.#connection, this.url, { body: new Uint8Array() }, { close: true, signal });
    return { offset };
  }

  /**
   * Deletes the stream, and reports whether it has deleted one. Without `missingOk`, a missing stream is an error.
   * If the client may read the stream, a retry spares a later stream of the same name.
   */
  async delete(options: DeleteOptions = {}): Promise<boolean> {
    return remove(this.#connection, this.url, options);
  }

  /** Reads the snapshot and everything after it in one request, or in smaller ones if that is cut. `parts` are the appends of a stream that is not JSON. */
  bootstrap({ signal }: Cancel = {}): Promise<Bootstrap<T>> {
    return this.load(signal, true);
  }

  /** @internal Is `bootstrap`. Unless the caller `needsParts`, those may end anywhere. */
  async load(signal: AbortSignal | undefined, needsParts: boolean): Promise<Bootstrap<T>> {
    const [headers, { first, messages, parts }] = await fetchBootstrap(this.#connection, this.place, signal, needsParts);
    const response = { headers };
    const at = header(response, "Stream-Snapshot-Offset");
    return {
      snapshot: first && at !== "-1" ? { ...first, offset: at, digest: header(response, "Stream-Snapshot-Digest") } : undefined,
      messages: messages as T[],
      parts,
      truncated: at === "-1" && !isStart(header(response, "Stream-Retained-Offset")),
      retainedOffset: response.headers.get("Stream-Retained-Offset") ?? undefined,
      bytes: concat(parts),
      offset: header(response, "Stream-Next-Offset"),
      upToDate: response.headers.get("Stream-Up-To-Date") === "true",
      closed: response.headers.has("Stream-Closed"),
      ...originOf(response),
    };
  }

  /**
   * Opens a document by its bootstrap and follows it, across lost connections, until it is closed or the signal aborts. If
   * the server no longer has the reader's offset, it starts again with another `reset`. A trimmed State stream begins with its fold.
   */
  open({ compacted, maxBytes, signal }: OpenOptions & Cancel = {}): AsyncGenerator<DocumentEvent<T>> {
    checkMaxBytes(maxBytes);
    return interruptible(signal, (stop) => new Opening(this, this.#connection, { compacted, maxBytes }, stop).events());
  }

  /**
   * Publishes the state after all messages before `offset`, and returns its digest. With `replaces`, the current snapshot
   * must have that digest. If another client was first, the error has status 409.
   */
  async publishSnapshot(offset: string, data: string | Uint8Array, options: { contentType?: string; replaces?: string } & Cancel = {}): Promise<string> {
    const headers = headersOf({ "Content-Type": options.contentType ?? binary, "Stream-Snapshot-Match": options.replaces });
    const init = { method: "PUT", headers, body: toBytes(data), signal: options.signal, proof: statusIs(204) };
    return header(await this.#connection.request(extensionUrl(this.place, "snapshot", offset), init), "Stream-Snapshot-Digest");
  }

  /** Deletes the data before an offset, which must not be after the snapshot. */
  async trim(offset: string, { signal }: Cancel = {}): Promise<void> {
    await this.#connection.request(extensionUrl(this.place, "retention", offset), { method: "PUT", signal, proof: statusIs(204) });
  }
}
