// Makes every way of cancelling a read close its connection, also while the stream is silent.
import {
  asAsyncIterableReadableStream,
  type ReadableStreamAsyncIterable,
  type StreamResponse,
} from "@durable-streams/client";
import { isSse } from "./reframe.js";
import { Scope } from "./wait.js";

/**
 * Returns a generator whose `return` and `throw` abort the signal of `read`. Those of a plain generator wait for a
 * pending `next`, as when a relay cancels `ReadableStream.from(generator)`.
 */
export function interruptible<T>(
  signal: AbortSignal | undefined,
  read: (signal: AbortSignal) => AsyncGenerator<T>,
): AsyncGenerator<T> {
  const left = new DOMException("the read was cancelled", "AbortError");
  let scope: Scope | undefined;
  async function* run(): AsyncGenerator<T> {
    scope = new Scope(signal);
    try {
      yield* read(scope.signal);
    } catch (error) {
      if (error !== left) throw error;
    } finally {
      scope.abort();
    }
  }
  const generator = run();
  for (const method of ["return", "throw"] as const) {
    const end = generator[method].bind(generator);
    generator[method] = (value: unknown) => {
      scope?.abort(left);
      return end(value);
    };
  }
  return generator;
}

/**
 * Starts a read of the official client, which `open` must give the signal and the `fetch` that it gets. By itself, that
 * client reconnects if it is cancelled between two SSE responses, rejects `closed` if it is cancelled while it
 * reconnects, and goes on reading when its stream of bytes or text is cancelled.
 */
export async function officialRead<T>(
  send: typeof fetch,
  signal: AbortSignal | undefined,
  open: (send: typeof fetch) => Promise<StreamResponse<T>>,
): Promise<StreamResponse<T>> {
  signal?.throwIfAborted();
  let cancelled = false;
  const isCancelled = (): boolean => cancelled || signal?.aborted === true;
  // The client ends without an error at a response without a body.
  const end = (): Response => new Response(null, { status: 204 });
  const response = await open(async (url, init) => {
    if (isCancelled() && !init?.signal?.aborted) return end();
    try {
      return await send(url, init);
    } catch (error) {
      if (isCancelled() && isSse(url)) return end();
      throw error;
    }
  });
  // The client adds its listener only after it has resolved the headers, so it may have missed the abort.
  if (signal?.aborted) {
    response.cancel(signal.reason);
    throw signal.reason;
  }
  const [cancel, bytes, text] = [
    response.cancel.bind(response),
    response.bodyStream.bind(response),
    response.textStream.bind(response),
  ];
  response.cancel = (reason) => {
    cancelled = true;
    cancel(reason);
  };
  response.bodyStream = () => cancelling(response, bytes());
  response.textStream = () => cancelling(response, text());
  return response;
}

function cancelling<T>(
  response: Pick<StreamResponse, "cancel">,
  source: ReadableStream<T>,
): ReadableStreamAsyncIterable<T> {
  const reader = source.getReader();
  return asAsyncIterableReadableStream(
    new ReadableStream<T>(
      {
        async pull(controller) {
          const next = await reader.read();
          if (next.done) controller.close();
          else controller.enqueue(next.value);
        },
        cancel(reason) {
          response.cancel(reason);
          return reader.cancel(reason);
        },
      },
      { highWaterMark: 0 },
    ),
  );
}
