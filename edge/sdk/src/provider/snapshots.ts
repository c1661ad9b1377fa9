import { now, Timer } from "../clock.js";
import { hasStatus } from "../errors.js";
import { distance } from "../offsets.js";
import type { Outage } from "../outage.js";
import { binary } from "../media.js";
import { clientOf, type Head, placeOf, type Stream } from "../stream.js";
import { extensionUrl } from "../urls.js";
import { sleep } from "../wait.js";
import { type Faults, isRefusal } from "./faults.js";
import type { Destination } from "./format.js";
import { type Anchor, baseOf, type Mirror, snapshotType } from "./mirror.js";
import type { ProviderOptions } from "./options.js";
import { type Depth, freshMs, type Verifier } from "./verify.js";

/** What a new client may always download in excess of the document. */
const minBytes = 12 << 10;

/** A new client applies this many bytes of keystrokes in about ten milliseconds. */
const quickBytes = 32 << 10;

/**
 * Returns the excess at which a snapshot of this size is replaced. A quarter bounds a new client's download,
 * `quickBytes` its time, and a sixteenth what the writers of a large document upload.
 */
const allowance = (size: number): number => Math.max(minBytes, Math.min(size / 4, quickBytes), size / 16);

/** Returns a pause that is long against the time to encode a document of this size, and differs between clients. */
const pauseMs = (size: number): number => (1000 + size / 256) * (1 + Math.random());

/** The pause after a refused snapshot. It doubles with each refusal in a row, up to an hour. */
const refusedPauseMs = 10_000;

/** Where a session publishes, until the signal aborts. */
export interface Target extends Destination {
  mirror: Mirror;
  signal: AbortSignal;
  /** Reports whether the stream has updates of this client that the mirror has not read yet. */
  unread(): boolean;
  /** Reports whether this client has updates to upload. */
  unsent(): boolean;
  /** Reports whether updates of the stream wait for missing ones. */
  incomplete(): boolean;
}

/**
 * Why a snapshot is considered.
 *
 * - `others`: updates of others have arrived. Their writers get time to publish first.
 * - `own`: the updates may be this client's.
 * - `idle`: no more updates are expected for now, so the document is measured however few there were.
 */
type Occasion = "others" | "own" | "idle";

/**
 * Publishes snapshots of the mirror, if this client is responsible for updates. By default one is due when the excess
 * reaches the `allowance`. The excess is the updates after the snapshot, and the bytes by which the document has
 * shrunk.
 */
export class Snapshots {
  /** The offset of this client's last snapshot, or "". */
  published = "";
  /** Clients that write at the same time should not find a snapshot due at the same time. */
  readonly #share = 1 - Math.random() / 5;
  #target: Target | undefined;
  #pause: Timer | undefined;
  #leaving = false;
  #repeatedBytes = 0; // of the waiting updates that followed the last snapshot, and would follow the next
  #responsible = false;
  #phase: "idle" | "publishing" | "failed" = "idle";
  #refusals = 0;
  /** Lasts until an attempt ends without a failure. */
  #outage: Outage | undefined;
  #notBefore = 0;

  /** `stream` does not retry. */
  constructor(
    private readonly stream: Stream,
    private readonly options: ProviderOptions,
    private readonly faults: Faults,
    private readonly verifier: (signal: AbortSignal) => Verifier,
    private readonly onStale: () => void,
  ) {}

  get busy(): boolean {
    return this.#phase === "publishing";
  }

  /** Notes an update for which no other client will publish a snapshot. */
  takeOn(): void {
    this.#responsible = true;
  }

