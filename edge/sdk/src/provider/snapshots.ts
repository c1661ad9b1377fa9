import { now, Timer } from "../clock.js";
import { hasStatus } from "../errors.js";
import { type Head, isStart, type Stream } from "../stream.js";
import { extensionUrl } from "../urls.js";
import { sleep } from "../wait.js";
import { type Faults, isRefusal } from "./faults.js";
import type { Destination } from "./format.js";
import type { Mirror } from "./mirror.js";
import type { ProviderOptions } from "./options.js";

/** By default no snapshot replaces fewer bytes of updates. */
const minBytes = 16 << 10;

/** The pause after a refused snapshot. It doubles with each refusal in a row, up to an hour. */
const refusedPauseMs = 10_000;

/** Marks a snapshot as made from a mirror, and so as complete. */
const contentType = "application/octet-stream; mirror=1";

/** Publishes snapshots of the mirror, if this client is responsible for updates. By default they cost no more bytes than the updates do. */
export class Snapshots {
  #responsible = false;
  #busy = false;
  #refusals = 0;
  #notBefore = 0;

  /** `stream` does not retry. */
  constructor(
    private readonly stream: Stream,
    private readonly options: ProviderOptions,
    private readonly faults: Faults,
    private readonly onStale: () => void,
  ) {}

  get busy(): boolean {
    return this.#busy;
  }

  /** Notes an update for which no other client will publish a snapshot. */
  takeOn(): void {
    this.#responsible = true;
  }

  /**
   * Takes note of the stream's snapshot, and reports whether it was known. New clients start from it, so one of unknown origin makes
   * the mirror stale: the next download shows what it lacks. So does retention that has deleted updates while there is no snapshot,
   * and any new snapshot after a gap.
   */
  async note(mirror: Mirror, { snapshotOffset, snapshotDigest: digest, retainedOffset }: Head, signal: AbortSignal): Promise<boolean> {
    if (snapshotOffset === undefined && retainedOffset !== undefined && !isStart(retainedOffset) && retainedOffset > (mirror.snapshot.truncatedAt ?? "")) {
      mirror.stale = true;
      return false;
    }
    if (snapshotOffset === undefined || digest === undefined || digest === mirror.snapshot.digest) return true;
    const url = extensionUrl(this.stream.place, "snapshot", snapshotOffset);
    const response = await this.stream.client.connection.once(url, { method: "HEAD", signal, cache: "no-store" }).catch((error: unknown) => {
      if (!hasStatus(error, 404, 410)) throw error; // else it has been replaced already
    });
    if (mirror.snapshot.gap || response?.headers.get("Content-Type") !== contentType || response.headers.get("Stream-Snapshot-Digest") !== digest) mirror.stale = true;
    else if (digest !== mirror.snapshot.digest) mirror.snapshot = { digest, size: Number(response.headers.get("Content-Length")) || minBytes, updates: 0, bytes: 0 };
    return false;
  }

  /** Publishes in the background for as long as a snapshot is due. */
  consider(mirror: Mirror, to: Destination, signal: AbortSignal): void {
    if (this.#busy || signal.aborted || !this.#due(mirror)) return;
    this.#busy = true;
    void this.#publish(mirror, to, signal).then(() => (this.#refusals = 0), async (error: unknown) => {
      if (hasStatus(error, 409)) return; // another client was first
      this.#responsible = true;
      if (signal.aborted) return;
      this.faults.failures++;
      this.faults.changed.notify();
      if (!isRefusal(error)) return sleep(this.stream.backoff.maxDelay, signal);
      this.#notBefore = now() + Math.min(refusedPauseMs * 2 ** this.#refusals++, 3_600_000);
      if (!hasStatus(error, 404, 410)) this.faults.report(error); // else the session reports it
    }).finally(() => {
      this.#busy = false;
      this.faults.changed.notify();
      new Timer(0, () => { this.consider(mirror, to, signal); }, false);
    });
  }

  #due({ received, snapshot: { size, updates, bytes, gap } }: Mirror): boolean {
    const every = this.options.snapshotEvery;
    if (gap || received.empty) return false; // a stream without a single operation may be no document
    if (!this.#responsible || updates === 0 || every === Infinity || now() < this.#notBefore) return false;
    if (size === 0) return true; // a bucket's retention stops only at a snapshot
    return every === undefined ? bytes >= Math.max(size, minBytes) : updates >= every;
  }

  async #publish(mirror: Mirror, { format, identity: identityMatch }: Destination, signal: AbortSignal): Promise<void> {
    this.#responsible = false;
    if (!(await this.note(mirror, await this.stream.head({ signal }), signal))) { // another client was first, or retention
      if (mirror.stale) this.onStale();
      return;
    }
    if (mirror.snapshot.gap) return;
    const [offset, before, state, waiting] = [mirror.offset, { ...mirror.snapshot }, mirror.replica.encode(), mirror.replica.waiting()];
    const repeated = format.encode(waiting);
    // The state lacks these updates, so they must follow it in the stream.
    if (waiting.length > 0) await this.stream.append(repeated, { contentType: format.contentType, identityMatch, signal });
    // Without the mark, clients that have the deleted updates download this snapshot, and upload what it lacks.
    const digest = await this.stream.publishSnapshot(offset, state, { contentType: before.truncatedAt === undefined ? contentType : undefined, signal });
    const size = state.length + (waiting.length > 0 ? 2 * repeated.length : 0);
    const { updates, bytes } = mirror.snapshot.digest === before.digest ? mirror.snapshot : before;
    mirror.snapshot = { ...mirror.snapshot, digest, size, updates: updates - before.updates, bytes: bytes - before.bytes, truncatedAt: undefined };
    if (this.options.trim) await this.stream.trim(offset, { signal }).catch((error: unknown) => { if (!hasStatus(error, 409)) throw error; });
  }
}
