// Shortens a run of chunks. The AI SDK builds the same message from the result, and renders less often.
import type { Chunk, Fields } from "./format.js";

/** The most characters of a merged delta. */
const maxDelta = 64 * 1024;

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Returns the keys of nested objects, without their values. */
const shapeOf = (value: unknown): string =>
  JSON.stringify(value ?? null, (_, inner: unknown) => (isObject(inner) ? inner : inner === null));

/** Reports whether two chunks differ only in the given fields. An application may have added its own. */
const alike = (a: Fields, b: Fields, ...except: string[]): boolean =>
  [...Object.keys(a), ...Object.keys(b)].every(
    (key) => except.includes(key) || a[key] === b[key] || JSON.stringify(a[key]) === JSON.stringify(b[key]),
  );

/**
 * Names what a chunk changes in the message. It returns nothing if that may be any part, as with a step's end or an
 * error.
 */
function partOf({ type, id, toolCallId }: Fields): string | undefined {
  const kind = /^(text-|reasoning-|tool-|source-|data-.*|file$|message-metadata$)/.exec(type)?.[0];
  return kind && JSON.stringify([kind, kind === "tool-" ? toolCallId : id]);
}

function joinDeltas(earlier: Fields, later: Fields, field: string): Fields | undefined {
  const [head, tail] = [earlier[field], later[field]];
  if (
    typeof head !== "string" ||
    typeof tail !== "string" ||
    head.length + tail.length > maxDelta ||
    !alike(earlier, later, field, "providerMetadata")
  )
    return undefined;
  const providerMetadata = later.providerMetadata ?? earlier.providerMetadata;
  return { ...later, [field]: head + tail, ...(providerMetadata !== undefined && { providerMetadata }) };
}

/** Returns a chunk with the effect of two successive chunks of one part, if there is one. */
function join(earlier: Fields, later: Fields): Fields | undefined {
  switch (later.type) {
    case "text-delta":
    case "reasoning-delta":
      return joinDeltas(earlier, later, "delta");
    case "tool-input-delta":
      return joinDeltas(earlier, later, "inputTextDelta");
    case "tool-output-available":
      return earlier.preliminary && alike(earlier, later, "output") ? later : undefined;
    case "message-metadata":
      return isObject(later.messageMetadata) &&
        alike(earlier, later, "messageMetadata") &&
        shapeOf(earlier.messageMetadata) === shapeOf(later.messageMetadata)
        ? later
        : undefined;
    default:
      return undefined;
  }
}

/**
 * A joined chunk takes the later place, so that the chunks between are rendered without its text. No data chunk is
 * dropped, because `onData` gets each. The versions of a data part between its first, which gives it its place, and its
 * last become transient, which costs no render.
 */
export function merge(chunks: readonly Chunk[]): Chunk[] {
  const merged: (Fields | undefined)[] = [];
  const latest = new Map<string, { chunk: Fields; index: number; first: boolean }>();
  for (let chunk of chunks as readonly Fields[]) {
    const part = partOf(chunk);
    const isData = part !== undefined && chunk.type.startsWith("data-");
    if (part === undefined) {
      latest.clear();
    } else if (!isData || (typeof chunk.id === "string" && !chunk.transient)) {
      const earlier = latest.get(part);
      const joined = earlier && join(earlier.chunk, chunk);
      if (joined) [merged[earlier.index], chunk] = [undefined, joined];
      if (isData && earlier && !earlier.first) merged[earlier.index] = { ...earlier.chunk, transient: true };
      latest.set(part, { chunk, index: merged.length, first: !earlier });
    }
    merged.push(chunk);
  }
  return merged.filter((chunk) => chunk !== undefined);
}