  /**
   * Takes note of the stream's snapshot, and reports whether it was known. New clients start from it, so one of unknown
   * origin or of another base makes the mirror stale: the next download shows what it lacks. So does retention that has
   * deleted updates while there is no readable snapshot, and any new snapshot after a gap.
   */
  async note(
    mirror: Mirror,
    { snapshotOffset, snapshotDigest: digest, retainedOffset }: Head,
    signal: AbortSignal,
  ): Promise<boolean> {
    if (mirror.hasLostUpdates(retainedOffset, snapshotOffset !== undefined)) {
      mirror.stale = true;
      return false;
    }
    if (snapshotOffset === undefined || digest === undefined) return true;
    if (mirror.knowsSnapshot(digest, snapshotOffset)) return true;
    // The server accepts one snapshot at an offset, so a second one there proves a rollback.
    if (mirror.snapshot.size > 0 && distance(snapshotOffset, mirror.offset) === mirror.snapshot.bytes) {
      mirror.stale = true;
      return false;
    }
    const url = extensionUrl(placeOf(this.stream), "snapshot", snapshotOffset);
    const response = await clientOf(this.stream)
      .connection.once(url, { method: "HEAD", signal, cache: "no-store" })
      .catch((error: unknown) => {
        if (!hasStatus(error, 404, 410)) throw error; // else it has been replaced already
      });
    if (!response) mirror.missedSnapshot = true;
    if (
      mirror.snapshot.gap ||
      response?.headers.get("Content-Type") !== snapshotType(mirror.base) ||
      response.headers.get("Stream-Snapshot-Digest") !== digest
    )
      mirror.stale = true;
    else if (!mirror.knowsSnapshot(digest, snapshotOffset)) {
      const size = Number(response.headers.get("Content-Length")) || minBytes;
      // Releases before 0.7 name no base, so the mark is trusted only where a comparison would be expensive.
      // A repeated snapshot is compared too, because the check of an anchor takes its digest for proof.
      const needsComparison = size < minBytes || digest === mirror.snapshot.digest;
      if (needsComparison && !mirror.received.empty) await this.verifier(signal).checkWhole(mirror);
      if (mirror.stale) return false;
      mirror.snapshot = { digest, size, updates: 0, bytes: distance(snapshotOffset, mirror.offset) };
      [mirror.shrunk, mirror.unmeasured] = [0, Infinity];
    }
    return false;
  }

  /** Begins to publish to this target. */
  start(target: Target): void {
    this.#target = target;
    this.consider("own");
  }

  /** Ends all pauses, because this client will not be there after them. */
  leave(): void {
    this.#leaving = true;
    this.consider("idle");
  }

