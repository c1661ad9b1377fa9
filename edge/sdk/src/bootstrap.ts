// Downloads a bootstrap as a gzip file, with JSON messages as lines. A relay may drop the query or change headers, and
// a server may decline, so only the body tells what has arrived.
import { type Bytes, concat, decodeText, hasAt } from "./bytes.js";
import { type Connection, type Cut, header } from "./connection.js";
import { hasStatus } from "./errors.js";
import { originOf } from "./head.js";
import { isJson } from "./media.js";
import { parseMultipart } from "./multipart.js";
import { distance, isStart, sameIncarnation } from "./offsets.js";
import type { Bootstrap, Snapshot } from "./results.js";
import { Download, type Page, Restart, withEnd } from "./resume.js";
import { extensionUrl, type Place, withQuery } from "./urls.js";

/** What a bootstrap's body has. */
interface Content {
  /** The snapshot, or an empty part. */
  first?: { contentType: string; data: Bytes };
  messages: unknown[];
  /** The appends of a stream that is not JSON. */
  parts: Bytes[];
}

/**
 * A gzip file may inflate to `freeBytes`, or to `maxRatio` times its size. Beyond both it may be a decompression bomb,
 * and the server has to send those bytes uncompressed.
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
  for (let size = 0; size <= Math.max(freeBytes, maxRatio * file.length);) {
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
  for (let at = 0; at < lines.length;) {
    const end = lines.indexOf(lineFeed, Math.min(at + sliceBytes, lines.length - 1));
    if (end < 0) throw new Error("a bootstrap is incomplete");
    for (const message of JSON.parse(`[${decodeText(lines.subarray(at, end)).replaceAll("\n", ",")}]`) as unknown[])
      messages.push(message);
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

/** Reads the snapshot at an offset by its own route. */
export async function fetchSnapshot(
  stream: Place,
  offset: string,
  request: (url: URL) => Promise<Response>,
): Promise<Snapshot & { data: Bytes }> {
  const response = await request(extensionUrl(stream, "snapshot", offset));
  return {
    contentType: header(response, "Content-Type"),
    data: new Uint8Array(await response.arrayBuffer()),
    offset,
    digest: header(response, "Stream-Snapshot-Digest"),
  };
}

/** The bytes of a cut bootstrap after its last whole part include at most so many of delimiters and headers. */
const framingBytes = 2048;

/** Returns the whole appends in the beginning of a bootstrap's body, and how many bytes the next one has at least. */
function appendsOf(body: Bytes): { appends: Bytes[]; begun: number } {
  const parts: Bytes[] = [];
  try {
    for (const { data } of parseMultipart(body)) parts.push(data);
  } catch {
    // The body ends inside a part.
  }
  const last = parts.at(-1);
  return {
    appends: parts.slice(1),
    begun: last ? Math.max(body.length - last.byteOffset - last.length - framingBytes, 0) : 0,
  };
}

/**
 * Reads pages as `Download.pages` does, and returns them with the appends that they consist of. Only a bootstrap shows
 * where appends end, and only a page has an offset to go on from. So each section is downloaded in both forms.
 */
async function pagesWithAppends(
  download: Download,
  stream: Place,
  from: string,
  to: string,
): Promise<[Page[], Bytes[]]> {
  const [pages, ends, size]: [Page[], number[], number] = [[], [], distance(from, to)];
  let dividesAppends = true;
  const salvage = ({ chunks }: Cut): ReturnType<typeof appendsOf> | undefined => {
    const found = appendsOf(concat(chunks));
    return found.appends.length > 0 || (dividesAppends && found.begun > 0) ? found : undefined;
  };
  for (let after = from, done = 0; done < size;) {
    const arrived = await download.request(() => withQuery(extensionUrl(stream, "bootstrap").href, { after }), salvage);
    const { appends, begun } =
      arrived instanceof Response ? appendsOf(new Uint8Array(await arrived.arrayBuffer())) : arrived;
    const wanted = appends.length > 0 ? concat(appends).subarray(0, size - done) : undefined;
    const length = wanted?.length ?? Math.min(begun, size - done);
    const section = await download.pages(after, to, { left: size - done - length });
    const bytes = concat(section.map(({ body }) => body));
    if (!wanted && bytes.length > length) {
      dividesAppends = false; // the pages of a Yjs document end between appends
      continue;
    }
    // A relay may drop a parameter.
    if (length === 0 || bytes.length !== length || (wanted && !hasAt(bytes, wanted, 0))) throw new Restart();
    let end = done;
    for (const append of appends) if ((end += append.length) < size) ends.push(end);
    for (const page of section) pages.push(page);
    [after, done] = [section.at(-1)?.headers.get("Stream-Next-Offset") ?? after, done + length];
  }
  const all = concat(pages.map(({ body }) => body));
  return [pages, size > 0 ? [...ends, size].map((end, i) => all.subarray(ends[i - 1] ?? 0, end)) : []];
}

