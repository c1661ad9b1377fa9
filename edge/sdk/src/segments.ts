// Turns any text into one segment of a stream's name. See docs/internals/formats/sessions.md.
import { encodeText } from "./bytes.js";

export const maxSegment = 255;
const keptOfLong = 128;

export const escape = (text: string): string =>
  text.replace(/[^\w-]/g, (unit) => `~${unit.charCodeAt(0).toString(16).padStart(4, "0")}`) || "~";

/** Returns the text whose escape is `segment`, if there is one. The segment of a long text has only its hash. */
export function unescape(segment: string): string | undefined {
  if (segment === escape("")) return "";
  const text = segment.replace(/~([\da-f]{4})/g, (_, unit: string) => String.fromCharCode(parseInt(unit, 16)));
  return escape(text) === segment ? text : undefined;
}

export const sha256 = async (text: string): Promise<string> =>
  new Uint8Array(await crypto.subtle.digest("SHA-256", encodeText(text))).toHex();

export function checkText(name: string, value: unknown): void {
  if (typeof value !== "string") throw new TypeError(`${name} is a string, not ${typeof value}`);
}

/** Different texts give different segments. */
export async function segmentOf(text: string): Promise<string> {
  checkText("an ID", text);
  const escaped = escape(text);
  return escaped.length <= maxSegment ? escaped : `${escaped.slice(0, keptOfLong)}~~${await sha256(escaped)}`;
}
