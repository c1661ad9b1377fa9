// The two event formats of live reads: that of one stream, and that of a list.
import type { EventSourceMessage } from "eventsource-parser";
import { concat, encodeText } from "./bytes.js";
import { header } from "./connection.js";
import { UrsulaError } from "./errors.js";
import { isJson, json } from "./media.js";
import { withQuery } from "./urls.js";

/** A piece of a stream: `messages` in a JSON stream, and `bytes` in any other. Both may be empty. */
export interface Batch<T = unknown> {
  messages: T[];
  bytes: Uint8Array;
  /** The offset after the batch. Pass it to `read` to resume. */
  offset: string;
  /** Whether the batch reaches the stream's current tail. */
  upToDate: boolean;
  /** Whether the stream is closed, and nothing follows this batch. */
  closed: boolean;
  /**
   * The number of the batch's first message, or of the next message if the batch is empty. Only `last` and a read by
   * `record` set it, because the server does not report numbers in a read by offset.
   */
  firstRecord?: number;
}

/** An event of `follow`: a batch of one stream, or the refusal with which it ends. */
export type Update<T = unknown> =
  | ({ type: "batch"; name: string; contentType: string } & Batch<T>)
  | {
      type: "error";
      name: string;
      error: UrsulaError;
      /** Where the stream can be read after a 410. */ offset?: string;
    };

/** Returns the batch of a read that is not live. */
export async function readBatch(response: Response): Promise<Batch> {
  const { headers } = response;
  const position = {
    offset: header(response, "Stream-Next-Offset"),
    upToDate: headers.has("Stream-Up-To-Date"),
    closed: headers.has("Stream-Closed"),
  };
  if (isJson(header(response, "Content-Type")))
    return { messages: (await response.json()) as unknown[], bytes: new Uint8Array(), ...position };
  return { messages: [], bytes: new Uint8Array(await response.arrayBuffer()), ...position };
}

/**
 * Yields a batch for each control event. Data counts only then, so a connection that breaks between the two loses
 * nothing.
 */
export async function* streamBatches<T>(
  events: AsyncIterable<EventSourceMessage>,
  contentType: string,
): AsyncGenerator<Batch<T>> {
  const hasMessages = isJson(contentType);
  let held: string[] = [];
  for await (const { event, data } of events) {
    if (event === "open") held = [];
    if (event === "data") held.push(data);
    if (event !== "control") continue;
    const control = JSON.parse(data) as { streamNextOffset: string; upToDate?: true; streamClosed?: true };
    const texts = held.splice(0);
    yield {
      messages: hasMessages ? texts.flatMap((text) => JSON.parse(text) as T[]) : [],
      bytes: concat(hasMessages ? [] : texts.map((text) => Uint8Array.fromBase64(text))),
      offset: control.streamNextOffset,
      upToDate: control.upToDate ?? false,
      closed: control.streamClosed ?? false,
    };
  }
}

/** Returns the request that follows streams, or their awareness channels, from their offsets. */
export function listRequest(
  listing: string,
  entries: readonly { name: string; offset: string; channel?: string }[],
): [URL, RequestInit] {
  const streams = entries.map(({ name, offset, channel }) => ({ stream_id: name, offset, awareness: channel }));
  return [
    withQuery(listing, { live: "sse" }),
    { method: "POST", headers: { "Content-Type": json }, body: JSON.stringify({ streams }) },
  ];
}

interface ListEvent<T> {
  stream_id: string;
  awareness?: string;
  age_ms?: number;
  next_offset: string;
  content_type?: string;
  up_to_date?: true;
  closed?: true;
  messages?: T[];
  text?: string;
  base64?: string;
  status: number;
  code: string;
  detail?: string;
}

/** An event of a list about a stream's awareness channel: that the server listens to it, a message, or a failure. */
export type ChannelEvent = { name: string } & (
  | { type: "open"; offset: string }
  | { type: "message"; offset: string; message: Uint8Array; ageMs: number }
  | { type: "error" | "delayed"; error: UrsulaError }
);

/** Parses an event of a list, if it is about a channel. */
export function channelEvent({ event, data }: EventSourceMessage): ChannelEvent | undefined {
  if (event !== "awareness" && event !== "error" && event !== "delayed") return undefined;
  const e = JSON.parse(data) as ListEvent<never>;
  const [name, offset] = [e.stream_id, e.next_offset];
  if (e.awareness === undefined) return undefined;
  if (event !== "awareness") return { type: event, name, error: new UrsulaError(e.status, e.code, e.detail ?? "") };
  return e.base64 === undefined
    ? { type: "open", name, offset }
    : { type: "message", name, offset, message: Uint8Array.fromBase64(e.base64), ageMs: e.age_ms ?? 0 };
}

/** Parses a `data`, `error` or `delayed` event of a list. Only the first batch of a stream has a content type. */
export function listUpdate<T>({ event, data }: EventSourceMessage): Update<T> {
  const e = JSON.parse(data) as ListEvent<T>;
  if (event !== "data")
    return {
      type: "error",
      name: e.stream_id,
      error: new UrsulaError(e.status, e.code, e.detail ?? ""),
      offset: e.next_offset,
    };
  return {
    type: "batch",
    name: e.stream_id,
    contentType: e.content_type ?? "",
    messages: e.messages ?? [],
    bytes: e.text === undefined ? Uint8Array.fromBase64(e.base64 ?? "") : encodeText(e.text),
    offset: e.next_offset,
    upToDate: e.up_to_date ?? false,
    closed: e.closed ?? false,
  };
}
