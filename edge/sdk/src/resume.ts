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
   * Returns the response to `url`, with retries. If that is cut, it returns the result of `rest`, unless `rest` throws
   * `Restart`. `failure` is that of an attempt which the caller has made.
   */
  async run<T>(url: string | URL, rest: (cut: Cut) => Promise<T>, failure?: Failure): Promise<Response | T> {
    for (let failures = 0; ; failure = undefined) {
      const result = failure ?? (await this.#attempt(url));
      if (result instanceof Response) return result;
      this.#retries.failures = failures++; // a restart undoes the progress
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
    for (let refusals = 0; ;) {
      const result = await this.#attempt(url());
      if (result instanceof Response) return result;
      const { error, cut } = result;
      // A relay may not know the request. The repetition of the large request reports a refusal that applies to both.
      if (!isTemporary(error) || mayBeMistake(error) || (isAnswer(error) && ++refusals > mistakeRetries))
        throw new Restart();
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
    for (
      let offset = from, wanted = from === "-1" ? firstBytes : distance(from, to) - left;
      wanted > 0;
      wanted = distance(offset, to) - left
    ) {
      const size = (): number => Math.min(this.#pageBytes, wanted);
      const response = await this.request(
        () => withQuery(this.url, { offset, max_bytes: String(size()) }),
        (): undefined => {
          this.#pageBytes = Math.ceil(size() / 2);
        },
      );
      const { headers } = response;
      const next = header(response, "Stream-Next-Offset");
      // The stream has lost its tail, or a Yjs document answers a trimmed offset with its snapshot.
      if (next === offset || (offset !== "-1" && headers.has("Stream-Snapshot-Offset"))) throw new Restart();
      yield { headers, body: new Uint8Array(await response.arrayBuffer()) };
      if (this.#pageBytes <= wanted) this.#pageBytes = Math.ceil(this.#pageBytes * growth);
      [offset, this.#retries.failures] = [next, 0];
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
    return this.connection
      .once(url, { ...this.init, onCut: (arrived) => (cut = arrived) })
      .catch((error: unknown) => ({ error, cut }));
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
  for (const [name, value] of endHeaders.map((name) => [name, end.get(name)] as const))
    if (value !== null) headers.set(name, value);
  return headers;
}

function joinBodies(pages: Page[], contentType: string): Bytes {
  if (!isJson(contentType)) return concat(pages.map(({ body }) => body));
  const lists = pages
    .map(({ body }) => body.subarray(body.indexOf(0x5b) + 1, body.lastIndexOf(0x5d)))
    .filter((list) => decodeText(list.subarray(0, 8)).trim() !== "");
  return concat([encodeText("["), ...lists.flatMap((list) => [encodeText(","), list]).slice(1), encodeText("]")]);
}

/**
 * Is `connection.request` for a catch-up read or a long-poll. After a cut, it joins pages to the response that the
 * server had begun.
 */
export function readWhole(connection: Connection, url: URL, init: Call, failure?: Failure): Promise<Response> {
  const [stream, from] = [new URL(url), url.searchParams.get("offset") ?? ""];
  for (const name of ["live", "timeout_ms"]) stream.searchParams.delete(name);
  const download = new Download(connection, stream.href, init);
  return download.run(
    url,
    async (cut) => {
      const to = cut.headers.get("Stream-Next-Offset");
      if (to === null || !/^(-1|\d+_\d+)$/.test(from)) throw new Restart();
      const pages = await download.pages(from, to, { firstBytes: Math.ceil((cut.size + 1) / 2) });
      const [first, last] = [pages[0]?.headers, pages.at(-1)?.headers];
      if (!first || !last) throw new Restart();
      const headers = withEnd(first, last.get("Stream-Next-Offset") === to ? cut.headers : last);
      return new Response(joinBodies(pages, first.get("Content-Type") ?? ""), { headers });
    },
    failure,
  );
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
  return (url, init) =>
    connection.retry(url, init.signal, async () => {
      const send = (to: URL): Promise<Response> => connection.once(to, { ...init, onCut });
      const response = await (limit > mostEntries
        ? send(url)
        : send(withQuery(url.href, { [parameter]: String(limit) })).catch((error: unknown) => {
            if (isTemporary(error)) throw error;
            return send(url); // a relay may refuse the parameter
          }));
      limit *= 2;
      return response;
    });
}
