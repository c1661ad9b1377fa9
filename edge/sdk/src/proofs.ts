// What shows that a response is the server's answer to a request. A proxy may answer in its place with any content
// type, and `fetch` follows a 303, or a POST's 301 or 302, with a GET. The caller then sees the response to that read.

/** Reports whether a successful response answers the request. `copy` returns a clone, whose body it may read. */
export type Proof = (response: Response, copy: () => Promise<Response>) => boolean | Promise<boolean>;

const hasOffset = ({ headers }: Response): boolean => headers.has("Stream-Next-Offset");

export const isEvents = ({ headers }: Response): boolean =>
  (headers.get("Content-Type") ?? "").startsWith("text/event-stream");

/** For a read of a stream or of its snapshot. */
export const isRead: Proof = (response) =>
  hasOffset(response) || response.headers.has("Stream-Snapshot-Digest") || isEvents(response);

/** For a write whose success has a status that no read gets. */
export const statusIs =
  (status: 201 | 204): Proof =>
  (response) =>
    response.status === status;

/** For an append or a close. Only an append with a producer gets a 200. */
export const isAppended: Proof = (response) =>
  hasOffset(response) && (response.status === 204 || response.headers.has("Producer-Seq"));

/** For the PUT of a stream, which gets a 200 if the stream exists. A read has data, or else is up to date. */
export const isCreated: Proof = async (response, copy) =>
  hasOffset(response) &&
  (response.status === 201 ||
    (!response.headers.has("Stream-Up-To-Date") && (await (await copy()).arrayBuffer()).byteLength === 0));

/** For a request whose answer is known only by its JSON body. */
export const bodyIs =
  (expected: (body: unknown) => boolean): Proof =>
  async (_, copy) => {
    const text = await (await copy()).text();
    try {
      return expected(JSON.parse(text));
    } catch {
      return false;
    }
  };

/** For an answer that is a JSON object with a field. */
export const bodyHas = (field: string): Proof => bodyIs((body) => field in (Object(body) as object));

/** For a page of a bucket's listing. */
export const isListing = bodyIs((body) => Array.isArray((body as { streams?: unknown } | null)?.streams));
