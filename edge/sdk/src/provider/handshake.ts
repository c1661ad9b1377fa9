// The requests that come before a live read: find the stream, check that it is the document's, and download it if need
// be.
import { concat } from "../bytes.js";
import { hasStatus, isErrorPage } from "../errors.js";
import { readBatch } from "../live.js";
import { json, mediaType } from "../media.js";
import { distance } from "../offsets.js";
import { readWhole } from "../resume.js";
import { clientOf, type Head, type Origin, type Stream } from "../stream.js";
import { withQuery } from "../urls.js";
import { refusal } from "./faults.js";
import type { Format } from "./format.js";
import type { Ledger } from "./ledger.js";
import { baseOf, Mirror, mirrorType } from "./mirror.js";
import { extend } from "./trail.js";

export const replaced = (): Error =>
  refusal(410, "stream-replaced", "the document was deleted, and another stream has its name");

/**
 * Throws unless the stream is the one that the document's content belongs to. A document that has had none takes this
 * one.
 */
export function checkIdentity(ledger: Ledger, { identity }: Origin): void {
  if (identity !== undefined && !ledger.claim(identity)) throw replaced();
  if (identity === undefined && ledger.identity !== undefined)
    throw new Error("the response lacks the stream's identity: a proxy may drop the header Stream-Identity");
}

/** Returns the stream's HEAD. It creates a missing stream first, if `mayCreate` says so. */
export function find(stream: Stream, mayCreate: () => Promise<boolean>, signal: AbortSignal): Promise<Head> {
  return stream.head({ signal }).catch(async (error: unknown) => {
    if (!hasStatus(error, 404) || isErrorPage(error) || !(await mayCreate())) throw error;
    await stream.create({ contentType: json, signal }).catch((failed: unknown) => {
      if (!hasStatus(failed, 409)) throw failed;
    });
    return stream.head({ signal });
  });
}

/** Returns the format that a stream's content type stands for. */
export function formatOf({ contentType }: Head, formats: readonly Format[]): Format {
  const format = formats.find((known) => known.contentType === mediaType(contentType));
  if (format) return format;
  throw refusal(
    409,
    "content-type-mismatch",
    `the stream of a document is ${formats.map((known) => known.contentType).join(" or ")}, not ${contentType}`,
  );
}

/** Reads the stream into a new mirror, and returns that with its updates. */
export async function download(
  stream: Stream,
  format: Format,
  ledger: Ledger,
  report: (error: unknown) => void,
  signal: AbortSignal,
): Promise<[Mirror, Uint8Array[]]> {
  const start = await stream.bootstrap({ signal });
  checkIdentity(ledger, start);
  const [{ snapshot, offset, createdAt }, messages] = [start, format.decode(start)];
  let mirror = new Mirror(ledger.local.replica(), offset, createdAt);
  const [base, trail] = [
    snapshot && baseOf(snapshot),
    extend([], messages, snapshot?.offset ?? start.retainedOffset ?? offset, offset),
  ];
  [mirror.base, mirror.trail] = [base, trail];
  if (start.truncated) mirror.snapshot.truncatedAt = start.retainedOffset;
  try {
    // A stranger's must load before the document gets it.
    if (snapshot) mirror.apply(snapshot.data, snapshot.contentType.startsWith(mirrorType));
  } catch (cause) {
    // The history makes up for it, or else the copies of clients. Without either, this may be a document of another
    // kind.
    const history = await readAll(stream, offset, signal).catch((error: unknown) =>
      hasStatus(error, 410) ? undefined : Promise.reject(error as Error),
    );
    mirror = new Mirror(ledger.local.replica(), history?.offset ?? offset, createdAt);
    // Clients that come before and after a trim get different content, so they have different bases.
    [mirror.snapshot.digest, mirror.base, mirror.trail] = [
      snapshot?.digest,
      history ? undefined : base,
      mirror.offset === offset ? trail : [],
    ];
    if (snapshot) mirror.snapshot.bytes = distance(snapshot.offset, mirror.offset);
    mirror.retainedAtDownload = start.retainedOffset;
    const updates = mirror.applyMessages(history ? format.decode(history) : messages, () => undefined);
    const recovered = updates.length > 0 || ledger.mirror?.received.empty === false;
    if (!recovered) throw refusal(409, "snapshot-unreadable", "the stream's snapshot is no document of this kind");
    report(new Error("skipped the stream's snapshot, which is no document", { cause }));
    return [mirror, updates];
  }
  if (snapshot)
    mirror.snapshot = {
      digest: snapshot.digest,
      size: snapshot.data.length,
      updates: 0,
      bytes: distance(snapshot.offset, offset),
    };
  return [mirror, [...(snapshot ? [snapshot.data] : []), ...mirror.applyMessages(messages, report)]];
}

/**
 * Reads from the beginning to at least `until`, and checks that this is still the stream that had that offset. In a
 * bucket with the setting `yjs`, a trimmed stream begins with its snapshot, as one more frame.
 */
async function readAll(
  stream: Stream,
  until: string,
  signal: AbortSignal,
): Promise<{ messages: unknown[]; parts: Uint8Array[]; offset: string }> {
  const read = (offset: string, more = {}): Promise<Response> =>
    readWhole(clientOf(stream).connection.withoutRetries(), withQuery(stream.url, { offset, ...more }), {
      signal,
      cache: "no-store",
    });
  const pages = [];
  let offset = "-1";
  for (let upToDate = false; !upToDate;) {
    const page = await readBatch(await read(offset));
    pages.push(page);
    ({ offset, upToDate } = page);
  }
  await read(until, { max_bytes: "1" });
  return { messages: pages.flatMap((page) => page.messages), parts: [concat(pages.map((page) => page.bytes))], offset };
}
