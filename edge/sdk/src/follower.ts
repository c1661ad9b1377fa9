import { now, Timer } from "./clock.js";
import type { Connection } from "./connection.js";
import { asError, hasStatus, isTemporary, UrsulaError } from "./errors.js";
import {
  type Batch,
  type ChannelEvent,
  channelEvent,
  listRequest,
  listUpdate,
  readBatch,
  streamBatches,
} from "./live.js";
import { readWhole } from "./resume.js";
import { pollMs, takeSlot } from "./slots.js";
import { type Place, withQuery } from "./urls.js";
import { Condition, Scope, sleep } from "./wait.js";

/** Listens to an awareness channel of a stream. Its methods do not throw. */
export interface Channel {
  readonly name: string;
  /** Where the next response continues. The follower advances it. */
  offset: string;
  /** A response carries the channel. */
  opened(): void;
  /** `ageMs` is for how long the server has retained the message. */
  receive(message: Uint8Array, ageMs: number): void;
  /** No messages arrive until the next `opened`. Without a reason, the stream's own read has ended. */
  lost(reason?: unknown): void;
}

/** A stream to follow. It is JSON or binary, because SSE changes the bytes of a text. */
export interface Followed {
  place: Place;
  contentType: string;
  offset: string;
  receive: (batch: Batch) => void;
  /**
   * Called before the first batch of each response, with the number of streams that share it. The server may have
   * restarted since the last.
   */
  resumed?: (streams: number) => void;
  channel?: Channel;
}

interface Reader extends Followed {
  /** Ends the read, at the end of a closed stream if there is no error. */
  end: (error?: unknown) => void;
  /** The response has reached the stream's tail. */
  current?: boolean;
  /** The response has had a batch of the stream. */
  begun?: boolean;
}

/** The server's limit of 10,000 entries, of which a stream with a channel takes two. */
const maxList = 5000;

/** How long a list waits for more streams before it reconnects. Its response goes on meanwhile. */
const gatherMs = 20;

/** How long streams are read without their channels after a temporary failure, and then until they are up to date. */
const retryChannelsMs = 3000;

/** Streams that are polled one by one get at most 20 requests a second. */
const pollMsPerReader = 50;

const nameOf = ({ place }: Reader): string => decodeURIComponent(place.list?.name ?? "");

/**
 * Follows streams on as few connections as it can: those of a bucket on one list request. Regular ends of a response
 * are hidden. After a failure it does not retry, so that its callers know that they are offline.
 */
export class Follower {
  readonly #groups = new Set<Map<string, Reader>>(); // the readers of each request, by URL
  readonly #responses = new Map<Map<string, Reader>, Scope>();
  readonly #poll = new Condition();

  /** With `oneBucket`, all streams can share a list. */
  constructor(
    private readonly connection: Connection,
    private readonly oneBucket: boolean,
  ) {}

