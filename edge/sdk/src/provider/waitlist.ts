import type { Operation, Ranges } from "./ranges.js";

/**
 * Items that each wait for one operation. Finding them takes time for the operations that arrive, not for the items
 * that keep waiting.
 */
export class Waitlist<T> {
  readonly #byAuthor = new Map<string, Map<number, T[]>>();

  add([author, counter]: Operation, item: T): void {
    const byCounter = this.#byAuthor.get(author) ?? new Map<number, T[]>();
    const items = byCounter.get(counter) ?? [];
    items.push(item);
    this.#byAuthor.set(author, byCounter.set(counter, items));
  }

  /** Removes and returns the items that wait for one of these operations. */
  take(arrived: Ranges): T[] {
    const taken: T[][] = [];
    for (const [author, ranges] of arrived.authors) {
      const byCounter = this.#byAuthor.get(author);
      if (!byCounter) continue;
      for (const [start, end] of ranges) {
        const counters =
          end - start < byCounter.size
            ? Array.from({ length: end - start }, (_, n) => start + n)
            : [...byCounter.keys()].filter((n) => start <= n && n < end);
        for (const counter of counters) {
          taken.push(byCounter.get(counter) ?? []);
          byCounter.delete(counter);
        }
      }
      if (byCounter.size === 0) this.#byAuthor.delete(author);
    }
    return taken.flat();
  }
}
