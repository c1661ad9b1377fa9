// Converts between files and the `data:` URLs in which pages and models pass them.
import { type Bytes, encodeText } from "../bytes.js";

/** The most characters before a URL's data. */
const maxHeader = 512;

const base64Mark = ";base64,";

export interface DataFile {
  /** The type that the URL names. It may be empty. */
  mediaType: string;
  bytes: Bytes;
}

function fromPercentEncoding(text: string): Bytes {
  const encoded = encodeText(text);
  const bytes = new Uint8Array(encoded.length);
  let length = 0;
  for (let at = 0; at < encoded.length; at++) {
    let byte = encoded[at] ?? 0;
    if (byte === "%".charCodeAt(0)) {
      const digits = String.fromCharCode(...encoded.subarray(at + 1, at + 3));
      if (!/^[\da-f]{2}$/i.test(digits)) throw new URIError("a percent sign lacks its digits");
      byte = parseInt(digits, 16);
      at += digits.length;
    }
    bytes[length++] = byte;
  }
  return bytes.subarray(0, length);
}

/** Returns the file in a `data:` URL, or nothing if the URL is malformed. */
export function parseDataUrl(url: string): DataFile | undefined {
  const header = url.slice(0, maxHeader);
  // Browsers do not escape the comma in a type such as `video/webm;codecs=vp8,opus`.
  const isBase64 = header.includes(base64Mark);
  const separator = isBase64 ? base64Mark : ",";
  const end = header.indexOf(separator);
  if (!url.startsWith("data:") || end < 0) return undefined;
  const data = url.slice(end + separator.length);
  try {
    return {
      mediaType: header.slice("data:".length, end),
      bytes: isBase64 ? Uint8Array.fromBase64(data) : fromPercentEncoding(data),
    };
  } catch {
    return undefined;
  }
}

export const toDataUrl = ({ mediaType, bytes }: DataFile): string =>
  `data:${mediaType}${base64Mark}${bytes.toBase64()}`;
