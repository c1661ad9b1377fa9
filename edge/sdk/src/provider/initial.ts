// Initial content. It bypasses the outbox and the document, because an update that has lost the race must never be
// merged.
import { pauseAfter } from "../connection.js";
import { hasStatus, UnknownOutcomeError } from "../errors.js";
import { clientOf, type Stream } from "../stream.js";
import { abortable, sleep } from "../wait.js";
import type { Faults } from "./faults.js";
import type { Ledger } from "./ledger.js";
import type { Ranges } from "./ranges.js";
import type { Session } from "./session.js";

/** Gives a document its first content, by an append that succeeds only while the stream has none. */
export class Initializer {
  constructor(
    private readonly session: Session,
    private readonly ledger: Ledger,
    private readonly faults: Faults,
    private readonly stream: Stream,
  ) {}

  /**
   * Returns once the document has had content, and reports whether that is the update of `draft`, which it calls at
   * most once.
   */
  async run(draft: () => Promise<Uint8Array>, signal: AbortSignal): Promise<boolean> {
    const {
      session,
      ledger,
      faults,
      stream: { backoff, url },
    } = this;
    const outage = clientOf(this.stream).connection.outage(url);
    let own: { update: Uint8Array; ranges: Ranges } | undefined;
    let sent = false; // an append may have been stored, so only the stream can tell the outcome
    let refused: string | undefined; // the last ETag that did not match
    for (let failures = 0; ;) {
      signal.throwIfAborted();
      if (!sent && faults.readRefusal) throw faults.readRefusal; // a local copy may be of another stream
      if (this.#streamIsUsed()) return sent && own !== undefined && ledger.mirror?.received.covers(own.ranges) === true;
      if (!sent && session.phase !== "loading" && this.#hasContent(ledger.local.version())) return false;
      if (session.phase !== "online") {
        if (faults.readRefusal) throw faults.readRefusal;
        await faults.changed.wait(signal);
      } else if (!own) {
        const update = await abortable(draft(), signal);
        own = { update, ranges: ledger.local.inspect(update).ranges };
        if (!this.#hasContent(own.ranges)) return false;
        this.#requireWhole(update, own.ranges);
      } else {
        const sentBefore: boolean = sent;
        let etag: string | undefined;
        try {
          etag = await abortable(session.etagOfMirror(signal), signal);
          if (etag !== undefined && !this.#streamIsUsed()) {
            sent = true;
            await session.appendIf(etag, own.update, signal);
          }
        } catch (thrown) {
          const error = thrown instanceof UnknownOutcomeError ? thrown.cause : thrown;
          if (hasStatus(thrown, 412)) sent = sentBefore; // the winner may have imported the same operations
          if (hasStatus(error, 412) && etag !== refused) {
            refused = etag;
          } else {
            signal.throwIfAborted();
            if (!hasStatus(error, 412) && faults.isPermanent(error)) throw error;
            outage.retrying(error);
            await sleep(pauseAfter(failures++, backoff, error), signal);
            continue;
          }
        }
        if (!this.#streamIsUsed()) await faults.changed.wait(signal, pauseAfter(failures++, backoff));
      }
    }
  }

  /** An update that waits for others would show nothing, and still keep every editor from filling the document. */
  #requireWhole(update: Uint8Array, ranges: Ranges): void {
    const replica = this.ledger.local.replica();
    replica.apply(update, false);
    if (!replica.version().covers(ranges))
      throw new Error(
        "the initial content depends on history that the draft lacks, as after the import of a shallow snapshot or a partial update",
      );
  }

  /** Deleted content counts, and so does that which retention or an unfinished copy has left out. */
  #streamIsUsed(): boolean {
    const { mirror } = this.ledger;
    return (
      mirror !== undefined &&
      (this.#hasContent(mirror.received) || mirror.snapshot.gap === true || mirror.snapshot.truncatedAt !== undefined)
    );
  }

  #hasContent(ranges: Ranges): boolean {
    return !ranges.minus(this.ledger.local.marks).empty;
  }
}
