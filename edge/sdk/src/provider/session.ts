import { now, Timer } from "../clock.js";
import { pauseAfter } from "../connection.js";
import { hasCode, hasStatus, isErrorPage, UnknownOutcomeError } from "../errors.js";
import type { Channel } from "../follower.js";
import type { Batch } from "../live.js";
import { distance, hasPassed, isStart, sameIncarnation } from "../offsets.js";
import { clientOf, type Head, placeOf, type Stream, withoutRetries } from "../stream.js";
import { abortable, Condition, Scope, sleep } from "../wait.js";
import { type Faults, isRefusal } from "./faults.js";
import { type Decoded, type Format, jsonFormat } from "./format.js";
import { checkIdentity, download, find, formatOf, replaced } from "./handshake.js";
import type { Ledger } from "./ledger.js";
import type { LocalCopy } from "./localcopy.js";
import type { Mirror } from "./mirror.js";
import type { ProviderOptions } from "./options.js";
import { Snapshots } from "./snapshots.js";
import { Uploader } from "./uploader.js";
import { type Depth, exceedsCareful, freshMs, Verifier } from "./verify.js";

/**
 * - `loading`: reads the storage, which knows the document's identity.
 * - `connecting`: finds and checks the stream, and catches up with it.
 * - `online`: follows the stream. Only this phase uploads, so every upload is compared with the current stream.
 * - `offline`: a request has failed or was refused. It lasts until the stream answers again.
 * - `stopped`: the provider is destroyed.
 */
export type Phase = "loading" | "connecting" | "online" | "offline" | "stopped";

const transitions: Readonly<Record<Phase, readonly Phase[]>> = {
  loading: ["connecting", "stopped"],
  connecting: ["online", "offline", "stopped"],
  online: ["connecting", "offline", "stopped"],
  offline: ["connecting", "stopped"],
  stopped: [],
};

/** How long after an upload the stream is probed. The update may depend on one that a new snapshot has left out. */
const probeAfterMs = 3000;

/**
 * Each further stream of a list lets a silent one go unverified for this long, so a list causes about one probe a
 * second.
 */
const quietMs = 1000;

/** How long a probe waits for the live read to catch up, before it downloads a large message to compare. */
const deliveryMs = 3000;

/** Ends an attempt that should start again, without a failure. */
class Reconnect extends Error {}

/** The provider's state machine. It connects again after every failure and refusal, until it is stopped. */
export class Session {
  phase: Phase = "loading";
  loaded = false;
  upToDate = false;
  closed = false;
  gone: "missing" | "replaced" | undefined;
  /** How often a download has replaced a mirror with `missedSnapshot`. None is under way in the phase `online`. */
  downloadsAfterMiss = 0;
  readonly #stream: Stream;
  readonly #uploader: Uploader;
  readonly #snapshots: Snapshots;
  readonly #stop = new Scope();
  readonly #retry = new Condition();
  #attempt = new Scope();
  #format: Format = jsonFormat;
  #probeTimer: Timer | undefined;
  #verifiedIn: AbortSignal | undefined; // the last attempt whose mirror has matched the stream
  #catchingUp: Promise<boolean> | undefined; // the call of #catchUpOrCompare that concurrent probes share
  #probedAt = 0;
  #verifyAt = 0; // when a silent stream in doubt is due for a probe

