// Checks that a stream still has what a mirror has read. Offsets alone do not show that.
import { concat } from "../bytes.js";
import { hasStatus, isErrorPage } from "../errors.js";
import { type Batch, readBatch } from "../live.js";
import { distance, rewind, sameIncarnation } from "../offsets.js";
import { readWhole } from "../resume.js";
import { clientOf, type Head, type Stream } from "../stream.js";
import { withQuery } from "../urls.js";
import type { Format } from "./format.js";
import { download } from "./handshake.js";
import type { Ledger } from "./ledger.js";
import type { Anchor, Mirror } from "./mirror.js";
import { Ranges } from "./ranges.js";
import { extend, matches, splitsMessage, type Step } from "./trail.js";

/** For how long after its start a download or a check vouches for the next request. A rollback takes longer. */
export const freshMs = 2000;

/**
 * How much a check reads to compare the last messages. Only a whole message can be compared.
 *
 * - `idle`: up to `cheapBytes`, so that an idle client does not download a large message at each reconnect.
 * - `careful`: up to `carefulBytes`, which does not hold up `flush` or `destroy` on a slow link.
 * - `thorough`: any size.
 */
export type Depth = "idle" | "careful" | "thorough";

const cheapBytes = 1 << 10;
const carefulBytes = 16 << 10;

/** The messages before an anchor that a check can compare. */
interface Comparison {
  from: string;
  to: string;
  /** The steps of the anchor's trail that the stream retains. */
  trail: readonly Step[];
  /** The mirror knew a snapshot at the anchor. */
  afterSnapshot: boolean;
  /** Only a `required` comparison can lead to a download of the document if the messages cannot be read. */
  need: "required" | "optional" | "none";
}

/** `refused` and `trimmed` say why the messages could not be read. */
type Outcome = "same" | "different" | "skipped" | "refused" | "trimmed";

const retains = ({ retainedOffset }: Head, offset: string): boolean => distance(retainedOffset ?? offset, offset) >= 0;

/** Decides what to read. If a mirror in doubt is about to build on the messages, any size is read at any `depth`. */
function planComparison(anchor: Anchor, head: Head, depth: Depth, inDoubt: boolean): Comparison {
  const { offset: to, digest } = anchor;
  const afterSnapshot = digest !== undefined;
  const trail = anchor.trail.filter(([start]) => retains(head, start));
  const from = trail[0]?.[0] ?? startOfUpdates(anchor, head);
  const messages = { from, to, trail, afterSnapshot };
  if (!inDoubt && trail.length === 0) return { ...messages, need: "none" };

  const size = distance(from, to);
  const buildsOnDoubt = inDoubt && head.offset !== to;
  if (depth === "thorough" || buildsOnDoubt || size <= cheapBytes) return { ...messages, need: "required" };
  return { ...messages, need: depth === "careful" && size <= carefulBytes ? "optional" : "none" };
}

/** Returns the offset of the anchor's snapshot, or else the stream's first. Its incarnation may not be the anchor's. */
function startOfUpdates({ offset, digest, bytes }: Anchor, { retainedOffset, snapshotOffset }: Head): string {
  if (digest === undefined && retainedOffset !== undefined) return retainedOffset;
  if (bytes > 0 && snapshotOffset !== undefined && distance(snapshotOffset, offset) === bytes) return snapshotOffset;
  return rewind(offset, Math.max(bytes, 0));
}

/** Returns the outcome, if the stream's HEAD decides it without a read. */
function compareHead({ offset, digest, trail }: Anchor, head: Head): Outcome | undefined {
  if (digest !== undefined && head.snapshotDigest === undefined) return "different";
  if (digest === head.snapshotDigest && head.snapshotOffset === offset) return "same"; // the digest covers all messages
  // A trim ends between two appends, and each append consists of whole messages.
  if (head.retainedOffset !== undefined && splitsMessage(trail, offset, head.retainedOffset)) return "different";
  return undefined;
}

/** Reports whether checking the anchor takes a read that is too large for the depth `careful`. */
export function exceedsCareful(anchor: Anchor, head: Head): boolean {
  if (compareHead(anchor, head) !== undefined) return false;
  return anchor.trail.some(([start]) => retains(head, start) && distance(start, anchor.offset) > carefulBytes);
}

/** Compares mirrors with one stream. It makes a mirror stale if they differ, and throws if a request fails. */
export class Verifier {
  constructor(
    private readonly stream: Stream,
    private readonly format: Format,
    private readonly ledger: Ledger,
    private readonly signal: AbortSignal,
  ) {}

  /**
   * Checks each anchor, until the mirror is stale. Returns `head`, or a later HEAD if the stream was trimmed during the
   * check. A later HEAD may show another snapshot.
   */
  async checkAnchors(mirror: Mirror, anchors: readonly Anchor[], head: Head, depth: Depth): Promise<Head> {
    let latest = head;
    for (const anchor of anchors) {
      if (!mirror.stale) latest = await this.#checkAnchor(mirror, anchor, latest, depth);
    }
    return latest;
  }

