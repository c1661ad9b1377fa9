// Completes responses that a bad link has cut. The server has no `Range`, so smaller requests take the place of the
// large one.
import { type Bytes, concat, decodeText, encodeText } from "./bytes.js";
import { type Call, type Connection, type Cut, header } from "./connection.js";
import { isAnswer, isTemporary, mayBeMistake } from "./errors.js";
import { isJson } from "./media.js";
import { distance } from "./offsets.js";
import { mistakeRetries, type Retries } from "./retries.js";
import { withQuery } from "./urls.js";

/** The first page after a cut is no smaller, because the connection may have been nearly used up. */
const firstPageBytes = 16 << 10;

/** A cut halves the size of pages, and each whole page multiplies it by this. */
const growth = 1.25;

/** The headers that describe where a read ends. */
const endHeaders = ["Stream-Next-Offset", "Stream-Up-To-Date", "Stream-Closed", "Stream-Cursor", "Stream-Record-Next"];

/** Smaller requests cannot complete the response, because the stream has changed or a relay refuses them. */
export class Restart extends Error {
  override readonly message = "a response was cut, and smaller requests could not complete it";
}

/** A failed attempt, with what has arrived of its response. */
export interface Failure {
  error: unknown;
  cut?: Cut;
}

export interface Page {
  headers: Headers;
  body: Bytes;
}

/** One download from a stream, which may take many requests. `url` is the stream's, and every request has `init`. */
export class Download {
  readonly #retries: Retries;
  #pageBytes = firstPageBytes;

  constructor(
    private readonly connection: Connection,
    private readonly url: string,
    private readonly init: Call,
  ) {
    this.#retries = connection.retries(url, init.signal);
  }

  /**
   * Requests `url`, with retries, and returns the response. If the response is cut, `rest` completes it with smaller
   * requests, and `run` returns the result of `rest`. If `rest` throws `Restart`, `run` requests `url` again.
   *
   * A caller that has made the first attempt itself passes that attempt's `failure`.
   */
  async run<T>(url: string | URL, rest: (cut: Cut) => Promise<T>, failure?: Failure): Promise<Response | T> {
    for (let attempt = 0; ; attempt++) {
      const result = attempt === 0 && failure ? failure : await this.#attempt(url);
      if (result instanceof Response) return result;
      // Each whole page resets the count of failures. A restart discards those pages, so it restores the count.
      this.#retries.failures = attempt;
      await this.#failed(result);
      if (!result.cut) continue;
      this.#pageBytes = Math.max(Math.floor(result.cut.size / 2), firstPageBytes);
      try {
        return await rest(result.cut);
      } catch (error) {
        if (!(error instanceof Restart)) throw error;
      }
    }
  }

  /** Sends one of the smaller requests, with retries. `onCut` may make a result of a cut response. */
  async request<T = never>(url: () => URL, onCut?: (cut: Cut) => T | undefined): Promise<Response | NonNullable<T>> {
    let refusals = 0;
    for (;;) {
      const result = await this.#attempt(url());
      if (result instanceof Response) return result;
      const { error, cut } = result;
      // A relay may refuse the smaller request although it allows the large one, so a refusal leads to a restart. If
      // the refusal applies to the large request too, `run` then reports it.
      if (!isTemporary(error) || mayBeMistake(error)) throw new Restart();
      if (isAnswer(error)) refusals++;
      if (refusals > mistakeRetries) throw new Restart();
      const salvaged = cut && onCut?.(cut);
      await this.#failed(result);
      if (salvaged != null) return salvaged;
    }
  }

