import { type Bytes, decodeText, encodeText, indexOf } from "./bytes.js";

export interface Part {
  contentType: string;
  data: Bytes;
}

/** Splits the body of a bootstrap. Throws if it is incomplete. */
export function parseMultipart(contentType: string, body: Bytes): Part[] {
  const boundary = /boundary="?([^";]+)/.exec(contentType)?.[1];
  if (boundary === undefined) throw new Error(`a bootstrap has the content type ${contentType}`);
  const delimiter = encodeText(`\r\n--${boundary}`);
  const blankLine = encodeText("\r\n\r\n");
  const parts: Part[] = [];
  // The first delimiter has no line break before it, and the last one has two dashes after it.
  for (let at = delimiter.length - 2; decodeText(body.subarray(at, at + 2)) !== "--"; ) {
    const headersEnd = indexOf(body, blankLine, at);
    const end = headersEnd < 0 ? -1 : indexOf(body, delimiter, headersEnd + blankLine.length);
    if (end < 0) throw new Error("a bootstrap is incomplete");
    const type = /^content-type: *(.*)$/im.exec(decodeText(body.subarray(at, headersEnd)))?.[1];
    parts.push({ contentType: type ?? "application/octet-stream", data: body.subarray(headersEnd + blankLine.length, end) });
    at = end + delimiter.length;
  }
  return parts;
}
