/** A browser has six HTTP/1.1 connections to a server for all its tabs. Live reads leave two of them to other requests. */
const liveReads = 4;

/** How often a reader without a slot polls. */
export const pollMs = 1000;

/** The slots that this page holds. Web Locks, where the page has them, share the slots between tabs. */
const held = new Set<string>();

/** For each origin, the end of this page's last presence message. */
const presenceQueues = new Map<string, Promise<unknown>>();

/** With TLS, browsers use HTTP/2. */
const isLimited = (url: string): boolean => new URL(url).protocol === "http:" && ("document" in globalThis || "WorkerGlobalScope" in globalThis);

/** Sends a page's presence messages in turn, to leave a connection for edits. It takes no Web Lock, which a frozen tab would keep. */
export function inPresenceSlot<T>(url: string, send: () => Promise<T>): Promise<T> {
  if (!isLimited(url)) return send();
  const { origin } = new URL(url);
  const sent = (presenceQueues.get(origin) ?? Promise.resolve()).then(send, send);
  presenceQueues.set(origin, sent);
  return sent;
}

/** Reserves a connection for a live read. It returns the function that releases it, or nothing if none is free. */
export async function takeSlot(url: string): Promise<(() => void) | undefined> {
  if (!isLimited(url)) return () => undefined;
  for (let slot = 0; slot < liveReads; slot++) {
    const name = `ursula live ${new URL(url).origin} ${String(slot)}`;
    if (held.has(name)) continue;
    held.add(name);
    const unlock = await tryLock(name);
    if (unlock) return () => { held.delete(name); unlock(); };
    held.delete(name);
  }
  return undefined;
}

function tryLock(name: string): Promise<(() => void) | undefined> {
  return new Promise((resolve) => {
    const unavailable = (): void => { resolve(() => undefined); };
    if (!("locks" in navigator)) unavailable();
    else navigator.locks.request(name, { ifAvailable: true }, (lock) => (lock ? new Promise<void>(resolve) : (resolve(undefined), undefined))).catch(unavailable);
  });
}
