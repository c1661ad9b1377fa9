import { type Fields, type Mark, markType, type Message } from "./format.js";
import { nextTask } from "./pacer.js";
import type { Reader } from "./reader.js";

/** `catchUp` ends after so many tasks, even if live chunks arrive in each. */
const maxTasks = 100;

/** The chunks of one answer that have been read, and that the page has not got yet. */
export class Answer {
  readonly chunks: Fields[] = [];
  /** Is known with the first chunk. An answer that was closed before it had a writer has none. */
  id: string | undefined;
  /** As in `Mark`. */
  continues: Message | null | undefined;
  end: "complete" | { error: unknown } | undefined;
  #reads = 0;
  #behind = false;
  #reading: Promise<void> | undefined;

  constructor(private readonly reader: Reader) {}

  /** Reads until `enough` holds or the answer ends. */
  async until(enough: () => boolean): Promise<void> {
    while (!this.end && !enough()) await this.#read();
  }

  /**
   * Reads all that is stored. With another transport, which does not tell, that is all that arrives without a pause.
   */
  async catchUp(): Promise<void> {
    await this.until(() => this.#reads > 0);
    for (let tasks = 0, seen = 0; !this.end && seen < this.#reads && tasks < maxTasks; tasks++) {
      seen = this.#reads;
      await this.#readDuring(nextTask());
      await this.until(() => !this.#behind);
    }
  }

  close(): void {
    this.reader.close();
  }

  async #readDuring(task: Promise<void>): Promise<void> {
    const over = task.then(() => true);
    while (!this.end && !(await Promise.race([over, this.#read().then(() => false)])));
  }

  #read(): Promise<void> {
    return (this.#reading ??= this.reader.take().then(
      (chunk) => {
        this.#reading = undefined;
        this.#reads++;
        if (chunk?.type === markType && chunk.position) this.#behind = !chunk.position.upToDate;
        else if (chunk?.type === markType) ({ answer: this.id, continues: this.continues } = chunk.data as Mark);
        else if (chunk) this.chunks.push(chunk as Fields);
        else this.end = "complete";
      },
      (error: unknown) => {
        this.end = { error };
      },
    ));
  }
}
