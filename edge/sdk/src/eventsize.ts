/** An SSE response that has carried so much shows that the server's own size of events, 128 KiB, fits the link. */
const plentyBytes = 1 << 20;

/** A connection that breaks after so little of an event says nothing about the size of events. */
const fewBytes = 4 << 10;

/** Limits the events of a client's live reads while its link breaks before one event is complete. */
export class EventSize {
  #limit: number | undefined;
  #refused = false;

  /** Returns the URL with a lower `max_bytes`, if it reads one stream and needs that. */
  limited(url: URL): URL | undefined {
    const { searchParams } = url;
    if (
      this.#refused ||
      this.#limit === undefined ||
      !searchParams.has("offset") ||
      this.#limit >= Number(searchParams.get("max_bytes") ?? Infinity)
    )
      return undefined;
    const smaller = new URL(url);
    smaller.searchParams.set("max_bytes", String(this.#limit));
    return smaller;
  }

  /** Notes that a relay refuses the parameter. */
  refused(): void {
    this.#refused = true;
  }

  /** Notes that a connection has ended after `received` bytes, of which `incomplete` are of an unfinished line. */
  ended(received: number, incomplete: number): void {
    if (received >= plentyBytes) this.#limit = undefined;
    // base64 adds a third.
    else if (incomplete > Math.max(received / 2, fewBytes)) this.#limit = Math.ceil(incomplete / 4);
  }
}
