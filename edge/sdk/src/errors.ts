import { FetchError } from "@durable-streams/client";

// The official client's declarations name this type of the DOM library, which Node's types lack. Every entry point
// reaches this file.
declare module "@durable-streams/client" {
  type BodyInit = NonNullable<RequestInit["body"]>;
}

/** The server, or a proxy in front of it, has refused the request. `status` is the HTTP status. */
export class UrsulaError extends Error {
  override readonly name = "UrsulaError";

  constructor(
    readonly status: number,
    /**
     * The error code, such as `precondition-failed`, as listed in docs/reference/errors.md. It is empty for a HEAD
     * request and for a proxy's response.
     */
    readonly code: string,
    readonly detail: string,
    readonly headers = new Headers(),
  ) {
    super(`${String(status)} ${code}: ${detail}`);
  }

  /** Returns the error of a response that is not successful. `text` is its body. */
  static from({
    status,
    headers,
    text,
    url,
  }: {
    status: number;
    headers: NonNullable<RequestInit["headers"]>;
    text?: string;
    url: string;
  }): UrsulaError {
    const all = new Headers(headers);
    let problem: { code?: string; detail?: string } | null = null;
    try {
      if (isProblem(all) && text) problem = JSON.parse(text) as { code?: string; detail?: string };
    } catch {
      // The status is all that is known.
    }
    return new UrsulaError(status, problem?.code ?? "", problem?.detail ?? url, all);
  }
}

/**
 * The retries of a write have ended, and the client cannot tell whether the write was stored. It is stored once or not
 * at all, so read the stream to find out.
 *
 * `cause` is the last failure. If that is an `UrsulaError`, a handle's `FetchError` or the `TypeError` of `fetch`, this
 * error is also an instance of that class, and has its fields. Therefore, test for `UnknownOutcomeError` first.
 *
 * A write succeeds only when Ursula itself acknowledges it. Other responses have these results:
 *
 * - After a proxy's own 200 or 408, the write is retried.
 * - After a proxy's own 401, 413 or 429, the write is not stored. After a proxy's other 4xx, the outcome is unknown.
 * - A proxy must redirect writes with 307 or 308. If a 301, 302 or 303 turns the write into a GET, the write is
 *   retried. If a 303 keeps `create` or `publishSnapshot` from reaching the server, the call throws the GET's 404.
 * - After any redirect, an error that a GET could also get, such as 401, 403, 404 or 429, leaves the outcome unknown.
 *   `fetch` hides the redirect's status, so the error may answer either the write, or a GET that followed a stored
 *   write.
 */
export class UnknownOutcomeError extends Error {
  override readonly name = "UnknownOutcomeError";
  /** As in `UrsulaError`, if the last failure was a refusal. */
  readonly status: number | undefined;
  readonly code: string | undefined;

  /** `cause` is the last failure. */
  constructor(cause: unknown) {
    super(`the write may or may not have been stored: ${describe(cause)}`, { cause });
    const kind = [UrsulaError, FetchError, TypeError].find((known) => cause instanceof known);
    if (kind) Object.setPrototypeOf(Object.assign(this, cause, { name: this.name }), kind.prototype);
  }

  static override [Symbol.hasInstance](value: unknown): boolean {
    return value instanceof Error && value.name === "UnknownOutcomeError";
  }
}

/** A credential cannot be signed, or is not one. */
export class CredentialError extends TypeError {}

/** The refusal of the GET that a redirect has made of a write. It says nothing about the write. */
export class RedirectError extends UrsulaError {
  constructor({ status, code, detail, headers }: UrsulaError) {
    super(status, code, `a redirect other than 307 and 308 has changed the request: ${detail}`, headers);
  }
}

/** A response that does not answer the request, as from a proxy, a captive portal, a wrong URL or a redirect. */
export class PageError extends Error {
  constructor({ redirected }: Response) {
    super(
      `a web page or a proxy has answered in the place of the server${redirected ? ", or a redirect other than 307 and 308 has changed the request" : ""}`,
    );
  }
}

/**
 * Reports whether an error comes from a mistake of the application, unless a proxy or a captive portal is in the way.
 */
export const mayBeMistake = (error: unknown): boolean =>
  [PageError, RedirectError, CredentialError].some((kind) => error instanceof kind);

/**
 * Reports whether an error is the answer to the request itself. Other instances of `UrsulaError` only have the status
 * of some response.
 */
export const isAnswer = (error: unknown): error is UrsulaError =>
  error instanceof UrsulaError && ![UnknownOutcomeError, RedirectError].some((kind) => error instanceof kind);

export const isProblem = (headers: Headers): boolean => headers.get("Content-Type") === "application/problem+json";

export const asError = (thrown: unknown): Error => (thrown instanceof Error ? thrown : new Error(String(thrown)));

export const isTimeout = (error: unknown): boolean => asError(error).name === "TimeoutError";

/** Removes what may be a credential from a text: the user and query of URLs, and tokens. */
export const withoutSecrets = (text: string): string =>
  text
    .replace(/(\w:\/\/)[^\s/]*@/g, "$1")
    .replace(/(\/[^\s?]*)\?\S+/g, "$1")
    .replace(/(token=|Bearer )\S+/g, "$1...");

/**
 * Returns one line with an error and its causes, without secrets. Node's `fetch` says only "fetch failed" by itself.
 */
export function describe(error: unknown): string {
  const parts: string[] = [];
  for (let next = error, depth = 0; next != null && depth < 5; depth++) {
    const { message, code, name, cause }: Error & { code?: unknown } = asError(next);
    const part = message.slice(0, 1000).replace(/\s+/g, " ").trim() || (typeof code === "string" ? code : name);
    if (!parts.at(-1)?.includes(part)) parts.push(part);
    next = cause;
  }
  return parts.map(withoutSecrets).join(": ");
}

export const hasStatus = (error: unknown, ...statuses: number[]): error is UrsulaError =>
  isAnswer(error) && statuses.includes(error.status);

export const hasCode = (error: unknown, ...codes: string[]): boolean => isAnswer(error) && codes.includes(error.code);

/** Reports whether Ursula gave the answer, and not a proxy. */
const isFromServer = (error: UrsulaError): boolean => error.code !== "" || isProblem(error.headers);

/** Reports whether a refusal is a proxy's error page, which says nothing about the stream. */
export const isErrorPage = (error: UrsulaError): boolean =>
  ![401, 403, 413].includes(error.status) && !isFromServer(error);

/**
 * Reports whether the same request may succeed a moment later. A full bucket has the status 429, but does not empty by
 * itself. All clients agree on this, by the cases in integration/contract/scenarios.json.
 */
export function isTemporary(error: unknown): boolean {
  if (!isAnswer(error)) return true;
  const { status, code } = error;
  return status === 429 ? code !== "bucket-full" : status < 400 || status === 408 || (status >= 500 && status !== 501);
}
