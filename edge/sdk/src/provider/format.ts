// How a stream holds the updates of a document. docs/internals/formats/document.md describes both formats.
import { concat, decodeText } from "../bytes.js";
import { fromFrames, toFrames } from "../frames.js";
import type { Batch } from "../live.js";
import { binary, json } from "../media.js";

/**
 * The message that `ursula stream copy` appends in place of updates that its source has trimmed. The source's snapshot
 * follows.
 */
export const filler = 0;

/**
 * The messages up to a batch's offset; `incomplete` if they take further batches; or `damaged` if only a bootstrap can
 * tell them apart.
 */
export type Decoded = unknown[] | "incomplete" | "damaged";

export interface Format {
  readonly contentType: string;
  /** Other writers of such a stream publish no snapshots, so a provider does that for them. */
  readonly foreignWriters: boolean;
  /** Returns the body of an append. */
  encode(updates: readonly Uint8Array[]): string | Uint8Array;
  /** Returns the messages of a bootstrap, for `Mirror.applyMessages`. */
  decode(read: { messages: unknown[]; parts: Uint8Array[] }): unknown[];
  /** Returns a decoder for the batches of one live read. */
  live(isUpdate: (bytes: Uint8Array) => boolean): (batch: Batch) => Decoded;
}

/** The stream that a provider writes to. */
export interface Destination {
  format: Format;
  identity: string | undefined;
}

/** The format of the streams that a provider creates. */
export const jsonFormat: Format = {
  contentType: json,
  foreignWriters: false,
  encode: (updates) => JSON.stringify(updates.map((update) => update.toBase64())),
  decode: ({ messages }) => messages,
  live:
    () =>
    ({ messages }) =>
      messages,
};

/** The format of the protocol's official Yjs provider. Each append consists of whole frames. */
export const framedFormat: Format = {
  contentType: binary,
  foreignWriters: true,
  encode: toFrames,
  decode: ({ parts }) =>
    parts.flatMap(
      (part): unknown[] =>
        fromFrames(part) ?? [part.length === 1 && decodeText(part) === String(filler) ? filler : null],
    ),
  live(isUpdate) {
    const held: Uint8Array[] = [];
    return ({ bytes, upToDate, closed }) => {
      held.push(bytes);
      // A live read does not show where appends end, except at the tail. Only there can a snapshot be published.
      if (!upToDate && !closed) return "incomplete";
      // A stray append reads as a frame that swallows later ones.
      const frames = fromFrames(concat(held.splice(0)));
      return frames?.every(isUpdate) ? frames : "damaged";
    };
  },
};
