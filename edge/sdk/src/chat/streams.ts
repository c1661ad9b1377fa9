// The operations on streams that a chat's log, list and files share.
import type { Bucket } from "../bucket.js";
import type { Bytes } from "../bytes.js";
import type { Cancel } from "../connection.js";
import { hasCode, hasStatus } from "../errors.js";
import { json } from "../media.js";
import { isCreated } from "../proofs.js";
import type { Head } from "../results.js";
import { clientOf, type Stream } from "../stream.js";

/** How many requests of one call are in flight at a time. Node warns of more than ten listeners on their signal. */
const concurrency = 8;

export interface Contents<T> {
  records: T[];
  offset: string;
  closed: boolean;
}

/** The response to a HEAD has no code. The 410 of a trimmed stream is no absence. */
export const isMissing = (error: unknown): boolean => hasStatus(error, 404) || hasCode(error, "stream-gone");

export function unlessMissing(error: unknown): undefined {
  if (!isMissing(error)) throw error;
  return undefined;
}

/** Like `unlessMissing`, but only if Ursula itself says so. A proxy's 404 must not pass for a deletion. */
export function unlessAbsent(error: unknown): undefined {
  if (!hasCode(error, "stream-not-found", "stream-gone")) throw error;
  return undefined;
}

/**
 * Returns the result of `call` for the named stream, or `undefined` if the stream does not exist.
 *
 * A 404 without a code is ambiguous: a proxy may have lost its route, or may have replaced the body of Ursula's
 * response. A listing then decides, because an empty listing is a success, and a proxy's 404 fails it. If listings
 * are forbidden, a second 404 counts as absence.
 */
export async function ifExists<T, R>(
  bucket: Bucket,
  name: string,
  cancel: Cancel,
  call: (stream: Stream<T>) => Promise<R>,
): Promise<R | undefined> {
  const stream = bucket.stream<T>(name);
  try {
    return await call(stream).catch(unlessAbsent);
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
  }
  const names = await namesBelow(bucket, name, cancel).catch(unlessForbidden);
  if (!names) return call(stream).catch(unlessMissing);
  return names.includes(name) ? call(stream).catch(unlessAbsent) : undefined;
}

function unlessForbidden(error: unknown): undefined {
  if (!hasStatus(error, 403, 405)) throw error;
  return undefined;
}

/** Returns the state of a JSON stream, if it exists. */
export function headOf(bucket: Bucket, name: string, cancel: Cancel): Promise<Head | undefined> {
  return ifExists(bucket, name, cancel, async (stream) => {
    const head = await stream.head(cancel).catch(unlessMissing);
    if (head) return head;
    await stream.last(1, cancel); // unlike a HEAD, a GET of a missing stream fails with a code
    return stream.head(cancel);
  });
}

/** Returns what a JSON stream has now, if it exists. */
export function contentsOf<T>(bucket: Bucket, name: string, cancel: Cancel): Promise<Contents<T> | undefined> {
  return ifExists(bucket, name, cancel, async (stream: Stream<T>) => {
    let contents: Contents<T> = { records: [], offset: "-1", closed: false };
    for await (const { messages, offset, closed } of stream.read({ record: 0, signal: cancel.signal }))
      contents = { records: contents.records.concat(messages), offset, closed };
    return contents;
  });
}

/** Creates a JSON stream, and reports whether it is open. A stream that exists may have attributes. */
export async function createOpen(stream: Stream, cancel: Cancel): Promise<boolean> {
  try {
    await stream.create({ contentType: json, ...cancel });
    return true;
  } catch (error) {
    if (!hasStatus(error, 409)) throw error;
    const { closed } = await stream.head(cancel);
    return !closed;
  }
}

/** Creates a closed stream with its bytes in one request, or else reports the state of the stream that exists. */
export async function createClosed(
  stream: Stream,
  { contentType, bytes }: { contentType: string; bytes?: Bytes },
  cancel: Cancel,
): Promise<"created" | "closed" | "open"> {
  const headers = { "Content-Type": contentType, "Stream-Closed": "true" };
  try {
    const { status } = await clientOf(stream).connection.request(stream.url, {
      method: "PUT",
      headers,
      body: bytes,
      proof: isCreated,
      ...cancel,
    });
    return status === 201 ? "created" : "closed";
  } catch (error) {
    if (!hasStatus(error, 409)) throw error;
    const { closed } = await stream.head(cancel);
    return closed ? "closed" : "open";
  }
}

/** Calls `work` for each item, for a few items at a time, and returns the results in order. */
export async function mapInBatches<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  for (let at = 0; at < items.length; at += concurrency) {
    const batch = items.slice(at, at + concurrency);
    results.push(...(await Promise.all(batch.map(work))));
  }
  return results;
}

export async function namesBelow(bucket: Bucket, prefix: string, cancel: Cancel): Promise<string[]> {
  const names: string[] = [];
  for await (const { name } of bucket.list(prefix, cancel)) names.push(name);
  return names;
}

export async function deleteAll(bucket: Bucket, names: readonly string[], cancel: Cancel): Promise<void> {
  await mapInBatches(names, (name) => bucket.stream(name).delete({ missingOk: true, ...cancel }));
}
