import {
  type AppendOptions,
  type CloseOptions,
  type CloseResult,
  DurableStream,
  type DurableStreamOptions,
  FetchError,
  stream as officialStream,
  type StreamOptions,
  type StreamResponse,
} from "@durable-streams/client";
import { type Producer, refuseOptions, setProducer } from "./appender.js";
import { concat, decodeText, toBytes } from "./bytes.js";
import { officialRead } from "./cancel.js";
import type { Client } from "./client.js";
import { now } from "./clock.js";
import type { Connection } from "./connection.js";
import { UnknownOutcomeError, UrsulaError } from "./errors.js";
import { resilient } from "./handleread.js";
import { isJson } from "./media.js";
import { noBackoff, withBackoff, withRetries } from "./official.js";
import { isCreated, type Proof, statusIs } from "./proofs.js";
import { isSse, reframed } from "./reframe.js";
import { pauseAfter } from "./retries.js";
import { abortable, sleep } from "./wait.js";
import { writableOf, type WritableOptions } from "./writable.js";

export type HandleOptions = Omit<DurableStreamOptions, "url" | "fetch">;

type WriteOptions = AppendOptions & { producer?: Producer };

/**
 * Returns the caller's producer, in the official client's form or in the SDK's. The official client declares its form,
 * but ignores it.
 */
function producerOf({
  producer,
  producerId: id,
  producerEpoch: epoch,
  producerSeq: seq,
}: WriteOptions): Producer | undefined {
  if ((id ?? epoch ?? seq) === undefined) return producer;
  if (producer || id === undefined || epoch === undefined || seq === undefined)
    throw new TypeError("pass either producer, or all of producerId, producerEpoch and producerSeq");
  return { id, epoch, seq };
}

interface Queued {
  data: Uint8Array | string;
  options: WriteOptions;
  resolve: () => void;
  reject: (error: unknown) => void;
}

/** The size up to which waiting appends share a request. */
const batchBytes = 1 << 20;

const eventStream = "text/event-stream";

/**
 * The official client's fallback from short SSE connections to long-polls ends the read, so it must
 * never begin. The pause before the next connection is short, because a signal cannot interrupt it.
 */
const sseResilience = { maxShortConnections: Infinity, backoffMaxDelay: 1000 };

/** By method, for the writes that are no appends. */
const proofs: Partial<Record<string, Proof>> = { PUT: isCreated, DELETE: statusIs(204) };

/** How long `create` waits for room in a full bucket. */
const fullBucketMs = 15_000;

/** Returns the server's refusal in an error of the official client, if the bucket is full. */
function fullBucketIn(error: unknown): UrsulaError | undefined {
  if (!(error instanceof FetchError)) return undefined;
  const refusal = UrsulaError.from({
    status: error.status,
    headers: error.headers,
    text: error.text ?? JSON.stringify(error.json),
    url: error.url,
  });
  return refusal.code === "bucket-full" ? refusal : undefined;
}

/**
 * Returns a body that every attempt can send: a copy of a buffer, the content of a stream, or the JSON of another value
 * as it is now.
 */
function repeatable(body: unknown): unknown {
  if (ArrayBuffer.isView(body)) return toBytes(new Uint8Array(body.buffer, body.byteOffset, body.byteLength));
  if (body instanceof ArrayBuffer) return body.slice(0);
  if (body instanceof ReadableStream) return new Response(body).arrayBuffer();
  return body === undefined || typeof body === "string" || body instanceof Blob || body instanceof FormData
    ? body
    : JSON.stringify(body);
}

/**
 * The official client's handle, whose writes go through the `Client`. It batches appends itself, because the official
 * one fails all waiting appends together, and retries them without a producer.
 */
export class Handle extends DurableStream {
  readonly #client: Client;
  readonly #connection: Connection;
  readonly #options: HandleOptions;
  readonly #post: typeof fetch;
  readonly #queue: Queued[] = [];
  #draining: Promise<void> | undefined;

