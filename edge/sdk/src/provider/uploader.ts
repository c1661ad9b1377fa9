import { now } from "../clock.js";
import { pauseAfter } from "../connection.js";
import { hasCode, hasStatus, isAnswer, UnknownOutcomeError } from "../errors.js";
import { hasPassed } from "../offsets.js";
import { clientOf, type Stream } from "../stream.js";
import { Condition } from "../wait.js";
import { type Faults, isRefusal } from "./faults.js";
import type { Destination } from "./format.js";
import type { Ledger } from "./ledger.js";
import type { Entry } from "./outbox.js";

/** The size of the updates in one request, unless a single one is larger. */
const batchBytes = 512 << 10;

/** Larger updates are divided. In base64 this fits the server's default limit, and a 413 lowers it. */
const maxUpdateBytes = 16 << 20;

/**
 * An update of this size is neither divided nor compared with the stream. If the server refuses it as too large, it is
 * retried.
 */
const smallBytes = 1 << 10;

/**
 * Failures without a response divide requests down to this size: in a page, a proxy's 413 without CORS headers looks
 * the same.
 */
const safeBytes = 256 << 10;

/** How often an update that is too large is cut again, which helps after its content was deleted. */
const cutAgainMs = 10_000;

/** The longest pause before an update that the stream keeps dropping is sent again. */
const maxResendMs = 3_600_000;

const sizeOf = (batch: readonly Entry[]): number => batch.reduce((size, entry) => size + entry.update.length, 0);

/** Uploads the outbox while the provider is online. */
export class Uploader {
  /** A request is in progress. Its updates may have been read back already. */
  sending = false;
  readonly #retry = new Condition();
  readonly #bases = new Map<string, number>(); // for each producer with a gap, the number that is sent as 0
  #limit = maxUpdateBytes;
  #failures = 0;

  /** `stream` does not retry. `onWrite` is called after each upload that may have been stored. */
  constructor(
    private readonly stream: Stream,
    private readonly ledger: Ledger,
    private readonly faults: Faults,
    private readonly onWrite: () => void,
  ) {}

  /** Tries again now what has failed or was refused. */
  retry(): void {
    const { outbox } = this.ledger;
    for (const entry of outbox.stuck) if (entry.refusal) outbox.update(entry, { refusal: undefined, minimal: false });
    this.#retry.notify();
    this.faults.changed.notify();
  }

