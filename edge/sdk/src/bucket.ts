import { type Attempt, type Producer, writeWithOwnProducers } from "./appender.js";
import { toBytes } from "./bytes.js";
import { interruptible } from "./cancel.js";
import { Client } from "./client.js";
import type { Cancel, Connection, ConnectionOptions } from "./connection.js";
import { hasCode, hasStatus } from "./errors.js";
import { listRequest, listUpdate, type Update } from "./live.js";
import { json } from "./media.js";
import { bodyIs, isListing, statusIs } from "./proofs.js";
import { pager } from "./resume.js";
import { type Appended, type AppendOptions, type Attrs, Stream } from "./stream.js";
import { BucketUrls, builtIn, escapeName, warnOfRoot, withQuery } from "./urls.js";
import { type WebhookNotification, WebhookVerifier } from "./webhook.js";
import type { Work, Working, WorkOptions } from "./worker/options.js";
import { Worker } from "./worker/worker.js";

/** A stream as `Bucket.list` and `Bucket.watch` report it. */
export interface ListedStream {
  name: string;
  contentType: string;
  /** The offset of the stream's tail. */
  offset: string;
  size: number;
  closed: boolean;
  createdAtMs: number;
  /**
   * The time of the last write, in Unix milliseconds. In a stream with a TTL, a read that renews the TTL also moves
   * this time.
   */
  lastWriteAtMs?: number;
  /** Distinguishes the stream from others with the same name. `list` reports it, but `watch` does not. */
  identity?: string;
  /** The stream's attributes. They are present if you pass the option `attrs` and may read the stream. */
  attrs?: Attrs;
}

/** A deleted or expired stream that forks still read. It keeps its name, and counts toward the bucket's usage. */
export interface DeletedStream {
  name: string;
  contentType: string;
  /** The number of bytes that count toward the bucket's usage. */
  size: number;
  forkCount: number;
  /**
   * The names of the stream's first 100 forks, without those that the client may not read. A fork may itself be
   * deleted.
   */
  forks: string[];
}

/** The options of `Bucket.list` and `Bucket.watch`. */
export interface ListOptions extends Cancel {
  /** Include each stream's attributes. */
  attrs?: boolean;
}

/**
 * The settings of a bucket. docs/use/buckets.md describes them under their names in the HTTP API, such as
 * `ttl_seconds`.
 */
export interface BucketSettings {
  ttlSeconds?: number;
  keepBytes?: number;
  keepDays?: number;
  maxStreams?: number;
  maxBytes?: number;
  publicRead?: boolean;
  messageOffsets?: boolean;
  compactState?: boolean;
  yjs?: boolean;
}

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
  last_write_at_ms?: number;
  identity?: string;
  attrs?: Attrs;
  fork_count?: number;
  forks?: string[];
}

/** The answer to one operation of a transaction. */
interface Result {
  status: number;
  stream_next_offset: string;
  etag?: string;
}

const isResult = (result: Partial<Result> | null): boolean => typeof result?.stream_next_offset === "string";

const asJson = { "Content-Type": json };

function listQuery(prefix: unknown, { attrs }: ListOptions): Record<string, string> {
  const text = String(prefix);
  if (typeof prefix === "object" && text === "[object Object]")
    throw new TypeError("the prefix is a string, and the options follow it");
  return attrs ? { prefix: text, attrs: "true" } : { prefix: text };
}

/**
 * The client of one bucket on a server, and the usual starting point. Its streams share its credential and retry
 * settings.
 */
export class Bucket {
  readonly name: string;
  readonly #urls: BucketUrls;
  readonly #client: Client;
  readonly #connection: Connection;
  readonly #webhooks: WebhookVerifier;