  constructor(url: string, client: Client, options: HandleOptions) {
    const connection = withBackoff(client.connection, options.backoffOptions);
    const send = withRetries(connection, (to, init) =>
      connection.exchange(to, { ...init, proof: proofs[init?.method ?? "GET"] }),
    );
    super({ ...options, url, fetch: send, backoffOptions: noBackoff });
    this.#client = client;
    this.#connection = connection;
    this.#options = options;
    const writes = client.connection.with(options.backoffOptions ?? {});
    this.#post = async (to: RequestInfo | URL, init: RequestInit = {}): Promise<Response> => {
      try {
        const body = init.body == null ? undefined : new Uint8Array(await new Response(init.body).arrayBuffer());
        return await client.post(to as string, { ...init, body }, Boolean(body?.length), writes);
      } catch (error) {
        if (!(error instanceof UrsulaError)) throw error;
        const { status, code, detail, headers } = error;
        const response = new Response(JSON.stringify({ status, code, detail }), { status, headers });
        if (error instanceof UnknownOutcomeError)
          throw new UnknownOutcomeError(Object.assign(await FetchError.fromResponse(response, url), { code }));
        return response;
      }
    };
  }

  /** A full bucket is retried for some seconds, because a consumer may be about to make room. */
  override async create(options: Parameters<DurableStream["create"]>[0] = {}): Promise<this> {
    const [connection, { signal }, began] = [this.#connection, this.#options, now()];
    const { backoff } = connection;
    connection.checkTtl(options.ttlSeconds);
    const copy = {
      ...options,
      body: (await abortable(
        Promise.resolve(repeatable(options.body)),
        options.body instanceof ReadableStream ? signal : undefined,
      )) as typeof options.body,
    };
    const outage = connection.outage(this.url);
    let refused: FetchError | undefined;
    for (let failures = 0; ; failures++) {
      try {
        return await super.create(copy);
      } catch (error) {
        const full = fullBucketIn(error);
        if (!full) throw refused && signal?.aborted ? refused : error;
        refused = error as FetchError;
        const pause = pauseAfter(failures, backoff, full);
        if (failures >= (backoff.maxRetries ?? Infinity) || now() + pause - began > fullBucketMs) throw refused;
        if (!backoff.onFailedAttempt) outage.retrying(full); // the hook has got the refusal from `withRetries`
        await sleep(pause, signal);
        if (signal?.aborted) throw refused;
      }
    }
  }

  /**
   * The official client parses its first response as SSE if the content type contains `text/event-stream`, whatever it
   * has asked for. Only that search is case-sensitive, so stored events pass it under the same type in capitals.
   */
  override async stream<T = unknown>(options?: Omit<StreamOptions, "url">): Promise<StreamResponse<T>> {
    const connection = this.#connection;
    const request = resilient(connection);
    let storedType: string | undefined;
    const read: typeof fetch = async (to, init) => {
      const response = await request(to, init);
      const type = response.headers.get("Content-Type");
      if (!type?.includes(eventStream) || isSse(to)) return response;
      storedType = type;
      const plain = new Response(response.status === 204 ? null : response.body, response);
      plain.headers.set("Content-Type", type.replaceAll(eventStream, eventStream.toUpperCase()));
      return plain;
    };
    let piped = false; // subscribers keep getting the closure with the last data
    const attempt = reframed(read, () => piped);
    const own = this.#options;
    const signal = options?.signal ?? own.signal;
    // The official handle's `stream` does not pass `sseResilience` on.
    const response = await officialRead(withRetries(connection, attempt), signal, (send) =>
      officialStream<T>({
        ...options,
        url: this.url,
        signal,
        sseResilience,
        fetch: send,
        backoffOptions: noBackoff,
        headers: { ...own.headers, ...options?.headers },
        params: { ...own.params, ...options?.params },
        onError: options?.onError ?? own.onError,
        warnOnHttp: options?.warnOnHttp ?? own.warnOnHttp,
      }),
    );
    const piping =
      <S>(start: () => S) =>
      (): S => {
        const stream = start();
        piped = true;
        return stream;
      };
    response.bodyStream = piping(response.bodyStream.bind(response));
    response.textStream = piping(response.textStream.bind(response));
    return storedType === undefined ? response : Object.assign(response, { contentType: storedType });
  }

  override async append(
    body: Uint8Array | string | Promise<Uint8Array | string>,
    options: AppendOptions = {},
  ): Promise<void> {
    const given = typeof body === "string" || body instanceof Uint8Array ? body : await body;
    const data = typeof given === "string" ? given : toBytes(given); // the caller may reuse its buffer
    const checked = this.#checked(options);
    if (this.#options.batching === false) return this.#writer(checked).append(data, checked);
    const appended = new Promise<void>((resolve, reject) =>
      this.#queue.push({ data, options: checked, resolve, reject }),
    );
    this.#draining ??= this.#drain();
    return abortable(appended, options.signal);
  }

  /** The source is read into memory first, so that the append can be repeated. */
  override async appendStream(
    source: Parameters<DurableStream["appendStream"]>[0],
    options: AppendOptions = {},
  ): Promise<void> {
    const checked = this.#checked(options);
    await this.#draining;
    return abortable(this.#writer(checked).appendStream(source, checked), options.signal);
  }

  override async close(options: CloseOptions = {}): Promise<CloseResult> {
    const checked = { ...this.#checked(options), body: options.body === undefined ? undefined : toBytes(options.body) };
    await abortable(this.#draining ?? Promise.resolve(), options.signal);
    return this.#writer(checked).close(checked);
  }

  override writable(options: WritableOptions = {}): WritableStream<Uint8Array | string> {
    return writableOf(this, this.#post, { ...options, signal: options.signal ?? this.#options.signal });
  }

  /** An `IdempotentProducer` takes the credential from here, because it does not use the handle's `fetch`. */
  override async resolveHeaders(): Promise<Record<string, string>> {
    const [headers, token] = await Promise.all([
      super.resolveHeaders(),
      this.#client.connection.credential.token(this.#options.signal),
    ]);
    const own = Object.keys(headers).some((name) => name.toLowerCase() === "authorization");
    return token && !own ? { ...headers, Authorization: `Bearer ${token}` } : headers;
  }

  /** Returns the options with their content type and producer. It throws if one would be ignored. */
  #checked(options: WriteOptions): WriteOptions {
    refuseOptions(
      options,
      ["ifMatch", "recordMatch", "identityMatch", "lastSeq", "close"],
      "use the stream's append instead of the handle's",
    );
    const producer = producerOf(options);
    return {
      ...options,
      contentType: options.contentType ?? this.#options.contentType ?? this.contentType,
      producer: producer && { ...producer },
    };
  }

  /** Returns an official handle that builds the request of a write, and leaves the retries to the client. */
  #writer({ producer }: WriteOptions): DurableStream {
    const send: typeof fetch = (to, init) => {
      const headers = new Headers(init?.headers);
      if (producer) setProducer(headers, producer);
      return this.#post(to, { ...init, headers });
    };
    return new DurableStream({
      ...this.#options,
      url: this.url,
      fetch: send,
      backoffOptions: noBackoff,
      batching: false,
      warnOnHttp: false,
    });
  }

  async #drain(): Promise<void> {
    for (let first; (first = this.#queue[0]);) {
      const { contentType, signal, seq, producer } = first.options;
      let size = first.data.length;
      const end = this.#queue.findIndex(
        ({ data, options }, i) =>
          i > 0 &&
          (options.contentType !== contentType ||
            options.signal !== signal ||
            (options.seq ?? seq ?? options.producer ?? producer) !== undefined ||
            (size += data.length) > batchBytes),
      );
      await this.#send(this.#queue.splice(0, end < 0 ? Infinity : end), first.options);
    }
    this.#draining = undefined;
  }

  async #send(batch: Queued[], options: WriteOptions): Promise<void> {
    const parts = batch.map(({ data }) => data);
    try {
      const body = isJson(options.contentType ?? "")
        ? parts.map((part) => (typeof part === "string" ? part : decodeText(part))).join(",")
        : concat(parts.map(toBytes));
      await this.#writer(options).append(body, options);
      for (const { resolve } of batch) resolve();
    } catch (error) {
      // Nothing is stored, and the cause may be one of the appends, or their total size.
      if (
        batch.length > 1 &&
        error instanceof FetchError &&
        [400, 413].includes(error.status) &&
        !(error instanceof UnknownOutcomeError)
      ) {
        const half = batch.length >> 1;
        await this.#send(batch.slice(0, half), options);
        await this.#send(batch.slice(half), options);
      } else {
        for (const { reject } of batch) reject(error);
      }
    }
  }
}
