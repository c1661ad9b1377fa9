// The chunks in an answer's stream.

/** A UI message chunk of the AI SDK. The fields `seq` and `last` and the type `data-ursula` are reserved. */
export interface Chunk {
  type: string;
}

/** A chunk, or a part of a message. */
export type Fields = Chunk & Record<string, unknown>;

/** The AI SDK's UI message. */
export interface Message {
  id: string;
  role: string;
  metadata?: unknown;
  parts: readonly Fields[];
}

/** A chunk in the stream. All have `seq`, except for the last one. */
export interface Stored extends Chunk {
  seq?: number;
  last?: true;
  data?: unknown;
  delta?: string;
  transient?: true;
  errorText?: string;
  /** In a chunk of `markType` that is not stored: the SDK's reader adds one after each batch. */
  position?: Position;
}

/** How far a stream has been read. */
export interface Position {
  /** The path of the stream's URL. */
  path: string;
  offset: string;
  upToDate: boolean;
  closed: boolean;
}

/** The `data` of the writer's own chunks. */
export interface Mark {
  answer: string;
  /**
   * Counts the heartbeats that were sent beside an upload. Each is a copy of the first chunk, because the next `seq` is
   * taken.
   */
  beat?: number;
  /**
   * In the first chunk, if the writer was given the chat's messages: the one that the answer continues, or null if it
   * begins one.
   */
  continues?: Message | null;
}

/**
 * The type of the first chunk, of heartbeats and of a regular end. Being transient data, they are no part of the
 * message.
 */
export const markType = "data-ursula";
export const heartbeatMs = 2000;
