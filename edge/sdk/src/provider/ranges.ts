type Range = readonly [start: number, end: number];

export type Operation = readonly [author: string, counter: number];

/** Returns the index of the first range that ends at or after `at`. */
function search(ranges: readonly Range[], at: number): number {
  let [low, high] = [0, ranges.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((ranges[middle]?.[1] ?? 0) < at) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * A set of CRDT operations: for each author, sorted and disjoint ranges of its counters. Versions and updates are
 * compared in this form.
 */
export class Ranges {
  readonly #byAuthor = new Map<string, Range[]>();
  #added: Ranges | undefined; // since the last `takeAdded`

  get empty(): boolean {
    return this.#byAuthor.size === 0;
  }

  /** The number of operations. */
  get size(): number {
    let size = 0;
    for (const ranges of this.#byAuthor.values()) for (const [start, end] of ranges) size += end - start;
    return size;
  }

  get authors(): ReadonlyMap<string, readonly Range[]> {
    return this.#byAuthor;
  }

  add(author: string, start: number, end: number): this {
    if (start >= end) return this;
    let ranges = this.#byAuthor.get(author);
    if (!ranges) this.#byAuthor.set(author, (ranges = []));
    if ((ranges[ranges.length - 1]?.[1] ?? -1) < start) {
      // a document's thousands of deletions come in order
      this.#added?.add(author, start, end);
      ranges.push([start, end]);
      return this;
    }
    const first = search(ranges, start);
    const found = ranges[first];
    if (found && found[0] <= start && end <= found[1]) return this;
    this.#added?.add(author, start, end);
    let last = first;
    for (let next; (next = ranges[last]) && next[0] <= end; last++)
      [start, end] = [Math.min(start, next[0]), Math.max(end, next[1])];
    ranges.splice(first, last - first, [start, end]);
    return this;
  }

  addAll(other: Ranges): this {
    for (const [author, ranges] of other.#byAuthor) for (const [start, end] of ranges) this.add(author, start, end);
    return this;
  }

  /** Returns at least the operations that are new since the last call, and all of them at the first. */
  takeAdded(): Ranges {
    const added = this.#added ?? new Ranges().addAll(this);
    this.#added = new Ranges();
    return added;
  }

  minus(other: Ranges | undefined): Ranges {
    const rest = new Ranges();
    for (const [author, ranges] of this.#byAuthor) {
      const holes = other?.authors.get(author) ?? [];
      for (const [start, end] of ranges) {
        let from = start;
        for (let at = search(holes, start), hole; (hole = holes[at]) && hole[0] < end; at++) {
          rest.add(author, from, hole[0]);
          from = Math.max(from, hole[1]);
        }
        rest.add(author, from, end);
      }
    }
    return rest;
  }

  /** Returns an operation of `other` that this set lacks. */
  lacks(other: Ranges): Operation | undefined {
    for (const [author, ranges] of other.#byAuthor) {
      const own = this.#byAuthor.get(author) ?? [];
      for (const [start, end] of ranges) {
        const found = own[search(own, start)];
        if (!found || found[0] > start) return [author, start];
        if (found[1] < end) return [author, found[1]];
      }
    }
    return undefined;
  }

  covers(other: Ranges): boolean {
    return !this.lacks(other);
  }

  overlaps(other: Ranges): boolean {
    return !this.minus(other).covers(this);
  }

  /** Divides the operations into those before a counter of their author, and the others. */
  split(counterOf: (author: string) => number): [Ranges, Ranges] {
    const later = new Ranges();
    for (const [author, ranges] of this.#byAuthor) later.add(author, counterOf(author), hull(ranges)[1]);
    const before = this.minus(later);
    return [before, this.minus(before)];
  }

  /** Divides the operations into two equal parts, unless there is only one. */
  halves(): [Ranges, Ranges] | undefined {
    let left = Math.floor(this.size / 2);
    if (left === 0) return undefined;
    const first = new Ranges();
    for (const [author, ranges] of this.#byAuthor) {
      for (const [start, end] of ranges) {
        const taken = Math.min(left, end - start);
        first.add(author, start, start + taken);
        left -= taken;
      }
    }
    return [first, this.minus(first)];
  }
}

/** Returns the range from the first start to the last end. */
export const hull = (ranges: readonly Range[]): Range => [ranges[0]?.[0] ?? 0, ranges.at(-1)?.[1] ?? 0];
