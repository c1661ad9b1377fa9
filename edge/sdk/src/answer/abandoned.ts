// Closes answers whose writer has died.
import { type Cancel, header } from "../connection.js";
import { hasCode, hasStatus, UrsulaError } from "../errors.js";
import { json } from "../media.js";
import { isListing } from "../proofs.js";
import { clientOf, placeOf, type Stream } from "../stream.js";
import { withQuery } from "../urls.js";
import { heartbeatMs, type Stored } from "./format.js";
import { pause, timedOut, within } from "./within.js";

/**
 * How long `closeIfStale` watches. It exceeds a writer's default pause between retries, in case the server has only
 * just returned.
 */
const graceSeconds = 8;

function checkSeconds(seconds: number): void {
  if (!(seconds * 1000 > heartbeatMs)) throw new TypeError("seconds must be more than 2, the interval of heartbeats");
}

/**
 * Closes an answer with an error chunk if its writer stays silent for `seconds`, and returns whether it did. It returns
 * false as soon as the stream grows or is closed. Time without a response from the server does not count. A writer that
 * was only slow is refused afterwards, so keep `seconds` above the writer's `timeoutMs` plus `backoff.maxDelay`, as the
 * default of 60 is.
 */
export async function closeIfAbandoned(
  stream: Stream,
  { seconds = 60, signal }: { seconds?: number } & Cancel = {},
): Promise<boolean> {
  checkSeconds(seconds);
  const { etag, closed } = await stream.head({ signal });
  return !closed && closeIfUnchanged(stream, etag, seconds, signal);
}

/**
 * Closes an answer whose writer has died, and returns whether it did. Unlike `closeIfAbandoned`, it suits short-lived
 * processes: it returns false at once unless the last write is `seconds` old by the server's clock, and otherwise
 * watches the stream for 8 s. The default of 180 covers an outage of two minutes, plus a writer's `timeoutMs` and
 * `backoff.maxDelay`.
 */
export async function closeIfStale(
  stream: Stream,
  { seconds = 180, signal }: { seconds?: number } & Cancel = {},
): Promise<boolean> {
  checkSeconds(seconds);
  const written = await lastWrite(stream, signal);
  if (written && written.ageMs < seconds * 1000) return false;
  const { etag, closed, offset } = await stream.head({ signal });
  return (
    !closed && offset === written?.offset && closeIfUnchanged(stream, etag, Math.min(seconds, graceSeconds), signal)
  );
}

/**
 * Returns a stream's tail and its age, if the stream exists. Only listings have the time, and a name sorts first among
 * those that begin with it.
 */
async function lastWrite(stream: Stream, signal?: AbortSignal): Promise<{ offset: string; ageMs: number } | undefined> {
  const { list } = placeOf(stream);
  if (!list) throw new TypeError("the stream's URL does not show its bucket: open the stream through a Bucket");
  const name = decodeURIComponent(list.name);
  const response = await clientOf(stream)
    .connection.request(withQuery(list.url, { prefix: name, limit: "1" }), { signal, proof: isListing })
    .catch((error: unknown) => {
      if (!hasStatus(error, 403, 404, 405) || hasCode(error, "bucket-not-found")) throw error;
      const need = `closeIfStale needs the route GET ${new URL(list.url).pathname}, which relays may refuse, and the permission read on the prefix ${JSON.stringify(name)}`;
      throw new UrsulaError(
        error.status,
        error.code,
        `${need}; closeIfAbandoned needs no listing (${error.detail})`,
        error.headers,
      );
    });
  const [entry] = (
    (await response.json()) as { streams: { stream_id: string; next_offset: string; last_write_at_ms: number }[] }
  ).streams;
  if (entry?.stream_id !== name) return undefined;
  const ageMs = Date.parse(header(response, "Date")) - entry.last_write_at_ms;
  if (!entry.last_write_at_ms || Number.isNaN(ageMs))
    throw new Error("the server does not report when the stream was written: use closeIfAbandoned");
  return { offset: entry.next_offset, ageMs };
}

async function closeIfUnchanged(stream: Stream, etag: string, seconds: number, signal?: AbortSignal): Promise<boolean> {
  for (let silent = 0, patienceMs = 1000; silent < seconds; silent++) {
    await pause(1000, signal);
    const poll = stream.head({ signal });
    // If the server was away, the writer needs time to come back, too. But the link may only be slow.
    if ((await within(patienceMs, poll)) === timedOut) [silent, patienceMs] = [-1, 2 * patienceMs];
    if ((await poll).etag !== etag) return false;
  }
  const chunk: Stored = { type: "error", errorText: "The answer was interrupted.", last: true };
  try {
    await stream.append(JSON.stringify(chunk), { contentType: json, ifMatch: etag, close: true, signal });
    return true;
  } catch (error) {
    if (hasStatus(error, 409, 412)) return false;
    throw error;
  }
}
