// Reads the work of one call of the handler.
import { type Connection, header } from "../connection.js";
import { type Batch, readBatch } from "../live.js";
import { isJson } from "../media.js";
import { withQuery } from "../urls.js";

/** Limits a worker's memory, and what is handled again after a failure. */
const batchBytes = 64 * 1024;

/** How much is read at first in search of one line, and at most. */
const [shortLine, longestLine] = [1024, 16 * 1024 * 1024];

const newline = 10;

const hasLines = (contentType: string): boolean => /^(text\/|application\/(x-)?(ndjson|jsonl))/i.test(contentType);

/**
 * Returns the next batch of a stream, or its next message or line if `single`. Text ends after a line, or at the tail.
 */
export async function readWork(
  connection: Connection,
  url: string,
  offset: string,
  single: boolean,
  signal: AbortSignal,
): Promise<Batch> {
  const read = async (limit: number): Promise<[Batch, string]> => {
    const response = await connection.request(withQuery(url, { offset, max_bytes: String(limit) }), { signal });
    return [await readBatch(response), header(response, "Content-Type")];
  };
  const [first, contentType] = await read(single ? 1 : batchBytes); // a page has at least one whole message
  if (isJson(contentType) || first.bytes.length === 0) return first;
  if (!hasLines(contentType)) return single && !first.upToDate ? (await read(batchBytes))[0] : first;
  for (let batch = first, limit = single ? 1 : batchBytes; ; [batch] = await read(limit)) {
    const { bytes, upToDate } = batch;
    const many = !single && batch === first;
    if (many && upToDate) return batch;
    const end = (many ? bytes.lastIndexOf(newline) : bytes.indexOf(newline)) + 1;
    if (end > 0) return end === bytes.length ? batch : (await read(end))[0]; // only the server can make the offset
    if (upToDate || limit === longestLine) return batch;
    limit = Math.min(Math.max(limit * 16, shortLine), longestLine);
  }
}
