// A webhook receiver for jobs that may take longer than the lease. See README.md.
import { Bucket } from "@ursula/sdk";

const bucket = new Bucket(process.env.URSULA_URL, { token: process.env.URSULA_TOKEN });

/** Replace this with your work. Pass `signal` on, and throw to retry the job. */
async function resize(job, { signal }) {
  signal.throwIfAborted();
  console.log("resizing", job);
}

/** Handles a webhook's request. If it throws, respond with an error status. */
export async function receive(request) {
  const signature = request.headers.get("Webhook-Signature");
  const wake = await bucket.verifyWebhook(await request.text(), signature);
  // All subscriptions of a bucket have the same keys.
  if (wake.subscriptionId !== "resizer") return new Response(null, { status: 403 });
  catchUp(wake).catch(console.error); // in a serverless function, pass this to waitUntil
  return new Response(null, { status: 202 });
}

async function catchUp({ streams, wakeId, generation, callbackUrl, callbackToken }) {
  const acks = new Map();
  const lease = new AbortController();

  /** Acknowledges the finished jobs, and renews or ends the lease. */
  async function report(done) {
    const response = await fetch(callbackUrl, {
      method: "POST",
      headers: { Authorization: `Bearer ${callbackToken}`, "Content-Type": "application/json" },
      body: JSON.stringify({ wake_id: wakeId, generation, acks: [...acks.values()], done }),
      signal: AbortSignal.timeout(10_000),
    });
    if (!response.ok) throw new Error(await response.text());
  }

  async function handleStream({ name, ackedOffset: offset, tailOffset, skippedBytes }) {
    if (skippedBytes > 0) console.warn(`${name}: retention has deleted unhandled jobs`);
    try {
      while (offset < tailOffset) {
        // Each read returns one job, so a failure repeats no other job.
        const handle = bucket.stream(name).handle({ params: { max_bytes: "1" } });
        const signal = AbortSignal.timeout(10_000);
        const read = await handle.stream({ offset, live: false, signal });
        const [job] = await read.json();
        lease.signal.throwIfAborted();
        await resize(job, { signal: lease.signal });
        lease.signal.throwIfAborted(); // the job may have returned early
        offset = read.offset;
        acks.set(name, { stream: name, offset });
      }
    } catch (error) {
      console.error(error, name);
      // Pause, because the next wake follows at once while work is left.
      await new Promise((resolve) => setTimeout(resolve, 2000));
    }
  }

  await report(false); // throws if the wake is already over
  const renew = () => report(false).catch((error) => lease.abort(error));
  const renewal = setInterval(renew, 10_000); // a third of the lease
  await Promise.all(streams.map(handleStream));
  clearInterval(renewal);
  await report(true);
}
