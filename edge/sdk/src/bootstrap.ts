// Downloads a bootstrap as a gzip file, with JSON messages as lines. A relay may drop the query or change headers, and a server
// may decline, so only the body tells what has arrived.
import { type Bytes, concat, decodeText } from "./bytes.js";
import type { Connection } from "./connection.js";
import { hasStatus, isAnswer, isTemporary } from "./errors.js";
import { isJson } from "./media.js";
import { parseMultipart } from "./multipart.js";
import { withQuery } from "./urls.js";

/** What a bootstrap's body has. */
interface Content {
  /** The snapshot, or an empty part. */
  first?: { contentType: string; data: Bytes };
  messages: unknown[];
  /** The appends of a stream that is not JSON. */
  parts: Bytes[];
}

/**
 * A gzip file may inflate to `freeBytes`, or to `maxRatio` times its size. Beyond both it may be a decompression bomb, and the
 * server has to send those bytes uncompressed.
 */
const [freeBytes, maxRatio] = [128 << 20, 100];

/** About how many bytes of lines are parsed at once. */
const sliceBytes = 64 << 10;

const lineFeed = 10;

/** A browser inflates each chunk whole, to at most about 1,000 times its size. */
const chunkBytes = 16 << 10;

async function inflate(file: Bytes): Promise<Bytes> {
  const source = new ReadableStream<BufferSource>({
    start(controller) {
      for (let at = 0; at < file.length; at += chunkBytes) controller.enqueue(file.subarray(at, at + chunkBytes));
      controller.close();
    },
  });
  const reader = source.pipeThrough<Uint8Array>(new DecompressionStream("gzip")).getReader();
  const chunks: Uint8Array[] = [];
  for (let size = 0; size <= Math.max(freeBytes, maxRatio * file.length); ) {
    const { done, value } = await reader.read();
    if (done) return concat(chunks);
    chunks.push(value);
    size += value.length;
  }
  await reader.cancel();
  throw new Error("a compressed bootstrap inflates too much");
}

/** Adds the message on each line. It parses a slice at a time, because a string's length is limited. */
function addLines(messages: unknown[], lines: Bytes): void {
  for (let at = 0; at < lines.length; ) {
    const end = lines.indexOf(lineFeed, Math.min(at + sliceBytes, lines.length - 1));
    if (end < 0) throw new Error("a bootstrap is incomplete");
    for (const message of JSON.parse(`[${decodeText(lines.subarray(at, end)).replaceAll("\n", ",")}]`) as unknown[]) messages.push(message);
    at = end + 1;
  }
}

async function contentOf(response: Response): Promise<Content> {
  const body = new Uint8Array(await response.arrayBuffer());
  const isGzip = body[0] === 0x1f && body[1] === 0x8b;
  const content: Content = { messages: [], parts: [] };
  let hasMessages: boolean | undefined;
  for (const { contentType, data, hasLines } of parseMultipart(isGzip ? await inflate(body) : body)) {
    if (!content.first) content.first = { contentType, data };
    else if (hasLines) addLines(content.messages, data);
    else if ((hasMessages ??= isJson(contentType))) content.messages.push(JSON.parse(decodeText(data)));
    else content.parts.push(data);
  }
  return content;
}

/** Reports whether a relay may have refused a parameter that the SDK of release 0.7 did not send. Its own errors have no code. */
const mayRefuseNewParameter = (error: unknown): boolean => isAnswer(error) && error.code === "" && error.status !== 401 && !isTemporary(error);

/** Returns a bootstrap's response and content. It asks for a plainer form if a relay refuses a parameter, or the file cannot be read. */
export async function fetchBootstrap(connection: Connection, url: URL, signal?: AbortSignal): Promise<[Response, Content]> {
  for (let gzip = typeof DecompressionStream === "function", lines = true; ; ) {
    let response: Response | undefined;
    try {
      response = await connection.request(withQuery(url.href, { ...(gzip && { bootstrap_format: "gzip" }), ...(lines && { bootstrap_messages: "lines" }) }), { signal });
      return [response, await contentOf(response)];
    } catch (error) {
      if (lines && !response && (hasStatus(error, 400) || mayRefuseNewParameter(error))) lines = false;
      else if (gzip && (response || hasStatus(error, 400))) gzip = false;
      else throw error;
    }
  }
}
