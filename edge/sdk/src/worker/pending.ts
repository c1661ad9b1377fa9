import type { Connection } from "../connection.js";
import { hasCode, type UrsulaError } from "../errors.js";
import { readBatch } from "../live.js";
import type { SubscribedStream } from "../subscription.js";
import { withQuery } from "../urls.js";
import type { Work } from "./options.js";

/** Limits a worker's memory, and what is handled again after a failure. */
const batchBytes = 64 * 1024;

/** An offset's byte position is its first number. In the offsets of release 0.1 that is 0, and the position is the second. */
function bytesBetween(from: string, to: string): number {
  const difference = (part: number): number => Number(to.split("_")[part]) - Number(from.split("_")[part]);
  return difference(0) || difference(1);
}

/**
 * Yields a claimed stream's work. It ends at the claim's tail, so that a busy stream cannot keep others waiting.
 *
 * A trim after the claim fails it, so that the next claim has the skipped bytes and the server counts them. Claims of release 0.4
 * ignore trims, so a `retry` skips them itself.
 */
export async function* readPending<T>(connection: Connection, url: string, stream: SubscribedStream, retry: boolean, signal: AbortSignal): AsyncGenerator<Work<T>> {
  for (let { ackedOffset: offset, skippedBytes } = stream; ; ) {
    let batch;
    try {
      batch = await readBatch(await connection.request(withQuery(url, { offset, max_bytes: String(batchBytes) }), { signal }));
    } catch (error) {
      const earliest = retry && hasCode(error, "offset-not-retained") && (error as UrsulaError).headers.get("Stream-Next-Offset");
      if (!earliest || earliest <= offset) throw error;
      skippedBytes += bytesBetween(offset, earliest);
      offset = earliest;
      continue;
    }
    if (batch.messages.length + batch.bytes.length + skippedBytes === 0) return;
    yield { ...batch, messages: batch.messages as T[], name: stream.name, skippedBytes, signal };
    if (batch.upToDate || batch.offset >= stream.tailOffset) return;
    [offset, skippedBytes] = [batch.offset, 0];
  }
}
