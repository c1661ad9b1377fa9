// A language model that needs no network and no key. For a real one, export that of a provider.
import { generateId, simulateReadableStream } from "ai";
import { MockLanguageModelV3 } from "ai/test";

const wordMs = Number(process.env.WORD_MS ?? 120);

/**
 * Returns what the model says to the last of a chat's questions.
 * @param {string[]} questions
 * @param {string[]} files the names of the last question's files
 */
export const replyTo = (questions, files = []) => `Question ${questions.length} was: “${questions.at(-1)}”\
${files.map((name) => `\nYou attached ${name}.`).join("")}

I am a mock model, so I always explain the same thing. Each word of this answer is appended to a stream before you see it. \
Reload the page, open it in a second tab, or kill the server while I talk: you will get every word, and get it once.

To make that easy to check, I will count: ${Array.from({ length: 80 }, (_, n) => n + 1).join(", ")}. That is all.`;

/** Returns the text and the tool call with which the model answers a prompt. @param {import("@ai-sdk/provider").LanguageModelV3Prompt} prompt */
function respond(prompt) {
  const contents = prompt.filter((message) => message.role === "user").map(({ content }) => content);
  const questions = contents.map((parts) => parts.map((part) => (part.type === "text" ? part.text : "")).join(""));
  const files = contents.at(-1)?.filter((part) => part.type === "file").map(({ filename }) => filename ?? "a file");
  const wantsToPay = prompt.at(-1)?.role === "user" && /\bpay\b/i.test(questions.at(-1) ?? "");
  if (!wantsToPay) return { text: replyTo(questions, files) };
  return { text: "I need your approval for that.", call: { toolCallId: generateId(), toolName: "pay", input: JSON.stringify({ euros: 20 }) } };
}

export const model = new MockLanguageModelV3({
  async doStream({ prompt }) {
    const { text, call } = respond(prompt);
    const words = text.split(/(?<=\s)/);
    const usage = {
      inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
      outputTokens: { total: words.length, text: words.length, reasoning: 0 },
    };
    /** @type {import("@ai-sdk/provider").LanguageModelV3StreamPart[]} */
    const chunks = [
      { type: "text-start", id: "text" },
      ...words.map((delta) => /** @type {const} */ ({ type: "text-delta", id: "text", delta })),
      { type: "text-end", id: "text" },
      ...(call ? [/** @type {const} */ ({ type: "tool-call", ...call })] : []),
      { type: "finish", finishReason: { unified: call ? "tool-calls" : "stop", raw: undefined }, usage },
    ];
    return { stream: simulateReadableStream({ chunks, initialDelayInMs: 8 * wordMs, chunkDelayInMs: wordMs }) };
  },
});
