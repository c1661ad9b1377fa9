// Emulates a server that starts on an older copy of its data: the stream is created again, and tabs see it with its former offsets.
import { json, token } from "./setup.js";

const incarnation = (offset) => offset.slice(offset.indexOf("_"));
const position = (offset) => Number.parseInt(offset, 10);
export const storedSize = (messages) => messages.reduce((sum, message) => sum + JSON.stringify(message).length + 2, 0);

const readRetained = async (stream, offset) => (await fetch(`${stream.url}?offset=${offset}`, { headers: { Authorization: `Bearer ${token}` } })).json();

// Returns the stored size of the last message, or 0.
export async function lastMessageBytes(stream) {
  const messages = await readRetained(stream, (await stream.head()).retainedOffset);
  return storedSize(messages.slice(-1));
}

// Deletes the stream, and has `create` make it again without its last messages, which it returns. What is trimmed stays so.
export async function rollBack(stream, count, create) {
  const [{ retainedOffset }, { snapshot }] = [await stream.head(), await stream.bootstrap()];
  const kept = await readRetained(stream, retainedOffset);
  const [trimmed, lost] = [position(retainedOffset), []];
  const floor = trimmed > 0 ? position(snapshot.offset) : 0;
  while (lost.length < count && trimmed + storedSize(kept) > floor) lost.unshift(kept.pop());
  if (trimmed > 0) kept.unshift("?".repeat(trimmed - storedSize([""])));
  await stream.handle().delete();
  await create();
  const { offset } = await (kept.length > 0 ? stream.append(JSON.stringify(kept), { contentType: json }) : stream.head());
  const moved = (old) => old.replace(incarnation(old), incarnation(offset));
  if (snapshot && position(snapshot.offset) <= position(offset)) await stream.publishSnapshot(moved(snapshot.offset), snapshot.data, { contentType: snapshot.contentType });
  if (trimmed > 0) await stream.trim(moved(retainedOffset));
  return lost;
}

// Returns a `fetch` that shows the stream of the HEAD `real` as that of the HEAD `shown`.
export function disguise(real, shown) {
  const [inward, outward] = [[shown, real], [real, shown]].map(([from, to]) => (text) => text.replaceAll(incarnation(from.offset), incarnation(to.offset)));
  return async (url, init) => {
    const response = await fetch(inward(String(url)), { ...init, body: typeof init.body === "string" ? inward(init.body) : init.body });
    const headers = Array.from(response.headers, ([name, value]) => [name, name === "stream-created-at" && value === real.createdAt ? shown.createdAt : outward(value)]);
    let rest = "";
    const lines = new TransformStream({
      transform(chunk, out) {
        const text = rest + Buffer.from(chunk).toString("latin1");
        const end = text.lastIndexOf("\n") + 1;
        rest = text.slice(end);
        out.enqueue(Buffer.from(outward(text.slice(0, end)), "latin1"));
      },
    });
    return new Response(response.ok && new URL(url).searchParams.has("live") ? response.body.pipeThrough(lines) : response.body, { status: response.status, headers });
  };
}
