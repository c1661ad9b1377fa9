// Checksums of a mirror's last messages. A server that starts on an older copy of its data gives old offsets to other
// messages.
import { encodeText } from "../bytes.js";
import { varUint } from "../frames.js";
import { distance, rewind, sameIncarnation } from "../offsets.js";

/** Consecutive messages, usually one: the offset before them, their number, and their checksum. */
export type Step = readonly [from: string, count: number, checksum: number];

/** A trail spans at most this many bytes of the stream, unless its last step alone is larger. */
export const trailBytes = 256;

/** Returns the 32-bit FNV-1a hash of frames, or of the JSON of messages. */
export function checksum(messages: readonly unknown[]): number {
  let hash = 0x811c9dc5;
  for (const message of messages) {
    for (const byte of message instanceof Uint8Array ? message : encodeText(JSON.stringify(message)))
      hash = Math.imul(hash ^ byte, 0x01000193);
  }
  return hash >>> 0;
}

const isRegular = (message: unknown): message is string | Uint8Array =>
  typeof message === "string" || message instanceof Uint8Array;

/** Returns the stored size of a frame, or of base64 with its quotes and a separator of two bytes. */
function sizeOf(message: string | Uint8Array): number {
  if (message instanceof Uint8Array) return varUint(message.length).length + message.length;
  return message.length + 4;
}

/**
 * Returns the trail after the messages between two offsets. They are one step, unless their sizes tell where each
 * begins.
 */
export function extend(
  trail: readonly Step[],
  messages: readonly unknown[],
  from: string,
  to: string,
): readonly Step[] {
  if (messages.length === 0) return trail;
  // A read and a bootstrap may divide a stray append differently.
  if (!messages.every(isRegular)) return [];
  const exact =
    sameIncarnation(from, to) &&
    messages.reduce<number>((sum, message) => sum + sizeOf(message), 0) === distance(from, to);
  const steps: Step[] = exact ? [] : [[from, messages.length, checksum(messages)]];
  for (let at = messages.length - 1, bytes = 0; exact && at >= 0; at--) {
    bytes += sizeOf(messages[at] ?? "");
    if (bytes > trailBytes && steps.length > 0) break;
    steps.unshift([rewind(to, bytes), 1, checksum([messages[at]])]);
  }
  return [...trail.filter(([start]) => distance(start, to) <= trailBytes), ...steps];
}

/** Reports whether an offset lies inside a message of a trail that ends at `to`. */
export function splitsMessage(trail: readonly Step[], to: string, offset: string): boolean {
  return trail.some(([start, count], at) => {
    const end = trail[at + 1]?.[0] ?? to;
    return count === 1 && distance(start, offset) > 0 && distance(offset, end) > 0;
  });
}

/** Reports whether these are the messages of the trail. */
export function matches(trail: readonly Step[], messages: readonly unknown[]): boolean {
  const rest = [...messages];
  return trail.every(([, count, sum]) => checksum(rest.splice(0, count)) === sum) && rest.length === 0;
}
