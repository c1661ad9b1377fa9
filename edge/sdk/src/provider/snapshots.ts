import { toBase64 } from "../bytes.js";
import { hasStatus } from "../errors.js";
import { json } from "../media.js";
import type { Stream } from "../stream.js";
import { sleep, unref } from "../wait.js";
import { type Faults, isRefusal } from "./faults.js";
import type { Mirror } from "./mirror.js";
import type { ProviderOptions } from "./options.js";

/** By default no snapshot replaces fewer bytes of updates. */
const minBytes = 16 << 10;

/** The pause after a refused snapshot. It doubles with each refusal in a row, up to an hour. */
const refusedPauseMs = 10_000;

/** Publishes snapshots of the mirror, if this client writes. By default they cost no more bytes than the updates do. */
export class Snapshots {
  #wrote = false;
  #busy = false;
  #refusals = 0;
  #notBefore = 0;

  /** `stream` does not retry. */
  constructor(
    private readonly stream: Stream,
    private readonly options: ProviderOptions,
    private readonly faults: Faults,
  ) {}

  get busy(): boolean {
    return this.#busy;
  }

  wrote(): void {
    this.#wrote = true;
  }

  /** Publishes in the background for as long as a snapshot is due. */
  consider(mirror: Mirror, identity: string | undefined, signal: AbortSignal): void {
    if (this.#busy || signal.aborted || !this.#due(mirror)) return;
    this.#busy = true;
    void this.#publish(mirror, identity, signal).then(() => (this.#refusals = 0), async (error: unknown) => {
      this.#wrote = true;
      if (signal.aborted) return;
      this.faults.failures++;
      this.faults.changed.notify();
      if (!isRefusal(error)) return sleep(this.stream.backoff.maxDelay, signal);
      this.#notBefore = Date.now() + Math.min(refusedPauseMs * 2 ** this.#refusals++, 3_600_000);
      if (!hasStatus(error, 404, 409, 410)) this.faults.report(error); // else another client was first, or the session reports it
    }).finally(() => {
      this.#busy = false;
      this.faults.changed.notify();
      unref(setTimeout(() => { this.consider(mirror, identity, signal); }));
    });
  }

  #due({ snapshot: { size, updates, bytes } }: Mirror): boolean {
    const every = this.options.snapshotEvery;
    if (!this.#wrote || updates === 0 || every === Infinity || Date.now() < this.#notBefore) return false;
    if (size === 0) return true; // a bucket's retention stops only at a snapshot
    return every === undefined ? bytes >= Math.max(size, minBytes) : updates >= every;
  }

  async #publish(mirror: Mirror, identityMatch: string | undefined, signal: AbortSignal): Promise<void> {
    this.#wrote = false;
    const { snapshotOffset = "" } = await this.stream.head({ signal });
    if (snapshotOffset > mirror.snapshot.offset) { // another client has published one, of about the size of all that this one has read
      mirror.snapshot = { offset: snapshotOffset, size: mirror.replica.encode().length, updates: 0, bytes: 0 };
      return;
    }
    const [offset, before, state, waiting] = [mirror.offset, { ...mirror.snapshot }, mirror.replica.encode(), mirror.replica.waiting().map(toBase64)];
    // The state lacks these updates, so they must follow it in the stream.
    if (waiting.length > 0) await this.stream.append(JSON.stringify(waiting), { contentType: json, identityMatch, signal });
    await this.stream.publishSnapshot(offset, state, { signal }).catch((error: unknown) => {
      if (!hasStatus(error, 409)) throw error; // else another client was first
    });
    const size = state.length + 2 * waiting.join("").length;
    mirror.snapshot = { offset, size, updates: mirror.snapshot.updates - before.updates, bytes: mirror.snapshot.bytes - before.bytes };
    if (this.options.trim) await this.stream.trim(offset, { signal }).catch((error: unknown) => { if (!hasStatus(error, 409)) throw error; });
  }
}
