import type { Pending } from "../storage.js";
import type { Ledger } from "./ledger.js";
import { newProducerId } from "./outbox.js";
import { Ranges } from "./ranges.js";

export const receivedMark = "~";

/** Reports whether a pending update is one of the stream that `Dependencies` has stored. */
export const wasReceived = ({ producer }: Pending): boolean => producer.includes(receivedMark);

/**
 * The operations of the stream that the storage lacks. Local edits may depend on them, and would be invisible after a
 * reload without them. So they are stored before the next edit, as one pending update, and a client that only reads
 * never stores them.
 */
export class Dependencies {
  #missing = new Ranges();
  #writing: Promise<unknown> = Promise.resolve();
  #failed = false;

  /** `add` stores an update until the next state. */
  constructor(
    private readonly ledger: Ledger,
    private readonly add: (pending: Pending) => Promise<void>,
  ) {}

  received(ranges: Ranges): void {
    this.#missing.addAll(ranges);
  }

  /** Returns a function to call once the storage has the mirror as it is now. */
  saving(): () => void {
    const included = new Ranges().addAll(this.#missing);
    return () => {
      this.#missing = this.#missing.minus(included);
    };
  }

  /**
   * Starts the write at once, and resolves when all operations so far are stored. After a failure it rejects until
   * `retry`, or each keystroke would encode all that a broken storage lacks.
   */
  store(): Promise<unknown> {
    const [{ mirror, identity }, ranges] = [this.ledger, this.#missing];
    if (!mirror || ranges.empty || this.#failed) return this.#writing;
    const [updates, producer] = [mirror.replica.export(ranges), newProducerId(identity, receivedMark)];
    this.#missing = new Ranges();
    const writing = (this.#writing = Promise.all([
      this.#writing,
      ...updates.map((update, seq) => this.add({ producer, seq, update })),
    ]).then(() => undefined));
    writing.catch(() => {
      this.#failed ||= this.#writing === writing;
      this.received(ranges);
    });
    return writing;
  }

  retry(): void {
    if (this.#failed) [this.#failed, this.#writing] = [false, Promise.resolve()];
  }
}
