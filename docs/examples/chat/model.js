// A language model that needs no network and no key. For a real one, export that of a provider.
import { simulateReadableStream } from "ai";
import { MockLanguageModelV3 } from "ai/test";

const wordMs = Number(process.env.WORD_MS ?? 120);

/** Returns what the model says to the last of a chat's questions. @param {string[]} questions */
export const replyTo = (questions) => `Question ${questions.length} was: “${questions.at(-1)}”

I am a mock model, so I always explain the same thing. Each word of this answer is appended to a stream before you see it. \
Reload the page, open it in a second tab, or kill the server while I talk: you will get every word, and get it once.

To make that easy to check, I will count: ${Array.from({ length: 80 }, (_, n) => n + 1).join(", ")}. That is all.`;

export const model = new MockLanguageModelV3({
  async doStream({ prompt }) {
    const questions = prompt.flatMap((message) => (message.role === "user" ? message.content : [])).map((part) => (part.type === "text" ? part.text : ""));
    const words = replyTo(questions).split(/(?<=\s)/);
    const usage = {
      inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
      outputTokens: { total: words.length, text: words.length, reasoning: 0 },
    };
    /** @type {import("@ai-sdk/provider").LanguageModelV3StreamPart[]} */
    const chunks = [
      { type: "text-start", id: "text" },
      ...words.map((delta) => /** @type {const} */ ({ type: "text-delta", id: "text", delta })),
      { type: "text-end", id: "text" },
      { type: "finish", finishReason: { unified: "stop", raw: "stop" }, usage },
    ];
    return { stream: simulateReadableStream({ chunks, initialDelayInMs: 8 * wordMs, chunkDelayInMs: wordMs }) };
  },
});
