// The names and messages of docs/internals/formats/sessions.md, which the Python package shares.
import { checkText, escape, maxSegment, unescape } from "../segments.js";
import type { Attrs } from "../writing.js";

/** Names a transcript. Without `subpath`, it is the session's main one. */
export interface SessionKey {
  projectKey: string;
  sessionId: string;
  subpath?: string;
}

/** One line of a transcript. Its fields are the framework's. */
export interface SessionEntry {
  type: string;
  uuid?: string;
  timestamp?: string;
  [field: string]: unknown;
}

/** A message of a transcript's stream. Readers skip those without an `entry`. */
export interface SessionMessage {
  /** The same for all messages of one append. */
  append?: string;
  /** The writer's clock, in Unix milliseconds. */
  time?: number;
  entry?: SessionEntry;
}

/** The longest session ID or subpath, which attributes may have to hold. */
const maxId = 1024;

/** Returns the session ID or subpath of a listed stream, or `undefined` if no store has created that stream. */
export function idOf(segment: string, attrs: Attrs | undefined): string | undefined {
  const stored = attrs?.metadata?.id;
  if (segment.includes("~~")) return typeof stored === "string" ? stored : undefined;
  return unescape(segment);
}

/** Returns the attributes with which a transcript is created. It throws if the key cannot be stored. */
export function initialAttrs({ sessionId, subpath }: SessionKey): Attrs | undefined {
  checkText("sessionId", sessionId);
  if (subpath !== undefined) checkText("subpath", subpath);
  if (subpath === "") throw new TypeError("the subpath is empty: omit it for the main transcript");
  if (Math.max(sessionId.length, subpath?.length ?? 0) > maxId)
    throw new TypeError(`a session ID or subpath has at most ${String(maxId)} characters`);
  const id = subpath ?? sessionId;
  if (escape(id).length <= maxSegment) return undefined;
  if (!id.isWellFormed()) throw new TypeError("a long session ID or subpath cannot have a lone surrogate");
  return { metadata: { id } };
}

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Returns the messages that are objects. A stream may also have those of other writers. */
export const ownMessages = (messages: unknown[]): SessionMessage[] => messages.filter(isObject);

export const entriesOf = (messages: unknown[]): SessionEntry[] =>
  ownMessages(messages).flatMap(({ entry }) => (isObject(entry) ? [entry] : []));