/**
 * Returns the bootstrap whose response was cut, as its headers describe it: the snapshot by its own route, and then
 * pages.
 */
async function complete(
  download: Download,
  stream: Place,
  { headers }: Cut,
  needsParts: boolean,
): Promise<[Headers, Content]> {
  const [at, retained, to] = ["Snapshot", "Retained", "Next"].map((name) => headers.get(`Stream-${name}-Offset`));
  const from = at === "-1" ? retained : at;
  if (!from || !to) throw new Restart();
  const first = at === "-1" ? undefined : await fetchSnapshot(stream, from, (url) => download.request(() => url));
  if (first && first.digest !== headers.get("Stream-Snapshot-Digest")) throw new Restart();
  const hasMessages = (response: { headers: Headers }): boolean => isJson(response.headers.get("Content-Type") ?? "");
  const findsParts = needsParts && !hasMessages(await download.request(() => withQuery(stream.url, { offset: "now" })));
  const [pages, parts] = findsParts
    ? await pagesWithAppends(download, stream, from, to)
    : [await download.pages(from, to)];
  // Every stream accepts the first offset, so the pages may be those of a new stream.
  const last = pages.at(-1)?.headers ?? headers;
  const reached = last.get("Stream-Next-Offset") ?? "";
  if (!sameIncarnation(reached, to)) throw new Restart();
  const messages = pages.filter(hasMessages).flatMap(({ body }) => JSON.parse(decodeText(body)) as unknown[]);
  return [
    reached === to ? headers : withEnd(headers, last),
    { first, messages, parts: parts ?? pages.filter((page) => !hasMessages(page)).map(({ body }) => body) },
  ];
}

/**
 * Returns a bootstrap's headers and content. It asks for a plainer form if a relay refuses a parameter, or the file
 * cannot be read. Unless the caller `needsParts`, the parts after a cut may end anywhere.
 */
async function fetchBootstrap(
  connection: Connection,
  stream: Place,
  signal: AbortSignal | undefined,
  needsParts: boolean,
): Promise<[Headers, Content]> {
  const { href } = extensionUrl(stream, "bootstrap");
  for (let gzip = true, lines = true; ;) {
    const download = new Download(connection, stream.url, { signal });
    let response: Response | undefined;
    try {
      const url = withQuery(href, {
        ...(gzip && { bootstrap_format: "gzip" }),
        ...(lines && { bootstrap_messages: "lines" }),
      });
      const result = await download.run(url, (cut) => complete(download, stream, cut, needsParts));
      if (!(result instanceof Response)) return result;
      response = result;
      return [response.headers, await contentOf(response)];
    } catch (error) {
      if (lines && !response && hasStatus(error, 400)) lines = false;
      else if (gzip && (response || hasStatus(error, 400))) gzip = false;
      else throw error;
    }
  }
}

/** Returns the result of `Stream.bootstrap`. Unless the caller `needsParts`, those may end anywhere. */
export async function loadBootstrap<T>(
  connection: Connection,
  place: Place,
  signal: AbortSignal | undefined,
  needsParts: boolean,
): Promise<Bootstrap<T>> {
  const [headers, { first, messages, parts }] = await fetchBootstrap(connection, place, signal, needsParts);
  const response = { headers };
  const at = header(response, "Stream-Snapshot-Offset");
  return {
    snapshot:
      first && at !== "-1" ? { ...first, offset: at, digest: header(response, "Stream-Snapshot-Digest") } : undefined,
    messages: messages as T[],
    parts,
    truncated: at === "-1" && !isStart(header(response, "Stream-Retained-Offset")),
    retainedOffset: response.headers.get("Stream-Retained-Offset") ?? undefined,
    bytes: concat(parts),
    offset: header(response, "Stream-Next-Offset"),
    upToDate: response.headers.get("Stream-Up-To-Date") === "true",
    closed: response.headers.has("Stream-Closed"),
    ...originOf(response),
  };
}
