import type { Connection } from "../connection.js";
import { hasCode, hasStatus, UrsulaError } from "../errors.js";
import { isJson, json } from "../media.js";
import type { Stream } from "../stream.js";
import { withQuery } from "../urls.js";
import type { Work } from "./options.js";

/** A worker's default wake stream has this name, followed by the subscription's id. */
export const wakeStreamPrefix = "wakes-";

/**
 * Creates a wake stream if it is missing, and refuses one that can take no events. An existing one needs no permission
 * to create.
 */
export async function ensureWakeStream(stream: Stream, signal: AbortSignal): Promise<void> {
  try {
    const { contentType, closed } = await stream.head({ signal });
    if (closed || !isJson(contentType))
      throw new UrsulaError(409, "stream-exists", `the wake stream ${stream.url} is closed or is not JSON`);
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
    await stream.create({ contentType: json, signal });
  }
}

/**
 * Calls `wake` whenever a subscription may have work, until the wake stream is closed or deleted, or the signal aborts.
 * Each connection starts at the tail and counts as a wake, so there is no offset that a trim or a restore could
 * invalidate.
 */
export async function followWakes(
  connection: Connection,
  url: string,
  id: string,
  wake: () => void,
  signal: AbortSignal,
): Promise<void> {
  let previous;
  try {
    for await (const { event, data } of connection.events(() => [withQuery(url, { offset: "now", live: "sse" }), {}], {
      signal,
    })) {
      if (event === "control" && (JSON.parse(data) as { streamClosed?: true }).streamClosed) return;
      if (previous === "open" || (event === "data" && data.includes(JSON.stringify(id)))) wake();
      previous = event;
    }
  } catch (error) {
    if (!hasCode(error, "stream-not-found")) throw error;
  }
}

/**
 * Removes the wake events of any subscription, and the trims of a worker's own wake stream. If there are none, it
 * returns `work` itself.
 */
export function withoutWakes<T>(work: Work<T>): Work<T> {
  const messages = work.messages.filter((message) => !isWakeEvent(message));
  const skippedBytes =
    work.name.startsWith(wakeStreamPrefix) && messages.length + work.bytes.length === 0 ? 0 : work.skippedBytes;
  return messages.length === work.messages.length && skippedBytes === work.skippedBytes
    ? work
    : { ...work, messages, skippedBytes };
}

function isWakeEvent(message: unknown): boolean {
  return (
    (message as { type?: unknown } | null)?.type === "wake" &&
    Object.keys(message as object)
      .sort()
      .join() === "generation,stream,subscription_id,ts,type"
  );
}

/** After how many claims a worker trims its wake stream, which counts toward the bucket's quota. */
export const trimEvery = 16;

/** Deletes the events of a wake stream. Call it during a lease, when no wake is unclaimed. */
export async function trimWakes(stream: Stream, signal: AbortSignal): Promise<void> {
  const { offset } = await stream.head({ signal });
  await stream.publishSnapshot(offset, "", { signal });
  await stream.trim(offset, { signal });
}
