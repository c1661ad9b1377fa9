// Stores a batch of entries once, also if the framework repeats it after a failure.
import { hasStatus } from "../errors.js";
import type { Head } from "../results.js";
import { sha256 } from "../segments.js";
import type { Stream } from "../stream.js";
import type { WriteOptions } from "../writing.js";
import { ownMessages, type SessionEntry } from "./format.js";

/** An append that has been sent, and has not succeeded. */
interface Unsettled {
  id: string;
  /** The digest of its entries. */
  content: string;
  /** The lowest number that its first message can have. */
  record: number;
}

/** The most streams whose failed append is remembered. */
const maxFailures = 1000;

/** Returns `undefined` if the stream is missing or hidden. */
export async function headOf(stream: Stream): Promise<Head | undefined> {
  try {
    return await stream.head();
  } catch (error) {
    if (!hasStatus(error, 404, 410)) throw error;
    return undefined;
  }
}

async function contains(stream: Stream, record: number, id: string): Promise<boolean> {
  for await (const { messages } of stream.read({ record }))
    if (ownMessages(messages).some(({ append }) => append === id)) return true;
  return false;
}

/** The appends of one store. Its caller makes one at a time for each stream. */
export class Appends {
  readonly #failed = new Map<string, Unsettled>();

  /** `json` is the array of the entries. The result is the stream's state before the append, if it existed. */
  async append(stream: Stream, json: string, create: WriteOptions["create"]): Promise<Head | undefined> {
    const [entries, content, failed] = [
      JSON.parse(json) as SessionEntry[],
      await sha256(json),
      this.#failed.get(stream.url),
    ];
    const write =
      failed?.content === content
        ? failed
        : { id: crypto.getRandomValues(new Uint8Array(16)).toHex(), content, record: Infinity };
    this.forget(stream);
    try {
      return await send(stream, write, entries, create);
    } catch (error) {
      this.#failed.set(stream.url, write);
      const [oldest] = this.#failed.keys();
      if (oldest !== undefined && this.#failed.size > maxFailures) this.#failed.delete(oldest);
      throw error;
    }
  }

  forget(stream: Stream): void {
    this.#failed.delete(stream.url);
  }
}

/** The condition refuses an earlier attempt that arrives late, and the search finds one that has arrived. */
async function send(
  stream: Stream,
  write: Unsettled,
  entries: SessionEntry[],
  create: WriteOptions["create"],
): Promise<Head | undefined> {
  for (let refused: { etag?: string; error: unknown } | undefined; ;) {
    const head = await headOf(stream); // if there is none, the append reports the reason
    if (refused && refused.etag === head?.etag) throw refused.error; // no other writer was the cause
    const [recordMatch, time] = [head?.nextRecord ?? 0, Date.now()];
    if (
      write.record < recordMatch &&
      (await contains(stream, Math.max(write.record, head?.firstRecord ?? 0), write.id))
    )
      return head;
    write.record = Math.min(write.record, recordMatch);
    try {
      await stream.appendAll(
        entries.map((entry) => ({ append: write.id, time, entry })),
        { recordMatch, identityMatch: head?.identity, create },
      );
      return head;
    } catch (error) {
      if (!hasStatus(error, 404, 412)) throw error;
      refused = { etag: head?.etag, error };
    }
  }
}