  /**
   * Passes on batches, also empty ones. It resolves at the end of a closed stream, and rejects at a failure or when the
   * signal aborts.
   */
  follow(followed: Followed, signal: AbortSignal): Promise<void> {
    const { url } = followed.place;
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const joined = this.oneBucket
        ? [...this.#groups].find((group) => !group.has(url) && group.size < maxList)
        : undefined;
      const group = joined ?? new Map<string, Reader>();
      const abort = (): void => {
        reader.end(signal.reason);
      };
      const reader: Reader = {
        ...followed,
        end: (error) => {
          if (group.get(url) !== reader) return;
          group.delete(url);
          signal.removeEventListener("abort", abort);
          if (group.size === 0) this.#responses.get(group)?.abort();
          reader.channel?.lost();
          if (error === undefined) resolve();
          else reject(asError(error));
        },
      };
      signal.addEventListener("abort", abort);
      group.set(url, reader);
      if (joined) abortAfter(gatherMs, this.#responses.get(group));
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
    for (let first; (first = group.values().next().value);) {
      const [scope, readers, soonest] = [new Scope(), [...group.values()], now() + gatherMs];
      this.#responses.set(group, scope);
      for (const reader of readers) reader.begun = false;
      try {
        release ??= await takeSlot(first.place.url);
        const live = release !== undefined;
        if (!(await this.#readWithChannels(group, readers, first, live, scope)))
          await this.#readAlone(group, readers, first, live, scope.signal);
      } catch (error) {
        if (!scope.signal.aborted) for (const reader of readers) reader.end(error);
      }
      // Between two responses nothing drives the timers of a hidden page, so only a response that ended at once gets a
      // pause.
      const pause = scope.signal.aborted ? 0 : soonest - now();
      scope.abort();
      if (group.size > 0 && pause > 0) await sleep(pause);
    }
    this.#groups.delete(group);
    this.#responses.delete(group);
    release?.();
  }

  /**
   * Reports whether it got a response. If not, the streams must be read without their channels: presence never holds up
   * a document.
   */
  async #readWithChannels(
    group: Map<string, Reader>,
    readers: Reader[],
    { place: { list } }: Reader,
    live: boolean,
    scope: Scope,
  ): Promise<boolean> {
    const listeners = readers.filter((reader) => reader.channel);
    if (listeners.length === 0) return false;
    let failure: Error | undefined;
    if (!list)
      failure = new UrsulaError(
        400,
        "presence-unsupported",
        "the stream's URL does not show its bucket: open the stream through a Bucket",
      );
    else if (!live) failure = new Error("the browser has no connection to spare for presence");
    else failure = await this.#readList(group, readers, listeners, list.url, live, scope.signal);
    if (!failure) return true;
    for (const { place, channel } of listeners) if (group.get(place.url)?.channel === channel) channel?.lost(failure);
    for (const reader of readers) reader.current = false;
    // The next response tries again. After a temporary failure it comes early, but not so early that a large update
    // never arrives.
    if (live && isTemporary(failure))
      abortAfter(retryChannelsMs, scope, () =>
        readers.every((reader) => reader.current === true || group.get(reader.place.url) !== reader),
      );
    return false;
  }

  async #readAlone(
    group: Map<string, Reader>,
    readers: Reader[],
    first: Reader,
    live: boolean,
    signal: AbortSignal,
  ): Promise<void> {
    const { list } = first.place;
    if (readers.length === 1 || !list)
      return live ? this.#readStream(group, first, signal) : this.#readByPolls(group, readers, signal);
    const failure = await this.#readList(group, readers, [], list.url, live, signal);
    if (!failure) return;
    if (!hasStatus(failure, 400, 403, 404, 405, 413)) throw failure;
    // The refusal is about the list, not its streams. It may come from a proxy, so the next response tries a list
    // again.
    await this.#readByPolls(group, readers, signal);
  }

  async #readStream(group: Map<string, Reader>, reader: Reader, signal: AbortSignal): Promise<void> {
    let silent = true;
    for await (const batch of streamBatches(
      this.connection.response(withQuery(reader.place.url, { offset: reader.offset, live: "sse" }), { signal }),
      reader.contentType,
    )) {
      silent = false;
      deliver(group, reader, batch);
    }
    if (silent) throw new Error("a live read has ended without an event");
  }

  /**
   * Unless it is `live`, it is a poll: it disconnects when all streams are up to date. It carries the channels of the
   * `listeners`. If the request fails before its response begins, it returns the error.
   */
  async #readList(
    group: Map<string, Reader>,
    readers: Reader[],
    listeners: Reader[],
    listing: string,
    live: boolean,
    signal: AbortSignal,
  ): Promise<Error | undefined> {
    const named = new Map(readers.map((reader) => [nameOf(reader), reader]));
    const channels = listeners.flatMap((reader) =>
      reader.channel ? [{ name: nameOf(reader), offset: reader.channel.offset, channel: reader.channel.name }] : [],
    );
    const [url, init] = listRequest(listing, [
      ...Array.from(named, ([name, { offset }]) => ({ name, offset })),
      ...channels,
    ]);
    const [behind, due] = [new Set(readers), live ? undefined : this.#poll.wait(signal, pollMs)];
    let [opened, silent] = [false, true];
    try {
      for await (const event of this.connection.response(url, { ...init, signal })) {
        opened = true;
        const heard = channelEvent(event);
        if (heard) deliverPresence(group, named.get(heard.name), heard);
        if (heard || !["data", "error", "delayed"].includes(event.event ?? "")) continue;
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
      if (opened || signal.aborted) throw error;
      return asError(error);
    }
    if (silent) throw new Error("a live read has ended without an event");
    await due;
    return undefined;
  }

  async #readByPolls(group: Map<string, Reader>, readers: Reader[], signal: AbortSignal): Promise<void> {
    const due = this.#poll.wait(signal, Math.max(pollMs, pollMsPerReader * readers.length));
    const current = await Promise.all(
      readers.map(async (reader) => {
        try {
          const batch = await readBatch(
            await readWhole(this.connection.withoutRetries(), withQuery(reader.place.url, { offset: reader.offset }), {
              signal,
            }),
          );
          deliver(group, reader, batch);
          return batch.upToDate;
        } catch (error) {
          if (!signal.aborted) reader.end(error);
          return true;
        }
      }),
    );
    if (current.every(Boolean)) await due;
  }
}

/** Aborts after the first period of `ms` at whose end that is `allowed`. */
function abortAfter(ms: number, scope: Scope | undefined, allowed = (): boolean => true): void {
  if (!scope || scope.signal.aborted) return;
  new Timer(
    ms,
    () => {
      if (allowed()) scope.abort();
      else abortAfter(ms, scope, allowed);
    },
    false,
  );
}

function deliver(group: Map<string, Reader>, reader: Reader, batch: Batch): void {
  if (group.get(reader.place.url) !== reader) return;
  reader.offset = batch.offset;
  reader.current ||= batch.upToDate;
  try {
    if (!reader.begun) reader.resumed?.(group.size);
    reader.begun = true;
    reader.receive(batch);
    if (batch.closed) reader.end();
  } catch (error) {
    reader.end(error);
  }
}

function deliverPresence(group: Map<string, Reader>, reader: Reader | undefined, event: ChannelEvent): void {
  if (!reader?.channel || group.get(reader.place.url) !== reader) return;
  const { channel } = reader;
  if (event.type === "open" || event.type === "message") channel.offset = event.offset;
  if (event.type === "open") channel.opened();
  if (event.type === "message") channel.receive(event.message, event.ageMs);
  // The stream gets those too.
  if (event.type === "error") channel.lost(hasStatus(event.error, 401, 403, 404, 410) ? undefined : event.error);
}
