// Turns any text into one segment of a stream's name. See docs/internals/formats/sessions.md.
import { encodeText } from "./bytes.js";

export const maxSegment = 255;
const keptOfLong = 128;

export const escape = (text: string): string =>
  text.replace(/[^\w-]/g, (unit) => `~${unit.charCodeAt(0).toString(16).padStart(4, "0")}`) || "~";

export const toHex = (bytes: Uint8Array): string =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");

export const sha256 = async (text: string): Promise<string> =>
  toHex(new Uint8Array(await crypto.subtle.digest("SHA-256", encodeText(text))));

export function checkText(name: string, value: unknown): void {
  if (typeof value !== "string") throw new TypeError(`${name} is a string, not ${typeof value}`);
}

/** Different texts give different segments. */
export async function segmentOf(text: string): Promise<string> {
  checkText("an ID", text);
  const escaped = escape(text);
  return escaped.length <= maxSegment ? escaped : `${escaped.slice(0, keptOfLong)}~~${await sha256(escaped)}`;
}
