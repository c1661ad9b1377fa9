/** A refusal by the server. */
export class UrsulaError extends Error {
  override readonly name = "UrsulaError";

  constructor(
    readonly status: number,
    /** As in docs/reference/protocol-notes.md, such as `precondition-failed`. Empty for a HEAD, and for a proxy's response. */
    readonly code: string,
    readonly detail: string,
    readonly headers = new Headers(),
  ) {
    super(`${String(status)} ${code}: ${detail}`);
  }

  /** Returns the error of a response that is not successful. `text` is its body. */
  static from({ status, headers, text, url }: { status: number; headers: HeadersInit; text?: string; url: string }): UrsulaError {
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

/** The retries of a write have ended without an answer that settles it. It is stored once or not at all: read the stream to find out. */
export class UnknownOutcomeError extends Error {
  override readonly name = "UnknownOutcomeError";
  /** As in `UrsulaError`, if the last failure was one. */
  readonly status: number | undefined;
  readonly code: string | undefined;
  readonly headers: Headers | undefined;

  /** `cause` is the last failure. */
  constructor(cause: unknown) {
    super(`the write may or may not have been stored: ${asError(cause).message}`, { cause });
    const refusal = cause instanceof UrsulaError ? cause : undefined;
    [this.status, this.code, this.headers] = [refusal?.status, refusal?.code, refusal?.headers];
  }
}

const isProblem = (headers: Headers): boolean => headers.get("Content-Type") === "application/problem+json";

export const asError = (thrown: unknown): Error => (thrown instanceof Error ? thrown : new Error(String(thrown)));

export const hasStatus = (error: unknown, ...statuses: number[]): error is UrsulaError => error instanceof UrsulaError && statuses.includes(error.status);

export const hasCode = (error: unknown, ...codes: string[]): boolean => error instanceof UrsulaError && codes.includes(error.code);

/** Reports whether Ursula gave the answer, and not a proxy. */
const isFromServer = (error: UrsulaError): boolean => error.code !== "" || isProblem(error.headers);

/** Reports whether a refusal is a proxy's error page, which says nothing about the stream. */
export const isErrorPage = (error: UrsulaError): boolean => ![401, 403, 413].includes(error.status) && !isFromServer(error);

/** Reports whether the same request may succeed a moment later. A full bucket has the status 429, but does not empty by itself. */
export function isTemporary(error: unknown): boolean {
  if (!(error instanceof UrsulaError)) return true;
  return error.status === 429 ? error.code !== "bucket-full" : error.status < 400 || error.status >= 500;
}
