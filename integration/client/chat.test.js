// Answers of a language model that outlive the connection: the official transports for
// the AI SDK and for TanStack AI, with models that say a fixed number of words.
import { createDurableChatTransport, toDurableStreamResponse } from "@durable-streams/aisdk-transport";
import { durableStreamConnection, toDurableChatSessionResponse } from "@durable-streams/tanstack-ai-transport";
import { chat } from "@tanstack/ai";
import { ChatClient } from "@tanstack/ai-client";
import { convertToModelMessages, readUIMessageStream, streamText } from "ai";
import { MockLanguageModelV3 } from "ai/test";
import { expect, test } from "vitest";
import { direct, freshPath, killNode } from "./setup.js";

const words = Array.from({ length: 80 }, (_, n) => `word${n} `);
const killAfter = new Set([25, 50]);

// What a model says. At some words it waits until the reader has seen them, and then a
// node dies; no write is under way at that moment.
function speech() {
  let heard = "";
  let wake = () => {};
  return {
    hear(text) { heard = text; wake(); },
    async *say() {
      for (const [n, word] of words.entries()) {
        yield word;
        if (!killAfter.has(n)) continue;
        while (!heard.endsWith(word)) await new Promise((resolve) => { wake = resolve; });
        await killNode();
      }
    },
  };
}

const textOf = (message) => (message?.parts ?? []).map((part) => part.text ?? part.content ?? "").join("");
const question = { id: "q", role: "user", parts: [{ type: "text", text: "Well?", content: "Well?" }] };

test("the AI SDK gets every word though nodes die", async () => {
  const { say, hear } = speech();
  const model = new MockLanguageModelV3({ doStream: async () => ({ stream: streamOf(spoken(say())) }) });
  const answer = async (_url, { body }) => {
    const messages = await convertToModelMessages(JSON.parse(body).messages);
    const source = streamText({ model, messages }).toUIMessageStream();
    return toDurableStreamResponse({ source, stream: { writeUrl: direct(freshPath()) } });
  };
  const transport = createDurableChatTransport({ api: "http://app.test/api/chat", fetchClient: answer });
  const stream = await transport.sendMessages({ trigger: "submit-message", chatId: "c", messages: [question] });
  let last;
  for await (const message of readUIMessageStream({ stream, terminateOnError: true })) {
    last = message;
    hear(textOf(message));
  }
  expect(textOf(last)).toBe(words.join(""));
});

// Chromium has no ReadableStream.from.
const streamOf = (source) => new ReadableStream({
  async pull(controller) {
    const { value, done } = await source.next();
    if (done) controller.close();
    else controller.enqueue(value);
  },
});

async function* spoken(say) {
  yield { type: "stream-start", warnings: [] };
  yield { type: "text-start", id: "t" };
  for await (const delta of say) yield { type: "text-delta", id: "t", delta };
  yield { type: "text-end", id: "t" };
  const none = { total: 0 };
  yield { type: "finish", finishReason: { unified: "stop" }, usage: { inputTokens: none, outputTokens: none } };
}

test("TanStack AI gets every word though nodes die", async () => {
  const { say, hear } = speech();
  const [readUrl, threadId] = [direct(freshPath()), "thread"];
  const answer = async (_url, { body }) => {
    const { messages } = JSON.parse(body);
    const responseStream = chat({ adapter: adapterOf(say), messages, threadId });
    return toDurableChatSessionResponse({ stream: { writeUrl: readUrl }, newMessages: messages.slice(-1), responseStream });
  };
  await fetch(readUrl, { method: "PUT", headers: { "content-type": "application/json" } });
  const connection = durableStreamConnection({ sendUrl: "http://app.test/api/chat", readUrl, fetchClient: answer });
  const said = await new Promise((resolve, reject) => {
    const client = new ChatClient({
      connection,
      threadId,
      onError: reject,
      onMessagesChange: (messages) => hear(textOf(messages.at(-1))),
      onFinish: (message) => { client.unsubscribe(); resolve(textOf(message)); },
    });
    client.subscribe();
    client.sendMessage("Well?").catch(reject);
  });
  expect(said).toBe(words.join(""));
});

function adapterOf(say) {
  return {
    kind: "text", name: "mock", model: "mock",
    async *chatStream({ runId, threadId }) {
      const timestamp = 0;
      const message = { messageId: "m", model: "mock", timestamp };
      yield { type: "RUN_STARTED", runId, threadId, timestamp };
      yield { type: "TEXT_MESSAGE_START", role: "assistant", ...message };
      for await (const delta of say()) yield { type: "TEXT_MESSAGE_CONTENT", delta, ...message };
      yield { type: "TEXT_MESSAGE_END", ...message };
      yield { type: "RUN_FINISHED", runId, threadId, finishReason: "stop", timestamp };
    },
  };
}
