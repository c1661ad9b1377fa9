import { now } from "../clock.js";
import { sleep } from "../wait.js";
import type { Chunk } from "./format.js";

/** More chunks than this without a pause of `pauseMs` are a backlog. */
const maxLive = 16;
const pauseMs = 4;

/** The limits of one batch. */
const maxBatch = 65_536;
const maxBatchMs = 100;

/** React fails after 50 renders in a row that leave an effect's update waiting, and a chunk may cause several. */
const chunksPerTask = 8;

/** Returns in a later task. It avoids timers, which a hidden page gets late. */
export function nextTask(): Promise<void> {
  const { setImmediate } = globalThis as { setImmediate?: (callback: () => void) => void };
  if (setImmediate)
    return new Promise((resolve) => {
      setImmediate(resolve);
    });
  if (typeof MessageChannel !== "function") return sleep(0);
  return new Promise((resolve) => {
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => {
      port1.close();
      resolve();
    };
    port2.postMessage(null);
  });
}

/**
 * Hands chunks to a page that renders after each. It takes all that have arrived, shortens them if they are a backlog,
 * and lets other tasks run between.
 */
export class Pacer {
  readonly #arrived: Chunk[] = [];
  #batch: Chunk[] = [];
  #taken = 0;
  /** The number of chunks in the batches since the last pause. */
  #run = 0;
  #gathering = false;
  #reading: Promise<void> | undefined;
  #end: "complete" | { error: unknown } | undefined;

  /** `read` returns nothing at the end. */
  constructor(
    private readonly read: () => Promise<Chunk | undefined>,
    private readonly shorten: (backlog: Chunk[]) => Chunk[],
  ) {}

  /** Returns nothing at the end. It throws an error of `read` after the chunks before it. */
  async next(): Promise<Chunk | undefined> {
    if (this.#taken >= this.#batch.length) [this.#batch, this.#taken] = [await this.#gather(), 0];
    else if (this.#taken % chunksPerTask === 0) await nextTask();
    if (this.#batch.length === 0 && typeof this.#end === "object") throw this.#end.error;
    return this.#batch[this.#taken++];
  }

  async #gather(): Promise<Chunk[]> {
    const asked = now();
    this.#gathering = true;
    this.#readAhead();
    if (this.#arrived.length === 0) await this.#reading;
    const began = now();
    if (began - asked >= pauseMs) this.#run = 0;
    for (let seen = 0; !this.#end && seen < this.#arrived.length && now() - began < maxBatchMs;) {
      seen = this.#arrived.length;
      // Events that a connection has held back come a few tasks apart.
      await (this.#run > maxLive ? sleep(pauseMs) : nextTask());
    }
    this.#gathering = false;
    const batch = this.#arrived.splice(0);
    this.#run += batch.length;
    return this.#run > maxLive ? this.shorten(batch) : batch;
  }

  #readAhead(): void {
    if (!this.#gathering || this.#end || this.#arrived.length >= maxBatch) return;
    this.#reading ??= this.read().then(
      (chunk) => {
        if (chunk) this.#arrived.push(chunk);
        else this.#end = "complete";
        this.#reading = undefined;
        this.#readAhead();
      },
      (error: unknown) => {
        this.#end = { error };
      },
    );
  }
}
