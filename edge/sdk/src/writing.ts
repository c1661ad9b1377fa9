// Creates streams, appends to them and deletes them.
import { type Producer, refuseOptions, setProducer } from "./appender.js";
import type { Client } from "./client.js";
import { type Call, type Cancel, checkedHeaders, type Connection, type Delivery, header } from "./connection.js";
import { asError, hasCode, hasStatus, isTemporary, UrsulaError } from "./errors.js";
import type { Content } from "./messages.js";
import { isCreated, statusIs } from "./proofs.js";

/** The attributes of a stream, which label it in listings. */
export interface Attrs {
  title?: string;
  metadata?: Record<string, unknown>;
}

/** The options of `Stream.create`. */
export interface CreateOptions {
  /**
   * The stream's media type, such as `application/json`. If JavaScript code omits it, the stream is
   * `application/octet-stream`.
   */
  contentType: string;
  attrs?: Attrs;
  /** The stream expires after this many seconds without use. `0` makes it expire at once, and causes a warning. */
  ttlSeconds?: number;
  /**
   * Recreates a stream that a restore has lost with its former identity, so that document providers upload their copies
   * of it.
   */
  identity?: string;
}

/** The content type and the conditions of an append. */
export interface AppendOptions {
  contentType: string;
  /**
   * Append only if the stream has this ETag, for example the `etag` from `head`. Otherwise the call fails with status
   * 412.
   */
  ifMatch?: string;
  /** Append only if the JSON stream has exactly this many messages. Otherwise the call fails with status 412. */
  recordMatch?: number;
  /**
   * Append only if the stream has this identity. Otherwise the call fails with status 412. A server that reports no
   * identity in `head` ignores this option.
   */
  identityMatch?: string;
  /**
   * Your own producer, in place of the SDK's temporary one. It keeps an append exactly-once across a restart of your
   * program, or an outage of more than a minute. Such an append is retried for as long as a read, and you can repeat
   * the call after `UnknownOutcomeError`.
   *
   * **Never send different data under a sequence number whose outcome is unknown.** The server may drop it as a
   * duplicate.
   */
  producer?: Producer;
  /** Close the stream after this append. */
  close?: boolean;
}

/** The options of `Stream.append` and `Stream.appendAll`, apart from the content type. */
export interface WriteOptions extends Omit<AppendOptions, "contentType">, Cancel {
  /**
   * Create the stream if it is missing, optionally with these settings. If the stream exists, or another writer creates
   * it first, the append is stored there and the stream keeps its own settings. Only a missing stream needs the
   * permission `create`.
   *
   * A missing stream is not created in these cases:
   *
   * - The append has `ifMatch`, `identityMatch` or a `recordMatch` above 0. The call fails with status 404.
   * - Your own `producer` has a `seq` above 0. The call fails with 409 `producer-sequence-gap`.
   * - The stream is deleted, but forks keep its name. The call fails with status 410.
   *
   * If a response is lost and the stream is deleted before the retry, the result is either `UnknownOutcomeError`, or a
   * new stream that has the append once.
   */
  create?: boolean | Pick<CreateOptions, "attrs" | "ttlSeconds">;
  /** Makes the append use up all of the producer's sequence numbers from `seq` to this one. */
  lastSeq?: number;
  /** The longest `Retry-After` that the append obeys, in seconds. */
  maxRetryAfter?: number;
}

/** The result of an append. */
export interface Appended {
  /** The offset after the appended data. */
  offset: string;
  /**
   * The ETag to pass as `ifMatch` in the next conditional append. A duplicate may have none, and in a transaction only
   * an operation with `ifMatch` has one.
   */
  etag?: string;
  /** Whether the server had already stored this append of your own `producer`. */
  duplicate: boolean;
}

/** The options of `Stream.delete`. */
export interface DeleteOptions extends Cancel {
  /** Return `false` for a missing stream instead of throwing. */
  missingOk?: boolean;
}

/** How often one attempt creates a stream that is missing again when the append arrives. */
const maxCreations = 3;

/** Returns JSON in ASCII, which a header can carry. */
const asciiJson = (value: unknown): string =>
  JSON.stringify(value).replace(/[\u007f-\uffff]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);

export function headersOf(values: Record<string, string | number | undefined>): Headers {
  return checkedHeaders(
    Object.entries(values).flatMap(([name, value]): [string, string][] =>
      value === undefined ? [] : [[name, String(value)]],
    ),
  );
}

/** Refuses an unknown field, which a server of 0.10 would drop. */
export function checkAttrs(attrs: Attrs | undefined): void {
  const unknown = Object.keys(attrs ?? {}).find((key) => key !== "title" && key !== "metadata");
  if (unknown !== undefined)
    throw new TypeError(`attributes have a title and metadata; put ${JSON.stringify(unknown)} in the metadata`);
}

/** Returns the headers of the PUT that creates a stream. */
export function creationHeaders(
  connection: Connection,
  { contentType, attrs, ttlSeconds, identity }: Partial<CreateOptions>,
): Headers {
  connection.checkTtl(ttlSeconds);
  checkAttrs(attrs);
  return headersOf({
    "Content-Type": contentType,
    "Stream-Attrs": attrs && asciiJson(attrs),
    "Stream-TTL": ttlSeconds,
    "Stream-Identity": identity,
  });
}

