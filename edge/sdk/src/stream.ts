import type { BackoffOptions, DurableStream } from "@durable-streams/client";
import { refuseOptions } from "./appender.js";
import { loadBootstrap } from "./bootstrap.js";
import { toBytes } from "./bytes.js";
import { interruptible } from "./cancel.js";
import { Client } from "./client.js";
import { type Cancel, type Connection, type ConnectionOptions, header } from "./connection.js";
import { fork, type ForkOptions, type Side } from "./fork.js";
import { Handle, type HandleOptions } from "./handle.js";
import { fetchHead, originOf } from "./head.js";
import type { Batch } from "./live.js";
import { binary, isJson, json } from "./media.js";
import { encode, encodeAll } from "./messages.js";
import { Opening, type OpenOptions } from "./opening.js";
import { isCreated, statusIs } from "./proofs.js";
import { checkMaxBytes, checkPosition, Reading, readLast, type ReadOptions } from "./reading.js";
import type { Bootstrap, DocumentEvent, Head, Origin, Snapshot } from "./results.js";
import { extensionUrl, locate, type Place } from "./urls.js";
import {
  append,
  type Appended,
  type AppendOptions,
  type Attrs,
  checkAttrs,
  type CreateOptions,
  creationHeaders,
  type DeleteOptions,
  headersOf,
  remove,
  type WriteOptions,
} from "./writing.js";

export type { Appended, AppendOptions, Attrs, CreateOptions, DocumentEvent, ForkOptions, Head, Origin, Snapshot };

/**
 * The key of a stream's `Internals`. A string key that the declarations omit could collide with a member of a subclass.
 * The symbol is registered, because a program may bundle the SDK's entry points separately.
 */
const internals = /* @__PURE__ */ Symbol.for("@ursula/sdk/internals");

/** What the rest of the SDK needs of a `Stream`, beyond its public members. */
interface Internals<T> {
  client: Client;
  place: Place;
  withoutRetries(): Stream<T>;
}

/**
 * The client of one stream. Get one from `Bucket.stream`, or construct one from a URL. `T` is the type of the stream's
 * JSON messages, which is not checked at run time.
 *
 * Calls copy their data and options before the first request, so you may reuse both while a call is retrying. A header
 * value that cannot be sent throws a `TypeError`.
 */
export class Stream<T = unknown> {
  /** The stream's URL, without a token. */
  readonly url: string;
  readonly #client: Client;
  readonly #place: Place;
  #connection: Connection;

  /**
   * Opens a stream by its URL, without sending a request. `url` may be a short URL, a URL below any protocol root, or a
   * signed URL.
   */
  constructor(url: string | URL, options?: ConnectionOptions);
  /** @internal */
  constructor(url: string | URL, client: Client);
  constructor(url: string | URL, options: ConnectionOptions | Client = {}) {
    const parsed = new URL(url);
    const token = parsed.searchParams.get("token");
    parsed.searchParams.delete("token");
    this.url = parsed.href;
    this.#client = options instanceof Client ? options : new Client({ ...options, token: token ?? options.token });
    this.#place = locate(parsed, this.#client.bucket);
    this.#connection = this.#client.connection;
  }

