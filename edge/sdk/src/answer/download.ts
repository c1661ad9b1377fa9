// Reads an answer's stream with the SDK's own reader, which goes on in a hidden tab.
import { Connection } from "../connection.js";
import { hasCode } from "../errors.js";
import { type Batch, readBatch, streamBatches } from "../live.js";
import { json } from "../media.js";
import { Download, Restart } from "../resume.js";
import { withQuery } from "../urls.js";
import { Scope } from "../wait.js";
import { markType, type Position, type Stored } from "./format.js";

/**
 * Yields the batch of a catch-up read. If the link cuts that, it yields pages as they arrive, so that each counts as
 * progress and outlasts the URL.
 */
async function* catchUp(
  connection: Connection,
  url: string,
  offset: string,
  signal: AbortSignal,
): AsyncGenerator<Batch> {
  const resuming = new Download(connection.withoutRetries().with({ onFailedAttempt: () => undefined }), url, {
    signal,
  });
  const result = await resuming.run(withQuery(url, { offset }), (cut) => Promise.resolve(cut));
  if (result instanceof Response) {
    yield await readBatch(result);
    return;
  }
  const end = result.headers.get("Stream-Next-Offset");
  if (end === null) throw new Restart();
  for await (const { headers, body } of resuming.eachPage(offset, end))
    yield await readBatch(new Response(body, { headers }));
}

/**
 * Yields the chunks after an offset, with a `Position` after each batch that changes it. It ends with the stream, and
 * throws at the first failure other than a cut download.
 */
async function* read(connection: Connection, url: string, offset: string, signal: AbortSignal): AsyncGenerator<Stored> {
  const path = new URL(url).pathname;
  let caughtUp = false;
  function* chunksIn({ messages, upToDate, closed, offset: next }: Batch): Generator<Stored> {
    // The server repeats its position on an idle connection. That must not end a silence, or nobody asks the backend
    // about a dead writer.
    if (caughtUp && upToDate && !closed && next === offset && messages.length === 0) return;
    caughtUp = upToDate;
    yield* messages as Stored[];
    offset = next;
    yield { type: markType, position: { path, offset, upToDate, closed } };
  }
  for (let upToDate = false; !upToDate;) {
    for await (const batch of catchUp(connection, url, offset, signal)) {
      yield* chunksIn(batch);
      if (batch.closed) return;
      upToDate = batch.upToDate;
    }
  }
  for await (const batch of streamBatches(
    connection.events(() => [withQuery(url, { offset, live: "sse" }), {}], { signal }),
    json,
  )) {
    yield* chunksIn(batch);
    if (batch.closed) return;
  }
}

/**
 * Returns when the server has begun to respond. It starts over if the stream lacks the position, as after a restore.
 */
export async function download(
  url: string,
  from: Position | undefined,
  signal?: AbortSignal,
): Promise<ReadableStream<Stored>> {
  const { promise: accepted, resolve: accept }: PromiseWithResolvers<void> = Promise.withResolvers();
  const connection = new Connection({
    backoff: {
      maxRetries: 0,
      onFailedAttempt: (error) => {
        throw error;
      },
    }, // the caller retries, with a new URL
    async fetch(target, init) {
      const response = await fetch(target, init);
      if (response.ok) accept();
      return response;
    },
  });
  const scope = new Scope(signal);
  const chunks = read(connection, url, from?.path === new URL(url).pathname ? from.offset : "-1", scope.signal);
  let first: Promise<IteratorResult<Stored>> | undefined = chunks.next();
  try {
    await Promise.race([accepted, first]);
  } catch (error) {
    scope.abort();
    if (from && hasCode(error, "offset-gone", "invalid-offset")) return download(url, undefined, signal);
    throw error;
  }
  return new ReadableStream({
    async pull(controller) {
      const next = await (first ?? chunks.next());
      first = undefined;
      if (next.done) controller.close();
      else controller.enqueue(next.value);
    },
    cancel() {
      scope.abort();
      chunks.return(undefined).catch(() => undefined); // releases the connection's slot
    },
  });
}
