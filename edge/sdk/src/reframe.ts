// Divides the responses of a read so that the official client loses and repeats nothing.
// Its streams of bytes and text end as soon as it knows that the stream is closed, and drop the one
// response that it has read ahead. They lose nothing if that response is empty.
// It also delivers a data event whose control event never comes, and then asks for that data again.
import { createParser, type EventSourceParser } from "eventsource-parser";
import { encodeText } from "./bytes.js";

/**
 * Returns a `fetch` for one read that passes data events on only with their control event. While
 * `closureApart`, it reports the stream's closure only after its last data, in an empty response.
 */
export function reframed(send: typeof fetch, closureApart: () => boolean): typeof fetch {
  let closure: Headers | undefined;
  return async (to, init) => {
    if (closure) return isSse(to) ? closingEvent(closure) : new Response(null, { status: 204, headers: closure });
    const response = await send(to, init);
    if (response.status !== 200 || !response.body) return response;
    if (isSse(to)) return new Response(response.body.pipeThrough(wholeBatches(closureApart())), response);
    if (!closureApart() || response.headers.get("Stream-Closed") !== "true") return response;
    closure = response.headers;
    const data = new Response(response.body, response);
    data.headers.delete("Stream-Closed");
    return data;
  };
}

/** Reports whether a request of the official client asks for SSE. */
export const isSse = (to: RequestInfo | URL): boolean =>
  new URLSearchParams((to as string).split("?")[1]).get("live") === "sse";

const frame = (event: string, data: string): string =>
  `event: ${event}\ndata: ${data.replaceAll("\n", "\ndata: ")}\n\n`;

function closingEvent(headers: Headers): Response {
  const control = { streamNextOffset: headers.get("Stream-Next-Offset"), upToDate: true, streamClosed: true };
  return new Response(frame("control", JSON.stringify(control)), { headers: { "Content-Type": "text/event-stream" } });
}

/** Makes one chunk of each control event and the data before it. Other events are dropped. */
function wholeBatches(closureApart: boolean): TransformStream<Uint8Array, Uint8Array> {
  const decoder = new TextDecoder();
  const held: string[] = [];
  let parser: EventSourceParser;
  return new TransformStream({
    start(controller) {
      parser = createParser({
        onEvent({ event, data }) {
          if (event === "data") held.push(frame(event, data));
          if (event !== "control") return;
          const control = closureApart ? parseControl(data) : undefined;
          if (control?.streamClosed) held.push(frame(event, JSON.stringify({ ...control, streamClosed: false })));
          controller.enqueue(encodeText(held.splice(0).join("") + frame(event, data)));
        },
      });
    },
    transform(chunk) {
      parser.feed(decoder.decode(chunk, { stream: true }));
    },
  });
}

function parseControl(data: string): { streamClosed?: boolean } | undefined {
  try {
    return JSON.parse(data) as { streamClosed?: boolean };
  } catch {
    return undefined; // the official client reports it
  }
}
