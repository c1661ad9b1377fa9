// Reads a run, in Node or in a page.

/** Reports whether a chunk is the last of a complete answer. */
export const isFinish = (chunk) => chunk.last && chunk.type !== "error";

/** Throws an error again, unless it says that the stream is deleted. */
export function ignoreDeleted(error) {
  if (error.status !== 404 && error.status !== 410) throw error;
}

/** Yields the run's current event and the chunks of its answer. At a later event it drops the rest and starts anew, and at a stop it ends. */
export async function* follow(bucket, id) {
  const reading = new AbortController();
  const run = bucket.stream(`runs/${id}`).open({ signal: reading.signal });
  try {
    for (let next = run.next(), batch; (batch = (await next).value); ) {
      const obsolete = new AbortController();
      (next = run.next()).then(({ done }) => done || obsolete.abort(), () => obsolete.abort());
      const current = batch.messages.at(-1);
      if (current) yield current;
      try {
        if (current?.answer) for await (const { messages } of bucket.stream(current.answer).open({ signal: obsolete.signal })) yield* messages;
      } catch (error) {
        ignoreDeleted(error);
      }
    }
  } finally {
    reading.abort();
  }
}
