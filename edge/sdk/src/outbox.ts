import { toBase64 } from "./bytes.js";
import { hasStatus } from "./errors.js";
import type { Pending } from "./storage.js";
import type { Stream } from "./stream.js";

/** The size of the updates in one request, unless a single one is larger. */
const batchBytes = 512 << 10;

const newProducer = (): string => toBase64(crypto.getRandomValues(new Uint8Array(15)));

/**
 * Uploads updates exactly once. Each update has its own sequence number, and a request takes the range of its updates. So any
 * page can resume the upload of any other, wherever the batches of that one ended.
 */
export class Outbox {
  /** The stream has all uploaded updates before this offset. */
  offset = "";
  #queue: Pending[] = [];
  #producer = newProducer();
  #seq = 0;

  /** `onAdd` gets each update that is to be stored. */
  constructor(
    private readonly stream: Stream,
    private readonly onAdd: (pending: Pending) => void,
  ) {}

  get size(): number {
    return this.#queue.length;
  }

  get updates(): Uint8Array[] {
    return this.#queue.map((pending) => pending.update);
  }

  add(update: Uint8Array): void {
    const pending = { producer: this.#producer, seq: this.#seq++, update };
    this.#queue.push(pending);
    this.onAdd(pending);
  }

  /** Takes over the stored updates of other providers. */
  adopt(stored: readonly Pending[]): void {
    const others = stored.filter((pending) => pending.producer !== this.#producer);
    others.sort((a, b) => (a.producer === b.producer ? a.seq - b.seq : a.producer < b.producer ? -1 : 1));
    this.#queue = others.concat(this.#queue);
  }

  /** Sends the first updates, and returns those that need not be stored any longer. Calls must not overlap. */
  async upload(signal: AbortSignal): Promise<Pending[]> {
    const [first] = this.#queue;
    if (!first) return [];
    let bytes = 0;
    const end = this.#queue.findIndex((p, i) => i > 0 && (p.producer !== first.producer || p.seq !== first.seq + i || (bytes += p.update.length) > batchBytes));
    const batch = this.#queue.slice(0, end < 0 ? undefined : end);
    const producer = { id: first.producer, epoch: 0, seq: first.seq };
    try {
      const body = JSON.stringify(batch.map((pending) => toBase64(pending.update)));
      const { offset } = await this.stream.append(body, { contentType: "application/json", producer, lastSeq: first.seq + batch.length - 1, signal });
      if (offset > this.offset) this.offset = offset;
      return this.#queue.splice(0, batch.length);
    } catch (error) {
      const expected = hasStatus(error, 409) ? error.headers.get("Producer-Expected-Seq") : null;
      if (expected === null) throw error;
      if (Number(expected) <= first.seq) return this.#renumber(first.producer);
      this.offset = (await this.stream.head({ signal })).offset;
      return this.#queue.splice(0, Math.min(batch.length, Number(expected) - first.seq));
    }
  }

  /** The server has forgotten a producer or lacks some of its updates, so the rest need numbers from 0 on. */
  #renumber(producer: string): Pending[] {
    const old = this.#queue.filter((pending) => pending.producer === producer);
    this.#queue = this.#queue.filter((pending) => pending.producer !== producer);
    [this.#producer, this.#seq] = [newProducer(), 0];
    for (const { update } of old) this.add(update);
    return old;
  }
}
