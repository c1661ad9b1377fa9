// Retries the requests of the official client by the SDK's rules. Its own backoff hides the cause, and waits for a full bucket forever.
import type { BackoffOptions } from "@durable-streams/client";
import type { Connection } from "./connection.js";
import { UrsulaError } from "./errors.js";

/** Turns off the official client's backoff. */
export const noBackoff: Readonly<BackoffOptions> = { initialDelay: 0, maxDelay: 0, multiplier: 1, maxRetries: 0 };

/** Returns `send` with retries, by a handle's `own` backoff if it has one. The last refusal is returned as a response, of which the official client makes its own error. */
export function withRetries(shared: Connection, own: BackoffOptions | undefined, send: typeof fetch): typeof fetch {
  const connection = own ? shared.with({ maxRetries: undefined, ...own }) : shared; // as in the official client, the default has no limit
  return async (to, init) => {
    const url = to instanceof Request ? to.url : String(to);
    let last: { error: UrsulaError; response: Response } | undefined;
    const attempt = async (): Promise<Response> => {
      const response = await send(to, init);
      if (response.ok) return response;
      last = { response, error: UrsulaError.from({ status: response.status, headers: response.headers, text: await response.clone().text().catch(() => ""), url }) };
      throw last.error;
    };
    try {
      return await connection.retry(url, init?.signal, attempt, Infinity); // a request may continue a read that has worked
    } catch (error) {
      if (last && error === last.error) return last.response;
      throw error;
    }
  };
}
