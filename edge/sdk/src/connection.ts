import type { BackoffOptions } from "@durable-streams/client";
import { createParser, type EventSourceMessage } from "eventsource-parser";
import { concat } from "./bytes.js";
import { now } from "./clock.js";
import { Credential } from "./credential.js";
import { isProblem, isTemporary, isTimeout, mayBeMistake, PageError, RedirectError, UrsulaError } from "./errors.js";
import { EventSize } from "./eventsize.js";
import { type FailureHook, Outage, Reports } from "./outage.js";
import type { Overdue } from "./overdue.js";
import { isEvents, isRead, type Proof } from "./proofs.js";
import { type Backoff, mistakeRetries, pauseAfter, Retries } from "./retries.js";
import { pollMs, takeSlot, watchForStarvation } from "./slots.js";
import { slowestUpload, Uploads } from "./uploads.js";
import { abortable, Scope, sleep } from "./wait.js";

export { pauseAfter };

/** How a `Bucket` or `Stream` authenticates, connects and retries. */
export interface ConnectionOptions {
  /** A bearer token, or a signed URL. */
  token?: string;
  /**
   * Returns a new token or signed URL. The SDK calls it when it has no credential yet, and after a 401, and then
   * repeats the request. `timeoutMs` and the request's signal also cover this call.
   *
   * If `renew` fails or times out, the request is retried. To fail the request instead, throw an `UrsulaError` with a
   * status such as 401. If `renew` misuses `signUrl`, or returns something that is not a credential, a read fails after
   * five retries.
   */
  renew?: () => string | Promise<string>;
  /**
   * How transient failures are retried. By default, the pauses grow from 100 ms to 5 s, appends are retried for a
   * minute, and all other requests without a limit.
   *
   * If a response breaks off, the SDK completes it with smaller requests, and each page that arrives resets the count
   * of `maxRetries`. A snapshot, a JSON message, an append to a Yjs document and the initial listing of `watch` cannot
   * be divided, and are retried until the link carries them whole. The same holds for one event of `follow`, of a
   * provider's list request or of a handle's SSE, which has up to 128 KiB, or in a list a whole fold.
   */
  backoff?: Partial<Omit<BackoffOptions, "onFailedAttempt">> & {
    /** Receives the cause of each failed attempt. Without this hook, a call that retries warns once on the console. */
    onFailedAttempt?: FailureHook;
  };
  /**
   * How long the server or `renew` may be silent before the attempt fails. The default is 45 s, the time of three
   * heartbeats. It limits the pauses of a response, and not its total duration.
   *
   * A request with a body gets another second for each 8 kB, because `fetch` does not show an upload's progress. After
   * an upload of 8 KiB or more has timed out, that extra time doubles for later uploads of at least half its size on
   * the same `Bucket` or `Stream`, until one of them is fast again. The server allows a request 10 minutes. A presence
   * message gets 5 s, which double in the same way.
   */
  timeoutMs?: number;
  /**
   * Replaces the global `fetch`. Its pool needs one connection for each live read, and more for writes. If a small
   * write gets no response for 5 s while live reads are open, the SDK warns that they may hold all connections. It
   * warns from six live reads on, or from one with your own `fetch`.
   *
   * Browsers allow six connections to an `http://` server. Live reads use up to four of them, and further live reads
   * poll every second. In a secure context, all tabs share those four. With `https://`, the SDK expects HTTP/2.
   *
   * Node's `fetch` ignores `HTTP_PROXY`, unless you set `NODE_USE_ENV_PROXY=1`. The proxy then also receives requests
   * to loopback addresses, with their tokens, unless `NO_PROXY` names the host.
   */
  fetch?: typeof fetch;
}

/** The option with which you cancel a call. */
export interface Cancel {
  signal?: AbortSignal;
}

/** Tells the sender of a failed request whether the server may have acted on it. */
export interface Delivery {
  possible: boolean;
  /** A 401 came after a redirect, so the request may have been delivered, whatever its repetition gets. */
  redirected?: boolean;
  /** The request may be stored twice if it is repeated after a delivery. */
  unrepeatable?: boolean;
}

/**
 * The options of `fetch`, and what a successful response must show. The default is `isRead`, so every write needs its
 * own proof.
 */