  /** Publishes in the background for as long as a snapshot is due. */
  consider(occasion: Occasion): void {
    const target = this.#target;
    if (!target || target.signal.aborted || this.#phase !== "idle" || !this.#possible(target.mirror)) return;
    if (this.#leaving && target.unsent()) return; // they need the little time that is left
    const { mirror, signal } = target;
    const [due, bySize] = [this.#due(mirror), this.options.snapshotEvery === undefined && mirror.snapshot.size > 0];
    if (this.#leaving) occasion = "idle";
    // In text, an operation deletes a few bytes at most. One that deletes a large value is noticed after a pause.
    const measure =
      bySize && !due && mirror.unmeasured > (occasion === "idle" ? 0 : allowance(mirror.snapshot.size) / 8);
    if (bySize && (occasion === "others" || !(due || measure))) {
      if (due && this.#pause) return;
      this.#pause?.cancel();
      this.#pause =
        !due && mirror.unmeasured === 0
          ? undefined
          : new Timer(
              pauseMs(mirror.snapshot.size),
              () => {
                this.#pause = undefined;
                this.consider("idle");
              },
              false,
            );
      return;
    }
    if (!due && !measure) return;
    this.#phase = "publishing";
    void this.#publish(target, measure)
      .catch(async (error: unknown) => {
        if (hasStatus(error, 409)) return; // another client was first
        this.#responsible = true;
        if (signal.aborted) return;
        this.#phase = "failed";
        this.faults.changed.notify();
        if (!isRefusal(error)) {
          (this.#outage ??= clientOf(this.stream).connection.outage(this.stream.url)).retrying(error);
          return sleep(this.stream.backoff.maxDelay, signal);
        }
        this.#notBefore = now() + Math.min(refusedPauseMs * 2 ** this.#refusals++, 3_600_000);
        if (!hasStatus(error, 404, 410)) this.faults.report(error); // else the session reports it
      })
      .finally(() => {
        if (this.#phase !== "failed") this.#outage = undefined;
        this.#phase = "idle";
        this.consider("own");
        this.faults.changed.notify();
      });
  }

  #possible({ received, snapshot: { updates, bytes, gap } }: Mirror): boolean {
    if (gap || received.empty) return false; // a stream without a single operation may be no document
    return (
      this.#responsible &&
      (updates > 0 || bytes > 0) &&
      this.options.snapshotEvery !== Infinity &&
      now() >= this.#notBefore
    );
  }

  #due({ shrunk, snapshot: { size, updates, bytes } }: Mirror): boolean {
    const every = this.options.snapshotEvery;
    if (size === 0) return true; // a bucket's retention stops only at a snapshot
    // The count of updates restarts when `note` learns of a snapshot, although some may follow that snapshot already.
    if (every !== undefined) return Math.max(updates, bytes > 0 ? 1 : 0) >= every;
    return bytes > 0 && bytes + shrunk >= this.#share * allowance(size) + 2 * this.#repeatedBytes;
  }

  /** Returns the stream's HEAD, unless that shows a snapshot which the mirror did not know. */
  async #headIfKnown({ mirror, signal }: Target): Promise<Head | undefined> {
    const head = await this.stream.head({ signal });
    return (await this.note(mirror, head, signal)) ? head : undefined;
  }

  /** Reports whether the stream has the anchors' messages, and the check has seen no unknown snapshot. */
  async #matches({ mirror, signal }: Target, anchors: Anchor[], head: Head, depth: Depth): Promise<boolean> {
    const latest = await this.verifier(signal).checkAnchors(mirror, anchors, head, depth);
    if (mirror.stale) return false;
    return latest === head || this.note(mirror, latest, signal);
  }

  /**
   * Checks the anchors again if more than `freshMs` have passed since their check `began`, because the page may have
   * been frozen. The delay may also be the download of a large message, which is not repeated.
   */
  async #stillMatches(target: Target, anchors: Anchor[], began: number): Promise<boolean> {
    if (now() - began <= freshMs) return true;
    const head = await this.#headIfKnown(target);
    return head !== undefined && this.#matches(target, anchors, head, "careful");
  }

  /** Ends an attempt because the stream has lost updates, or another client was first. */
  #abandon(mirror: Mirror): void {
    if (mirror.stale) this.onStale();
    else this.#responsible = true; // the other snapshot may be older than this client's updates
  }

  async #publish(target: Target, measure: boolean): Promise<void> {
    const { mirror, format, identity: identityMatch, signal } = target;
    if (measure) mirror.measure();
    if (!this.#due(mirror)) return;
    this.#responsible = false;
    const began = now();
    const head = await this.#headIfKnown(target);
    if (!head || mirror.stale) {
      this.#abandon(mirror);
      return;
    }
    if (mirror.snapshot.gap || mirror.lacksHistory) return;

    // The mirror reads on during the next requests, so the state and its anchors are taken together.
    const { offset, anchors, endsInDoubt } = mirror;
    const { state, waiting } = mirror.measure();
    const before = { ...mirror.snapshot };
    const unread = target.unread();
    // Without the mark, clients that have the missing updates download this snapshot, and upload what it lacks.
    const contentType = before.truncatedAt === undefined && !target.incomplete() ? snapshotType(mirror.base) : binary;

    // A snapshot hides the updates before its offset that the mirror has not read.
    if (!(await this.#matches(target, anchors, head, endsInDoubt ? "thorough" : "careful"))) {
      this.#abandon(mirror);
      return;
    }
    // The state lacks the waiting updates, so they must follow it in the stream. Before the check, this append could
    // put back the very bytes that a rollback has lost.
    const repeated = format.encode(waiting);
    if (waiting.length > 0)
      await this.stream.append(repeated, { contentType: format.contentType, identityMatch, signal });
    if (!(await this.#stillMatches(target, anchors, began))) {
      this.#abandon(mirror);
      return;
    }

    const digest = await this.stream.publishSnapshot(offset, state, { contentType, signal });
    this.published = offset;
    mirror.base = baseOf({ offset, contentType, digest, data: state });
    const { updates } = mirror.snapshot.digest === before.digest ? mirror.snapshot : before;
    mirror.snapshot = {
      ...mirror.snapshot,
      digest,
      size: state.length,
      updates: updates - before.updates,
      bytes: distance(offset, mirror.offset),
      truncatedAt: undefined,
    };
    [mirror.shrunk, this.#repeatedBytes] = [0, waiting.length > 0 ? repeated.length : 0];
    this.#responsible ||= unread;
    if (this.options.trim)
      await this.stream.trim(offset, { signal }).catch((error: unknown) => {
        if (!hasStatus(error, 409)) throw error;
      });
    this.#refusals = 0;
  }
}
