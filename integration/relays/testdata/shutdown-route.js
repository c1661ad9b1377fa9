// The route of a chat whose answers are open at SIGTERM. The model finishes the answer to "short" a second later, and
// never the answer to "long", which the application aborts before the platform's deadline.
import { once } from "node:events";
import { setTimeout as pause } from "node:timers/promises";
import { chatHandler } from "@ursula/sdk/ai";
import { streamText } from "ai";
import { after } from "next/server";

const terminated = once(process, "SIGTERM");
const shutdown = new AbortController();
terminated.then(() => pause(1000)).then(() => shutdown.abort());

async function* reply(question, signal) {
  yield { type: "text-start", id: "t" };
  yield { type: "text-delta", id: "t", delta: "before" };
  await terminated;
  await pause(question === "short" ? 1000 : 3_600_000, undefined, { signal });
  yield { type: "text-delta", id: "t", delta: "after" };
  yield { type: "text-end", id: "t" };
  yield { type: "finish", finishReason: { unified: "stop" }, usage: { inputTokens: {}, outputTokens: {} } };
}

const chat = chatHandler({
  server: process.env.URSULA_URL,
  secret: "s".repeat(32),
  user: () => "ann",
  waitUntil: after,
  answer({ messages, ...run }) {
    const question = messages.at(-1).parts[0].text;
    const doStream = async ({ abortSignal }) => ({ stream: ReadableStream.from(reply(question, abortSignal)) });
    return streamText({
      ...run,
      model: { specificationVersion: "v3", provider: "mock", modelId: "mock", supportedUrls: {}, doStream },
      prompt: question,
      abortSignal: question === "short" ? run.abortSignal : AbortSignal.any([run.abortSignal, shutdown.signal]),
    });
  },
});

export { chat as GET, chat as POST };
