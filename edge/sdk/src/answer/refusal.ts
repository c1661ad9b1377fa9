// Tells which failures of a chat's requests are refusals.
import type { FetchError } from "@durable-streams/client";
import { asError, isTemporary, UrsulaError } from "../errors.js";

/** A refusal by the application's backend. Its message is the response's text, which a page can show. */
export class BackendError extends Error {
  readonly status: number;
  /** The AI SDK's name for `status`. */
  readonly statusCode: number;

  constructor({ status, headers, url }: Response, text: string) {
    super(text || `The backend has answered with status ${String(status)}.`, {
      cause: UrsulaError.from({ status, headers, text, url }),
    });
    this.status = this.statusCode = status;
  }
}

/**
 * Returns the refusal of Ursula or the backend in an error. Another transport may have its own copy of the official
 * client's class.
 */
export function refusalIn(error: unknown): UrsulaError | undefined {
  if (error instanceof BackendError) return error.cause as UrsulaError;
  if (error instanceof UrsulaError) return error;
  return asError(error).name === "FetchError" ? UrsulaError.from(error as FetchError) : undefined;
}

/**
 * Reports whether a request was only slow, or a reader has given up for that reason. That does not tell whether the
 * answer exists.
 */
export const isTimeout = (error: unknown): boolean =>
  [error, asError(error).cause].some((each) => asError(each).name === "TimeoutError");

export const isLasting = (error: unknown): boolean => !isTemporary(refusalIn(error));
