import { type BackoffOptions, createFetchWithBackoff, FetchError } from "@durable-streams/client";
import { createParser, type EventSourceMessage } from "eventsource-parser";

export interface ConnectionOptions {
  /** A bearer token, or a signed URL. */
  token?: string;
  /** Returns a new token or signed URL. It is called while there is none, and after a 401. If it fails, the request is retried. */
  renew?: () => string | Promise<string>;
  /** How temporary failures are retried. By default forever, after 100 ms to 5 s. */
  backoff?: Partial<BackoffOptions>;
  /** How long a server may be silent before a connection counts as lost. The default is 45 s, three heartbeats. */
  timeoutMs?: number;
  fetch?: typeof fetch;
}

export interface Cancel {
  signal?: AbortSignal;
}

/** A refusal by the server. */
export class UrsulaError extends Error {
  override readonly name = "UrsulaError";

  constructor(
    readonly status: number,
    /** As in docs/protocol-notes.md, such as `precondition-failed`. Empty for a HEAD, and for a proxy's response. */
    readonly code: string,
    detail: string,
    readonly headers = new Headers(),
  ) {
    super(`${String(status)} ${code}: ${detail}`);
  }

  static from(failed: FetchError): UrsulaError {
    let problem: { code?: string; detail?: string } = {};
    if (failed.headers["content-type"] === "application/problem+json" && failed.text) problem = JSON.parse(failed.text) as typeof problem;
    return new UrsulaError(failed.status, problem.code ?? "", problem.detail ?? failed.url, new Headers(failed.headers));
  }
}

export const hasStatus = (error: unknown, ...statuses: number[]): error is UrsulaError => error instanceof UrsulaError && statuses.includes(error.status);

/** Returns after `ms`, or when the signal aborts. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", done);
  });
}

function tokenOf(tokenOrUrl: string): string {
  const text = tokenOrUrl.trim();
  const token = text.includes("://") ? new URL(text).searchParams.get("token") : text;
  if (token === null || !/^[!-~]*$/.test(token)) throw new TypeError("the credential is neither a token nor a signed URL");
  return token;
}

/** The slowest upload that does not time out, in bytes per millisecond. */
const slowestUpload = 8;

/** One attempt at a request. It aborts with its caller, and when the server is silent for too long. */
class Attempt {
  readonly controller = new AbortController();
  readonly abort = (): void => {
    this.controller.abort();
    this.caller?.removeEventListener("abort", this.abort);
  };

  constructor(private readonly caller?: AbortSignal | null) {
    caller?.addEventListener("abort", this.abort);
    if (caller?.aborted) this.abort();
  }

  async within<T>(ms: number, work: Promise<T>): Promise<T> {
    const timer = setTimeout(this.abort, ms);
    try {
      return await work;
    } finally {
      clearTimeout(timer);
    }
  }

  async *chunks(response: Response, ms: number): AsyncGenerator<Uint8Array<ArrayBuffer>> {
    const reader = response.body?.getReader();
    for (let chunk; reader && !(chunk = await this.within(ms, reader.read())).done; ) yield chunk.value;
  }
}

/** Sends requests with a credential, which it renews, and retries them with the official client's backoff. */
export class Connection {
  readonly backoff: BackoffOptions;
  readonly #options: ConnectionOptions;
  readonly timeoutMs: number;
  #token: string;
  #renewal: Promise<void> | undefined;

  constructor(options: ConnectionOptions) {
    this.backoff = { initialDelay: 100, maxDelay: 5000, multiplier: 2, ...options.backoff };
    this.#options = options;
    this.timeoutMs = options.timeoutMs ?? 45_000;
    this.#token = tokenOf(options.token ?? "");
  }

