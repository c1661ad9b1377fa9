// The backend of an agent's runs. README.md describes the streams, and why the steps have this order.
import { writeAnswer } from "@ursula/sdk/ai";
import { ignoreDeleted, isFinish } from "./follow.js";

const contentType = "application/json";

/** Queues a run, once for each turn. A higher turn is the user's retry. */
export async function start(bucket, { id, prompt, turn = 0 }) {
  await bucket.stream(`runs/${id}`).create({ contentType }); // 409 if it was stopped
  await bucket.stream(`queue/${id}/${turn}`).handle().create({ contentType, body: JSON.stringify({ id, prompt, turn }), closed: true });
}

/** Stops a run for good. If it fails, call it again. */
export async function stop(bucket, id) {
  await bucket.stream(`runs/${id}`).handle().close();
  const [current] = (await bucket.stream(`runs/${id}`).last(1)).messages;
  if (current?.answer) await seal(bucket.stream(current.answer));
}

/** Closes an answer, which ends its writer and its readers, and reports whether it had been finished. A deleted one has not. */
async function seal(answer, signal) {
  const end = await answer.handle().close({ signal }).then(() => answer.last(1, { signal })).catch(ignoreDeleted);
  return end?.messages.some(isFinish);
}

/** Starts a worker. `generate(prompt, signal)` returns the chunks of an answer, and the options are those of `bucket.work`. */
export function work(bucket, generate, options) {
  return bucket.work("agent", { pattern: "queue/**", start: "beginning", ...options }, async ({ messages: [{ id, prompt, turn }], attempt, signal }) => {
    const run = bucket.stream(`runs/${id}`);
    const { messages: events, closed: stopped } = await run.bootstrap({ signal });
    const record = (event) => run.append(JSON.stringify({ ...event, turn }), { contentType, recordMatch: events.length, signal });
    const current = events.at(-1);
    if (current?.turn > turn) return; // the user's retry has taken over
    const finished = current?.answer && (await seal(bucket.stream(current.answer), signal));
    if (stopped || (current?.turn === turn && (finished || current.type === "gave-up"))) return;
    if (attempt > 5) return record({ type: "gave-up" });

    const answer = `answers/${id}/${events.length}`;
    await bucket.stream(answer).create({ contentType, signal });
    await record({ type: "answer", answer }); // throws if the run was stopped meanwhile, or another attempt was first
    const generation = new AbortController(); // the AI SDK goes on when its stream is cancelled
    await writeAnswer(bucket.stream(answer), generate(prompt, generation.signal), { signal }).finally(() => generation.abort());
  });
}
