// Reads a run, in Node or in a page.

/** Reports whether a chunk is the last of a complete answer. */
export const isFinish = (chunk) => chunk.last && chunk.type !== "error";

/** Yields the run's current event, the chunks of its answer, and so on for later ones. It ends when the run is stopped. */
export async function* follow(bucket, id) {
  for await (const { messages: events } of bucket.stream(`runs/${id}`).open()) {
    const current = events.at(-1);
    if (current) yield current;
    if (current?.answer) for await (const { messages } of bucket.stream(current.answer).open()) yield* messages;
  }
}
