/** The slowest upload that does not time out at first, in bytes per millisecond. */
export const slowestUpload = 8;

/** A smaller request that times out has met a dead connection, not a slow one. */
const largeBytes = 8 << 10;

/** The server itself refuses an upload that takes longer. */
const longestMs = 600_000;

/**
 * Decides how long uploads may take. `fetch` does not show their progress, so the time for a size doubles whenever it
 * was too short.
 */
export class Uploads {
  #slowdown = 1;
  /**
   * The slowdown is for uploads of this size or more: half of the one that timed out, because its sender may divide it.
   */
  #from = Infinity;

  /** Returns the milliseconds for so many bytes. */
  allow(size: number): number {
    const ms = size / slowestUpload;
    return size >= this.#from ? Math.max(Math.min(ms * this.#slowdown, longestMs), ms) : ms;
  }

  timedOut(size: number, allowedMs: number): void {
    if (size >= largeBytes) [this.#from, this.#slowdown] = [size >> 1, (2 * allowedMs * slowestUpload) / size];
  }

  /** `slow` tells whether it has needed the slowdown. */
  answered(size: number, slow: boolean): void {
    if (size >= this.#from && !slow) this.#from = Infinity;
  }
}
