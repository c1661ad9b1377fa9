// Creates a fork of a stream.
import type { Client } from "./client.js";
import { type Cancel, type Connection, header } from "./connection.js";
import { hasStatus, UrsulaError } from "./errors.js";
import { numberIn } from "./head.js";
import { isCreated } from "./proofs.js";
import { checkPosition } from "./reading.js";
import type { Head } from "./results.js";
import { type Place, splitAtServer, withQuery } from "./urls.js";
import { type Attrs, creationHeaders, headersOf } from "./writing.js";

/**
 * The options of `Stream.fork`. Without `offset` or `record`, the fork begins with everything up to the source's tail.
 */
export interface ForkOptions {
  /** The fork inherits the data before this offset, which the source must have returned. */
  offset?: string;
  /**
   * The fork inherits the messages 0 to `record - 1` of a JSON stream, so its next message has this number. Any number
   * from the source's `firstRecord` to its `nextRecord` works, even in the middle of an append.
   *
   * A larger number fails with 400 `record-beyond-tail`, a trimmed one with 410 `record-gone`, and a source that is not
   * JSON with 400 `records-not-numbered`.
   *
   * The SDK looks the number up with a HEAD and a read of the source. If the source is replaced after that, the call
   * fails with 400, or with 409 if the type differs; but with `record: 0`, a JSON replacement is forked.
   */
  record?: number;
  /** The fork's attributes. A fork does not inherit those of its source. */
  attrs?: Attrs;
  /** By default, the fork has the source's TTL or time of expiry. */
  ttlSeconds?: number;
}

/** The source or the target of a fork. */
export interface Side {
  stream: { url: string; head(cancel: Cancel): Promise<Head> };
  place: Place;
  client: Client;
  connection: Connection;
}

export async function fork(
  source: Side,
  target: Side,
  { offset, record, attrs, ttlSeconds, signal }: ForkOptions & Cancel,
): Promise<void> {
  checkPosition({ offset, record });
  const { server, path } = splitAtServer(source.place, source.client.bucket);
  if (server !== splitAtServer(target.place, target.client.bucket).server)
    throw new TypeError("a fork is on the server of its source");
  const headers = creationHeaders(source.connection, { attrs, ttlSeconds });
  const at =
    record === undefined
      ? undefined
      : await before(source, record, signal).catch(async (error: unknown) => {
          // If the fork exists, it has the source's numbers and offsets, and the server can confirm it.
          if (hasStatus(error, 404, 410))
            return before(target, record, signal).catch(() => {
              signal?.throwIfAborted();
              throw error;
            });
          throw error;
        });
  // Every stream accepts the first offset, so only the type refuses a replacement of the source that has no numbers.
  headersOf({
    "Stream-Forked-From": path,
    "Stream-Fork-Offset": at?.offset ?? offset,
    "Content-Type": at?.contentType,
  }).forEach((value, name) => {
    headers.set(name, value);
  });
  const response = await target.connection.request(target.stream.url, {
    method: "PUT",
    headers,
    signal,
    proof: isCreated,
  });
  // An offset of release 0.1 names no incarnation, so a replacement takes it for its first.
  if ((numberIn(response, "Stream-Record-Next") ?? Infinity) < (record ?? 0))
    throw new Error("the source was replaced, and the fork lacks its messages: delete it");
}

/** Returns the offset at which a message begins or will begin. */
async function before(
  { stream, connection }: Side,
  record: number,
  signal?: AbortSignal,
): Promise<{ offset: string; contentType: string }> {
  const { contentType, firstRecord, retainedOffset } = await stream.head({ signal });
  if (record === firstRecord && retainedOffset !== undefined) return { offset: retainedOffset, contentType };
  const response = await connection.request(
    withQuery(stream.url, { record: String(Math.max(record - 1, 0)), max_records: "1" }),
    { signal },
  );
  await response.arrayBuffer();
  const next = header(response, "Stream-Record-Next");
  // A read at the tail is empty. The server refuses only later ones, and all get the same error.
  if (Number(next) !== record)
    throw new UrsulaError(400, "record-beyond-tail", `the stream has only ${next} messages`, response.headers);
  return { offset: header(response, "Stream-Next-Offset"), contentType };
}
