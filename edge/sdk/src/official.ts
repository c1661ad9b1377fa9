// Retries the requests of the official client by the SDK's rules. Its own backoff hides the cause, and waits for a full
// bucket forever.
import type { BackoffOptions } from "@durable-streams/client";
import { checkedHeaders, type Connection, type HandleCall } from "./connection.js";
import { UrsulaError } from "./errors.js";
import { Overdue } from "./overdue.js";

/** Turns off the official client's backoff. */
export const noBackoff: Readonly<BackoffOptions> = { initialDelay: 0, maxDelay: 0, multiplier: 1, maxRetries: 0 };

/**
 * Returns the connection with a handle's `own` backoff, if it has one. As in the official client, the default of that
 * has no limit.
 */
export const withBackoff = (shared: Connection, own: BackoffOptions | undefined): Connection =>
  own ? shared.with({ maxRetries: undefined, ...own }) : shared;

/**
 * Returns `send` with retries. The last refusal is returned as a response, of which the official client makes its own
 * error.
 */
export function withRetries(
  connection: Connection,
  send: (to: RequestInfo | URL, init?: HandleCall) => Promise<Response>,
): typeof fetch {
  return async (to, given) => {
    const url = to instanceof Request ? to.url : String(to);
    const isWrite = !["GET", "HEAD"].includes(given?.method ?? "GET");
    const overdue = new Overdue(isWrite);
    const init = { ...given, headers: checkedHeaders(given?.headers), overdue };
    let last: { error: UrsulaError; response: Response } | undefined;
    const attempt = async (): Promise<Response> => {
      const response = await send(to, init).catch((error: unknown) => {
        if (!overdue.succeeded) throw error;
        return send(to, init); // takes the late response, so the attempt does not count as failed
      });
      if (response.ok) return response;
      last = {
        response,
        error: UrsulaError.from({
          status: response.status,
          headers: response.headers,
          text: await response
            .clone()
            .text()
            .catch(() => ""),
          url,
        }),
      };
      throw last.error;
    };
    try {
      // A request may continue a read that has worked.
      return await connection.retry(url, init.signal, attempt, Infinity);
    } catch (error) {
      if (last && error === last.error) return last.response;
      throw error;
    } finally {
      overdue.abort(init.signal?.reason);
    }
  };
}
