// Keeps the cache in a main transcript's attributes, from which a listing takes the session's time and summary.
import { foldSessionSummary } from "@anthropic-ai/claude-agent-sdk";
import { encodeText } from "../bytes.js";
import { hasCode, hasStatus } from "../errors.js";
import { type Attrs, type Stream, withoutRetries } from "../stream.js";
import { entriesOf, isObject, ownMessages, type SessionKey } from "./format.js";

/** What is known about the messages before `offset`. */
export interface Cache {
  offset: string;
  time: number;
  /** The framework's fold. It is missing if it was too large to store. */
  data?: Record<string, unknown>;
}

/** So that 100 sessions fit into one page of a listing. */
const maxSummaryBytes = 8192;

const empty = (): Cache => ({ offset: "-1", time: 0, data: {} });

const camelCase = (key: string): string => key.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());

function dataOf(summary: unknown): Cache["data"] {
  if (!isObject(summary) || !isObject(summary.data)) return undefined;
  if (summary.sdk === "python")
    return Object.fromEntries(Object.entries(summary.data).map(([key, value]) => [camelCase(key), value]));
  return summary.sdk === "typescript" ? summary.data : undefined;
}

export function cacheOf({ metadata: { offset, time, summary } = {} }: Attrs): Cache {
  return typeof offset === "string" && typeof time === "number" ? { offset, time, data: dataOf(summary) } : empty();
}

async function fold(stream: Stream, key: SessionKey, from: Cache): Promise<Cache> {
  let { offset, time, data } = from;
  for await (const batch of stream.read({ offset })) {
    for (const message of ownMessages(batch.messages))
      if (typeof message.time === "number") time = Math.max(time, message.time);
    data &&= foldSessionSummary({ sessionId: key.sessionId, mtime: time, data }, key, entriesOf(batch.messages)).data;
    ({ offset } = batch);
  }
  return { offset, time, data };
}

/**
 * Returns the cache at the stream's tail, and tries once to store it. With `needsData`, it reads a summary that is not
 * stored from the start.
 */
export async function refresh(stream: Stream, key: SessionKey, attrs: Attrs, needsData: boolean): Promise<Cache> {
  const old = cacheOf(attrs);
  const from = needsData && !old.data ? empty() : old;
  const cache = await fold(stream, key, from).catch((error: unknown) => {
    if (from.offset === "-1" || !hasStatus(error, 400, 410)) throw error;
    return fold(stream, key, empty()); // the offset is that of an earlier stream of this name
  });
  const { offset, time, data } = cache;
  const whole = data && { sdk: "typescript", data };
  const summary = whole && encodeText(JSON.stringify(whole)).length <= maxSummaryBytes ? whole : null;
  if (offset === old.offset && !summary) return cache;
  const put = (value: typeof summary): Promise<void> =>
    withoutRetries(stream).setAttrs({ ...attrs, metadata: { ...attrs.metadata, offset, time, summary: value } });
  await put(summary)
    .catch((error: unknown) => (summary && hasCode(error, "invalid-attributes") ? put(null) : undefined)) // other attributes may take the room
    .catch(() => undefined); // the next listing repairs it
  return cache;
}
