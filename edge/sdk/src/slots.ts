/** A browser has six HTTP/1.1 connections to a server for all its tabs. Live reads leave two of them to other requests. */
const liveReads = 4;

/** How often a reader without a slot polls. */
export const pollMs = 1000;

/** The slots that this page holds. Web Locks, where the page has them, share the slots between tabs. */
const held = new Set<string>();

const inBrowser = (): boolean => "document" in globalThis || "WorkerGlobalScope" in globalThis;

/** Reserves a connection for a live read. It returns the function that releases it, or nothing if none is free. */
export const takeSlot = (url: string): Promise<(() => void) | undefined> => take(url, "live", liveReads);

/** Reserves the one connection that presence messages share, so that another is always left for edits. */
export const takePresenceSlot = (url: string): Promise<(() => void) | undefined> => take(url, "presence", 1);

async function take(url: string, use: string, slots: number): Promise<(() => void) | undefined> {
  const { protocol, origin } = new URL(url);
  if (protocol !== "http:" || !inBrowser()) return () => undefined; // with TLS, browsers use HTTP/2
  for (let slot = 0; slot < slots; slot++) {
    const name = `ursula ${use} ${origin} ${String(slot)}`;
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
