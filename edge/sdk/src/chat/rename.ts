// Keeps an answer one message in a page if a late `start` changes its ID. The AI SDK finds a message by its ID, so it
// leaves the message with the old ID behind. In a resume, it also drops the parts before the change.
//
// For example, an answer has the chunks `start` (ID a), `data-status` and `start` (ID b). The page must end with one
// message, b. So this file removes the message a, and in a resume sends the first two chunks again with the ID b.
import { type Chunk, type Fields, markType, type Message } from "../answer/format.js";

/** Reports whether the message's ID may still change after the chunk. */
export const isEarly = ({ type }: Chunk): boolean =>
  type === "start" || type === "message-metadata" || type.startsWith("data-");

interface Messages {
  messages: unknown;
}

/** Returns the chunks of an answer, and removes the message with a replaced ID from the chats that show the answer. */
export function renaming<C extends Chunk>(
  chunks: ReadableStream<C>,
  chats: () => Iterable<Messages>,
  isResume: boolean,
): ReadableStream<C> {
  const reader = chunks.getReader();
  /** What a resume must repeat after a change. It is undefined once the ID is final. */
  let early: Fields[] | undefined = [];
  let messageId: unknown;
  let replacedId: unknown;

  function removeReplaced(): void {
    if (replacedId === undefined) return;
    for (const chat of chats()) {
      const messages = chat.messages as Message[];
      const others = messages.filter(({ id }) => id !== replacedId);
      if (others.length < messages.length) chat.messages = others;
    }
  }

  /** Returns the chunks that the page gets for a chunk of the answer. */
  function withRepeats(chunk: Fields): Fields[] {
    // A chunk of `markType` stands for a part, and only the AI SDK may read its fields.
    if (!early || !isEarly(chunk) || chunk.type === markType) {
      early = undefined;
      return [chunk];
    }
    if (chunk.type === "start") messageId ??= chunk.messageId;
    const changesId = chunk.type === "start" && (chunk.messageId ?? messageId) !== messageId;
    if (!changesId) {
      if (isResume && !chunk.transient) early.push(chunk);
      return [chunk];
    }
    const renamed = (each: Fields): Fields => (each.type === "start" ? { ...each, messageId: chunk.messageId } : each);
    const repeats = early.map(renamed);
    replacedId = messageId;
    early = undefined;
    return [...repeats, chunk];
  }

  return new ReadableStream<C>(
    {
      async pull(controller) {
        // The page may write the old message once more, if it reads ahead. So each later chunk repeats the removal.
        const next = await reader.read().finally(removeReplaced);
        if (next.done) {
          controller.close();
          return;
        }
        for (const chunk of withRepeats(next.value as Chunk as Fields)) controller.enqueue(chunk as Chunk as C);
        removeReplaced();
      },
      cancel: (reason) => reader.cancel(reason),
    },
    { highWaterMark: 0 },
  );
}