  constructor(
    stream: Stream,
    private readonly ledger: Ledger,
    private readonly copy: LocalCopy | undefined,
    private readonly faults: Faults,
    private readonly options: ProviderOptions,
    private readonly presence: Channel | undefined,
  ) {
    this.#stream = withoutRetries(stream);
    this.#snapshots = new Snapshots(
      this.#stream,
      options,
      faults,
      (signal) => this.#verifier(signal),
      () => {
        this.reconnect();
      },
    );
    this.#uploader = new Uploader(this.#stream, ledger, faults, () => {
      this.#wrote();
    });
  }

  get writing(): boolean {
    return this.#uploader.sending || this.#snapshots.busy;
  }

  async run(): Promise<void> {
    const { signal } = this.#stop;
    await this.copy?.sync();
    if (!this.copy?.loaded) this.ledger.audit();
    this.#enter("connecting");
    for (let failures = 0; !signal.aborted; failures++) {
      const [attempt, began] = [(this.#attempt = new Scope(signal)), now()];
      const error = await this.#serve(attempt.signal).catch((thrown: unknown) => thrown);
      attempt.abort();
      this.ledger.following = false;
      if (this.phase === "online" && now() - began > this.#stream.backoff.maxDelay) failures = 0;
      await this.#recover(error, failures);
    }
  }

  /** Skips the pause after a failure, a refusal or an update that was too large. */
  retry(): void {
    this.#retry.notify();
    this.#uploader.retry();
  }

  /** Checks the connection by making a new one. */
  reconnect(): void {
    this.#attempt.abort(new Reconnect());
    this.retry();
  }

  /**
   * Reports whether a new client would get what the mirror has. A live read shows neither a new snapshot nor, while it
   * is silent, that the stream is still there. If the answer is no, the session connects again.
   *
   * An `idle` probe checks only the oldest anchor. The first probe of an attempt is thorough. With `mayWait`, a probe
   * that is behind the stream waits for the live read instead of skipping a large message.
   */
  async probe(depth: Depth = "idle", mayWait = depth === "careful"): Promise<boolean> {
    const [attempt, { mirror }] = [this.#attempt, this.ledger];
    this.#probeTimer?.cancel();
    [this.#probeTimer, this.#probedAt, this.#verifyAt] = [undefined, now(), Infinity];
    try {
      const before = mirror?.offset ?? "";
      const anchors = mirror && (depth === "idle" ? [mirror.anchor] : mirror.anchors);
      const publishedBefore = this.#snapshots.published;
      const head = await this.#stream.head({ signal: attempt.signal });
      checkIdentity(this.ledger, head);
      if (!mirror || !anchors || head.offset < before || head.createdAt !== mirror.createdAt) throw new Reconnect();
      const first = this.#verifiedIn !== attempt.signal;
      const behindAfterLargeMessage = head.offset !== before && anchors.some((anchor) => exceedsCareful(anchor, head));
      if (mayWait && !first && behindAfterLargeMessage) {
        this.#catchingUp ??= this.#catchUpOrCompare(mirror, head.offset, attempt.signal).finally(() => {
          this.#catchingUp = undefined;
        });
        if (!(await this.#catchingUp)) return false;
        return await this.probe(depth, false); // the HEAD and the anchors are outdated by now
      }
      const verifier = this.#verifier(attempt.signal);
      const latest = await verifier.checkAnchors(mirror, anchors, head, first ? "thorough" : depth);
      // A snapshot that this provider has replaced since the request would pass for a stranger's.
      const { published } = this.#snapshots;
      const outdated = published !== publishedBefore && (latest.snapshotOffset ?? "") < published;
      if (!outdated) await this.#snapshots.note(mirror, latest, attempt.signal);
      if (mirror.stale) throw new Reconnect();
      if (sameIncarnation(head.offset, before) || hasPassed(mirror.offset, head.offset)) return !attempt.signal.aborted;
      throw new Reconnect(); // the stream was restored or forked after the mirror's offset, or before it
    } catch (error) {
      attempt.abort(error);
      await sleep(0); // the phase changes meanwhile
    }
    return false;
  }

  /**
   * Returns the stream's ETag, if the mirror has all that the stream has with it. A proxy that compresses may have made
   * it weak, and then it would never match.
   */
  async etagOfMirror(signal: AbortSignal): Promise<string | undefined> {
    const { mirror } = this.ledger;
    const { etag, offset, createdAt } = await this.#stream.head({ signal });
    if (!(await this.probe()) || !mirror || mirror !== this.ledger.mirror) return undefined;
    return createdAt === mirror.createdAt && distance(mirror.offset, offset) <= 0
      ? etag.replace(/^W\//, "")
      : undefined;
  }

  /** Appends an update that is not in the outbox, if the stream has this ETag. It does not retry. */
  async appendIf(ifMatch: string, update: Uint8Array, signal: AbortSignal): Promise<void> {
    const format = this.#format;
    try {
      await this.#stream.append(format.encode([update]), {
        contentType: format.contentType,
        ifMatch,
        identityMatch: this.ledger.identity,
        signal,
      });
    } catch (error) {
      if (!isRefusal(error) || error instanceof UnknownOutcomeError) this.#wrote();
      throw error;
    }
    clientOf(this.#stream).follower.hurry();
    this.#wrote();
  }

  /** Starts what should not be left to other clients. It counts as `writing`. */
  leave(): void {
    this.#snapshots.leave();
  }

  stop(): void {
    this.#enter("stopped");
    this.#probeTimer?.cancel();
    this.#stop.abort();
  }

  /** Follows each upload that may have been stored. */
  #wrote(): void {
    this.#snapshots.takeOn();
    this.#snapshots.consider("own");
    this.#probeTimer ??= new Timer(
      probeAfterMs,
      () => {
        this.#probeTimer = undefined;
        if (this.phase === "online") void this.probe();
      },
      false,
    );
  }

  /**
   * Reports whether the stream's `tail` follows what the mirror has read. A live read that gets there within one
   * response shows that without a download. The absence of a doubt does not, because a HEAD can be answered before the
   * live read has reconnected.
   */
  async #catchUpOrCompare(mirror: Mirror, tail: string, signal: AbortSignal): Promise<boolean> {
    const deadline = now() + deliveryMs;
    while (mirror.offset < tail && !mirror.unverified && now() < deadline && !signal.aborted)
      await this.faults.changed.wait(signal, deadline - now());
    signal.throwIfAborted();
    const caughtUp = mirror.offset >= tail && !mirror.unverified;
    return caughtUp || this.probe("thorough");
  }

  #verifier(signal: AbortSignal): Verifier {
    return new Verifier(this.#stream, this.#format, this.ledger, signal);
  }

  #enter(phase: Phase): void {
    if (phase === this.phase || this.phase === "stopped") return;
    if (!transitions[this.phase].includes(phase))
      throw new Error(`a provider cannot go from ${this.phase} to ${phase}`);
    this.phase = phase;
    this.faults.changed.notify();
  }

  /** One attempt: it connects, and serves until something fails. */
  async #serve(signal: AbortSignal): Promise<never> {
    const { ledger, faults } = this;
    const head = await this.#find(signal);
    const format = formatOf(head, ledger.local.formats);
    if ((await this.#unbound()) && head.identity !== undefined) {
      await this.copy?.agree(head.identity);
      // Another tab has found an earlier stream, or a later one.
      if ((ledger.identity ?? head.identity) !== head.identity) throw new Reconnect();
    }
    signal.throwIfAborted();
    this.#admit(head);
    this.#format = format;
    if (this.phase === "offline") this.#enter("connecting");
    let trustedUntil = -Infinity;
    ledger.mirror?.doubt();
    if (ledger.mirror && !ledger.mirror.stale && ledger.mirror.createdAt === head.createdAt)
      await this.#snapshots.note(ledger.mirror, head, signal);
    if (!ledger.mirror || ledger.mirror.stale || ledger.mirror.createdAt !== head.createdAt) {
      trustedUntil = now() + freshMs;
      const downloaded = await download(this.#stream, format, ledger, faults.report, signal);
      signal.throwIfAborted();
      this.#verifiedIn = signal;
      if (ledger.mirror?.missedSnapshot) this.downloadsAfterMiss++;
      ledger.reset(...downloaded);
      void this.copy?.sync(); // other tabs learn the identity, also if the live read fails
    }
    const { mirror } = ledger;
    if (!mirror) throw new Reconnect();
    [ledger.following, this.upToDate] = [true, false];
    const decode = format.live((bytes) => ledger.isUpdate(bytes));
    const receive = (batch: Batch): void => {
      this.#receive(mirror, batch, decode(batch));
    };
    const resumed = (streams: number): void => {
      if (now() > trustedUntil) mirror.doubt();
      else this.#probedAt = now();
      [trustedUntil, this.#verifyAt] = [-Infinity, this.#probedAt + (streams - 1) * quietMs];
    };
    const followed = {
      place: placeOf(this.#stream),
      contentType: format.contentType,
      offset: mirror.offset,
      receive,
      resumed,
      channel: this.presence,
    };
    const read = clientOf(this.#stream)
      .follower.follow(followed, signal)
      .catch((error: unknown) => {
        if (!hasStatus(error, 400, 410) || isErrorPage(error)) throw error;
        mirror.stale = true; // the stream was trimmed, restored or replaced
        throw new Reconnect();
      })
      .then(() => this.#poll(signal));
    await abortable(
      Promise.race([
        read,
        this.#write(mirror, head.identity, signal),
        this.#watchGap(mirror, signal),
        this.#watchDoubt(mirror, signal),
      ]),
      signal,
    );
    throw new Reconnect();
  }

  /**
   * A 404 proves nothing if the stream's existence became known after the request began: another tab may have created
   * it since.
   */
  #find(signal: AbortSignal): Promise<Head> {
    const [identity, used] = [this.ledger.identity, this.copy?.used];
    return find(
      this.#stream,
      async () => {
        const allowed = await this.#mayCreate();
        if (identity !== this.ledger.identity || used !== this.copy?.used) throw new Reconnect();
        return allowed;
      },
      signal,
    );
  }

  /** Throws while the storage cannot be read, because only the storage knows whether the document was deleted. */
  async #mayCreate(): Promise<boolean> {
    if (this.options.create === false || !(await this.#unbound()) || this.ledger.mirror) return false;
    if (this.copy?.unread)
      throw new Error("the stream does not exist, and is not created until the storage can be read", {
        cause: this.copy.unread,
      });
    return this.copy?.unused ?? true;
  }

  /**
   * Reports whether the document has no identity yet. Another tab may have stored one, and uploaded this one's edits,
   * since the last read.
   */
  async #unbound(): Promise<boolean> {
    if (this.ledger.identity === undefined) await this.copy?.sync(false);
    return this.ledger.identity === undefined;
  }

  /**
   * Without identities, a stream that was missing is another one if its offsets are. Any other loss of data counts as a
   * restore.
   */
  #admit(head: Head): void {
    const { identity, mirror } = this.ledger;
    if (this.copy?.displaced) throw replaced();
    if (identity === undefined && this.gone && mirror && !sameIncarnation(head.offset, mirror.offset)) throw replaced();
    checkIdentity(this.ledger, head);
  }

  #receive(mirror: Mirror, { offset, upToDate, closed }: Batch, messages: Decoded): void {
    // The offset before the first byte is valid in every stream, so a read from there may have found another one.
    const another =
      mirror.received.empty && !sameIncarnation(offset, mirror.offset) && isStart(mirror.offset) && !mirror.stale;
    if (another || messages === "damaged") {
      mirror.stale = true;
      throw new Reconnect();
    }
    if (messages === "incomplete") {
      this.upToDate = false;
      this.faults.changed.notify();
      return;
    }
    const own = this.#format.foreignWriters || this.ledger.outbox.size > 0;
    this.ledger.receive(mirror, messages, offset);
    if (mirror.lacksHistory) {
      mirror.stale = true;
      throw new Reconnect();
    }
    [this.upToDate, this.closed] = [upToDate || closed, closed];
    if (messages.length > 0) this.copy?.syncSoon();
    if (this.#format.foreignWriters && (messages.length > 0 || this.phase !== "online")) this.#snapshots.takeOn();
    this.#snapshots.consider(own ? "own" : "others");
    this.faults.changed.notify();
  }

  async #write(mirror: Mirror, identity: string | undefined, signal: AbortSignal): Promise<void> {
    while ((!this.upToDate || this.#verifiedIn !== signal) && !signal.aborted) await this.faults.changed.wait(signal);
    // The storage must know the identity before the stream has any of its edits. It may also have those of a closed
    // tab.
    if (!signal.aborted) await this.copy?.sync();
    signal.throwIfAborted();
    this.ledger.confirmDerived();
    this.ledger.addPrelude();
    const warning = this.loaded ? undefined : this.ledger.local.warning?.();
    [this.loaded, this.gone] = [true, undefined];
    this.faults.set("read", undefined);
    if (this.ledger.outbox.entries.length === 0)
      for (const kind of ["write", "connection"] as const) this.faults.set(kind, undefined);
    this.#enter("online");
    const to = { format: this.#format, identity };
    const { outbox } = this.ledger;
    const incomplete = (): boolean => this.ledger.waiting !== undefined;
    this.#snapshots.start({
      ...to,
      mirror,
      signal,
      incomplete,
      unread: () => outbox.acknowledged.size > 0,
      unsent: () => outbox.unsent.size > outbox.stuck.size,
    });
    if (warning) this.ledger.history.warn(warning);
    this.ledger.history.check(mirror);
    await this.#uploader.run(to, signal).catch((error: unknown) => {
      throw isRefusal(error) ? new Reconnect() : error;
    });
  }

  /**
   * Verifies the mirror after a response has begun, because an earlier check may have reached a server with other data.
   */
  async #watchDoubt(mirror: Mirror, signal: AbortSignal): Promise<void> {
    const { changed } = this.faults;
    while (!this.upToDate && !signal.aborted) await changed.wait(signal, undefined, false);
    if (!signal.aborted && !this.gone) this.faults.set("read", undefined);
    const verified = !signal.aborted && (!mirror.unverified || (await this.probe()));
    if (verified) this.#verifiedIn = signal;
    changed.notify();
    while (!signal.aborted) {
      if (mirror.unverified && (mirror.unverified.offset !== mirror.offset || now() >= this.#verifyAt))
        await this.probe();
      else await changed.wait(signal, undefined, false);
    }
  }

  async #watchGap(mirror: Mirror, signal: AbortSignal): Promise<void> {
    const incomplete = (): boolean => mirror.snapshot.gap ?? this.ledger.waiting !== undefined;
    while (!signal.aborted)
      await (incomplete() ? this.#poll(signal, incomplete) : this.faults.changed.wait(signal, undefined, false));
  }

  /** Probes a closed stream, which has no live read, or an incomplete one, whose next snapshot no live read shows. */
  async #poll(signal: AbortSignal, needed = (): boolean => true): Promise<void> {
    while (!signal.aborted && needed()) {
      await new Condition().wait(signal, this.#stream.backoff.maxDelay, false);
      if (this.#attempt.signal === signal) await this.probe();
    }
  }

  async #recover(error: unknown, failures: number): Promise<void> {
    const { backoff } = this.#stream;
    const { signal } = this.#stop;
    if (signal.aborted) return;
    if (error instanceof Reconnect) {
      if (this.phase === "online") this.#enter("connecting");
      if (failures > 0) await this.#retry.wait(signal, pauseAfter(failures - 1, backoff), !this.closed);
      return;
    }
    if (hasStatus(error, 404, 410) && !isErrorPage(error))
      [this.gone, this.closed] = [hasCode(error, "stream-replaced") ? "replaced" : "missing", false];
    if (hasStatus(error, 403, 404)) clientOf(this.#stream).connection.credential.doubt();
    this.#enter("offline");
    const permanent = this.faults.failed("read", error);
    await this.#retry.wait(
      signal,
      isRefusal(error) ? backoff.maxDelay : pauseAfter(failures, backoff, error),
      !permanent,
    );
  }
}