  /**
   * Creates a client, without sending a request. `server` is the server's URL without `/v1/stream`, such as
   * `https://streams.example.com`. A URL that ends in such a protocol root causes a warning, and is used as it is.
   *
   * The option `bucket` names the bucket. The default is the built-in bucket, whose streams are below `/v1/stream/`.
   */
  constructor(server: string, options: ConnectionOptions & { bucket?: string } = {}) {
    this.name = options.bucket ?? builtIn;
    this.#urls = new BucketUrls(server, this.name);
    warnOfRoot(this.#urls.server);
    this.#client = new Client(options, this.#urls);
    this.#connection = this.#client.connection;
    this.#webhooks = new WebhookVerifier(this.#connection, `${this.#urls.root}/__ds/jwks.json`);
  }

  /** Creates the bucket, and returns whether it is new. An existing bucket keeps its settings. */
  async create({ signal, ...settings }: BucketSettings & Cancel = {}): Promise<boolean> {
    if (this.name === builtIn) throw new TypeError("the built-in bucket always exists");
    const fields = Object.entries(settings).map(
      ([name, value]) => [name.replace(/[A-Z]/g, (c) => `_${c.toLowerCase()}`), value] as const,
    );
    try {
      const body = JSON.stringify(Object.fromEntries(fields));
      await this.#connection.request(this.#urls.bucket, {
        method: "PUT",
        headers: asJson,
        body,
        signal,
        proof: statusIs(201),
      });
      return true;
    } catch (error) {
      if (hasCode(error, "bucket-exists")) return false;
      throw error;
    }
  }

  /**
   * Returns the client of a stream, which need not exist yet. The stream uses the bucket's credential, and the document
   * providers of a bucket's streams share one live request.
   *
   * The stream's URL is its short URL if the name has one, and is otherwise below the bucket's root. A name that
   * collides with a route, such as `streams` or `a/attrs`, throws an error.
   */
  stream<T = unknown>(name: string): Stream<T> {
    return new Stream(this.#urls.stream(name), this.#client);
  }

  /** Lists the streams whose names begin with `prefix`, in the order of their names. */
  list(prefix = "", options: ListOptions = {}): AsyncGenerator<ListedStream> {
    return interruptible(options.signal, (signal) => this.#list(prefix, { ...options, signal }));
  }

  async *#list(prefix: string, options: ListOptions): AsyncGenerator<ListedStream> {
    for await (const entry of this.#entries(listQuery(prefix, options), options.signal))
      yield await this.#listed(entry, options);
  }

  /**
   * Lists the deleted or expired streams that forks still read, and that therefore still count toward the bucket's
   * quota. It includes only streams that the client may read.
   */
  listDeleted(prefix = "", { signal }: Cancel = {}): AsyncGenerator<DeletedStream> {
    return interruptible(signal, (stop) => this.#listDeleted(prefix, stop));
  }

  async *#listDeleted(prefix: string, signal: AbortSignal): AsyncGenerator<DeletedStream> {
    for await (const e of this.#entries({ ...listQuery(prefix, {}), deleted: "true" }, signal)) {
      yield {
        name: e.stream_id,
        contentType: e.content_type,
        size: e.size,
        forkCount: e.fork_count ?? 0,
        forks: e.forks ?? [],
      };
    }
  }

  async *#entries(query: Record<string, string>, signal?: AbortSignal): AsyncGenerator<Entry> {
    const request = pager(this.#connection, "limit");
    for (let after = "", more = true; more;) {
      const response = await request(withQuery(this.#urls.listing, { ...query, after }), { signal, proof: isListing });
      const page = (await response.json()) as { streams: Entry[]; next_cursor?: string; has_more: boolean };
      yield* page.streams;
      [after, more] = [page.next_cursor ?? "", page.has_more];
    }
  }

  /**
   * Follows up to 10,000 streams in one request, and resumes after a lost connection. `from` maps each stream's name to
   * the offset at which to start, which may be `"-1"` or `"now"`. The generator ends when every stream is closed or
   * refused, or when the signal aborts.
   */
  follow<T = unknown>(
    from: Readonly<Record<string, string>> | ReadonlyMap<string, string>,
    cancel: Cancel = {},
  ): AsyncGenerator<Update<T>> {
    return interruptible(cancel.signal, (signal) => this.#follow<T>(from, { signal }));
  }

  async *#follow<T>(
    from: Readonly<Record<string, string>> | ReadonlyMap<string, string>,
    cancel: Cancel,
  ): AsyncGenerator<Update<T>> {
    const offsets = new Map<string, string>(from instanceof Map ? from : Object.entries(from));
    const types = new Map<string, string>();
    if (offsets.size === 0) return;
    for await (const event of this.#connection.events(
      () =>
        listRequest(
          this.#urls.listing,
          Array.from(offsets, ([name, offset]) => ({ name, offset })),
        ),
      cancel,
    )) {
      if (event.event !== "data" && event.event !== "error") continue;
      const update = listUpdate<T>(event);
      if (update.type === "error" || update.closed) offsets.delete(update.name);
      else offsets.set(update.name, update.offset);
      if (update.type === "batch") types.set(update.name, (update.contentType ||= types.get(update.name) ?? ""));
      yield update;
      if (offsets.size === 0) return;
    }
  }

  /**
   * Reports the streams with a prefix, and then each one that is created, grows, is closed or is deleted, until the
   * signal aborts. Changes may be coalesced, but the final state is reported, also after a lost connection.
   */
  watch(prefix = "", options: ListOptions = {}): AsyncGenerator<Change> {
    return interruptible(options.signal, (signal) => this.#watch(prefix, { ...options, signal }));
  }

  async *#watch(prefix: string, options: ListOptions): AsyncGenerator<Change> {
    const known = new Map<string, string>(); // the last event of each stream
    let unlisted = new Set<string>(); // known, and not yet in the listing in progress
    const url = withQuery(this.#urls.listing, { ...listQuery(prefix, options), live: "sse" });
    for await (const { event, data } of this.#connection.events(() => [url, {}], options)) {
      if (event === "listing") {
        unlisted = new Set(known.keys());
      } else if (event === "listed") {
        for (const name of unlisted) if (known.delete(name)) yield { type: "deleted", name };
        yield { type: "current" };
      } else if (event === "deleted") {
        const name = (JSON.parse(data) as Entry).stream_id;
        if (known.delete(name)) yield { type: "deleted", name };
      } else if (event === "stream") {
        const entry = JSON.parse(data) as Entry;
        unlisted.delete(entry.stream_id);
        if (known.get(entry.stream_id) === data) continue;
        known.set(entry.stream_id, data);
        yield { type: "stream", stream: await this.#listed(entry, options) };
      }
    }
  }

  /**
   * Appends to several streams that share the affinity key `key`. Either all appends are stored or none, exactly once
   * as with `Stream.append`. The built-in bucket has no affinity keys.
   */
  async transact(key: string, operations: readonly Operation[], { signal }: Cancel = {}): Promise<Appended[]> {
    // The caller may reuse them during the retries.
    operations = operations.map((o) => ({ ...o, producer: o.producer && { ...o.producer } }));
    if (this.name === builtIn) throw new TypeError("the built-in bucket has no affinity keys");
    if (operations.some((o) => !Number.isSafeInteger(o.recordMatch ?? 0)))
      throw new TypeError("recordMatch is an integer");
    const base = `${this.#urls.bucket}/${escapeName(key)}/`;
    const payloads = operations.map((o) => toBytes(o.data).toBase64());
    const request = (lent: Producer[]): RequestInit => ({
      method: "POST",
      headers: asJson,
      body: JSON.stringify({
        operations: operations.map((o, i) => {
          const producer = o.producer ?? lent.shift();
          return {
            stream: o.stream,
            content_type: o.contentType,
            payload_base64: payloads[i],
            close_after: o.close,
            if_match: o.ifMatch,
            record_match: o.recordMatch,
            identity_match: o.identityMatch,
            producer: producer && {
              producer_id: producer.id,
              producer_epoch: producer.epoch,
              producer_seq: producer.seq,
            },
          };
        }),
      }),
    });
    const proof = bodyIs((body) => Array.isArray(body) && body.length === operations.length && body.every(isResult));
    const to = `${base}$transaction`;
    const attempt: Attempt<Result[]> = async (lent, stop, delivery) =>
      (await this.#connection.once(to, { ...request([...lent]), signal: stop, proof }, delivery)).json() as Promise<
        Result[]
      >;
    const urls = operations.flatMap((o) => (o.producer ? [] : [base + encodeURIComponent(o.stream)]));
    const results = await (urls.length > 0
      ? this.#client.appender.write(this.#connection, to, urls, attempt, signal)
      : writeWithOwnProducers(this.#connection, to, attempt, signal));
    return results.map((r, i) => ({
      offset: r.stream_next_offset,
      etag: r.etag,
      duplicate: r.status === 204 && operations[i]?.producer !== undefined,
    }));
  }

  /**
   * Runs a worker, which calls the handler with each batch of the selected streams: at least once, and in each stream's
   * order. It creates the pull-wake subscription `id` and its wake stream, unless they exist. Of the workers with the
   * same `id`, one holds the lease and the others stand by.
   *
   * A batch is acknowledged when the handler returns, unless the batch's `signal` has aborted. If the handler throws,
   * the batch is retried after at least 100 ms, doubling up to a minute. Handlers have no timeout.
   *
   * The worker reports these failures to `onError`, and continues:
   *
   * - If the server is unreachable, or the bucket has no room for the subscription or its wake stream, the worker
   *   retries.
   * - If a stream is unreadable, the worker retries as if the handler had thrown. This does not increase `attempt`.
   * - If the worker is fenced or cannot renew its lease, it aborts the handlers' signals and claims again. A handler
   *   that keeps running still counts toward `concurrency`, and this worker starts no other call for its stream.
   * - If the server cannot read some of the subscription's streams, the worker starts no call, and keeps the lease
   *   while a handler is running.
   * - If the subscription's status has a failure, `onError` gets an `UrsulaError` with that code within 30 s.
   * - If a stream expires before its turn, the handler is not called. `onError` gets an error with the `code`
   *   `stream-expired` and `skippedBytes`, provided that the server discovers the expiry in one of this worker's
   *   requests.
   *
   * The returned promise resolves once `options.signal` has aborted and the handlers have returned. It rejects, after a
   * call of `onError`, if the worker may not subscribe, claim or read wakes, or if the subscription is deleted or has
   * another configuration.
   */
  work<T = unknown>(id: string, options: WorkOptions, handler: (work: Work<T>) => unknown): Working {
    const { promise: subscribed, resolve: onReady }: PromiseWithResolvers<void> = Promise.withResolvers();
    const run = async (): Promise<void> => new Worker(this.#client, this.#urls.root, id, options, handler).run(onReady);
    const running = run();
    const ready = Promise.race([
      subscribed,
      running.then(() => {
        throw new Error("the worker has stopped before its subscription existed");
      }),
    ]);
    // The returned promise reports a failure, also to callers that do not wait for this one.
    ready.catch(() => undefined);
    return Object.assign(running.then(), { ready });
  }

  /**
   * Verifies a webhook's request, given its unparsed body and its `Webhook-Signature` header, and returns the
   * notification in it. It throws unless this bucket signed the body within the last five minutes. The bucket's public
   * keys are cached, so reuse the `Bucket`.
   */
  verifyWebhook(
    body: string | Uint8Array,
    signature: string | string[] | null | undefined,
  ): Promise<WebhookNotification> {
    return this.#webhooks.verify(body, signature);
  }

  async #listed(e: Entry, options: ListOptions): Promise<ListedStream> {
    const stream: ListedStream = {
      name: e.stream_id,
      contentType: e.content_type,
      offset: e.next_offset,
      size: e.size,
      closed: e.status === "Closed",
      createdAtMs: e.created_at_ms,
      lastWriteAtMs: e.last_write_at_ms,
      identity: e.identity,
    };
    if (!options.attrs) return stream;
    // A server that reports identities leaves out only the attributes that the client may not read.
    if (e.attrs ?? e.identity) return { ...stream, attrs: e.attrs };
    stream.attrs = await this.stream(e.stream_id)
      .attrs(options)
      .catch((error: unknown) => {
        if (hasStatus(error, 403, 404, 410) || options.signal?.aborted) return undefined;
        throw error;
      });
    return stream;
  }
}