  /** Runs until the signal aborts. It throws if the connection must be checked. */
  async run(to: Destination, signal: AbortSignal): Promise<void> {
    const { outbox } = this.ledger;
    outbox.requeue(); // the stream may have been restored since the last run
    let cutAt = now() + cutAgainMs;
    while (!signal.aborted) {
      this.#resendDropped();
      const batch = this.#next();
      if (batch.length > 0) {
        this.sending = true;
        await this.#send(batch, to, signal)
          .finally(() => {
            this.sending = false;
            this.faults.changed.notify();
          })
          .catch((error: unknown) => this.#failed(error, batch, signal));
        continue;
      }
      this.#failures = 0;
      this.faults.set("write", undefined);
      this.faults.set("connection", undefined);
      const refused = [...outbox.stuck].filter((entry) => entry.refusal);
      const resendAt = refused.reduce((first, entry) => Math.min(first, entry.dropped?.resendAt ?? Infinity), Infinity);
      if (now() >= resendAt) {
        for (const entry of refused)
          if (entry.dropped?.resendAt === resendAt)
            outbox.update(entry, { refusal: undefined, dropped: { ...entry.dropped, resendAt: Infinity } });
        this.faults.changed.notify();
      } else if (refused.length > 0 && now() >= cutAt) {
        cutAt = now() + cutAgainMs;
        for (const entry of refused) this.ledger.cut(entry, this.#limit);
      } else {
        await this.faults.changed.wait(
          signal,
          refused.length > 0 ? Math.min(cutAgainMs, resendAt - now()) : undefined,
          false,
        );
      }
    }
  }

  /** Returns the first entries that can go in one request: consecutive ones of one producer. */
  #next(): Entry[] {
    const { queued, stuck } = this.ledger.outbox;
    const batch: Entry[] = [];
    let size = 0;
    for (const entry of queued) {
      if (stuck.has(entry)) continue;
      if (this.#shouldCut(entry)) {
        if (batch.length > 0) break;
        this.ledger.cut(entry, this.#limit);
        this.faults.changed.notify();
        return this.#next();
      }
      const last = batch.at(-1);
      size += entry.update.length;
      if (
        last &&
        (entry.producer !== last.producer || entry.seq !== last.seq + 1 || size > Math.min(batchBytes, this.#limit))
      )
        break;
      batch.push(entry);
    }
    return batch;
  }

  #shouldCut({ minimal, flaw, update, ranges }: Entry): boolean {
    const received = this.ledger.mirror?.received;
    return (
      !minimal &&
      (flaw !== undefined ||
        update.length > this.#limit ||
        (update.length > smallBytes && received !== undefined && ranges.overlaps(received)))
    );
  }

  /** A request takes the range of its entries' numbers, so that another tab can continue wherever its batches end. */
  async #send(batch: Entry[], { format, identity: identityMatch }: Destination, signal: AbortSignal): Promise<void> {
    const [first] = batch;
    if (!first) return;
    const base = Math.min(this.#bases.get(first.producer) ?? 0, first.seq);
    const producer = {
      id: base === 0 ? first.producer : `${first.producer}/${String(base)}`,
      epoch: 0,
      seq: first.seq - base,
    };
    const body = format.encode(batch.map((entry) => entry.update));
    let [accepted, offset] = [batch.length, ""];
    try {
      ({ offset } = await this.stream.append(body, {
        contentType: format.contentType,
        producer,
        lastSeq: producer.seq + batch.length - 1,
        identityMatch,
        signal,
      }));
    } catch (thrown) {
      // The next attempt has the same numbers.
      const error = thrown instanceof UnknownOutcomeError ? thrown.cause : thrown;
      if (!hasStatus(error, 409) || error.code !== "producer-sequence-gap") throw error;
      accepted = Number(error.headers.get("Producer-Expected-Seq")) - producer.seq;
      if (accepted <= 0 && producer.seq === 0) throw error;
      // Either the server has the first entries, or it lacks earlier numbers: it has forgotten the producer, or they
      // were left out.
      if (accepted > 0) ({ offset } = await this.stream.head({ signal }));
      else this.#bases.set(first.producer, first.seq);
    }
    signal.throwIfAborted();
    for (const entry of batch.slice(0, Math.max(accepted, 0)))
      this.ledger.outbox.update(entry, { acknowledged: offset });
    this.#failures = 0;
    this.faults.set("write", undefined);
    this.faults.set("connection", undefined);
    clientOf(this.stream).follower.hurry();
    this.onWrite();
  }

  async #failed(error: unknown, batch: Entry[], signal: AbortSignal): Promise<void> {
    if (!isRefusal(error)) this.onWrite(); // the live read may show that it was stored, and then it is not sent again
    if (signal.aborted) return;
    const [size, [first]] = [sizeOf(batch), batch];
    const indivisible = batch.length === 1 && first?.minimal === true && size > this.#limit;
    if (hasStatus(error, 413) && first && (size > smallBytes || (batch.length > 1 && size > 64))) {
      if (indivisible) this.ledger.outbox.update(first, { refusal: error });
      else this.#halve(size, first);
      this.faults.changed.notify();
      return;
    }
    // Let the session find out what has become of the stream.
    const gone = hasCode(error, "identity-mismatch", "stream-not-found", "stream-gone");
    if (gone && this.#failures++ === 0) throw error;
    if (!gone && this.faults.isPermanent(error) && this.ledger.dropMark(error)) return;
    const permanent = this.faults.failed("write", error);
    if (!isAnswer(error) && this.#failures++ > 0) {
      if (size > safeBytes && first && !indivisible) this.#halve(size, first);
      throw error;
    }
    const { backoff } = this.stream;
    if (hasStatus(error, 403, 404)) clientOf(this.stream).connection.credential.doubt();
    await this.#retry.wait(
      signal,
      isRefusal(error) ? backoff.maxDelay : pauseAfter(this.#failures++, backoff, error),
      !permanent,
    );
  }

  #halve(size: number, first: Entry): void {
    this.#limit = size >> 1;
    this.ledger.outbox.update(first, { minimal: false });
  }

  /**
   * An entry whose offset the mirror has passed is not in the stream, as after a snapshot that left it out. It needs a
   * new number. From the second time on, it is an error and waits for a pause that doubles, because each attempt may
   * add to the stream.
   */
  #resendDropped(): void {
    const { outbox, mirror, identity } = this.ledger;
    const dropped: Entry[] = [];
    for (const entry of outbox.acknowledged) {
      // The later ones get their turn when it has.
      if (!mirror || !hasPassed(mirror.offset, entry.acknowledged ?? "")) break;
      dropped.push(entry);
      const times = (entry.dropped?.times ?? 0) + 1;
      const resendAt = now() + Math.min(this.stream.backoff.maxDelay * 2 ** (times - 2), maxResendMs);
      const refusal =
        times > 1 ? new Error("the stream does not show an update that it has acknowledged twice") : undefined;
      outbox.add(entry.update, { ranges: entry.ranges, dropped: { times, resendAt }, refusal }, identity);
    }
    if (dropped.length === 0) return;
    outbox.remove(dropped);
    this.faults.changed.notify();
  }
}
