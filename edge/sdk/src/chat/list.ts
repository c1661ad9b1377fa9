// A user's list of chats: a JSON stream of changes, and a snapshot of their sum. See docs/internals/formats/chat.md.
import { decodeText, encodeText } from "../bytes.js";
import type { Cancel } from "../connection.js";
import { hasCode, hasStatus } from "../errors.js";
import { json } from "../media.js";
import type { Stream } from "../stream.js";
import { Refusal } from "./refusal.js";
import { unlessAbsent, unlessMissing } from "./streams.js";

const version = 1;

/** A compaction sends the list in one request, and the smallest server accepts a body of 8 MiB. */
const maxBytes = 6 * 1024 * 1024;

/** A list is compacted when more changes than this follow its snapshot. */
const maxChanges = 500;

/** How many deleted chats a snapshot remembers. Only a request that began before a deletion can add its chat again. */
const maxDeleted = 1000;
const maxDeletedBytes = 1024 * 1024;

/** A record of the stream, which sets the fields that it has. A row has the same form, and sums a chat's changes. */
export interface Row {
  id: string;
  /** When the last question was asked, in Unix milliseconds. A chat without a question is not shown. */
  time?: number;
  /** The beginning of the chat's first question. */
  start?: string;
  /** How many entries the chat's log has, up to and including the last question. */
  entries?: number;
  title?: string | null;
  metadata?: Record<string, unknown> | null;
  deleted?: true;
}

interface Snapshot {
  v: number;
  rows: Row[];
}

const sizeOf = (value: unknown): number => encodeText(JSON.stringify(value)).length;

/** The state of a list at an offset. */
export class Rows {
  readonly #rows = new Map<string, Row>();

  /** `offset` is missing if the user has no list. */
  constructor(readonly offset?: string) {}

  /** The last value of a field wins, except that a deletion is final and the clocks of backends may differ. */
  apply(change: Row): void {
    const row = this.#rows.get(change.id);
    if (row?.deleted) return;
    if (change.deleted) {
      this.#rows.delete(change.id); // so that deleted chats are in the order of their deletions
      this.#rows.set(change.id, { id: change.id, deleted: true });
      return;
    }
    const merged = { ...row, ...change };
    if (row?.time !== undefined && change.time !== undefined) merged.time = Math.max(row.time, change.time);
    this.#rows.set(change.id, merged);
  }

  get(id: string): Row | undefined {
    return this.#rows.get(id);
  }

  /** Returns the rows of the chats that are not deleted. */
  live(): Row[] {
    return [...this.#rows.values()].filter(({ deleted }) => !deleted);
  }

  /** Returns how many more bytes the rows may take. */
  room(): number {
    return maxBytes - sizeOf(this.live());
  }

  /** Returns by how many bytes a change would grow the rows, at most. */
  growthBy(change: Row): number {
    const row = this.#rows.get(change.id);
    return row ? sizeOf({ ...row, ...change }) - sizeOf(row) : sizeOf(change) + ",".length;
  }

  checkRoom(change: Row): void {
    if (this.growthBy(change) > Math.max(this.room(), 0))
      throw new Refusal(409, "The list of chats is full. Delete some chats.");
  }

  toSnapshot(): Snapshot {
    let deleted = [...this.#rows.values()].filter((row) => row.deleted).slice(-maxDeleted);
    while (sizeOf(deleted) > maxDeletedBytes) deleted = deleted.slice(Math.ceil(deleted.length / 2));
    return { v: version, rows: [...deleted, ...this.live()] };
  }
}

function rowsIn(data: Uint8Array): Row[] {
  const { v, rows } = JSON.parse(decodeText(data)) as Snapshot;
  if (v !== version)
    throw new Error(
      `the list of chats has version ${String(v)}, and this release of @ursula/sdk reads version ${String(version)}`,
    );
  return rows;
}

/** Any number of backends may change and compact a list at the same time. */
export class ChatList {
  /** `isOptional` is for a backend that keeps no list. Its token may be limited to the streams of one chat. */
  constructor(
    private readonly stream: Stream<Row>,
    private readonly cancel: Cancel,
    private readonly isOptional: boolean,
  ) {}

  /** Reads the whole list in one request. */
  async read(): Promise<Rows> {
    const contents = await this.stream.bootstrap(this.cancel).catch(unlessAbsent);
    const rows = new Rows(contents?.offset);
    if (contents?.snapshot) for (const row of rowsIn(contents.snapshot.data)) rows.apply(row);
    for (const change of contents?.messages ?? []) rows.apply(change);
    return rows;
  }

  /** Stores all changes or none, and creates the list if it is missing. */
  async add(changes: readonly Row[]): Promise<void> {
    await this.stream.appendAll(changes, { create: true, ...this.cancel });
  }

  /** Marks chats as deleted, and erases their titles and metadata. It creates no list. */
  async remove(ids: readonly string[]): Promise<void> {
    const changes = ids.map((id): Row => ({ id, deleted: true }));
    const appended = await this.stream.appendAll(changes, this.cancel).catch((error: unknown) => {
      const isOutOfReach = this.isOptional && hasStatus(error, 403);
      if (!isOutOfReach) unlessAbsent(error);
    });
    if (appended) await this.compact();
  }

  /** Keeps the cost of a read proportional to the number of chats, however many questions they have. */
  async compactIfLong(): Promise<void> {
    const { firstRecord = 0, nextRecord = 0 } = (await this.stream.head(this.cancel).catch(unlessMissing)) ?? {};
    if (nextRecord - firstRecord > maxChanges) await this.compact();
  }

  /** Replaces all changes so far with a snapshot. */
  async compact(): Promise<void> {
    const rows = await this.read();
    if (rows.offset === undefined) return;
    const snapshot = JSON.stringify(rows.toSnapshot());
    await this.stream
      .publishSnapshot(rows.offset, snapshot, { contentType: json, ...this.cancel })
      .catch(unlessOvertaken);
    await this.stream.trim(rows.offset, this.cancel).catch(unlessOvertaken);
  }
}

/** A step of a compaction is needless if another backend has compacted further, or has erased the list. */
function unlessOvertaken(error: unknown): void {
  const isOvertaken = hasCode(error, "snapshot-outdated", "retention-regression", "offset-not-retained");
  if (!isOvertaken) unlessAbsent(error);
}
