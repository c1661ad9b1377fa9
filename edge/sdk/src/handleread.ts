// Sends the requests of a handle's read. By itself, the official client ends a read when a response breaks off, and
// takes no slot for a live one.
import { type Connection, defaultTimeoutMs, type HandleCall } from "./connection.js";
import { isAnswer, isTimeout } from "./errors.js";
import { isJson } from "./media.js";
import { isSse } from "./reframe.js";
import { type Failure, readWhole } from "./resume.js";
import { longPoll, pollMs, takeSlot } from "./slots.js";
import { Scope, sleep, within } from "./wait.js";

/** Two responses to one URL have the same bytes if they agree in these. */
const extentHeaders = [
  "Stream-Next-Offset",
  "Stream-Retained-Offset",
  "Stream-Snapshot-Offset",
  "Stream-Snapshot-Digest",
];

/** Matches SSE that ends with a control event of a reader that is up to date. */
const atTail = /(^|\n)event: ?control\n(.+\n)*data:.*"upToDate":true.*\n(.+\n)*\n$/;

/** Matches SSE that ends with a control event or a heartbeat, after which nothing is due. */
const betweenBatches = /(^|\n)event: ?control\n(.+\n)*\n$|(^|\n\n)((id|retry)?:.*\n)+\n$/;

/** How much of the end of an SSE response is kept for those two patterns. */
const recentBytes = 1000;

/**
 * Returns how long a silent response stays open. A `timeoutMs` that is meant for appends may be shorter than the pauses
 * of a working one.
 */
const longestPauseMs = (connection: Connection): number => Math.max(connection.timeoutMs, defaultTimeoutMs);

const cancelled = /* @__PURE__ */ new Error("the body was cancelled");

/** Returns the response with another body, which is read on demand. The scope ends with the body. */
function withBody(response: Response, scope: Scope, chunks: AsyncGenerator<Uint8Array>): Response {
  return new Response(
    new ReadableStream<Uint8Array>(
      {
        async pull(controller) {
          const next = await chunks.next().catch((error: unknown) => {
            scope.abort();
            throw error;
          });
          if (next.done) {
            scope.abort();
            controller.close();
          } else {
            controller.enqueue(next.value);
          }
        },
        cancel() {
          scope.abort(cancelled);
        },
      },
      { highWaterMark: 0 },
    ),
    response,
  );
}

type Next = IteratorResult<Uint8Array>;

/**
 * Returns the whole body of a response that has failed, from further requests. If the response has only paused, and its
 * `next` chunk arrives first, it returns that instead.
 */
async function recover(
  connection: Connection,
  url: URL,
  init: RequestInit,
  failure: Required<Failure>,
  next: Promise<Next>,
): Promise<Uint8Array | Next> {
  const { error, cut } = failure;
  const scope = new Scope(init.signal);
  const download = async (): Promise<Uint8Array> => {
    const whole = await readWhole(connection, url, { ...init, signal: scope.signal }, failure).catch(
      (thrown: unknown) => {
        throw isAnswer(thrown) ? error : thrown;
      },
    );
    if (extentHeaders.some((name) => whole.headers.get(name) !== cut.headers.get(name))) throw error;
    return new Uint8Array(await whole.arrayBuffer());
  };
  const downloaded = download();
  try {
    return await Promise.race([downloaded, next.catch(() => downloaded)]);
  } finally {
    scope.abort();
  }
}

/**
 * Yields the body of a catch-up read or long-poll, and completes it after a cut. JSON comes at the end, because joined
 * pages differ in white space.
 */
async function* completed(
  connection: Connection,
  url: URL,
  init: RequestInit,
  response: Response,
  scope: Scope,
): AsyncGenerator<Uint8Array> {
  const { headers } = response;
  const isHeld = isJson(headers.get("Content-Type") ?? "");
  const held: Uint8Array[] = [];
  const chunks = connection.chunks(response, scope, longestPauseMs(connection));
  for (let size = 0; ;) {
    const next = chunks.next();
    let arrived: Uint8Array | Next;
    try {
      arrived = await within(connection.timeoutMs, "the request", next);
    } catch (error) {
      if (scope.signal.reason === cancelled) return;
      arrived = await recover(connection, url, init, { error, cut: { headers, size, chunks: [] } }, next);
    }
    if (arrived instanceof Uint8Array) {
      scope.abort();
      yield arrived.subarray(isHeld ? 0 : size);
      return;
    }
    if (arrived.done) break;
    size += arrived.value.length;
    if (isHeld) held.push(arrived.value);
    else yield arrived.value;
  }
  yield* held;
}

/** Returns the `fetch` of one read. */
export function resilient(connection: Connection): typeof fetch {
  let broken: { error: unknown } | undefined;
  // The server's heartbeats may be any time apart. So the timeout of an idle response is a failure only if the next one
  // is empty.
  let silence: { error: unknown } | undefined;

  /**
   * Ends regularly at a failure, so that the official client reconnects. Without a slot it is a poll, which ends at the
   * tail.
   */
  async function* events(
    response: Response,
    scope: Scope,
    signal: AbortSignal | null | undefined,
    isPoll: boolean,
  ): AsyncGenerator<Uint8Array> {
    const decoder = new TextDecoder();
    let recent = "";
    try {
      for await (const chunk of connection.chunks(response, scope, longestPauseMs(connection))) {
        silence = undefined;
        yield chunk;
        recent = (recent + decoder.decode(chunk.subarray(-recentBytes))).replaceAll("\r\n", "\n").slice(-recentBytes);
        if (isPoll && atTail.test(recent)) break;
      }
      [broken, silence] = [silence, undefined];
      if (!isPoll) return;
      // The pause is part of the body, because the official client fails if it is cancelled or its page is hidden
      // during a request.
      scope.abort();
      await sleep(pollMs, signal);
      signal?.throwIfAborted();
    } catch (error) {
      signal?.throwIfAborted();
      if (isTimeout(error) && betweenBatches.test(recent)) silence = { error };
      else if (error !== cancelled) broken = { error };
    }
  }

  async function follow(url: string, init: HandleCall, scope: Scope): Promise<Response> {
    const release = await takeSlot(url);
    if (scope.signal.aborted) release?.();
    else if (release) scope.signal.addEventListener("abort", release);
    const response = await scope.limit(connection.timeoutMs, connection.attempt(url, init, scope));
    if (response.status === 200) return withBody(response, scope, events(response, scope, init.signal, !release));
    return connection.whole(response, scope).finally(() => {
      scope.abort();
    });
  }

  async function read(url: URL, { overdue, ...init }: HandleCall, scope: Scope): Promise<Response> {
    const sent = connection.attempt(url.href, { ...init, overdue }, scope);
    // The server decides how long it holds a long-poll.
    const response = await (url.searchParams.has("live") ? sent : scope.limit(connection.timeoutMs, sent));
    if (response.status === 200) return withBody(response, scope, completed(connection, url, init, response, scope));
    return connection.whole(response, scope).finally(() => {
      scope.abort();
    });
  }

  return async (to, init = {}) => {
    // The caller's retry loop reports the failure of the last SSE response, and decides whether the read goes on.
    const failure = broken;
    broken = undefined;
    if (failure) throw failure.error;
    const [url, scope] = [new URL(to as string), new Scope(init.signal)];
    try {
      if (isSse(to)) return await follow(to as string, init, scope);
      return await (url.searchParams.has("live")
        ? longPoll(url, true, init.signal, (poll) => read(poll, init, scope))
        : read(url, init, scope));
    } catch (error) {
      scope.abort();
      throw error;
    }
  };
}
