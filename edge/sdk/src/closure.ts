// The official client's streams of bytes and text end as soon as it knows that the stream is closed, and drop the one response
// that it has read ahead. They lose nothing if that response is empty.
import { EventSourceParserStream } from "eventsource-parser/stream";
import { type Bytes, encodeText } from "./bytes.js";

/** Returns a `fetch` for one read that, while `applies`, reports the stream's closure only after its last data, in an empty response. */
export function closureApart(send: typeof fetch, applies: () => boolean): typeof fetch {
  let closure: Headers | undefined;
  return async (to, init) => {
    if (closure) return isSse(to) ? closingEvent(closure) : new Response(null, { status: 204, headers: closure });
    const response = await send(to, init);
    if (!applies() || response.status !== 200 || !response.body) return response;
    if (isSse(to)) return new Response(splitEvents(response.body), response);
    if (response.headers.get("Stream-Closed") !== "true") return response;
    closure = response.headers;
    const data = new Response(response.body, response);
    data.headers.delete("Stream-Closed");
    return data;
  };
}

/** Reports whether a request of the official client asks for SSE. */
export const isSse = (to: RequestInfo | URL): boolean => new URLSearchParams((to as string).split("?")[1]).get("live") === "sse";

const frame = (event: string, data: string): Bytes => encodeText(`event: ${event}\ndata: ${data.replaceAll("\n", "\ndata: ")}\n\n`);

function closingEvent(headers: Headers): Response {
  const control = { streamNextOffset: headers.get("Stream-Next-Offset"), upToDate: true, streamClosed: true };
  return new Response(frame("control", JSON.stringify(control)), { headers: { "Content-Type": "text/event-stream" } });
}

function splitEvents(body: NonNullable<Response["body"]>): ReadableStream<Uint8Array> {
  return body.pipeThrough(new TextDecoderStream()).pipeThrough(new EventSourceParserStream()).pipeThrough(new TransformStream({
    transform({ event = "message", data }, controller) {
      const control = event === "control" ? parseControl(data) : undefined;
      if (control?.streamClosed) controller.enqueue(frame(event, JSON.stringify({ ...control, streamClosed: false })));
      controller.enqueue(frame(event, data));
    },
  }));
}

function parseControl(data: string): { streamClosed?: boolean } | undefined {
  try {
    return JSON.parse(data) as { streamClosed?: boolean };
  } catch {
    return undefined; // the official client reports it
  }
}
