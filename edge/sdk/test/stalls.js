// Keeps stalls of the machine from using up the SDK's fixed time limits, such as 1 s for a farewell, 3 s for the release of a lease,
// 5 s for the uploads of `destroy`, and 6 s for an answer's next chunk. An import replaces the clocks, `setTimeout` and `fetch`.

/** A process or a server that is silent for longer has stalled. */
const patienceMs = 250;

/** The share of a stall that counts. Time must not stand still, because Loro ignores an update with the millisecond of the previous one. */
const share = 1 / 50;

/** How often the process shows that it runs, and how early a timer may fire. */
const tickMs = 50;

const real = { setTimeout, fetch, now: performance.now.bind(performance), wall: Date.now };
const requests = new Set(); // those without a response, the oldest first
let [ignoring, stalledMs, readAt, epoch] = [false, 0, real.now(), 0];

/** Is `performance.now` without the stalls. */
function now() {
  const [time, [oldest]] = [real.now(), requests];
  const stallBegan = Math.max(readAt, Math.min(readAt, oldest?.sentAt ?? Infinity) + patienceMs);
  if (ignoring) stalledMs += (1 - share) * Math.max(time - stallBegan, 0);
  readAt = time;
  return time - stalledMs;
}
setInterval(now, tickMs).unref();

// The SDK takes a difference between the two clocks for a sleep.
performance.now = now;
Date.now = () => (ignoring ? Math.floor(epoch + now()) : real.wall());

// A timer that a stall has made early starts again. Short ones are pauses, and not limits.
globalThis.setTimeout = (callback, ms, ...args) => {
  if (!(ms > patienceMs)) return real.setTimeout(callback, ms, ...args);
  const due = now() + ms;
  const timer = real.setTimeout(() => (due - now() > tickMs ? timer.refresh() : callback(...args)), ms);
  return timer;
};

globalThis.fetch = (url, init) => {
  if (String(url).includes("live=long-poll")) return real.fetch(url, init);
  const request = { sentAt: real.now() };
  requests.add(request);
  return real.fetch(url, init).finally(() => (now(), requests.delete(request)));
};

/**
 * Nearly stops time during the stalls of a test: while this process does not run, and while the real `fetch` waits for a late response.
 * A limit still runs out if the test itself holds a request back. The server's clock goes on, as do `new Date` and `process.uptime`,
 * so the server can end a lease that its worker takes for held.
 */
export function ignoreStalls(t) {
  if (ignoring) return;
  [epoch, ignoring] = [real.wall() - now(), true];
  t.after(() => ([ignoring, stalledMs] = [false, 0]));
}
