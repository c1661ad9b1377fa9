// The framing of lib0, which the Yjs ecosystem uses: a length as a variable-length integer, and then the bytes.
import { type Bytes, concat } from "./bytes.js";

/** Encodes seven bits in a byte, the lowest first. The high bit says that more follow. */
export function varUint(value: number): Bytes {
  const bytes = [];
  for (; value >= 0x80; value = Math.floor(value / 0x80)) bytes.push(0x80 + (value % 0x80));
  return Uint8Array.of(...bytes, value);
}

export const toFrames = (parts: readonly Uint8Array[]): Bytes =>
  concat(parts.flatMap((part) => [varUint(part.length), part]));

/** Reads integers and frames. It throws if the bytes end within one. */
export class FrameReader {
  #at = 0;

  constructor(private readonly bytes: Uint8Array) {}

  get done(): boolean {
    return this.#at === this.bytes.length;
  }

  varUint(): number {
    for (let value = 0, weight = 1; weight <= Number.MAX_SAFE_INTEGER; weight *= 0x80) {
      const byte = this.bytes[this.#at++];
      if (byte === undefined) break;
      value += (byte % 0x80) * weight;
      if (byte < 0x80) return value;
    }
    throw new RangeError("an integer is incomplete or too large");
  }

  frame(): Uint8Array {
    const length = this.varUint();
    if (length > this.bytes.length - this.#at) throw new RangeError("a frame is incomplete");
    return this.bytes.subarray(this.#at, (this.#at += length));
  }
}

/** Returns the frames of the bytes, or nothing unless they are whole frames. */
export function fromFrames(bytes: Uint8Array): Uint8Array[] | undefined {
  const frames = [];
  try {
    for (const reader = new FrameReader(bytes); !reader.done;) frames.push(reader.frame());
  } catch {
    return undefined;
  }
  return frames;
}