  /** Checks one anchor, and returns the HEAD that it relied on. A doubt stays open if nothing was compared. */
  async #checkAnchor(mirror: Mirror, anchor: Anchor, head: Head, depth: Depth): Promise<Head> {
    const endDoubt = anchor === mirror.unverified ? mirror.verifying() : undefined;
    const inDoubt = endDoubt !== undefined;
    const comparison = planComparison(anchor, head, depth, inDoubt);
    const outcome = compareHead(anchor, head) ?? (await this.#compareMessages(mirror, comparison));
    switch (outcome) {
      case "same":
        break;
      case "different":
        mirror.stale = true;
        break;
      case "skipped":
        return head;
      case "refused":
        if (!inDoubt || comparison.need !== "required") return head;
        await this.checkWhole(mirror);
        break;
      case "trimmed": {
        const later = retains(head, comparison.from) ? await this.stream.head({ signal: this.signal }) : head;
        const replaced = later.createdAt !== head.createdAt || !sameIncarnation(later.offset, head.offset);
        const trimmedMeanwhile = retains(head, comparison.from) && !retains(later, comparison.from);
        // The messages after the trim can still be compared.
        if (trimmedMeanwhile && !replaced) return this.#checkAnchor(mirror, anchor, later, depth);
        if (replaced || comparison.need === "required") mirror.stale = true;
        return head;
      }
    }
    if (!mirror.stale) endDoubt?.();
    return head;
  }

  /** Reads and compares the messages. A mirror without a trail gets one from them. */
  async #compareMessages(mirror: Mirror, { from, to, trail, need, afterSnapshot }: Comparison): Promise<Outcome> {
    if (need === "none") return "skipped";
    if (afterSnapshot && from === to) return "different"; // the mirror ends at a snapshot that the stream does not show
    const messages = await this.#read(from, to, trail);
    if (messages === "refused" || messages === "trimmed") return messages;
    if (messages === undefined) return "different";
    // There is no trail after a stray message, or in a state of an earlier release. The mirror must then have the
    // updates after its snapshot.
    const same = trail.length > 0 ? matches(trail, messages) : messages.every((message) => this.#has(mirror, message));
    if (!same) return "different";
    if (mirror.trail.length === 0 && mirror.offset === to) mirror.trail = extend([], messages, from, to);
    return "same";
  }

  /** Downloads the document, and compares all operations. */
  async checkWhole(mirror: Mirror): Promise<void> {
    const had = new Ranges().addAll(mirror.received);
    const [fresh] = await download(this.stream, this.format, this.ledger, () => undefined, this.signal);
    for (const each of [fresh, mirror]) each.refresh();
    if (!fresh.received.covers(had) || (fresh.offset <= mirror.offset && !mirror.received.covers(fresh.received)))
      mirror.stale = true;
  }

  #has({ received }: Mirror, message: unknown): boolean {
    try {
      return received.covers(
        this.ledger.local.inspect(message instanceof Uint8Array ? message : Uint8Array.fromBase64(String(message)))
          .ranges,
      );
    } catch {
      return true; // every client skips it
    }
  }

  /**
   * Returns the messages between two offsets, if the stream has both. A relay may refuse such reads, or drop their
   * limit.
   */
  async #read(
    from: string,
    to: string,
    trail: readonly Step[],
  ): Promise<unknown[] | "refused" | "trimmed" | undefined> {
    const { stream, signal } = this;
    const pages: Batch[] = [];
    let offset = from;
    try {
      while (distance(offset, to) > 0 && !pages.at(-1)?.upToDate) {
        // A CDN may ignore no-store, and answer with the bytes from before a rollback.
        const cursor = String(Math.floor(Math.random() * 2 ** 31));
        const url = withQuery(stream.url, { offset, max_bytes: String(distance(offset, to)), cursor });
        const page = await readBatch(
          await readWhole(clientOf(stream).connection.withoutRetries(), url, { signal, cache: "no-store" }),
        );
        pages.push(page);
        ({ offset } = page);
      }
    } catch (error) {
      if (hasStatus(error, 400) && !isErrorPage(error)) return undefined;
      if (hasStatus(error, 410) && !isErrorPage(error)) return "trimmed";
      if (hasStatus(error, 403, 405) || (hasStatus(error, 400, 404) && isErrorPage(error))) return "refused";
      throw error;
    }
    const messages = this.format.decode({
      messages: pages.flatMap((page) => page.messages),
      parts: [concat(pages.map((page) => page.bytes))],
    });
    if (distance(to, offset) > 0 && trail.length > 0)
      return messages.slice(
        0,
        trail.reduce((sum, [, count]) => sum + count, 0),
      );
    return distance(to, offset) === 0 ? messages : undefined;
  }
}
