// Checks that a stream still has what a mirror has read. Offsets alone do not show that.
import { concat, fromBase64 } from "../bytes.js";
import { hasStatus, isErrorPage } from "../errors.js";
import { type Batch, readBatch } from "../live.js";
import { distance, rewind } from "../offsets.js";
import { readWhole } from "../resume.js";
import { clientOf, type Head, type Stream } from "../stream.js";
import { withQuery } from "../urls.js";
import type { Format } from "./format.js";
import { download } from "./handshake.js";
import type { Ledger } from "./ledger.js";
import type { Anchor, Mirror } from "./mirror.js";
import { Ranges } from "./ranges.js";
import { extend, matches, type Step } from "./trail.js";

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

/** Compares mirrors with one stream. It makes a mirror stale if they differ, and throws if a request fails. */
export class Verifier {
  constructor(
    private readonly stream: Stream,
    private readonly format: Format,
    private readonly ledger: Ledger,
    private readonly signal: AbortSignal,
  ) {}

  /** Checks each anchor, until the mirror is stale. */
  async checkAnchors(mirror: Mirror, anchors: readonly Anchor[], head: Head, depth: Depth): Promise<void> {
    for (const anchor of anchors) {
      if (!mirror.stale) await this.#checkAnchor(mirror, anchor, head, depth);
    }
  }

  /**
   * Compares the messages before an anchor. If a mirror in doubt is about to build on them, the check is thorough at
   * any `depth`. A doubt stays open if its messages were not compared.
   */
  async #checkAnchor(mirror: Mirror, anchor: Anchor, head: Head, depth: Depth): Promise<void> {
    const { offset, digest, bytes } = anchor;
    const verified = anchor === mirror.unverified ? mirror.verifying() : undefined;
    const trail = anchor.trail.filter(([start]) => distance(head.retainedOffset ?? start, start) >= 0);
    const from =
      trail[0]?.[0] ?? (digest === undefined ? head.retainedOffset : undefined) ?? rewind(offset, Math.max(bytes, 0));
    const size = distance(from, offset);
    const buildsOnDoubt = verified !== undefined && head.offset !== offset;
    // If the messages cannot be read, only a required comparison of a doubt leads to a download of the document.
    const required = depth === "thorough" || buildsOnDoubt || size <= cheapBytes;
    const affordable = depth === "careful" && size <= carefulBytes;
    if (digest !== undefined && head.snapshotDigest === undefined) {
      mirror.stale = true;
    } else if (digest === head.snapshotDigest && head.snapshotOffset === offset) {
      // The digest covers all messages.
    } else if (!(required || affordable) || (!verified && trail.length === 0)) {
      return;
    } else {
      const messages = from === offset && digest !== undefined ? undefined : await this.#read(from, offset, trail);
      if (messages === "refused" || messages === "trimmed") {
        if (!required || !verified) return;
        if (messages === "trimmed") mirror.stale = true;
        else await this.checkWhole(mirror);
      } else {
        // There is no trail after a stray message, or in a state of an earlier release. The mirror must then have the
        // updates after its snapshot.
        const same =
          messages &&
          (trail.length > 0 ? matches(trail, messages) : messages.every((message) => this.#has(mirror, message)));
        if (!same) mirror.stale = true;
        else if (mirror.trail.length === 0 && mirror.offset === offset)
          mirror.trail = extend([], messages, from, offset);
      }
    }
    if (!mirror.stale) verified?.();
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
        this.ledger.local.inspect(message instanceof Uint8Array ? message : fromBase64(String(message))).ranges,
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