export interface Call extends RequestInit {
  proof?: Proof;
  /** Is called if the body of a successful response breaks off, before the request fails. */
  onCut?: (cut: Cut) => void;
}

/** One attempt of a request of the official client. `overdue` belongs to the request's retry loop. */
export interface HandleCall extends Call {
  overdue?: Overdue;
}

/** What has arrived of a response. */
export interface Cut {
  headers: Headers;
  size: number;
  /** Empty if the body has been passed on. */
  chunks: Uint8Array[];
}

/** What the connections of one client have learned about their link, and have reported. */
class Shared {
  readonly uploads = new Uploads();
  readonly eventSize = new EventSize();
  readonly reports = new Reports();
}

/** Three heartbeats of an idle SSE response. */
export const defaultTimeoutMs = 45_000;

/** How long a poll by SSE waits for another event. */
const pollIdleMs = 500;

const lineFeed = 10;

/** Returns the length of the line that is unfinished after a chunk, given that length before it. */
const unfinished = (chunk: Uint8Array, before: number): number =>
  chunk.includes(lineFeed) ? chunk.length - chunk.lastIndexOf(lineFeed) - 1 : before + chunk.length;

/**
 * Reports whether a read must bypass the browser's cache. That would keep what a credential has read after signing out,
 * and Firefox makes a request wait until an equal one has filled it, which SSE never does. Other reads are left alone,
 * because a bypass also asks shared caches to revalidate. So are writes, which are not cached, and for which Chromium
 * would repeat the preflight each time.
 */
function bypassesCache(url: RequestInfo | URL, headers: Headers, method = "GET"): boolean {
  if (method !== "GET" && method !== "HEAD") return false;
  // The SDK's reads have no headers of their own, so any may be a credential, such as a proxy's key in the options of a
  // handle.
  return !headers.keys().next().done || /[?&](token=|live=sse)/.test(url instanceof Request ? url.url : String(url));
}

export function header(response: { headers: Headers }, name: string): string {
  const value = response.headers.get(name);
  if (value === null) throw new Error(`the response lacks the header ${name}`);
  return value;
}

/**
 * Returns a copy of the headers. It throws a `TypeError` for control characters, which `Headers` accepts but no attempt
 * could send.
 */
export function checkedHeaders(given: RequestInit["headers"]): Headers {
  const headers = new Headers(given);
  headers.forEach((value, name) => {
    if (/[^\t -~\x80-\xff]/.test(value)) throw new TypeError(`the header ${name} has a control character`);
  });
  return headers;
}

/**
 * Returns an error if a refusal is that of the GET which a redirect has made of a write. The 412 of an append has the
 * stream's tail.
 */
async function redirectError(response: Response, method = "GET"): Promise<RedirectError | undefined> {
  const { redirected, status, headers, url } = response;
  if (!redirected || method === "GET" || method === "HEAD") return undefined;
  const refusal = UrsulaError.from({ status, headers, text: await response.clone().text(), url });
  const { code } = refusal;
  const ofRead =
    status === 405 ||
    (method !== "PUT" && code === "offset-not-retained") ||
    (method === "POST" && code === "precondition-failed" && !headers.has("Stream-Next-Offset"));
  return ofRead ? new RedirectError(refusal) : undefined;
}

const writeCodes = [
  "invalid-json",
  "json-too-deep",
  "empty-array",
  "empty-body",
  "invalid-transaction",
  "producer-epoch-start",
  "producer-epoch-stale",
  "bucket-full",
  "too-many-producers",
  "too-many-temporary-producers",
];

/** Reports whether the server gives this refusal only to writes. */
const refusesWrite = ({ status, code }: UrsulaError): boolean =>
  writeCodes.includes(code) || (code !== "" && [409, 412, 413].includes(status));

/**
 * A proxy may send its own answer after it has forwarded a request, unless it refuses the credential, the size or the
 * rate. After a redirect, a refusal may be that of the GET which followed the write.
 */
function mayFollowDelivery({ redirected }: Response, error: UrsulaError): boolean {
  const { status, code } = error;
  return redirected
    ? !refusesWrite(error)
    : status < 400 || status >= 500 || (code === "" && ![401, 413, 429].includes(status));
}

