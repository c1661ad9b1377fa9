// The server's list of documents. Titles are attributes, so they come with it.
import { reason } from "./status.js";

/**
 * @typedef {object} Listing
 * @property {Map<string, import("@ursula/sdk").ListedStream>} [documents] by name; missing until the server has listed them all
 * @property {string} [refusal]
 */

/**
 * Reports each change of the list. Each tab watches for itself, because a browser may freeze any other. Over HTTP/1.1 all tabs share six
 * connections to a server, so a hidden tab gives its connection back once it has a list, and catches up when it is shown.
 * @param {import("@ursula/sdk").Bucket} bucket
 * @param {(listing: Listing) => void} report
 */
export async function watchListing(bucket, report) {
  /** @type {Listing} */
  let listing = {};
  let watch = new AbortController();
  const pauseIfHidden = () => document.hidden && listing.documents && watch.abort();
  document.addEventListener("visibilitychange", pauseIfHidden);
  for (;;) {
    const documents = new Map();
    watch = new AbortController();
    try {
      for await (const change of bucket.watch("", { attrs: true, signal: watch.signal })) {
        if (change.type === "stream") documents.set(change.stream.name, change.stream);
        else if (change.type === "deleted") documents.delete(change.name);
        else listing = { documents };
        if (listing.documents === documents) report(listing);
        pauseIfHidden();
      }
    } catch (error) { // the SDK has retried whatever is temporary
      report((listing = { ...listing, refusal: reason(error) }));
      await new Promise((resolve) => setTimeout(resolve, 5000));
    }
    if (document.hidden) await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}
