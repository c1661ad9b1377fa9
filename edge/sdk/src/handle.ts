import { type AppendOptions, type CloseOptions, type CloseResult, DurableStream, type DurableStreamOptions, FetchError, IdempotentProducer, stream as officialStream, type StreamOptions, type StreamResponse } from "@durable-streams/client";
import { type Producer, refuseOptions, setProducer } from "./appender.js";
import { concat, decodeText, toBytes } from "./bytes.js";
import { officialRead } from "./cancel.js";
import type { Client } from "./client.js";
import { asError, UnknownOutcomeError, UrsulaError } from "./errors.js";
import { isJson } from "./media.js";
import { noBackoff, withRetries } from "./official.js";
import { isCreated, type Proof, statusIs } from "./proofs.js";
import { isSse, reframed } from "./reframe.js";
import { abortable } from "./wait.js";

export type HandleOptions = Omit<DurableStreamOptions, "url" | "fetch">;

type WriteOptions = AppendOptions & { producer?: Producer };

/** Returns the caller's producer, in the official client's form or in the SDK's. The official client declares its form, but ignores it. */
function producerOf({ producer, producerId: id, producerEpoch: epoch, producerSeq: seq }: WriteOptions): Producer | undefined {
  if ((id ?? epoch ?? seq) === undefined) return producer;
  if (producer || id === undefined || epoch === undefined || seq === undefined) throw new TypeError("pass either producer, or all of producerId, producerEpoch and producerSeq");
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

/** The `close` of an errored `WritableStream` rejects with a `TypeError`. This one's writers reject with the cause. */
class Writable extends WritableStream<Uint8Array | string> {
  override getWriter(): WritableStreamDefaultWriter<Uint8Array | string> {
    const writer = super.getWriter();
    const close = writer.close.bind(writer);
    writer.close = async () => (writer.desiredSize === null ? writer.closed : close());
    return writer;
  }
}

/**
 * The official client's handle, whose writes go through the `Client`. It batches appends itself, because the official one
 * fails all waiting appends together, and retries them without a producer.
 */
export class Handle extends DurableStream {
  readonly #client: Client;
  readonly #options: HandleOptions;
  readonly #post: typeof fetch;
  readonly #queue: Queued[] = [];
  #draining: Promise<void> | undefined;

  constructor(url: string, client: Client, options: HandleOptions) {
    const { connection } = client;
    const send = withRetries(connection, options.backoffOptions, (to, init) => connection.fetch(to, { ...init, proof: proofs[init?.method ?? "GET"] }));
    super({ ...options, url, fetch: send, backoffOptions: noBackoff });
    this.#client = client;
    this.#options = options;
    const writes = connection.with(options.backoffOptions ?? {});
    this.#post = async (to: RequestInfo | URL, init: RequestInit = {}): Promise<Response> => {
      try {
        const body = init.body == null ? undefined : new Uint8Array(await new Response(init.body).arrayBuffer());
        return await client.post(to as string, { ...init, body }, Boolean(body?.length), writes);
      } catch (error) {
        if (!(error instanceof UrsulaError)) throw error;
        const { status, code, detail, headers } = error;
        const response = new Response(JSON.stringify({ status, code, detail }), { status, headers });
        if (error instanceof UnknownOutcomeError) throw new UnknownOutcomeError(Object.assign(await FetchError.fromResponse(response, url), { code }));
        return response;
      }
    };
  }

  /**
   * The official client parses its first response as SSE if the content type contains `text/event-stream`, whatever it has asked for.
   * Only that search is case-sensitive, so stored events pass it under the same type in capitals.
   */
  override async stream<T = unknown>(options?: Omit<StreamOptions, "url">): Promise<StreamResponse<T>> {
    const { connection } = this.#client;
    let storedType: string | undefined;
    const read: typeof fetch = async (to, init) => {
      const response = await connection.fetch(to, init);
      const type = response.headers.get("Content-Type");
      if (!type?.includes(eventStream) || isSse(to)) return response;
      storedType = type;
      const plain = new Response(response.status === 204 ? null : response.body, response);
      plain.headers.set("Content-Type", type.replaceAll(eventStream, eventStream.toUpperCase()));
      return plain;
    };
    let piped = false; // subscribers keep getting the closure with the last data
    const own = this.#options;
    const signal = options?.signal ?? own.signal;
    // The official handle's `stream` does not pass `sseResilience` on.
    const response = await officialRead(reframed(read, () => piped), signal, (send) => officialStream<T>({
      ...options, url: this.url, signal, sseResilience, fetch: withRetries(connection, own.backoffOptions, send), backoffOptions: noBackoff,
      headers: { ...own.headers, ...options?.headers }, params: { ...own.params, ...options?.params },
      onError: options?.onError ?? own.onError, warnOnHttp: options?.warnOnHttp ?? own.warnOnHttp,
    }));
    const piping = <S>(start: () => S) => (): S => {
      const stream = start();
      piped = true;
      return stream;
    };
    response.bodyStream = piping(response.bodyStream.bind(response));
    response.textStream = piping(response.textStream.bind(response));
    return storedType === undefined ? response : Object.assign(response, { contentType: storedType });
  }

  override async append(body: Uint8Array | string | Promise<Uint8Array | string>, options: AppendOptions = {}): Promise<void> {
    const given = typeof body === "string" || body instanceof Uint8Array ? body : await body;
    const data = typeof given === "string" ? given : toBytes(given); // the caller may reuse its buffer
    const checked = this.#checked(options);
    if (this.#options.batching === false) return this.#writer(checked).append(data, checked);
    const appended = new Promise<void>((resolve, reject) => this.#queue.push({ data, options: checked, resolve, reject }));
    this.#draining ??= this.#drain();
    return abortable(appended, options.signal);
  }

  /** The source is read into memory first, so that the append can be repeated. */
  override async appendStream(source: Parameters<DurableStream["appendStream"]>[0], options: AppendOptions = {}): Promise<void> {
    const checked = this.#checked(options);
    await this.#draining;
    return abortable(this.#writer(checked).appendStream(source, checked), options.signal);
  }

  override async close(options: CloseOptions = {}): Promise<CloseResult> {
    const checked = { ...this.#checked(options), body: options.body === undefined ? undefined : toBytes(options.body) };
    await abortable(this.#draining ?? Promise.resolve(), options.signal);
    return this.#writer(checked).close(checked);
  }

  /**
   * Is the official `writable`, whose producer would use the global `fetch`, and take any 200 for an acknowledgement.
   * The first failure errors the stream, because the server accepts no later sequence number.
   */
  override writable({ producerId, onError, ...options }: Parameters<DurableStream["writable"]>[0] = {}): WritableStream<Uint8Array | string> {
    let failure: Error | undefined;
    let controller: WritableStreamDefaultController | undefined;
    const send: typeof fetch = async (to, init) => {
      if (failure) throw failure;
      const response = await this.#post(to, init);
      // The producer takes every 403 for a stale epoch, and would claim new ones without end.
      if (response.status === 403 && !response.headers.has("Producer-Epoch")) throw await FetchError.fromResponse(response, this.url);
      return response;
    };
    const producer = new IdempotentProducer(this, producerId ?? `writable-${crypto.randomUUID().slice(0, 8)}`, {
      ...options, autoClaim: true, signal: options.signal ?? this.#options.signal, fetch: send,
      onError: (error) => {
        failure ??= error;
        controller?.error(failure);
        onError?.(error);
      },
    });
    return new Writable({
      start: (started) => { controller = started; },
      write: (chunk) => { producer.append(toBytes(chunk)); },
      close: async () => { await producer.close(); }, // after a failure, `send` throws it, and the stream stays open
      abort: () => { producer.detach().catch((error: unknown) => onError?.(asError(error))); },
    });
  }

  /** An `IdempotentProducer` takes the credential from here, because it does not use the handle's `fetch`. */
  override async resolveHeaders(): Promise<Record<string, string>> {
    const [headers, token] = await Promise.all([super.resolveHeaders(), this.#client.connection.credential.token(this.#options.signal)]);
    const own = Object.keys(headers).some((name) => name.toLowerCase() === "authorization");
    return token && !own ? { ...headers, Authorization: `Bearer ${token}` } : headers;
  }

  /** Returns the options with their content type and producer. It throws if one would be ignored. */
  #checked(options: WriteOptions): WriteOptions {
    refuseOptions(options, ["ifMatch", "recordMatch", "identityMatch", "lastSeq", "close"], "use the stream's append instead of the handle's");
    const producer = producerOf(options);
    return { ...options, contentType: options.contentType ?? this.#options.contentType ?? this.contentType, producer: producer && { ...producer } };
  }

  /** Returns an official handle that builds the request of a write, and leaves the retries to the client. */
  #writer({ producer }: WriteOptions): DurableStream {
    const send: typeof fetch = (to, init) => {
      const headers = new Headers(init?.headers);
      if (producer) setProducer(headers, producer);
      return this.#post(to, { ...init, headers });
    };
    return new DurableStream({ ...this.#options, url: this.url, fetch: send, backoffOptions: noBackoff, batching: false, warnOnHttp: false });
  }

  async #drain(): Promise<void> {
    for (let first; (first = this.#queue[0]); ) {
      const { contentType, signal, seq, producer } = first.options;
      let size = first.data.length;
      const end = this.#queue.findIndex(({ data, options }, i) =>
        i > 0 && (options.contentType !== contentType || options.signal !== signal || (options.seq ?? seq ?? options.producer ?? producer) !== undefined || (size += data.length) > batchBytes));
      await this.#send(this.#queue.splice(0, end < 0 ? Infinity : end), first.options);
    }
    this.#draining = undefined;
  }

  async #send(batch: Queued[], options: WriteOptions): Promise<void> {
    const parts = batch.map(({ data }) => data);
    try {
      const body = isJson(options.contentType ?? "") ? parts.map((part) => (typeof part === "string" ? part : decodeText(part))).join(",") : concat(parts.map(toBytes));
      await this.#writer(options).append(body, options);
      for (const { resolve } of batch) resolve();
    } catch (error) {
      // Nothing is stored, and the cause may be one of the appends, or their total size.
      if (batch.length > 1 && error instanceof FetchError && [400, 413].includes(error.status) && !(error instanceof UnknownOutcomeError)) {
        const half = batch.length >> 1;
        await this.#send(batch.slice(0, half), options);
        await this.#send(batch.slice(half), options);
      } else {
        for (const { reject } of batch) reject(error);
      }
    }
  }
}
