/** The bucket that every server has. */
export const builtIn = "v1";

const builtInRoot = "/v1/stream/";

/** Percent-encodes a stream's name. URLs resolve dot segments, which would lead to another stream, so they are refused. */
export function escapeName(name: string): string {
  const segments = name.split("/");
  if (segments.some((segment) => ["", ".", ".."].includes(segment))) throw new TypeError(`no stream can have the name ${JSON.stringify(name)}`);
  return segments.map(encodeURIComponent).join("/");
}

/** Reports whether a name below a bucket's URL is that of its listing, or of an extension of another stream. */
export const isRoute = (name: string): boolean => /^streams$|\/(attrs|snapshot|retention|bootstrap|append-batch|\$transaction)$/.test(name);

/** Returns the URL below which the streams of a bucket are, and that of their listing. */
export function bucketUrls(server: string, bucket: string): { root: string; listing: string } {
  if (/[?#]/.test(server)) throw new TypeError("the URL of a server has no query or fragment");
  const base = server.replace(/\/$/, "");
  if (bucket === builtIn) return { root: base + builtInRoot, listing: `${base}${builtInRoot}__ds/streams` };
  if (!/^[a-z0-9_-]+$/.test(bucket)) throw new TypeError(`no bucket can have the name ${JSON.stringify(bucket)}`);
  return { root: `${base}/${bucket}/`, listing: `${base}/${bucket}/streams` };
}

export function withQuery(url: string, query: Record<string, string>): URL {
  const result = new URL(url);
  for (const [name, value] of Object.entries(query)) result.searchParams.set(name, value);
  return result;
}

/** Returns the URL of one of a stream's extensions. */
export function extensionUrl(stream: string, extension: string, offset?: string): URL {
  const url = new URL(stream);
  if (!url.pathname.includes(builtInRoot)) {
    url.pathname += offset === undefined ? `/${extension}` : `/${extension}/${encodeURIComponent(offset)}`;
    return url;
  }
  url.pathname = url.pathname.replace(builtInRoot, `${builtInRoot}__ds/${extension}/`);
  if (offset !== undefined) url.searchParams.set("offset", offset);
  return url;
}
