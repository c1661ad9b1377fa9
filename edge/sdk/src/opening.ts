// Opens a document: finds where its history begins, downloads that, and follows the stream.
import { fetchSnapshot, loadBootstrap } from "./bootstrap.js";
import type { Cancel, Connection } from "./connection.js";
import { hasCode, hasStatus } from "./errors.js";
import { type Batch, readBatch } from "./live.js";
import { isStart } from "./offsets.js";
import { Reading } from "./reading.js";
import type { Bootstrap, DocumentEvent, Head } from "./results.js";
import { pauseAfter } from "./retries.js";
import type { Place } from "./urls.js";
import { Scope, sleep } from "./wait.js";

/** The options of `Stream.open`. */
export interface OpenOptions {
  /** Begin with the fold of a State stream that has one, instead of its history or snapshot. */
  compacted?: boolean;
  /**
   * The maximum number of stream bytes in a batch. By default, the whole history is one batch, which is held in memory.
   * With this option, the history arrives in several batches, each read when you ask for it, and only the first has
   * `reset`.
   *
   * A snapshot, a JSON message or an append to a Yjs document that is larger arrives whole. Other batches of bytes may
   * end inside an append. A relay must allow the requests that this option needs: HEAD, the snapshot's own route, and
   * reads with `max_bytes`.
   */
  maxBytes?: number;
}

/** What an `Opening` needs of its `Stream`. */
interface Source {
  readonly url: string;
  head(cancel: Cancel): Promise<Head>;
}

/** Returns a `catch` handler that turns some refusals into `undefined`. */
const unlessStatus =
  (...statuses: number[]) =>
  (error: unknown): undefined => {
    if (!hasStatus(error, ...statuses)) throw error;
  };

/** One call of `Stream.open`. */
export class Opening<T> {
  readonly #reading: Reading<T>;

  constructor(
    private readonly stream: Source,
    private readonly place: Place,
    private readonly connection: Connection,
    private readonly options: OpenOptions,
    private readonly signal: AbortSignal,
  ) {
    this.#reading = new Reading(connection, stream.url, options.maxBytes, signal);
  }

  async *events(): AsyncGenerator<DocumentEvent<T>> {
    const { signal } = this;
    const paged = this.options.maxBytes !== undefined;
    for (;;) {
      let following = false;
      try {
        const [head, start] = await (paged ? this.#firstPage() : this.#begin());
        yield { ...start, reset: true };
        if (start.closed) return;
        const { contentType } = head && head.createdAt === start.createdAt ? head : await this.stream.head({ signal });
        following = true;
        let { offset, upToDate } = start;
        while (paged && !upToDate) {
          const page = (await readBatch(await this.#reading.page(offset))) as Batch<T>;
          ({ offset, upToDate } = page);
          yield { ...page, reset: false };
          if (page.closed) return;
        }
        for await (const batch of this.#reading.follow(offset, contentType)) yield { ...batch, reset: false };
        return;
      } catch (error) {
        if (signal.aborted) return;
        if (!following || !hasStatus(error, 410)) throw error;
      }
    }
  }

  #beginsWithFold({ compactedOffset, snapshotOffset, retainedOffset }: Head): boolean {
    return (
      compactedOffset !== undefined &&
      (Boolean(this.options.compacted) || (snapshotOffset === undefined && !isStart(retainedOffset ?? "0_")))
    );
  }

  /**
   * Returns the stream's HEAD and the whole history. Few streams begin with a fold, so the bootstrap does not wait for
   * the HEAD.
   */
  async #begin(): Promise<[Head | undefined, Bootstrap<T>]> {
    const scope = new Scope(this.signal);
    try {
      // The refusal of a HEAD has no code, so the bootstrap gets to report it.
      const asked = this.stream.head({ signal: this.signal }).catch(unlessStatus(400, 401, 403, 404, 410));
      const early = this.options.compacted
        ? undefined
        : loadBootstrap<T>(this.connection, this.place, scope.signal, false);
      early?.catch(() => undefined); // it may never be awaited
      const head = await asked;
      if (head && this.#beginsWithFold(head)) {
        scope.abort();
        return [head, (await this.#fold(head)) ?? (await this.#start(head))];
      }
      const start = await early;
      // The bootstrap may be older than the HEAD, and lack the snapshot that makes the fold unnecessary.
      const outdated = start?.truncated && head?.snapshotOffset !== undefined;
      return [head, await this.#start(head, outdated ? undefined : start)];
    } finally {
      scope.abort();
    }
  }

  /**
   * Returns the bootstrap, or else the fold. A bootstrap has only the written messages, and so lacks the rows before a
   * trim.
   */
  async #start(head: Head | undefined, loaded?: Bootstrap<T>): Promise<Bootstrap<T>> {
    const start = loaded ?? (await loadBootstrap<T>(this.connection, this.place, this.signal, false));
    const overtaken = start.truncated && start.retainedOffset !== head?.retainedOffset; // by a trim after the HEAD
    return (overtaken ? await this.#fold(await this.stream.head({ signal: this.signal })) : undefined) ?? start;
  }

  /** Returns the fold and the messages after it in the form of a bootstrap, if there is a fold. */
  async #fold({ compactedOffset, retainedOffset, identity, createdAt }: Head): Promise<Bootstrap<T> | undefined> {
    if (compactedOffset === undefined) return undefined;
    const response = await this.#reading.page("-1").catch(unlessStatus(410));
    if (!response?.headers.has("Stream-Compacted-Offset")) return undefined; // it was removed after the HEAD
    return {
      ...((await readBatch(response)) as Batch<T>),
      snapshot: undefined,
      parts: [],
      truncated: false,
      retainedOffset,
      identity,
      createdAt,
    };
  }

  /**
   * Is `#begin` with only the first page of the history. It starts again if the stream changes between its requests.
   */
  async #firstPage(): Promise<[Head, Bootstrap<T>]> {
    const { stream, signal } = this;
    const describe = (): Promise<Head> =>
      stream.head({ signal }).catch(async (error: unknown) => {
        if (hasStatus(error, 400, 404, 410)) await this.#reading.page("now"); // the refusal of a HEAD has no code
        throw error;
      });
    for (let restarts = 0; ; restarts++) {
      const head = await describe();
      try {
        const start =
          (this.#beginsWithFold(head) ? await this.#fold(head) : undefined) ?? (await this.#afterSnapshot(head));
        // Every stream accepts the first offset, so the page may be that of a new stream.
        if ((await describe()).createdAt === head.createdAt) return [head, start];
      } catch (error) {
        if (!hasCode(error, "snapshot-not-found", "offset-not-retained", "offset-gone")) throw error;
      }
      await sleep(pauseAfter(restarts, this.connection.backoff), signal);
    }
  }

  async #afterSnapshot({ snapshotOffset, retainedOffset, identity, createdAt }: Head): Promise<Bootstrap<T>> {
    const snapshot =
      snapshotOffset === undefined
        ? undefined
        : await fetchSnapshot(this.place, snapshotOffset, (url) =>
            this.connection.request(url, { signal: this.signal }),
          );
    const page = (await readBatch(await this.#reading.page(snapshotOffset ?? retainedOffset ?? "-1"))) as Batch<T>;
    return {
      ...page,
      snapshot,
      parts: [],
      truncated: !snapshot && !isStart(retainedOffset ?? "0_"),
      retainedOffset,
      identity,
      createdAt,
    };
  }
}
