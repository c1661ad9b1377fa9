import { type Bytes, decodeText, encodeText, hasAt, indexOf } from "./bytes.js";
import { binary } from "./media.js";

const dash = 0x2d;
const maxBoundaryLine = 74; // RFC 2046

export interface Part {
  contentType: string;
  data: Bytes;
  /** Each line is a JSON message. */
  hasLines: boolean;
}

/** Splits the body of a bootstrap. Its first line has the boundary. Throws if it is incomplete. */
export function* parseMultipart(body: Bytes): Generator<Part> {
  const boundary = /^--(.+)\r\n/.exec(decodeText(body.subarray(0, maxBoundaryLine)))?.[1];
  if (boundary === undefined) throw new Error("a bootstrap is incomplete, or is not multipart");
  const delimiter = encodeText(`\r\n--${boundary}`);
  const blankLine = encodeText("\r\n\r\n");
  let [headers, contentType, hasLines]: [Uint8Array, string, boolean] = [blankLine, "", false];
  // The first delimiter has no line break before it, and the last one has two dashes after it.
  for (let at = delimiter.length - 2; body[at] !== dash || body[at + 1] !== dash;) {
    const headersEnd = indexOf(body, blankLine, at);
    const end = headersEnd < 0 ? -1 : indexOf(body, delimiter, headersEnd + blankLine.length);
    if (end < 0) throw new Error("a bootstrap is incomplete");
    // There may be a part for each keystroke, all with the same headers.
    if (headersEnd - at !== headers.length || !hasAt(body, headers, at)) {
      headers = body.subarray(at, headersEnd);
      const text = decodeText(headers);
      contentType = /^content-type: *(.*)$/im.exec(text)?.[1] ?? binary;
      hasLines = text.includes("\r\nStream-Messages: lines");
    }
    yield { contentType, data: body.subarray(headersEnd + blankLine.length, end), hasLines };
    at = end + delimiter.length;
  }
}
