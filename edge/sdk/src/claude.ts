// A session store for the Claude Agent SDK, which the application installs.
import type { Bucket, ListedStream } from "./bucket.js";
import { encodeText } from "./bytes.js";
import { Appends, headOf } from "./claude/appends.js";
import {
  entriesOf,
  idOf,
  initialAttrs,
  isObject,
  type SessionEntry,
  type SessionKey,
  type SessionMessage,
} from "./claude/format.js";
import { Renewals } from "./claude/renewals.js";
import { type Cache, cacheOf, refresh } from "./claude/summaries.js";
import { hasCode, hasStatus } from "./errors.js";
import { json as jsonType } from "./media.js";
import type { Head } from "./results.js";
import { segmentOf } from "./segments.js";
import { type Stream, withoutRetries } from "./stream.js";
import { escapeName } from "./urls.js";
import type { Attrs } from "./writing.js";

export type { SessionEntry, SessionKey, SessionMessage };

/** The options of a `SessionStore`. */
export interface SessionStoreOptions {
  /**
   * The names of the store's streams begin with this prefix and a slash. It has at most 128 bytes. The default is
   * `claude`.
   */
  prefix?: string;
  /**
   * A new session expires after this many seconds without use. An append or a load renews all transcripts of the
   * session, at most once in a quarter of this time. An existing session keeps its TTL, also for new subagents. If that
   * differs, the store warns once.
   */
  ttlSeconds?: number;
}

/** `id` is its session ID or subpath. */
type Transcript = ListedStream & { id: string };

type Session = Cache & { sessionId: string };

const maxPrefixBytes = 128;
const maxTrimmed = 1000;

/** How many transcripts a listing reads at once. */
const parallelReads = 8;

/** A `catch` handler that turns a missing stream into `undefined`. */
function unlessMissing(error: unknown): undefined {
  if (!hasCode(error, "stream-not-found", "stream-gone")) throw error;
}

/**
 * A session store for the Claude Agent SDK. Pass it as the option `sessionStore`. Each transcript is one JSON stream,
 * in the same format as the Python package's store uses.
 *
 * If an append keeps failing, the framework drops its entries, and only emits a `mirror_error` message.
 * docs/use/session-stores.md shows the check and the repair.
 */
export class SessionStore {
  readonly #bucket: Bucket;
  readonly #prefix: string;
  readonly #ttlSeconds: number | undefined;
  readonly #appends = new Appends();
  readonly #renewals = new Renewals();
  #warnedOfTtl = false;
  /** The streams of whose trim the store has warned. */
  readonly #trimmed = new Set<string>();
  /** For each session with writes in progress, the end of the last. */
  readonly #writes = new Map<string, Promise<unknown>>();

  /** The bucket's credential must permit reading, appending, creating and deleting below the prefix. */
  constructor(bucket: Bucket, { prefix = "claude", ttlSeconds }: SessionStoreOptions = {}) {
    escapeName(prefix);
    if (encodeText(prefix).length > maxPrefixBytes)
      throw new TypeError(`the prefix has at most ${String(maxPrefixBytes)} bytes`);
    if (ttlSeconds !== undefined && (!Number.isSafeInteger(ttlSeconds) || ttlSeconds < 1))
      throw new TypeError("ttlSeconds is a positive integer");
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#ttlSeconds = ttlSeconds;
  }

  /**
   * Returns the name of a transcript's stream, for a signed URL or a live read. Its messages are of the type
   * `SessionMessage`.
   */
  async streamName(key: SessionKey): Promise<string> {
    return key.subpath === undefined
      ? (await this.#sessions(key.projectKey)) + (await segmentOf(key.sessionId))
      : (await this.#subpaths(key)) + (await segmentOf(key.subpath));
  }

  /**
   * Stores the entries atomically, and exactly once. After a failure, a call with the same entries counts as a retry.
   */
  async append({ ...key }: SessionKey, entries: SessionEntry[]): Promise<void> {
    const attrs = initialAttrs(key);
    if (!entries.every(isObject)) throw new TypeError("the entries of a transcript are objects");
    if (entries.length === 0) return;
    const json = JSON.stringify(entries); // the caller may change them while they wait
    await this.#inTurn(key, () =>
      key.subpath === undefined ? this.#appendToMain(key, json, attrs) : this.#appendToSubpath(key, json, attrs),
    );
  }

  async #appendToMain(key: SessionKey, json: string, attrs: Attrs | undefined): Promise<void> {
    const stream = await this.#stream(key);
    const main = await this.#appends.append(stream, json, { attrs, ttlSeconds: this.#ttlSeconds });
    this.#warnOfTtl(main);
    await this.#renew(key, main);
    const once = withoutRetries(stream);
    try {
      await refresh(once, key, await once.attrs(), false);
    } catch {
      // The entries are stored, and the next listing refreshes the cached summary.
    }
  }

