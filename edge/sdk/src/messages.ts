// Encodes what an application appends.
import { type Bytes, encodeText, toBytes } from "./bytes.js";
import { json } from "./media.js";

/** The body of an append. An empty one needs no content type. */
export interface Content {
  body: Bytes;
  contentType?: string;
}

const isBytes = (value: unknown): boolean => ArrayBuffer.isView(value) || value instanceof ArrayBuffer;

/** Returns the JSON of a message. It refuses the values whose content `JSON.stringify` would lose. */
function toJson(value: unknown): string {
  const kind = isBytes(value)
    ? "binary data"
    : [Promise, Map, Set, Blob, ReadableStream].find((known) => value instanceof known)?.name;
  const text = kind === undefined ? (JSON.stringify(value) as string | undefined) : undefined;
  if (text === undefined) throw new TypeError(`a JSON message cannot be ${kind ?? typeof value}`);
  return text;
}

/** Returns the content that stores each value as one JSON message. */
export function encodeAll(values: readonly unknown[]): Content {
  if (!Array.isArray(values)) throw new TypeError("the values are an array");
  return {
    body: encodeText(values.length === 0 ? "" : `[${Array.from(values, toJson).join(",")}]`),
    contentType: json,
  };
}

/**
 * Returns the content of `Stream.append`. A string without a content type is refused, because it may be JSON already.
 */
export function encode(value: unknown, contentType: string | undefined): Content {
  if (contentType === undefined && typeof value !== "string" && !isBytes(value)) return encodeAll([value]);
  const body = toBytes(value as string | Uint8Array);
  if (contentType === undefined && body.length > 0) {
    throw new TypeError(
      "a string or bytes need a contentType: pass one, pass the value without JSON.stringify, or use appendAll([text]) to store a JSON string",
    );
  }
  return { body, contentType };
}
