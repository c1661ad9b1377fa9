// What the SDK knows about the form of Ursula's offsets.

/** Reports whether an offset is the one before a stream's first byte. */
export const isStart = (offset: string): boolean => /^0+_/.test(offset);

/** A position in one stream on one server. */
export interface Position {
  offset: string;
  createdAt?: string;
}

/**
 * The second half of an offset changes when a stream is created again. It also changes within a stream: at a fork
 * point, after a restore, and with the first append after a start at which the server may have lost data.
 */
const incarnationOf = (offset: string): string => offset.split("_")[1] ?? "";

export const sameIncarnation = (a: string, b: string): boolean => incarnationOf(a) === incarnationOf(b);

/**
 * Reports whether a reader at `at` has passed an offset. One from after a restore is ahead of it, although its position
 * may be lower.
 */
export const hasPassed = (at: string, offset: string): boolean =>
  offset <= at && incarnationOf(offset) <= incarnationOf(at);

/** Reports whether the stream up to `b` is known to include the stream up to `a`. */
export const precedes = (a: Position, b: Position): boolean =>
  a.createdAt === b.createdAt && sameIncarnation(a.offset, b.offset) && a.offset <= b.offset;

/**
 * Returns the number of stored bytes between two offsets. A stream that was migrated from release 0.1 has its position
 * in the second half.
 */
export function distance(from: string, to: string): number {
  const half = isStart(from) && isStart(to) ? 1 : 0;
  return Number(to.split("_")[half]) - Number(from.split("_")[half]) || 0;
}

/** Returns the offset that is so many bytes earlier. */
export function rewind(offset: string, bytes: number): string {
  const half = isStart(offset) ? 1 : 0;
  return offset
    .split("_")
    .map((part, at) =>
      at === half && bytes > 0 ? String(Math.max(Number(part) - bytes, 0)).padStart(part.length, "0") : part,
    )
    .join("_");
}
