// A trace is a list of edits. Each edit is a list of patches [position, characters to delete, text to insert].
import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";

export const patched = (text, edit) => edit.reduce((old, [at, deleted, inserted]) => old.slice(0, at) + inserted + old.slice(at + deleted), text);

// Reads a sequential trace of github.com/josephg/editing-traces.
export function readTrace(path) {
  const bytes = readFileSync(path);
  const { startContent, txns } = JSON.parse(path.endsWith(".gz") ? gunzipSync(bytes) : bytes);
  if (typeof startContent !== "string" || !txns) throw new Error(`${path} is not a sequential trace`);
  // Its positions count code points and the libraries' count UTF-16 units, so each character must be one unit.
  const narrow = (text) => text.replace(/[\u{10000}-\u{10ffff}]/gu, "\ufffd");
  const edits = [[[0, 0, startContent]], ...txns.map((txn) => txn.patches)];
  return edits.map((edit) => edit.filter(([, deleted, text]) => deleted || text).map(([at, deleted, text]) => [at, deleted, narrow(text)])).filter((edit) => edit.length > 0);
}

// Generates a writer who types, corrects, jumps, pastes, and now and then deletes much of the text.
export function generateTrace(length, seed = 1) {
  const random = () => (seed = (seed * 48271) % 2147483647) / 2147483647;
  const below = (limit) => Math.floor(random() * limit);
  const skewed = (limit) => Math.floor(limit ** random()); // small numbers are common, as with the ranks of words
  const words = Array.from({ length: 5000 }, (_, rank) => Array.from({ length: 2 + below(3 + Math.log2(rank + 1) / 2) }, () => "etaoinshrdlucmfwypvbgkqjxz"[skewed(27) - 1]).join(""));
  const word = () => words[skewed(words.length)] + (random() < 0.08 ? ".\n" : " ");
  const edits = [];
  let [size, cursor] = [0, 0];
  const edit = (at, deleted, text) => {
    if (deleted || text) edits.push([[at, deleted, text]]);
    [size, cursor] = [size - deleted + text.length, at + text.length];
  };
  const remove = (count) => edit(below(size - count), count, "");
  for (let cuts = 1; edits.length < length; ) {
    const choice = random();
    if (edits.length > 0.3 * length * cuts) remove(Math.floor(size * (cuts++ === 2 ? 0.9 : 0.4)));
    else if (choice < 0.7) for (const letter of word()) edit(cursor, 0, letter);
    else if (choice < 0.83) for (let count = skewed(12); count > 0 && cursor > 0; count--) edit(cursor - 1, 1, "");
    else if (choice < 0.95) cursor = below(size + 1);
    else if (choice < 0.97) remove(Math.min(size, skewed(500)));
    else edit(cursor, 0, Array.from({ length: skewed(3000) }, word).join(""));
  }
  return edits;
}