export async function append(
  client: Client,
  shared: Connection,
  url: string,
  { body, contentType }: Content,
  options: WriteOptions,
): Promise<Appended> {
  const { producer, lastSeq, maxRetryAfter, create, ifMatch, recordMatch, identityMatch, signal } = options;
  if (lastSeq !== undefined && !producer) throw new TypeError("lastSeq needs a producer");
  refuseOptions(options, ["producerId", "producerEpoch", "producerSeq"], "pass producer: { id, epoch, seq }");
  refuseOptions(options, ["seq"], "use handle().append");
  const headers = headersOf({
    "Content-Type": contentType,
    "If-Match": ifMatch,
    "Stream-Record-Match": recordMatch,
    "Stream-Identity-Match": identityMatch,
    "Stream-Closed": options.close ? "true" : undefined,
  });
  if (producer) setProducer(headers, producer, lastSeq);
  const connection = maxRetryAfter === undefined ? shared : shared.with({ maxRetryAfter });
  const { attrs, ttlSeconds } = typeof create === "object" ? { ...create } : {};
  checkAttrs(attrs);
  const creation =
    create && (ifMatch ?? identityMatch) === undefined && !recordMatch
      ? creationHeaders(connection, { contentType, attrs, ttlSeconds })
      : undefined;
  const send = creation && postOrCreate(connection, url, creation);
  const response = await client.post(url, { method: "POST", headers, body, signal }, body.length > 0, connection, send);
  return {
    offset: header(response, "Stream-Next-Offset"),
    etag: response.headers.get("ETag") ?? undefined,
    duplicate: producer !== undefined && response.status === 204 && body.length > 0,
  };
}

/**
 * The refusal that a new stream would give a producer that is past its first number. `Appender` then takes a new
 * producer.
 */
const gapInNewStream = (): UrsulaError =>
  new UrsulaError(
    409,
    "producer-sequence-gap",
    "the stream is missing, and a new one would expect the sequence number 0",
    new Headers({ "Producer-Expected-Seq": "0" }),
  );

/** A relay may refuse the producer headers of a PUT. The server refuses them if the PUT has no data. */
const refusesProducer = (error: unknown): boolean =>
  hasStatus(error, 400) && ["invalid-header", ""].includes(error.code);

/**
 * Returns the function that makes one attempt at an append that creates its stream. The POST and the PUT carry the same
 * producer numbers, so the server recognizes a retry of either. Every attempt begins with the POST, because only a PUT
 * that creates the stream checks the producer.
 */
function postOrCreate(
  connection: Connection,
  url: string,
  creation: Headers,
): (post: Call, delivery: Delivery) => Promise<Response> {
  let isPutLost = false;
  return async (post, delivery) => {
    const headers = new Headers(creation);
    new Headers(post.headers).forEach((value, name) => {
      if (name.startsWith("producer-") || name === "stream-closed") headers.set(name, value);
    });
    const put = (call: Call, sent?: Delivery): Promise<Response | undefined> =>
      connection
        .once(url, { ...call, method: "PUT", signal: post.signal, proof: isCreated }, sent)
        .catch((error: unknown) => {
          if (hasStatus(error, 409)) return undefined; // it exists with other settings
          throw error;
        });
    // If the lost PUT has stored the data without its producer, a POST would store it again. The appender makes this
    // error an unknown outcome.
    if (
      isPutLost &&
      !(await put({ headers }).then(
        () => false,
        (error: unknown) => refusesProducer(error) || Promise.reject(asError(error)),
      ))
    ) {
      throw new UrsulaError(
        400,
        "",
        "a response was lost, and the server or a relay ignores the producer headers of a PUT",
      );
    }
    isPutLost = false;
    for (let creations = 0; ; creations++) {
      try {
        return await connection.once(url, post, delivery);
      } catch (error) {
        if (!hasCode(error, "stream-not-found") || creations === maxCreations) throw error;
      }
      if (!/^0\b/.test(headers.get("Producer-Seq") ?? headers.get("Producer-Seq-Range") ?? "0")) throw gapInNewStream();
      try {
        // A 201 has stored the body, even if a relay has dropped the producer's headers.
        const response = await put({ headers, body: post.body }, delivery);
        if (response?.status === 201) return response;
      } catch (error) {
        isPutLost = !refusesProducer(error) && delivery.possible && headers.has("Producer-Id");
        if (!refusesProducer(error)) throw error;
        await put({ headers: creation });
      }
    }
  };
}

/** Matches no stream, so a DELETE with it only shows whether there is one. */
const noIdentity = "__ds-no-stream";

/**
 * Deletes a stream, and reports whether there was one. `ifMissing` is the identity to match if a HEAD shows no stream.
 */
export async function remove(
  connection: Connection,
  url: string,
  options: DeleteOptions,
  ifMissing: string | null = noIdentity,
): Promise<boolean> {
  const { missingOk, signal } = options;
  // The identity makes a repeated or delayed request spare a later stream of this name.
  const head = await connection.request(url, { method: "HEAD", signal }).catch((error: unknown) => {
    if (isTemporary(error)) throw error;
    // A deletion needs no permission to read, and gets its own refusal.
    return hasStatus(error, 404, 410) ? "missing" : "refused";
  });
  const seen = head !== "missing";
  const identity = typeof head === "object" ? head.headers.get("Stream-Identity") : seen ? null : ifMissing;
  const headers = headersOf({ "Stream-Identity-Match": identity ?? undefined });
  let uncertain = false; // an earlier attempt may have deleted it
  const deleted = await connection.retry(url, signal, async () => {
    const delivery = { possible: false };
    try {
      await connection.once(url, { method: "DELETE", headers, signal, proof: statusIs(204) }, delivery);
      return true;
    } catch (error) {
      // The stream is new, or hidden from HEAD.
      if (identity === noIdentity && hasCode(error, "identity-mismatch")) return undefined;
      if ((uncertain || missingOk) && hasCode(error, "stream-not-found", "stream-gone", "identity-mismatch"))
        return uncertain;
      uncertain ||= seen && delivery.possible;
      throw error;
    }
  });
  return deleted ?? remove(connection, url, options, null);
}