  /** `fetch` with the credential. A 401 has changed nothing, so any request whose body is not a stream can be sent again. */
  readonly fetch: typeof fetch = async (url, init) => {
    const send = (): Promise<Response> => {
      const headers = new Headers(init?.headers);
      if (this.#token) headers.set("Authorization", `Bearer ${this.#token}`);
      return (this.#options.fetch ?? fetch)(url, { ...init, headers });
    };
    const { renew } = this.#options;
    if (renew && !this.#token) await this.#renew(renew);
    const used = this.#token;
    const response = await send();
    if (response.status !== 401 || !renew) return response;
    if (this.#token === used) await this.#renew(renew);
    if (init?.body instanceof ReadableStream) return response;
    await response.body?.cancel();
    return send();
  };

  #renew(renew: () => string | Promise<string>): Promise<void> {
    return (this.#renewal ??= (async () => {
      this.#token = tokenOf(await renew());
    })().finally(() => (this.#renewal = undefined)));
  }

  /** Returns a whole, successful response. Unless the request is `repeatable`, it is sent once. */
  request(url: string | URL, init: RequestInit, repeatable = true): Promise<Response> {
    return this.#retry(url, init, repeatable, async () => {
      const attempt = new Attempt(init.signal);
      try {
        const response = await this.#begin(url, init, attempt);
        const chunks = [];
        for await (const chunk of attempt.chunks(response, this.timeoutMs)) chunks.push(chunk);
        return new Response(chunks.length > 0 ? new Blob(chunks) : null, response);
      } finally {
        attempt.abort();
      }
    });
  }

  /** Yields the events of one SSE connection after the other, and `{event: "open"}` before those of each. It ends when the signal aborts. */
  async *events(next: () => [URL, RequestInit], { signal }: Cancel): AsyncGenerator<EventSourceMessage> {
    for (let empty = 0; !signal?.aborted; ) {
      const [url, init] = next();
      let attempt = new Attempt();
      try {
        const response = await this.#retry(url, { signal }, true, () => {
          attempt.abort();
          return this.#begin(url, init, (attempt = new Attempt(signal)));
        });
        if (!response.headers.get("Content-Type")?.startsWith("text/event-stream")) throw new Error(`${url.pathname} does not answer with events`);
        yield { event: "open", data: "" };
        empty++;
        for await (const event of this.#parse(response, attempt)) {
          if (signal?.aborted) return;
          empty = 0;
          yield event;
        }
        if (empty > (this.backoff.maxRetries ?? Infinity)) throw new Error(`${url.pathname} ends its responses without an event`);
      } catch (error) {
        if (!signal?.aborted) throw error;
      } finally {
        attempt.abort();
      }
      await sleep(this.#pause(empty), signal);
    }
  }

  /** A broken connection ends the events as its regular end does. The parser drops an incomplete event. */
  async *#parse(response: Response, attempt: Attempt): AsyncGenerator<EventSourceMessage> {
    const events: EventSourceMessage[] = [];
    const parser = createParser({ onEvent: (event) => events.push(event) });
    const decoder = new TextDecoder();
    try {
      for await (const chunk of attempt.chunks(response, this.timeoutMs)) {
        parser.feed(decoder.decode(chunk, { stream: true }));
        yield* events.splice(0);
      }
    } catch {
      this.backoff.onFailedAttempt?.();
    }
  }

  #pause(failures: number): number {
    const { initialDelay, multiplier, maxDelay } = this.backoff;
    return Math.random() * Math.min(initialDelay * multiplier ** failures, maxDelay);
  }

  #begin(url: string | URL, init: RequestInit, attempt: Attempt): Promise<Response> {
    const size = init.body instanceof Uint8Array || typeof init.body === "string" ? init.body.length : 0;
    return attempt.within(this.timeoutMs + size / slowestUpload, this.fetch(url, { ...init, signal: attempt.controller.signal }));
  }

  async #retry(url: string | URL, { signal }: RequestInit, repeatable: boolean, attempt: () => Promise<Response>): Promise<Response> {
    let full: UrsulaError | undefined;
    const untilFull = async (): Promise<Response> => { // the official client would retry every 429, but a quota does not pass by itself
      const response = await attempt();
      const refusal = response.status === 429 ? UrsulaError.from(await FetchError.fromResponse(response.clone(), String(url))) : undefined;
      if (refusal?.code !== "bucket-full") return response;
      full = refusal;
      return new Response(null, { status: 400 });
    };
    try {
      return await createFetchWithBackoff(untilFull, repeatable ? this.backoff : { ...this.backoff, maxRetries: 0 })(url, { signal });
    } catch (error) {
      signal?.throwIfAborted();
      if (full) throw full;
      throw error instanceof FetchError ? UrsulaError.from(error) : error;
    }
  }
}
