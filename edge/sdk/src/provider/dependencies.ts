import type { Pending } from "../storage.js";
import type { Ledger } from "./ledger.js";
import { newProducerId } from "./outbox.js";

/** More updates than this are stored as one, the whole mirror. */
const maxUpdates = 200;

const receivedMark = "~";

/** Reports whether a pending update is one of the stream that `Dependencies` has stored. */
export const wasReceived = ({ producer }: Pending): boolean => producer.includes(receivedMark);

/**
 * The updates of the stream that the stored state lacks. Local edits may depend on them, and would be invisible after a reload
 * without them. So they are stored before the next edit, as pending updates, and a client that only reads never stores them.
 */
export class Dependencies {
  /** Counts the calls of `received`. */
  generation = 0;
  #updates: Uint8Array[] | "all" = [];
  #writing: Promise<unknown> = Promise.resolve();

  /** `add` stores an update until the next state. */
  constructor(
    private readonly ledger: Ledger,
    private readonly add: (pending: Pending) => Promise<void>,
  ) {}

  received(updates: readonly Uint8Array[] | "all"): void {
    this.generation++;
    if (updates === "all" || this.#updates === "all" || this.#updates.length + updates.length > maxUpdates) this.#updates = "all";
    else this.#updates.push(...updates);
  }

  /** Notes that the storage has the mirror as it was at that generation. */
  saved(generation: number): void {
    if (generation === this.generation) this.#updates = [];
  }

  /** Starts the writes at once, and resolves when all updates so far are stored. */
  store(): Promise<unknown> {
    const { mirror, identity } = this.ledger;
    if (!mirror || (this.#updates !== "all" && this.#updates.length === 0)) return this.#writing;
    const updates = this.#updates === "all" ? [mirror.replica.encode(), ...mirror.replica.waiting()] : this.#updates;
    this.#updates = [];
    const producer = newProducerId(identity, receivedMark);
    const writing = (this.#writing = Promise.all([this.#writing, ...updates.map((update, seq) => this.add({ producer, seq, update }))]).then(() => undefined));
    writing.catch(() => {
      if (this.#writing === writing) this.#writing = Promise.resolve();
      this.received("all");
    });
    return writing;
  }
}