/** Sends requests with a credential, which it renews, and retries them. */
export class Connection {
  readonly backoff: Backoff;
  readonly timeoutMs: number;
  readonly credential: Credential;
  readonly #options: ConnectionOptions;

  constructor(
    options: ConnectionOptions,
    credential?: Credential,
    private readonly shared = new Shared(),
  ) {
    this.backoff = { initialDelay: 100, maxDelay: 5000, multiplier: 2, ...options.backoff };
    this.#options = options;
    this.timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
    this.credential = credential ?? new Credential(options.token ?? "", options.renew, this.timeoutMs);
  }

  /** Returns a connection with the same credential and another backoff. */
  with(backoff: Partial<Backoff>): Connection {
    return new Connection({ ...this.#options, backoff: { ...this.backoff, ...backoff } }, this.credential, this.shared);
  }

  /**
   * Returns a connection for a caller that retries by itself. A cut download still goes on, because that caller would
   * start it again.
   */
  withoutRetries(): Connection {
    return this.with({ maxRetries: 0, maxRetriesAfterCut: 8 });
  }

  /** Returns a connection with another token, which is not renewed. */
  as(token: string, timeoutMs: number): Connection {
    return new Connection({ ...this.#options, token, renew: undefined, timeoutMs }, undefined, this.shared);
  }

  /** Returns the reporter of a new retry loop. */
  outage(url: string | URL): Outage {
    return new Outage(url, this.backoff.onFailedAttempt?.bind(this.backoff), this.shared.reports);
  }

  /** Returns the counter of a new retry loop. */
  retries(url: string | URL, signal: AbortSignal | null | undefined, mistakes?: number): Retries {
    return new Retries(this.backoff, this.outage(url), signal, mistakes);
  }

  /** Warns of a `ttlSeconds` that was probably meant as no TTL. */
  checkTtl(ttlSeconds: number | undefined): void {
    if (ttlSeconds === 0)
      this.shared.reports.advise(
        "ttlSeconds: 0 makes the stream expire at once. For a stream without a TTL, omit ttlSeconds.",
      );
  }

  /** Warns of a likely mistake, once for each client. */
  advise(text: string): void {
    this.shared.reports.advise(text);
  }

  /** `fetch` with the credential. After a 401 it renews that, and repeats the request if it can. */
  readonly fetch = async (
    url: string | URL | Request,
    { proof = isRead, ...init }: Call = {},
    delivery: Delivery = { possible: false },
  ): Promise<Response> => {
    const send = async (token: string): Promise<Response> => {
      const headers = new Headers(init.headers);
      if (token) headers.set("Authorization", `Bearer ${token}`);
      if (bypassesCache(url, headers, init.method)) init.cache = "no-store";
      delivery.possible = true;
      const answered = watchForStarvation(url, init, this.#options.fetch !== undefined, (text) => {
        this.shared.reports.advise(text);
      });
      let response: Response;
      try {
        response = await (this.#options.fetch ?? fetch)(url, { ...init, headers });
      } finally {
        answered();
      }
      delivery.redirected ||= response.status === 401 && response.redirected;
      delivery.possible = response.status !== 401 || delivery.redirected;
      if (response.ok && (await proof(response, () => Promise.resolve(response.clone())))) return response;
      const error = response.ok ? new PageError(response) : await redirectError(response, init.method);
      if (!error) return response;
      response.body?.cancel().catch(() => undefined); // with an unfinished clone, this would not settle
      throw error;
    };
    const used = await this.credential.token(init.signal);
    const response = await send(used);
    if (response.status !== 401 || !this.credential.renewable) return response;
    const repeatable = !(init.body instanceof ReadableStream) && !(delivery.unrepeatable && delivery.possible);
    if (repeatable) await response.body?.cancel();
    const renewed = await this.credential.token(init.signal, used);
    return repeatable ? send(renewed) : response;
  };

  /** Sends a request once, and returns the whole, successful response. */
  async once(url: string | URL, init: Call, delivery?: Delivery): Promise<Response> {
    const scope = new Scope(init.signal);
    try {
      return await this.whole(await this.#begin(url, init, scope, delivery), scope, init.onCut);
    } finally {
      scope.abort();
    }
  }

  /** Is `fetch` within a scope. It may return the late response to an earlier attempt of the same request. */
  attempt(url: string | URL | Request, { overdue, ...init }: HandleCall, scope: Scope): Promise<Response> {
    const send = (signal: AbortSignal): Promise<Response> => this.fetch(url, { ...init, signal });
    return overdue ? overdue.attempt(send, scope.signal) : send(scope.signal);
  }

  /** Is `once` for the official client, which also takes a refusal as a response. */
  async exchange(url: string | URL | Request, init: HandleCall): Promise<Response> {
    const scope = new Scope(init.signal);
    try {
      const sent = this.attempt(url, init, scope);
      await this.#upload(init.body, sent, scope);
      return await this.whole(await sent, scope);
    } finally {
      scope.abort();
    }
  }

  /** Is `once` with retries. */
  request(url: string | URL, init: Call): Promise<Response> {
    return this.retry(url, init.signal, () => this.once(url, init));
  }

  /**
   * Repeats an attempt after temporary failures, but only `mistakes` times after those that may be the application's
   * mistake.
   */
  async retry<T>(
    url: string | URL,
    signal: AbortSignal | null | undefined,
    attempt: () => Promise<T>,
    mistakes?: number,
  ): Promise<T> {
    for (const retries = this.retries(url, signal, mistakes); ;) {
      try {
        return await attempt();
      } catch (error) {
        await retries.failed(error);
      }
    }
  }

  /**
   * Yields `{event: "open"}` and the events of one SSE response. It throws if the connection breaks. An incomplete
   * event is dropped. It calls `onWait` when it has yielded all that has arrived, and tells whether that ends inside an
   * event.
   */
  async *response(url: URL, init: RequestInit, onWait?: (inside: boolean) => void): AsyncGenerator<EventSourceMessage> {
    const [scope, { eventSize }] = [new Scope(init.signal), this.shared];
    const begin = (to: URL): Promise<Response> => this.#begin(to, { ...init, proof: isEvents }, scope);
    let [received, incomplete] = [0, 0];
    try {
      const smaller = eventSize.limited(url);
      const response = await begin(smaller ?? url).catch(async (error: unknown) => {
        if (!smaller || isTemporary(error)) throw error;
        return begin(url).then((plain) => (eventSize.refused(), plain));
      });
      yield { event: "open", data: "" };
      const events: EventSourceMessage[] = [];
      const parser = createParser({ onEvent: (event) => events.push(event) });
      const decoder = new TextDecoder();
      for await (const chunk of this.chunks(response, scope)) {
        parser.feed(decoder.decode(chunk, { stream: true }));
        [received, incomplete] = [received + chunk.length, unfinished(chunk, incomplete)];
        for (const event of events.splice(0)) {
          scope.signal.throwIfAborted();
          // As a GET, a list follows the whole bucket.
          if (init.method === "POST" && event.event === "listing") throw new PageError(response);
          yield event;
        }
        onWait?.(chunk.at(-1) !== lineFeed);
      }
    } finally {
      if (!init.signal?.aborted) eventSize.ended(received, incomplete);
      scope.abort();
    }
  }

  /** Yields the events of one `response` after the other. It ends when the signal aborts. */
  async *events(next: () => [URL, RequestInit], { signal }: Cancel): AsyncGenerator<EventSourceMessage> {
    let outage: Outage | undefined;
    for (let failures = 0, opened = false; !signal?.aborted; failures++) {
      const [url, init] = next();
      outage ??= this.outage(url);
      let failure: unknown = new Error(`${url.pathname} ends its responses without an event`);
      try {
        for await (const event of this.#withSlot(url, init, signal)) {
          if (event.event === "open") {
            opened = true;
          } else {
            [failures, failure] = [-1, undefined];
            outage.worked();
          }
          yield event;
        }
      } catch (error) {
        if (signal?.aborted) return;
        outage.failed(error);
        if (!isTemporary(error) || (mayBeMistake(error) && !opened && failures >= mistakeRetries)) throw error;
        failure = error;
      }
      if (failures >= (this.backoff.maxRetries ?? Infinity)) throw failure;
      if (failure !== undefined && !signal?.aborted) outage.retrying(failure);
      await sleep(pauseAfter(failures + 1, this.backoff, failure), signal);
    }
  }

  /**
   * Is `response` while a connection is free for it. Otherwise it is a poll, which ends when the server has nothing
   * more to send, or the caller takes no more.
   */
  async *#withSlot(url: URL, init: RequestInit, signal?: AbortSignal): AsyncGenerator<EventSourceMessage> {
    const [release, scope, idle] = [await takeSlot(url.href), new Scope(signal), new Error("idle")];
    let timer: ReturnType<typeof setTimeout> | undefined;
    let begun = false;
    const restart = (inside: boolean): void => {
      clearTimeout(timer);
      if (!release && begun && !inside)
        timer = setTimeout(() => {
          scope.abort(idle);
        }, pollIdleMs);
    };
    try {
      for await (const event of this.response(url, { ...init, signal: scope.signal }, restart)) {
        begun = event.event !== "open";
        restart(false);
        yield event;
        if (scope.signal.aborted) return; // the caller was slow, so more events may be due
      }
    } catch (error) {
      if (error !== idle) throw error;
      await sleep(pollMs, signal);
    } finally {
      clearTimeout(timer);
      scope.abort();
      release?.();
    }
  }

  async #begin(
    url: string | URL,
    { proof = isRead, onCut, ...init }: Call,
    scope: Scope,
    delivery?: Delivery,
  ): Promise<Response> {
    scope.signal.throwIfAborted();
    // A body that the proof reads is timed by its pauses, as every other is.
    const { promise: hasBody, resolve: onBody }: PromiseWithResolvers<void> = Promise.withResolvers();
    const timed: Proof = (answer) => proof(answer, () => (onBody(), this.whole(answer.clone(), scope, onCut)));
    const sent = this.fetch(url, { ...init, proof: timed, signal: scope.signal }, delivery);
    await this.#upload(init.body, Promise.race([sent, hasBody]), scope);
    const response = await abortable(sent, scope.signal);
    if (response.ok) return response;
    const text = await this.whole(response, scope).then(
      (whole) => whole.text(),
      (cut: unknown) => {
        // Only the code of a conflict tells whether it settles a write, so the request is repeated.
        if ([409, 412].includes(response.status) && isProblem(response.headers)) throw cut;
        return "";
      },
    );
    const error = UrsulaError.from({ status: response.status, headers: response.headers, text, url: String(url) });
    if (delivery) delivery.possible = delivery.redirected === true || mayFollowDelivery(response, error);
    throw error;
  }

  /** Waits for the beginning of a response, for as long as the request's body may take. */
  async #upload(body: Call["body"], answered: Promise<unknown>, scope: Scope): Promise<void> {
    const size =
      typeof body === "string"
        ? body.length
        : ArrayBuffer.isView(body) || body instanceof ArrayBuffer
          ? body.byteLength
          : body instanceof Blob
            ? body.size
            : 0;
    const [began, allowedMs] = [now(), this.shared.uploads.allow(size)];
    try {
      await scope.limit(this.timeoutMs + allowedMs, answered);
      this.shared.uploads.answered(size, now() - began > this.timeoutMs + size / slowestUpload);
    } catch (error) {
      if (isTimeout(error)) this.shared.uploads.timedOut(size, allowedMs);
      throw error;
    }
  }

  /** Reads a response's body into memory. */
  async whole(response: Response, scope: Scope, onCut?: Call["onCut"]): Promise<Response> {
    const chunks = [];
    try {
      for await (const chunk of this.chunks(response, scope)) chunks.push(chunk);
    } catch (error) {
      onCut?.({ headers: response.headers, size: chunks.reduce((size, { length }) => size + length, 0), chunks });
      throw error;
    }
    // Not a Blob, which Node 26 reads with two turns of the event loop for each chunk.
    return new Response(chunks.length > 0 ? concat(chunks) : null, response);
  }

  /** Yields a response's body, and aborts the scope if that pauses for `timeoutMs`. */
  async *chunks(response: Response, scope: Scope, timeoutMs = this.timeoutMs): AsyncGenerator<Uint8Array<ArrayBuffer>> {
    const reader = response.body?.getReader();
    for (let chunk; reader && !(chunk = await scope.limit(timeoutMs, reader.read())).done;) yield chunk.value;
  }
}