  /** @internal */
  [internals](): Internals<T> {
    return { client: this.#client, place: this.#place, withoutRetries: () => this.#withoutRetries() };
  }

  #withoutRetries(): Stream<T> {
    const stream = new Stream<T>(this.url, this.#client);
    stream.#connection = this.#connection.withoutRetries();
    return stream;
  }

  /** The settings by which transient failures are retried. */
  get backoff(): Readonly<BackoffOptions> {
    return this.#connection.backoff;
  }

  /**
   * Returns the official client's `DurableStream` for this stream, for libraries that expect one. The handle uses this
   * stream's credential, appends exactly once, and retries as the SDK does. It keeps the official client's errors and
   * JSON rules. A handle that writes needs the stream's type, as in `stream.handle({ contentType })`.
   *
   * **A handle's `delete()` is repeated after a lost response, and can then delete a new stream of the same name.** Use
   * `Stream.delete` instead.
   *
   * Reading through a handle:
   *
   * - `bodyStream()` and `textStream()` deliver the last data of a closed stream, which the official client can drop.
   * - A stream of type `text/event-stream` is read like any other text. The response's `headers` show that type in
   *   capitals.
   * - `head` retries like any read. To make it fail at once, pass `backoffOptions` with `maxRetries: 0`.
   * - `timeoutMs` limits each attempt, except the wait of a long-poll, which the server decides. A request that has
   *   timed out stays open beside its retries, so a late response still succeeds unless `maxRetries` has ended the
   *   call. The same holds for `head`, `create` and `delete`. A newer request takes its place after 30 s, and that time
   *   doubles up to 8 minutes.
   * - An idle SSE response is replaced after 45 s without a heartbeat, or after `timeoutMs` if that is longer. The
   *   silence counts as a failure only if the server does not answer the new request either.
   *
   * Writing through a handle:
   *
   * - `create` retries a full bucket for up to 15 s, and within `maxRetries`. It then throws the 429, even if the
   *   handle's signal ended the wait. Appends to a full bucket fail at once.
   * - Concurrent appends share requests and keep their order. An append of a promise is queued when the promise
   *   resolves. An append that was aborted, or whose outcome is unknown, may still arrive after later ones.
   * - To use your own producer with `append`, `appendStream` or `close`, pass either `producer`, or all of
   *   `producerId`, `producerEpoch` and `producerSeq`. Such a write gets its own request. The official client by itself
   *   ignores these options.
   * - Other options of `Stream.append`, such as `ifMatch`, throw a `TypeError`. Likewise, `Stream.append` refuses the
   *   handle's options `seq` and `producerId`.
   * - An `IdempotentProducer` that you construct sends its own requests, without the SDK's checks.
   *
   * Using `writable()`:
   *
   * - A write resolves as soon as it is queued. Only `close`, which also closes the stream, confirms that all writes
   *   are stored. In a JSON stream, each write must consist of whole messages.
   * - Requests are retried without a time limit. After the first failure, later writes are not sent, `write`, `close`
   *   and `pipeTo` reject with the cause, and the stream stays open. Without `onError`, the failure also logs a
   *   warning.
   * - Pending writes keep Node running, but `process.exit` drops them, with a warning.
   * - **Do not reuse a `producerId`.** The server drops each request whose number the other writer has used, which
   *   causes only a warning, and `close` still succeeds. By default, each writer has a new ID.
   * - A newer epoch of the same `producerId` does not reliably fence the writer. With one request in flight, the writer
   *   takes the next epoch and continues. With several, it fails with status 403.
   */
  handle(options: HandleOptions = {}): DurableStream {
    return new Handle(this.url, this.#client, options);
  }

  /**
   * Creates a JSON stream. The call is safe to repeat, but fails with status 409 if the stream exists with other
   * options.
   */
  create(): Promise<void>;
  /**
   * Creates the stream with these options. The call is safe to repeat, but fails with status 409 if the stream exists
   * with other options.
   */
  // eslint-disable-next-line @typescript-eslint/unified-signatures -- an optional parameter would change `Parameters` of this method
  create(options: CreateOptions & Cancel): Promise<void>;
  async create(options: CreateOptions & Cancel = { contentType: json }): Promise<void> {
    const [{ identity, signal }, headers] = [options, creationHeaders(this.#connection, options)];
    const response = await this.#connection.request(this.url, { method: "PUT", headers, signal, proof: isCreated });
    if (identity !== undefined && originOf(response).identity !== identity)
      throw new Error("the response lacks the requested identity: a proxy may drop the header Stream-Identity");
  }

  /**
   * Creates `target` as a fork of this stream, and returns `target`. The fork begins with this stream's data up to the
   * tail, an `offset`, or a message's number (`record`). The target's credential must also permit reading this stream.
   *
   * The call is retried, and safe to repeat. If the fork exists already, the call succeeds and changes nothing, even if
   * the source has since grown, or was trimmed or deleted. If the target is another stream, or has other options, the
   * call fails with status 409.
   *
   * @example
   * ```ts
   * const retry = await run.fork(bucket.stream("runs/2"), { record: 2 }); // inherits the messages 0 and 1
   * const { forkedFrom, nextRecord } = await retry.head(); // the source's path, and 2
   * ```
   */
  async fork<F extends Stream>(target: F, options: ForkOptions & Cancel = {}): Promise<F> {
    if (!(#connection in (Object(target) as object)))
      throw new TypeError("the target of a fork is a Stream, such as bucket.stream(name)");
    await fork(this.#side(), target.#side(), options);
    return target;
  }

  #side(): Side {
    return { stream: this, place: this.#place, client: this.#client, connection: this.#connection };
  }

  /** Returns the stream's attributes: its title and metadata. */
  async attrs({ signal }: Cancel = {}): Promise<Attrs> {
    return (
      await this.#connection.request(extensionUrl(this.#place, "attrs"), {
        signal,
        proof: ({ headers }) => headers.has("ETag") && isJson(headers.get("Content-Type") ?? ""),
      })
    ).json() as Promise<Attrs>;
  }

  /** Replaces all attributes of the stream. It needs the permission `create`. */
  async setAttrs(attrs: Attrs, { signal }: Cancel = {}): Promise<void> {
    checkAttrs(attrs);
    await this.#connection.request(extensionUrl(this.#place, "attrs"), {
      method: "PUT",
      headers: { "Content-Type": json },
      body: JSON.stringify(attrs),
      signal,
      proof: statusIs(204),
    });
  }

  /**
   * Yields the stream's data in batches, up to the tail. With `live`, it then keeps following the stream until the
   * stream is closed. Up to the tail, each batch is requested when your loop asks for it.
   *
   * A read yields at least one batch. The batch that reaches the tail has `upToDate`, and may be empty. After a lost
   * connection, the read resumes without a gap or a repeat. It fails with status 410 if retention has deleted its next
   * message.
   *
   * If the signal aborts, a live read ends normally, and any other read throws. A read closes its connection when its
   * signal aborts, when the generator's `return` is called, or when a `ReadableStream` around it is cancelled.
   */
  read({ signal, ...options }: ReadOptions = {}): AsyncGenerator<Batch<T>> {
    checkPosition(options);
    checkMaxBytes(options.maxBytes);
    return interruptible(signal, (stop) =>
      new Reading<T>(this.#connection, this.url, options.maxBytes, stop).batches(options),
    );
  }

  /**
   * Returns one batch with the last `count` messages of a JSON stream, or with all messages if there are fewer.
   * `firstRecord` is the number of the first of them. To follow the stream from there, read from the batch's `offset`.
   */
  async last(count: number, { signal }: Cancel = {}): Promise<Batch<T>> {
    return readLast(this.#connection, this.url, count, signal);
  }

  /**
   * Returns the stream's current state, such as its tail, its message numbers and whether it is closed, without reading
   * its data.
   */
  async head({ signal }: Cancel = {}): Promise<Head> {
    return fetchHead(this.#connection, this.url, signal);
  }

  /**
   * Appends a value as one JSON message, even if the value is an array. The message is stored exactly once, even if a
   * response is lost or the browser repeats the request: the SDK gives the append a temporary producer, and retries it
   * for a minute.
   *
   * If the call throws `UnknownOutcomeError` or is aborted, the append is stored once or not at all, so read the stream
   * before you call again. After any other error, the append is not stored. Concurrent calls succeed or fail
   * independently, and are stored in no particular order.
   *
   * The value is encoded with `JSON.stringify`, whose rules apply to everything inside it. A string throws a
   * `TypeError`, because it may be JSON already; store one with `appendAll([text])`. So does `undefined`, a function,
   * binary data, a `Promise`, `Map`, `Set`, `Blob` or `ReadableStream`.
   */
  append(value: T, options?: WriteOptions & { contentType?: undefined }): Promise<Appended>;
  /**
   * Appends text, bytes or already encoded JSON, exactly once. An array of numbers counts as bytes. A JSON stream
   * stores each element of an encoded array as a separate message.
   */
  append(data: string | Uint8Array, options: AppendOptions & WriteOptions): Promise<Appended>;
  async append(value: unknown, options: WriteOptions & { contentType?: string } = {}): Promise<Appended> {
    return append(this.#client, this.#connection, this.url, encode(value, options.contentType), options);
  }

  /**
   * Appends each value as a JSON message. Either all values are stored or none, exactly once as with `append`. An empty
   * list throws a `TypeError`, unless the call has the option `close`.
   */
  async appendAll(values: readonly T[], options: WriteOptions = {}): Promise<Appended> {
    const content = encodeAll(values);
    refuseOptions(options, ["contentType"], "the values are stored as JSON");
    if (values.length === 0 && !options.close) throw new TypeError("there are no values to append");
    return append(this.#client, this.#connection, this.url, content, options);
  }

  /**
   * Closes the stream, so that it accepts no more appends and live reads finish. It returns the final offset, and is
   * safe to repeat.
   */
  async close({ signal }: Cancel = {}): Promise<{ offset: string }> {
    const { offset } = await append(
      this.#client,
      this.#connection,
      this.url,
      { body: new Uint8Array() },
      { close: true, signal },
    );
    return { offset };
  }

  /**
   * Deletes the stream, and returns whether it deleted one.
   *
   * The call sends a HEAD, and then a DELETE with the stream's identity, so that a retry cannot delete a newer stream
   * of the same name. A relay must allow and forward the header `Stream-Identity-Match`. Without the permission `read`,
   * the DELETE has no identity.
   *
   * If the stream is missing, or is replaced after the HEAD, the call fails with status 404, 410 or 412. With
   * `missingOk`, it returns `false` instead. After a lost response, those statuses count as success.
   */
  async delete(options: DeleteOptions = {}): Promise<boolean> {
    return remove(this.#connection, this.url, options);
  }

  /**
   * Returns the stream's snapshot and everything after it. In a stream that is not JSON, `parts` holds the single
   * appends. `truncated` means that retention has deleted the first messages and no snapshot replaces them, as in a
   * trimmed State stream.
   *
   * The history is downloaded in one compressed response, or in smaller requests if that breaks off, and is held in
   * memory whole. For a long history, use `open` with `maxBytes`.
   */
  bootstrap({ signal }: Cancel = {}): Promise<Bootstrap<T>> {
    return loadBootstrap(this.#connection, this.#place, signal, true);
  }

  /**
   * Yields the stream's snapshot and history, and then follows the stream until it is closed or the signal aborts. It
   * resumes after a lost connection.
   *
   * The first batch has `reset`. If the server can no longer serve the reader's offset, for example after a trim,
   * `open` starts again with another `reset`. Once retention has trimmed a compacted State stream, `open` begins with
   * its fold, even without `compacted`.
   */
  open({ compacted, maxBytes, signal }: OpenOptions & Cancel = {}): AsyncGenerator<DocumentEvent<T>> {
    checkMaxBytes(maxBytes);
    return interruptible(signal, (stop) =>
      new Opening<T>(this, this.#place, this.#connection, { compacted, maxBytes }, stop).events(),
    );
  }

  /**
   * Publishes `data` as the application's state after all messages before `offset`, and returns the snapshot's digest.
   * With `replaces`, the current snapshot must have that digest. If another client has published first, the call fails
   * with status 409.
   */
  async publishSnapshot(
    offset: string,
    data: string | Uint8Array,
    options: { contentType?: string; replaces?: string } & Cancel = {},
  ): Promise<string> {
    const headers = headersOf({
      "Content-Type": options.contentType ?? binary,
      "Stream-Snapshot-Match": options.replaces,
    });
    const init = { method: "PUT", headers, body: toBytes(data), signal: options.signal, proof: statusIs(204) };
    return header(
      await this.#connection.request(extensionUrl(this.#place, "snapshot", offset), init),
      "Stream-Snapshot-Digest",
    );
  }

  /** Permanently deletes the data before `offset`, which must not be later than the stream's snapshot. */
  async trim(offset: string, { signal }: Cancel = {}): Promise<void> {
    await this.#connection.request(extensionUrl(this.#place, "retention", offset), {
      method: "PUT",
      signal,
      proof: statusIs(204),
    });
  }
}

/** @internal */
export const clientOf = (stream: Stream): Client => stream[internals]().client;

/** @internal */
export const placeOf = (stream: Stream): Place => stream[internals]().place;

/** @internal Returns the same stream, whose requests fail at the first error, except that a cut download goes on. */
export const withoutRetries = <T>(stream: Stream<T>): Stream<T> => stream[internals]().withoutRetries();
