import { type Connection, header } from "./connection.js";
import { asError, hasStatus } from "./errors.js";
import { type Batch, listRequest, listUpdate, streamBatches } from "./live.js";
import { pollMs, takeSlot } from "./slots.js";
import { withQuery } from "./urls.js";
import { Condition, Scope, sleep } from "./wait.js";

interface Reader {
  url: string;
  offset: string;
  receive: (batch: Batch) => void;
  /** Ends the read, at the end of a closed stream if there is no error. */
  end: (error?: unknown) => void;
}

/** The server's limit. */
const maxList = 10_000;

/** How long a list waits for more streams before it reconnects. */
const gatherMs = 20;

/** Streams that are polled one by one get at most 20 requests a second. */
const pollMsPerReader = 50;

/**
 * Follows JSON streams on as few connections as it can: those of a bucket on one list request. Regular ends of a response
 * are hidden. After a failure it does not retry, so that its callers know that they are offline.
 */
export class Follower {
  readonly #groups = new Set<Map<string, Reader>>(); // the readers of each request, by URL
  readonly #responses = new Map<Map<string, Reader>, Scope>();
  readonly #poll = new Condition();

  constructor(
    private readonly connection: Connection,
    private readonly bucket: { root: string; listing: string } | undefined,
  ) {}

  /** Passes on batches, also empty ones. It resolves at the end of a closed stream, and rejects at a failure or when the signal aborts. */
  follow(url: string, offset: string, receive: (batch: Batch) => void, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const joined = this.bucket && [...this.#groups].find((group) => !group.has(url) && group.size < maxList);
      const group = joined ?? new Map<string, Reader>();
      const abort = (): void => { reader.end(signal.reason); };
      const reader: Reader = {
        url, offset, receive,
        end: (error) => {
          if (group.get(url) !== reader) return;
          group.delete(url);
          signal.removeEventListener("abort", abort);
          if (group.size === 0) this.#responses.get(group)?.abort();
          if (error === undefined) resolve();
          else reject(asError(error));
        },
      };
      signal.addEventListener("abort", abort);
      group.set(url, reader);
      if (joined) this.#responses.get(group)?.abort();
      else void this.#run(group);
    });
  }

  /** Has the streams that are polled read now. */
  hurry(): void {
    this.#poll.notify();
  }

  async #run(group: Map<string, Reader>): Promise<void> {
    this.#groups.add(group);
    let release: (() => void) | undefined;
    for (let first; (first = group.values().next().value); ) {
      const [scope, readers] = [new Scope(), [...group.values()]];
      this.#responses.set(group, scope);
      try {
        release ??= await takeSlot(first.url);
        if (readers.length > 1 && this.bucket) await this.#readList(group, readers, this.bucket, release !== undefined, scope.signal);
        else if (release) await this.#readStream(group, first, scope.signal);
        else await this.#readByPolls(group, readers, scope.signal);
      } catch (error) {
        if (!scope.signal.aborted) for (const reader of readers) reader.end(error);
      }
      scope.abort();
      if (group.size > 0) await sleep(gatherMs);
    }
    this.#groups.delete(group);
    this.#responses.delete(group);
    release?.();
  }

  async #readStream(group: Map<string, Reader>, reader: Reader, signal: AbortSignal): Promise<void> {
    let silent = true;
    for await (const batch of streamBatches(this.connection.response(withQuery(reader.url, { offset: reader.offset, live: "sse" }), { signal }), true)) {
      silent = false;
      deliver(group, reader, batch);
    }
    if (silent) throw new Error("a live read has ended without an event");
  }

  /** Unless it is `live`, it is a poll: it disconnects when all streams are up to date. */
  async #readList(group: Map<string, Reader>, readers: Reader[], bucket: { root: string; listing: string }, live: boolean, signal: AbortSignal): Promise<void> {
    const named = new Map(readers.map((reader) => [decodeURIComponent(reader.url.slice(bucket.root.length)), reader]));
    const [url, init] = listRequest(bucket.listing, Array.from(named, ([name, { offset }]) => [name, offset] as const));
    const [behind, due] = [new Set(readers), live ? undefined : this.#poll.wait(signal, pollMs)];
    let silent = true;
    try {
      for await (const event of this.connection.response(url, { ...init, signal })) {
        if (!["data", "error", "delayed"].includes(event.event ?? "")) continue;
        silent = false;
        const update = listUpdate(event);
        const reader = named.get(update.name);
        if (!reader) continue;
        if (update.type === "batch") deliver(group, reader, update);
        else reader.end(update.error);
        if (update.type === "error" || update.upToDate || update.closed) behind.delete(reader);
        if (!live && behind.size === 0) break;
      }
    } catch (error) {
      if (!hasStatus(error, 400, 403, 404, 405, 413)) throw error;
      // The refusal is about the list, not its streams. It may come from a proxy, so the next response tries a list again.
      return this.#readByPolls(group, readers, signal);
    }
    if (silent) throw new Error("a live read has ended without an event");
    await due;
  }

  async #readByPolls(group: Map<string, Reader>, readers: Reader[], signal: AbortSignal): Promise<void> {
    const due = this.#poll.wait(signal, Math.max(pollMs, pollMsPerReader * readers.length));
    const current = await Promise.all(readers.map(async (reader) => {
      try {
        const response = await this.connection.once(withQuery(reader.url, { offset: reader.offset }), { signal });
        const [offset, upToDate, closed] = [header(response, "Stream-Next-Offset"), response.headers.has("Stream-Up-To-Date"), response.headers.has("Stream-Closed")];
        deliver(group, reader, { messages: (await response.json()) as unknown[], bytes: new Uint8Array(), offset, upToDate, closed });
        return upToDate;
      } catch (error) {
        if (!signal.aborted) reader.end(error);
        return true;
      }
    }));
    if (current.every(Boolean)) await due;
  }
}

function deliver(group: Map<string, Reader>, reader: Reader, batch: Batch): void {
  if (group.get(reader.url) !== reader) return;
  reader.offset = batch.offset;
  try {
    reader.receive(batch);
    if (batch.closed) reader.end();
  } catch (error) {
    reader.end(error);
  }
}
