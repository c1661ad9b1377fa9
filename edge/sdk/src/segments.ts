// Turns any text into one segment of a stream's name. See docs/internals/formats/sessions.md.
import { encodeText } from "./bytes.js";

const [maxLength, keptLength] = [255, 128];

const hex = (value: number, digits: number): string => value.toString(16).padStart(digits, "0");

/** Different texts give different segments, of at most 255 characters. */
export async function segmentOf(text: string): Promise<string> {
  const escaped = text.replace(/[^\w-]/g, (unit) => `~${hex(unit.charCodeAt(0), 4)}`) || "~";
  if (escaped.length <= maxLength) return escaped;
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", encodeText(escaped)));
  return `${escaped.slice(0, keptLength)}~~${Array.from(digest, (byte) => hex(byte, 2)).join("")}`;
}
