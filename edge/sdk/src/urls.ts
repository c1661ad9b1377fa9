import { encodeText } from "./bytes.js";
import { withoutSecrets } from "./errors.js";

/** The bucket that every server has. */
export const builtIn = "v1";

/**
 * A root of the protocol: that of the built-in bucket, its alias, or that of any bucket. Before the first of these, the
 * alias is a proxy's path.
 */
const root = /\/v1\/(?:stream|streams(?!.*\/v1\/stream\/)|buckets\/[a-z0-9_-]+\/stream)\//;

/** The most bytes of a bucket's name, a slash and a stream's name in a short URL. */
const maxShortBytes = 122;

/**
 * Percent-encodes a stream's name. URLs resolve dot segments, which would lead to another stream, so they are refused.
 */
export function escapeName(name: string): string {
  const segments = name.split("/");
  if (segments.some((segment) => ["", ".", ".."].includes(segment)))
    throw new TypeError(`no stream can have the name ${JSON.stringify(name)}`);
  return segments.map(encodeURIComponent).join("/");
}

/** Reports whether a name in a bucket's short URLs is that of its listing, or of an extension of another stream. */
const isRoute = (name: string): boolean =>
  /^streams$|^[^/]+\/(attrs|snapshot|retention|bootstrap|append-batch|\$transaction)$/.test(name);

const hasShortUrl = (bucket: string, name: string): boolean =>
  name.split("/").length <= 2 && !name.includes("..") && encodeText(`${bucket}/${name}`).length <= maxShortBytes;

/**
 * Warns if the URL of a server, without a final slash, is that of a root. Programs may rely on the result, so it is no
 * error.
 */
export function warnOfRoot(server: string): void {
  const found = /\/v1\/(?:streams?|buckets\/([a-z0-9_-]+)\/stream)$/.exec(server);
  if (!found) return;
  const [given, right] = [withoutSecrets(server), withoutSecrets(server.slice(0, found.index))];
  const option = found[1] === undefined || found[1] === builtIn ? "" : `, { bucket: "${found[1]}" }`;
  console.warn(
    `ursula: ${given} is a protocol root, not the URL of a server, so requests will not reach the streams directly below it. Use new Bucket("${right}"${option}).`,
  );
}

/** The URLs of one bucket on a server. */
export class BucketUrls {
  /** Without a final slash. */
  readonly server: string;
  readonly bucket: string;
  readonly listing: string;
  /** The root of the protocol, without a final slash. */
  readonly root: string;

  constructor(
    server: string,
    private readonly name: string,
  ) {
    if (/[?#]/.test(server)) throw new TypeError("the URL of a server has no query or fragment");
    if (!/^[a-z0-9_-]+$/.test(name)) throw new TypeError(`no bucket can have the name ${JSON.stringify(name)}`);
    this.server = server.replace(/\/$/, "");
    this.bucket = `${this.server}/${name}`;
    this.root = name === builtIn ? `${this.bucket}/stream` : `${this.server}/v1/buckets/${name}/stream`;
    this.listing = name === builtIn ? `${this.root}/__ds/streams` : `${this.bucket}/streams`;
  }

  /** Returns the short URL if the stream has one, and otherwise the one below the root. */
  stream(name: string): string {
    const path = escapeName(name);
    if (this.name === builtIn) return `${this.root}/${path}`;
    const short = hasShortUrl(this.name, name);
    if (isRoute(name) || (!short && name.startsWith("__ds/")))
      throw new TypeError(`no stream of a bucket can have the name ${JSON.stringify(name)}, which is a route`);
    return `${short ? this.bucket : this.root}/${path}`;
  }
}

/** What a stream's URL says about the routes around it. */
export interface Place {
  url: string;
  /** The path of the root that the stream is below. A short URL has none. */
  root?: string;
  /** Where a list request can follow the stream, and its percent-encoded name there. */
  list?: { url: string; name: string };
}

/**
 * Without the `bucket`, a short URL is taken to begin with the bucket's name: nothing in it shows the path of a proxy.
 */
export function locate(url: URL, bucket?: BucketUrls): Place {
  const { href, origin, pathname } = url;
  const start = bucket ? new URL(`${bucket.server}/`).pathname.length - 1 : 0;
  const found = root.exec(pathname.slice(start));
  if (found) {
    const end = start + found.index + found[0].length;
    const path = pathname.slice(0, end);
    return {
      url: href,
      root: path,
      list: { url: bucket?.listing ?? `${origin}${path}__ds/streams`, name: pathname.slice(end) },
    };
  }
  const [, first = "", ...name] = pathname.slice(start).split("/");
  return {
    url: href,
    list:
      name.length === 1 || name.length === 2
        ? { url: bucket?.listing ?? `${origin}/${first}/streams`, name: name.join("/") }
        : undefined,
  };
}

/**
 * Splits a stream's URL into that of its server, which may include the path of a proxy, and the path that the server
 * knows.
 */
export function splitAtServer(stream: Place, bucket?: BucketUrls): { server: string; path: string } {
  const { origin, pathname } = new URL(stream.url);
  const start = bucket ? new URL(`${bucket.server}/`).pathname.length - 1 : (root.exec(pathname)?.index ?? 0);
  return { server: origin + pathname.slice(0, start), path: pathname.slice(start) };
}

export function withQuery(url: string, query: Record<string, string>): URL {
  const result = new URL(url);
  for (const [name, value] of Object.entries(query)) result.searchParams.set(name, value);
  return result;
}

/** Returns the URL of one of a stream's extensions. */
export function extensionUrl(stream: Place, extension: string, offset?: string): URL {
  const url = new URL(stream.url);
  if (stream.root === undefined) {
    url.pathname += offset === undefined ? `/${extension}` : `/${extension}/${encodeURIComponent(offset)}`;
    return url;
  }
  url.pathname = `${stream.root}__ds/${extension}/${url.pathname.slice(stream.root.length)}`;
  if (offset !== undefined) url.searchParams.set("offset", offset);
  return url;
}
