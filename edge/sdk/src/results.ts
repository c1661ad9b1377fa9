// What the reads of a stream return.
import type { Batch } from "./live.js";

/** An application's state after all messages before an offset. */
export interface Snapshot {
  offset: string;
  contentType: string;
  data: Uint8Array;
  digest: string;
}

/**
 * A batch from `Stream.open`. If `reset` is set, discard your state, and rebuild it from `snapshot`, if there is one,
 * and this batch.
 */
export interface DocumentEvent<T = unknown> extends Batch<T> {
  reset: boolean;
  snapshot?: Snapshot;
  /** With `reset`: retention has deleted the first messages, and neither a snapshot nor a fold replaces them. */
  truncated?: boolean;
}

/** The fields that distinguish a stream from others with the same name. */
export interface Origin {
  /**
   * The stream's identity. It stays the same through a restore and in a copy, but a stream that is deleted and created
   * again gets a new one.
   */
  identity?: string;
  /** When the stream was created. It differs in a copy, which also has its own offsets. */
  createdAt?: string;
}

/** The state of a stream, as `Stream.head` returns it. */
export interface Head extends Origin {
  contentType: string;
  /** The offset of the stream's tail. */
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
  /** The URL path of a fork's source, if the client may read the source. */
  forkedFrom?: string;
  /** With `forkedFrom`: the offset of the source at which the fork diverges. */
  forkOffset?: string;
  /** The stream expires after this many seconds without use. */
  ttlSeconds?: number;
}

export type Bootstrap<T> = Batch<T> &
  Origin & { snapshot?: Snapshot; parts: Uint8Array[]; truncated: boolean; retainedOffset?: string };
