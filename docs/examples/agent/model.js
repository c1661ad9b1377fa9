// A placeholder that needs no network and no key. For a real answer, give streamText the model of a provider.
import { setTimeout as pause } from "node:timers/promises";
import { streamText } from "ai";
import { MockLanguageModelV4 } from "ai/test";

const reply = "Start at 13:00, see the lighthouse at 14:00, and be back before the tide.";
let overloaded = true;

/** Its first answer about the weather fails, and it counts without end if it is asked to. */
async function* speak(question, signal) {
  yield { type: "text-start", id: "text" };
  const words = reply.split(" ");
  const counts = question.includes("Count");
  for (let n = 0; counts || n < words.length; n++) {
    await pause(100, undefined, { signal });
    if (n === 4 && overloaded && question.includes("weather")) {
      overloaded = false;
      yield { type: "error", error: new Error("the model is overloaded") };
      return;
    }
    yield { type: "text-delta", id: "text", delta: `${counts ? n + 1 : words[n]} ` };
  }
  yield { type: "text-end", id: "text" };
  yield { type: "finish", finishReason: { unified: "stop" }, usage: { inputTokens: {}, outputTokens: {} } };
}

const model = new MockLanguageModelV4({
  doStream: async ({ prompt, abortSignal }) => ({ stream: ReadableStream.from(speak(prompt[0].content[0].text, abortSignal)) }),
});

/**
 * The AI SDK turns the model's error into a chunk and ends the answer as usual, but only a stream that fails is retried.
 * A tool's error has another type of chunk, and the model goes on. `settings` are those of `streamText`, such as `tools`.
 */
export function generate(prompt, abortSignal, settings) {
  let cause; // for the worker's log, since the chunk hides it
  const chunks = streamText({ model, prompt, ...settings, abortSignal, onError({ error }) { cause = error; } }).toUIMessageStream();
  return chunks.pipeThrough(new TransformStream({
    transform(chunk, output) {
      if (chunk.type === "error") throw cause ?? new Error(chunk.errorText);
      output.enqueue(chunk);
    },
  }));
}
