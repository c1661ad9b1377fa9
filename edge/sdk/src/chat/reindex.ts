// Brings the lists up to date with the logs, after backends without the option `list` have written or deleted chats.
import type { ListedStream } from "../bucket.js";
import type { Cancel } from "../connection.js";
import { hasStatus } from "../errors.js";
import { isJson } from "../media.js";
import { segmentOf } from "../segments.js";
import type { Row, Rows } from "./list.js";
import { type Entry, isEntry, summaryOf } from "./log.js";
import { idOf, parseLogName, root } from "./names.js";
import type { ChatStorage } from "./storage.js";
import { contentsOf, mapInBatches, unlessAbsent } from "./streams.js";

/** How many changes one append has. */
const changesPerAppend = 500;

/** What `ChatStore.reindex` has done. */
export interface Reindexed {
  /** The number of chats that were missing from their list, or whose row was outdated. */
  added: number;
  /** The number of deleted chats that were still in their list. */
  removed: number;
  /**
   * The number of logs that cannot be listed: the chat's ID has over 255 characters after escaping, the user's list is
   * full, or the stream is no chat's log. A chat with a long ID joins the list at its next question.
   */
  skipped: number;
}

/** A log in the listing. */
interface Log {
  stream: ListedStream;
  chatSegment: string;
}

/** A change of the list, and the log that it describes. */
interface Finding {
  change: Row;
  logName: string;
}

/** Yields the logs of one user after another. The listing is sorted by name, so a user's streams are adjacent. */
async function* logsByUser(storage: ChatStorage, cancel: Cancel): AsyncGenerator<{ userPrefix: string; logs: Log[] }> {
  let user: { userPrefix: string; logs: Log[] } | undefined;
  for await (const stream of storage.bucket.list(root, cancel)) {
    const parsed = parseLogName(stream.name);
    if (!parsed) continue;
    if (user?.userPrefix !== parsed.userPrefix) {
      if (user) yield user;
      user = { userPrefix: parsed.userPrefix, logs: [] };
    }
    user.logs.push({ stream, chatSegment: parsed.chatSegment });
  }
  if (user) yield user;
}

class Reindex {
  readonly counts: Reindexed = { added: 0, removed: 0, skipped: 0 };

  constructor(
    private readonly storage: ChatStorage,
    private readonly cancel: Cancel,
  ) {}

  async user(userPrefix: string, logs: readonly Log[]): Promise<void> {
    const list = this.storage.list(userPrefix, this.cancel);
    const rows = await list.read();
    const listedIds = new Map<string, string>();
    for (const { id } of rows.live()) listedIds.set(await segmentOf(id), id);

    const openLogs = logs.filter(({ stream }) => !stream.closed && stream.size > 0);
    const found = await mapInBatches(openLogs, (log) => this.#examine(log, listedIds.get(log.chatSegment), rows));
    const needed = found.filter((finding) => finding !== undefined);
    const findings = this.#within(rows, needed);
    for (let at = 0; at < findings.length; at += changesPerAppend)
      await list.add(findings.slice(at, at + changesPerAppend).map(({ change }) => change));

    // A deletion closes the chat's log. It may have done so before the listing, or since the log was examined.
    const closedLogs = logs.filter(({ stream }) => stream.closed);
    const deletedBefore = closedLogs
      .map(({ chatSegment }) => listedIds.get(chatSegment))
      .filter((id) => id !== undefined);
    const deletedMeanwhile = (await mapInBatches(findings, (finding) => this.#ifDeleted(finding))).flat();
    const deleted = [...deletedBefore, ...deletedMeanwhile];
    for (const id of deleted) await this.#finishDeletion(userPrefix, id);
    // The compaction also finishes a removal that an earlier call had begun.
    if (deleted.length > 0) await list.remove(deleted);
    else await list.compact();
    this.counts.added += findings.length - deletedMeanwhile.length;
    this.counts.removed += deletedBefore.length;
  }

  /** Returns the change that the list needs for an open log, if any. */
  async #examine({ stream, chatSegment }: Log, listedId: string | undefined, rows: Rows): Promise<Finding | undefined> {
    const id = listedId ?? idOf(chatSegment);
    const entries = id === undefined ? undefined : await this.#entriesOf(stream);
    if (id === undefined || !entries || rows.get(id)?.deleted) {
      this.counts.skipped++;
      return undefined;
    }
    const summary = summaryOf(entries);
    const row = rows.get(id);
    const isCurrent = row?.entries === summary.entries && row.start === summary.start;
    if (isCurrent || summary.entries === 0) return undefined;
    return { change: { id, time: stream.lastWriteAtMs ?? stream.createdAtMs, ...summary }, logName: stream.name };
  }

  /** Returns a log's entries: `[]` if the chat has been deleted, and `undefined` if the stream is not a chat's log. */
  async #entriesOf({ name, contentType }: ListedStream): Promise<Entry[] | undefined> {
    if (!isJson(contentType)) return undefined;
    try {
      const records = (await contentsOf(this.storage.bucket, name, this.cancel))?.records ?? [];
      return records.every(isEntry) ? records : undefined;
    } catch (error) {
      if (hasStatus(error, 410)) return undefined; // the stream is trimmed
      throw error;
    }
  }

  /** Returns the findings for which the list has room, and prefers recent chats. */
  #within(rows: Rows, findings: readonly Finding[]): Finding[] {
    const recentFirst = findings.toSorted((a, b) => (b.change.time ?? 0) - (a.change.time ?? 0));
    const fitting: Finding[] = [];
    let room = Math.max(rows.room(), 0);
    for (const finding of recentFirst) {
      const growth = rows.growthBy(finding.change);
      if (growth > room) continue;
      room -= growth;
      fitting.push(finding);
    }
    this.counts.skipped += findings.length - fitting.length;
    return fitting;
  }

  /** Returns the chat's ID if its log is now closed or absent, and otherwise `[]`. */
  async #ifDeleted({ change, logName }: Finding): Promise<string[]> {
    const tail = await this.storage.bucket.stream(logName).last(1, this.cancel).catch(unlessAbsent);
    return !tail || tail.closed ? [change.id] : [];
  }

  /**
   * Completes a deletion that crashed after closing the log. This must precede the removal of the chat's row, because
   * the user can repeat a deletion only while the chat is listed.
   */
  async #finishDeletion(userPrefix: string, id: string): Promise<void> {
    const chat = await this.storage.chat(userPrefix, id, this.cancel);
    const tail = await this.storage.bucket.stream(chat.logName).last(1, this.cancel).catch(unlessAbsent);
    if (tail?.closed && tail.messages.length > 0) await chat.delete();
  }
}

export async function reindex(storage: ChatStorage, cancel: Cancel): Promise<Reindexed> {
  const run = new Reindex(storage, cancel);
  for await (const { userPrefix, logs } of logsByUser(storage, cancel)) await run.user(userPrefix, logs);
  return run.counts;
}
