export type Bytes = Uint8Array<ArrayBuffer>;

export const encodeText = (text: string): Bytes => new TextEncoder().encode(text);

const decoder = /* @__PURE__ */ new TextDecoder();

export const decodeText = (bytes: Uint8Array): string => decoder.decode(bytes);

/**
 * Returns a copy of the data. Untyped callers may also pass an `ArrayBuffer` or an array of bytes; anything else is a
 * `TypeError`.
 */
export function toBytes(data: string | Uint8Array): Bytes {
  if (typeof data === "string") return encodeText(data);
  const given: unknown = data;
  if (given instanceof ArrayBuffer) return new Uint8Array(given.slice(0));
  const isBytes = Array.isArray(given)
    ? given.every((n) => typeof n === "number" && n === (n & 0xff))
    : ArrayBuffer.isView(given) && data.length === given.byteLength;
  if (!isBytes)
    throw new TypeError(
      "the data is a string or a Uint8Array: use JSON.stringify for other values, or a stream's append without a contentType",
    );
  return new Uint8Array(data);
}

export const toBase64Url = (bytes: Uint8Array): string => bytes.toBase64({ alphabet: "base64url", omitPadding: true });

export const fromBase64Url = (text: string): Bytes => Uint8Array.fromBase64(text, { alphabet: "base64url" });

export function concat(parts: readonly Uint8Array[]): Bytes {
  const all = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}

/** Reports whether `bytes` has `pattern` at an index. */
export function hasAt(bytes: Uint8Array, pattern: Uint8Array, at: number): boolean {
  for (let i = 0; i < pattern.length; i++) if (bytes[at + i] !== pattern[i]) return false;
  return true;
}

/** Reports whether two arrays are equal. A missing one counts as empty. */
export const sameBytes = (a?: Uint8Array | null, b?: Uint8Array | null): boolean =>
  (a?.length ?? 0) === (b?.length ?? 0) && (!a || !b || hasAt(a, b, 0));

/** Returns the first index of `pattern` in `bytes` from `from` on, or -1. */
export function indexOf(bytes: Uint8Array, pattern: Uint8Array, from: number): number {
  for (let at = from; (at = bytes.indexOf(pattern[0] ?? 0, at)) >= 0; at++) {
    if (hasAt(bytes, pattern, at)) return at;
  }
  return -1;
}