  /** A new subpath gets the TTL of its session's main transcript, if that exists. */
  async #appendToSubpath(key: SessionKey, json: string, attrs: Attrs | undefined): Promise<void> {
    const stream = await this.#stream(key);
    const main = await headOf(await this.#stream({ ...key, subpath: undefined }));
    await this.#appends.append(stream, json, { attrs, ttlSeconds: main ? main.ttlSeconds : this.#ttlSeconds });
    this.#warnOfTtl(main);
    await this.#renew(key, main);
  }

  /**
   * Returns a transcript's entries, or `null` if it has none. An entry replaces an earlier one with the same `uuid`.
   */
  async load(key: SessionKey): Promise<SessionEntry[] | null> {
    const entries = new Map<unknown, SessionEntry>();
    try {
      for await (const { messages } of (await this.#stream(key)).read()) {
        for (const entry of entriesOf(messages)) {
          // An entry without a UUID is its own key, so it replaces no other.
          const hasUuid = typeof entry.uuid === "string" && entry.uuid !== "";
          entries.set(hasUuid ? entry.uuid : entry, entry);
        }
      }
    } catch (error) {
      unlessMissing(error);
      await this.#checkBucket(key);
      return null;
    }
    const head = await this.#tryHead(key);
    const main = key.subpath === undefined ? head : await this.#tryHead({ ...key, subpath: undefined });
    this.#warnOfTrim(await this.streamName(key), head);
    this.#warnOfTtl(main);
    await this.#renew(key, main);
    return entries.size > 0 ? [...entries.values()] : null;
  }

  /** `mtime` is the time of a session's last append, by its writer's clock. No read changes it. */
  async listSessions(projectKey: string): Promise<{ sessionId: string; mtime: number }[]> {
    return (await this.#caches(projectKey, false)).map(({ sessionId, time }) => ({ sessionId, mtime: time }));
  }

  /**
   * It takes one request for each page of sessions, and reads only the transcripts whose cached summary is outdated or
   * too large.
   */
  async listSessionSummaries(
    projectKey: string,
  ): Promise<{ sessionId: string; mtime: number; data: Record<string, unknown> }[]> {
    return (await this.#caches(projectKey, true)).map(({ sessionId, time, data = {} }) => ({
      sessionId,
      mtime: time,
      data,
    }));
  }

  async listSubkeys(key: Omit<SessionKey, "subpath">): Promise<string[]> {
    return (await this.#transcripts(await this.#subpaths(key))).map(({ id }) => id);
  }

  /** Deletes a transcript if it exists. With the main one, it deletes those of all subpaths. */
  async delete({ ...key }: SessionKey): Promise<void> {
    const attrs = initialAttrs(key);
    const remove = async (stream: Stream): Promise<boolean> => {
      const existed = await stream.delete({ missingOk: true });
      this.#appends.forget(stream);
      return existed;
    };
    await this.#inTurn(key, async () => {
      if (key.subpath === undefined)
        for await (const { name } of this.#bucket.list(await this.#subpaths(key)))
          await remove(this.#bucket.stream(name));
      const stream = await this.#stream(key);
      if (await remove(stream)) return;
      // Only a creation tells a missing stream from one that the credential may not see.
      await stream.create({ contentType: jsonType, attrs, ttlSeconds: this.#ttlSeconds }).catch((error: unknown) => {
        if (!hasStatus(error, 409)) throw error;
      });
      await remove(stream);
    });
  }

  /** A failure returns `undefined`, because it must not fail a load that has its entries. */
  async #tryHead(key: SessionKey): Promise<Head | undefined> {
    const stream = await this.#stream(key);
    return stream.head().catch(() => undefined);
  }

