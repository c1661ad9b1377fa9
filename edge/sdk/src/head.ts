// Describes a stream by a HEAD request.
import { type Connection, header } from "./connection.js";
import { hasStatus, UrsulaError } from "./errors.js";
import type { Head, Origin } from "./results.js";
import { withQuery } from "./urls.js";

export const originOf = ({ headers }: { headers: Headers }): Origin => ({
  identity: headers.get("Stream-Identity") ?? undefined,
  createdAt: headers.get("Stream-Created-At") ?? undefined,
});

export const numberIn = ({ headers }: Response, name: string): number | undefined =>
  headers.has(name) ? Number(headers.get(name)) : undefined;

export async function fetchHead(connection: Connection, url: string, signal: AbortSignal | undefined): Promise<Head> {
  const response = await connection.request(url, { method: "HEAD", signal }).catch(async (error: unknown) => {
    throw hasStatus(error, 401, 403) ? await explain(connection, url, error, signal) : error;
  });
  return {
    contentType: header(response, "Content-Type"),
    offset: header(response, "Stream-Next-Offset"),
    etag: header(response, "ETag"),
    closed: response.headers.has("Stream-Closed"),
    snapshotOffset: response.headers.get("Stream-Snapshot-Offset") ?? undefined,
    snapshotDigest: response.headers.get("Stream-Snapshot-Digest") ?? undefined,
    retainedOffset: response.headers.get("Stream-Retained-Offset") ?? undefined,
    compactedOffset: response.headers.get("Stream-Compacted-Offset") ?? undefined,
    firstRecord: numberIn(response, "Stream-Record-First"),
    nextRecord: numberIn(response, "Stream-Record-Next"),
    digest: response.headers.get("Stream-Digest") ?? undefined,
    digestStart: response.headers.get("Stream-Digest-Start") ?? undefined,
    forkedFrom: response.headers.get("Stream-Fork-Source") ?? undefined,
    forkOffset: response.headers.get("Stream-Fork-Point") ?? undefined,
    ttlSeconds: numberIn(response, "Stream-TTL"),
    ...originOf(response),
  };
}

/** The refusal of a HEAD has no body, so this asks for its reason with a GET, and with the same token. */
async function explain(
  connection: Connection,
  url: string,
  refusal: UrsulaError,
  signal?: AbortSignal,
): Promise<UrsulaError> {
  const { credential, timeoutMs } = connection;
  const read = connection.as(credential.current, timeoutMs).once(withQuery(url, { offset: "now" }), { signal });
  const error = await read.catch((thrown: unknown) => thrown);
  return hasStatus(error, refusal.status)
    ? new UrsulaError(refusal.status, refusal.code, error.detail, refusal.headers)
    : refusal;
}
