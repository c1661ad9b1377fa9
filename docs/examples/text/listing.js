// The server's list of documents. Titles are attributes, so they come with it.
import { reason } from "./status.js";

/**
 * @typedef {object} Listing
 * @property {Map<string, import("@ursula/sdk").ListedStream>} [documents] by name; missing until the server has listed them all
 * @property {string} [refusal]
 */

/**
 * Reports each change of the list. Over HTTP/1.1 all tabs share six connections to a server, so one tab watches and tells the others.
 * @param {import("@ursula/sdk").Bucket} bucket
 * @param {(listing: Listing) => void} report
 */
export function watchListing(bucket, report) {
  const tabs = new BroadcastChannel("texts");
  tabs.onmessage = ({ data }) => data !== "hello" && report(data);
  tabs.postMessage("hello");

  const watch = async () => {
    /** @type {Listing} */
    let listing = {};
    const publish = () => {
      report(listing);
      tabs.postMessage(listing);
    };
    tabs.onmessage = () => listing.documents && tabs.postMessage(listing);
    for (;;) {
      const documents = new Map();
      try {
        for await (const change of bucket.watch("", { attrs: true })) {
          if (change.type === "stream") documents.set(change.stream.name, change.stream);
          else if (change.type === "deleted") documents.delete(change.name);
          else listing = { documents };
          if (listing.documents === documents) publish();
        }
      } catch (error) { // the SDK has retried whatever is temporary
        listing = { ...listing, refusal: reason(error) };
        publish();
      }
      await new Promise((resolve) => setTimeout(resolve, 5000));
    }
  };
  navigator.locks.request("texts", watch).catch(watch); // a browser that forbids storage forbids locks too
}
