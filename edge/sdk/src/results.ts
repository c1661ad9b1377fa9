// What the reads of a stream return.
import type { Batch } from "./live.js";

/** An application's state after all messages before an offset. */
export interface Snapshot {
  offset: string;
  contentType: string;
  data: Uint8Array;
  digest: string;
}

/** A batch of a document. With `reset`, it replaces everything before it: the state is `snapshot`, if any, and the batch. */
export interface DocumentEvent<T = unknown> extends Batch<T> {
  reset: boolean;
  snapshot?: Snapshot;
  /** With `reset`: retention has deleted the first messages, and neither a snapshot nor a fold replaces them. */
  truncated?: boolean;
}

/** What tells a stream from others of its name. A server of release 0.3 reports neither field. */
export interface Origin {
  /** Stays the same through a restore and in a copy. A stream that is created again has another. */
  identity?: string;
  /** Differs in a copy, whose offsets are its own. */
  createdAt?: string;
}

export interface Head extends Origin {
  contentType: string;
  /** The tail. */
  offset: string;
  etag: string;
  closed: boolean;
  snapshotOffset?: string;
  snapshotDigest?: string;
  /** The earliest offset that the stream retains. */
  retainedOffset?: string;
  /** Where the fold of a State stream ends. */
  compactedOffset?: string;
  /** The number of the first message that a JSON stream retains. */
  firstRecord?: number;
  /** The number that the next message of a JSON stream will get. */
  nextRecord?: number;
  /** The SHA-256 of the bytes from `digestStart` to the tail, as `sha-256=:BASE64:`. */
  digest?: string;
  digestStart?: string;
  /** The URL path of a fork's source, if the client may read that. A server before release 0.8 does not report it. */
  forkedFrom?: string;
  /** With `forkedFrom`: the offset of the source at which the fork diverges. */
  forkOffset?: string;
}

export type Bootstrap<T> = Batch<T> & Origin & { snapshot?: Snapshot; parts: Uint8Array[]; truncated: boolean; retainedOffset?: string };
