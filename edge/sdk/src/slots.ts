// Keeps live reads from taking the connections that writes need.
import { watchdog } from "./clock.js";
import { sleep } from "./wait.js";

/**
 * A browser has six HTTP/1.1 connections to a server for all its tabs. Live reads leave two of them to other requests.
 */
const liveReads = 4;

/** How often a reader without a slot polls. */
export const pollMs = 1000;

/** The slots that this page holds. Web Locks, where the page has them, share the slots between tabs. */
const held = new Set<string>();

/** For each origin, the number of live reads that take no slot, because their pool is believed to have no limit. */
const unlimitedReads = new Map<string, number>();

/** A write of at most `smallBytes` that has no response after this long may be waiting for a connection. */
const [starvedMs, smallBytes] = [5000, 8 << 10];

/** For each origin, the end of this page's last presence message. */
const presenceQueues = new Map<string, Promise<unknown>>();

/** With TLS, browsers use HTTP/2. */
const isLimited = (url: string): boolean =>
  new URL(url).protocol === "http:" && ("document" in globalThis || "WorkerGlobalScope" in globalThis);

/**
 * Sends a page's presence messages in turn, to leave a connection for edits. It takes no Web Lock, which a frozen tab
 * would keep.
 */
export function inPresenceSlot<T>(url: string, send: () => Promise<T>): Promise<T> {
  if (!isLimited(url)) return send();
  const { origin } = new URL(url);
  const sent = (presenceQueues.get(origin) ?? Promise.resolve()).then(send, send);
  presenceQueues.set(origin, sent);
  return sent;
}

/** Reserves a connection for a live read. It returns the function that releases it, or nothing if none is free. */
export async function takeSlot(url: string): Promise<(() => void) | undefined> {
  if (!isLimited(url)) return countRead(new URL(url).origin);
  for (let slot = 0; slot < liveReads; slot++) {
    const name = `ursula live ${new URL(url).origin} ${String(slot)}`;
    if (held.has(name)) continue;
    held.add(name);
    const unlock = await tryLock(name);
    if (unlock)
      return () => {
        held.delete(name);
        unlock();
      };
    held.delete(name);
  }
  return undefined;
}

function countRead(origin: string): () => void {
  const add = (change: number): void => {
    const count = (unlimitedReads.get(origin) ?? 0) + change;
    if (count > 0) unlimitedReads.set(origin, count);
    else unlimitedReads.delete(origin);
  };
  add(1);
  return () => {
    add(-1);
  };
}

/**
 * Sends a long-poll while a connection is free for it. Otherwise it sends a catch-up read, after a pause if the reader
 * is `upToDate`.
 */
export async function longPoll(
  url: URL,
  upToDate: boolean,
  signal: AbortSignal | null | undefined,
  send: (url: URL) => Promise<Response>,
): Promise<Response> {
  const release = await takeSlot(url.href);
  if (release) return send(url).finally(release);
  if (upToDate) await sleep(pollMs, signal);
  const read = new URL(url);
  for (const name of ["live", "timeout_ms"]) read.searchParams.delete(name);
  return send(read);
}

/**
 * Warns if a write seems to wait for a connection that live reads hold, and returns the function to call at its
 * response. `fetch` does not show its pool. That of an application's `ownFetch` may have any size, and a browser's has
 * six connections without HTTP/2.
 */
export function watchForStarvation(
  url: string | URL | Request,
  { method = "GET", body }: RequestInit,
  ownFetch: boolean,
  warn: (text: string) => void,
): () => void {
  const size = typeof body === "string" ? body.length : body instanceof Uint8Array ? body.length : 0;
  const href = url instanceof Request ? url.url : String(url);
  const mayStarve = (): boolean =>
    [...unlimitedReads].some(([origin, count]) => href.startsWith(`${origin}/`) && count >= (ownFetch ? 1 : 6));
  if (method === "GET" || method === "HEAD" || size > smallBytes || !mayStarve()) return () => undefined;
  return watchdog(starvedMs, () => {
    if (mayStarve())
      warn(
        "a write has had no response for 5 s while live reads are open. If they hold all connections of the pool of fetch, allow more connections, or use HTTP/2.",
      );
  });
}

function tryLock(name: string): Promise<(() => void) | undefined> {
  return new Promise((resolve) => {
    const unavailable = (): void => {
      resolve(() => undefined);
    };
    if (!("locks" in navigator)) unavailable();
    else
      navigator.locks
        .request(name, { ifAvailable: true }, (lock) =>
          lock ? new Promise<void>(resolve) : (resolve(undefined), undefined),
        )
        .catch(unavailable);
  });
}