  /** Warns once for all sessions, because a change of the option affects them all. */
  #warnOfTtl(main: Head | undefined): void {
    if (this.#warnedOfTtl || !main || main.ttlSeconds === this.#ttlSeconds) return;
    this.#warnedOfTtl = true;
    console.warn(
      `a session below ${this.#prefix} keeps its ttlSeconds of ${String(main.ttlSeconds)}, although the store has ${String(this.#ttlSeconds)}. ` +
        "A TTL is set when the session is created, by the store or by the bucket's default",
    );
  }

  /** A read from the start of a trimmed stream begins at what is left, so only HEAD shows the loss. */
  #warnOfTrim(name: string, head: Head | undefined): void {
    if (this.#trimmed.has(name) || !head?.firstRecord) return;
    if (this.#trimmed.size >= maxTrimmed) this.#trimmed.clear();
    this.#trimmed.add(name);
    console.warn(
      `${name}: retention or a trim has deleted the beginning of the session. Use ttlSeconds instead of the bucket's keep_bytes or keep_days`,
    );
  }

  /** Throws if the bucket is missing, which a listing reports but a read does not. */
  async #checkBucket(key: SessionKey): Promise<void> {
    const listing = this.#bucket.list(await this.streamName(key));
    await listing.next().catch((error: unknown) => {
      if (hasCode(error, "bucket-not-found")) throw error;
    });
    await listing.return(undefined);
  }

  /** Renews the session's other transcripts, with reads that return no data. */
  async #renew(key: SessionKey, mainHead: Head | undefined): Promise<void> {
    // Release 0.9 gave a new subpath the store's TTL instead of the session's.
    const ttlSeconds = Math.min(mainHead?.ttlSeconds ?? Infinity, this.#ttlSeconds ?? Infinity);
    if (ttlSeconds === Infinity) return;
    const main = await this.streamName({ ...key, subpath: undefined });
    await this.#renewals.run(main, ttlSeconds, async () => {
      const names = new Set([main]);
      for await (const { name } of this.#bucket.list(await this.#subpaths(key))) names.add(name);
      names.delete(await this.streamName(key));
      for (const name of names) {
        const read = this.#bucket.stream(name).read({ offset: "now" });
        await read.next().catch(unlessMissing);
        await read.return(undefined);
      }
    });
  }

  async #sessions(projectKey: string): Promise<string> {
    return `${this.#prefix}/${await segmentOf(projectKey)}/main/`;
  }

  async #subpaths({ projectKey, sessionId }: SessionKey): Promise<string> {
    return `${this.#prefix}/${await segmentOf(projectKey)}/sub/${await segmentOf(sessionId)}/`;
  }

  async #stream(key: SessionKey): Promise<Stream> {
    return this.#bucket.stream(await this.streamName(key));
  }

  /**
   * Runs the writes of a session in the order of the calls. They share one queue, so that a deletion follows the
   * appends to subpaths.
   */
  async #inTurn({ projectKey, sessionId }: SessionKey, write: () => Promise<void>): Promise<void> {
    const session = JSON.stringify([projectKey, sessionId]);
    const result = (this.#writes.get(session) ?? Promise.resolve()).then(write, write);
    this.#writes.set(session, result);
    try {
      await result;
    } finally {
      if (this.#writes.get(session) === result) this.#writes.delete(session);
    }
  }

  /** Returns the transcripts that have messages, and that the client may read. */
  async #transcripts(start: string): Promise<Transcript[]> {
    const found = [];
    for await (const listed of this.#bucket.list(start, { attrs: true })) {
      const id = idOf(listed.name.slice(start.length), listed.attrs);
      if (id !== undefined && listed.attrs && listed.size > 0) found.push({ ...listed, id });
    }
    return found;
  }

  async #caches(projectKey: string, needsData: boolean): Promise<Session[]> {
    const current = async ({ id: sessionId, name, offset, attrs = {} }: Transcript): Promise<Session[]> => {
      const stored = cacheOf(attrs);
      const usable = stored.offset === offset && (!needsData || stored.data);
      const cache = usable
        ? stored
        : await refresh(this.#bucket.stream(name), { projectKey, sessionId }, attrs, needsData).catch(unlessMissing);
      return cache ? [{ ...cache, sessionId }] : [];
    };
    const transcripts = await this.#transcripts(await this.#sessions(projectKey));
    const caches: Session[] = [];
    for (let at = 0; at < transcripts.length; at += parallelReads) {
      const batch = transcripts.slice(at, at + parallelReads);
      const found = await Promise.all(batch.map(current));
      caches.push(...found.flat());
    }
    return caches;
  }
}