  /**
   * Reads from an offset until `left` bytes remain before `to`, or further if a relay drops `max_bytes`. The first page
   * has at most `firstBytes`. The server checks each offset, so all pages are of one stream, and of one fold.
   */
  async *eachPage(from: string, to: string, { left = 0, firstBytes = Infinity } = {}): AsyncGenerator<Page> {
    let offset = from;
    // The offset "-1" has no position, so the distance to `to` is known only after the first page.
    let wanted = from === "-1" ? firstBytes : distance(from, to) - left;
    const size = (): number => Math.min(this.#pageBytes, wanted);
    const pageUrl = (): URL => withQuery(this.url, { offset, max_bytes: String(size()) });
    const halvePages = (): undefined => {
      this.#pageBytes = Math.ceil(size() / 2);
    };
    while (wanted > 0) {
      const response = await this.request(pageUrl, halvePages);
      const { headers } = response;
      const next = header(response, "Stream-Next-Offset");
      // The stream has lost its tail, or a Yjs document answers a trimmed offset with its snapshot.
      if (next === offset || (offset !== "-1" && headers.has("Stream-Snapshot-Offset"))) throw new Restart();
      yield { headers, body: new Uint8Array(await response.arrayBuffer()) };
      if (this.#pageBytes <= wanted) this.#pageBytes = Math.ceil(this.#pageBytes * growth);
      this.#retries.failures = 0;
      offset = next;
      wanted = distance(offset, to) - left;
    }
  }

  /** Returns all pages of `eachPage`. */
  async pages(...range: Parameters<Download["eachPage"]>): Promise<Page[]> {
    const pages: Page[] = [];
    for await (const page of this.eachPage(...range)) pages.push(page);
    return pages;
  }

  async #attempt(url: string | URL): Promise<Response | Failure> {
    let cut: Cut | undefined;
    const onCut = (arrived: Cut): void => {
      cut = arrived;
    };
    return this.connection.once(url, { ...this.init, onCut }).catch((error: unknown) => ({ error, cut }));
  }

  #failed({ error, cut }: Failure): Promise<void> {
    if (cut) this.#retries.maxRetries = this.connection.backoff.maxRetriesAfterCut ?? this.#retries.maxRetries;
    return this.#retries.failed(error);
  }
}

/** Returns the headers of a response's beginning, with those that describe the end of another. */
export function withEnd(start: Headers, end: Headers): Headers {
  const headers = new Headers(start);
  for (const name of ["Content-Length", "Content-Encoding", "ETag", ...endHeaders]) headers.delete(name);
  for (const name of endHeaders) {
    const value = end.get(name);
    if (value !== null) headers.set(name, value);
  }
  return headers;
}

const openingBracket = 0x5b;
const closingBracket = 0x5d;

/** Joins the bodies of pages. JSON arrays become one array: `[1,2]`, `[]` and `[3]` give `[1,2,3]`. */
function joinBodies(pages: Page[], contentType: string): Bytes {
  if (!isJson(contentType)) return concat(pages.map(({ body }) => body));
  const pieces: Uint8Array[] = [];
  for (const { body } of pages) {
    const elements = body.subarray(body.indexOf(openingBracket) + 1, body.lastIndexOf(closingBracket));
    const isEmpty = decodeText(elements.subarray(0, 8)).trim() === "";
    if (isEmpty) continue;
    if (pieces.length > 0) pieces.push(encodeText(","));
    pieces.push(elements);
  }
  return concat([encodeText("["), ...pieces, encodeText("]")]);
}

/**
 * Sends a catch-up read or a long-poll, as `connection.request` does. If the response is cut, this reads the same range
 * in pages, and joins them into one response.
 */
export function readWhole(connection: Connection, url: URL, init: Call, failure?: Failure): Promise<Response> {
  const from = url.searchParams.get("offset") ?? "";
  const stream = new URL(url);
  for (const name of ["live", "timeout_ms"]) stream.searchParams.delete(name);
  const download = new Download(connection, stream.href, init);
  const readInPages = async (cut: Cut): Promise<Response> => {
    const to = cut.headers.get("Stream-Next-Offset");
    if (to === null || !/^(-1|\d+_\d+)$/.test(from)) throw new Restart();
    const pages = await download.pages(from, to, { firstBytes: Math.ceil((cut.size + 1) / 2) });
    const first = pages[0]?.headers;
    const last = pages.at(-1)?.headers;
    if (!first || !last) throw new Restart();
    const headers = withEnd(first, last.get("Stream-Next-Offset") === to ? cut.headers : last);
    return new Response(joinBodies(pages, first.get("Content-Type") ?? ""), { headers });
  };
  return download.run(url, readInPages, failure);
}

/** The most entries that a request asks for after a cut: a whole page of a listing. */
const mostEntries = 1000;

/**
 * Returns `connection.request` for the pages of a listing or of records. After a cut, it asks for fewer entries with
 * `parameter`.
 */
export function pager(connection: Connection, parameter: string): (url: URL, init: Call) => Promise<Response> {
  let limit = Infinity;
  const onCut = (): void => {
    limit = Math.ceil(Math.min(limit, mostEntries) / 8);
  };
  async function attempt(url: URL, init: Call): Promise<Response> {
    const send = (to: URL): Promise<Response> => connection.once(to, { ...init, onCut });
    if (limit > mostEntries) return send(url);
    try {
      return await send(withQuery(url.href, { [parameter]: String(limit) }));
    } catch (error) {
      if (isTemporary(error)) throw error;
      return send(url); // a relay may refuse the parameter
    }
  }
  return (url, init) =>
    connection.retry(url, init.signal, async () => {
      const response = await attempt(url, init);
      limit *= 2;
      return response;
    });
}
