// Seeded chats with tools, and their backends: `chatHandler`, and pasted handlers that use `writeAnswer`, as docs/reference/chat-backend.md describes.
import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";
import { chatHandler } from "@ursula/sdk/ai";
import { bucket, fresh, secret, server, token } from "./setup.js";

const checkout = `${process.env.URSULA_TEST_SDK}/../..`;

/** "-lowest" selects the oldest versions of the AI SDK that the manual names. */
const aiSuffix = process.env.URSULA_TEST_AI_SUFFIX ?? "";

/** Returns a package of the AI SDK, and the pasted handlers with it. `edit` changes their text. */
export async function stackOf(name, edit = (code) => code) {
  Object.assign(process.env, { URSULA_URL: server, URSULA_TOKEN: token, URL_SECRET: secret });
  const entry = pathToFileURL(createRequire(`${checkout}/integration/client/`).resolve(name + aiSuffix)).href;
  const code = readFileSync(new URL("fixtures/chat-backend.txt", import.meta.url), "utf8");
  const file = new URL(`handlers-${fresh()}.mjs`, import.meta.url);
  writeFileSync(file, edit(code).replace('from "ai"', `from "${entry}"`));
  return { ai: await import(entry), ...(await import(file)) };
}

/** Returns a stack whose backend is `chatHandler`. */
export const withHandler = ({ ai }) => ({ ai, usesHandler: true });

/** Returns a chat of the AI SDK that needs no framework. */
export function chatOf(ai, options) {
  const state = {
    status: "ready", messages: [], snapshot: (value) => structuredClone(value),
    pushMessage: (message) => (state.messages = [...state.messages, structuredClone(message)]),
    replaceMessage: (index, message) => (state.messages = state.messages.with(index, structuredClone(message))),
  };
  return new ai.AbstractChat({ state, ...options });
}

/** Returns the model's steps for each of two questions. A step is a list of calls. There are up to six calls, and odd seeds end with a stop. */
export function scriptOf(seed, count = 6) {
  let state = seed * 7919;
  const below = (limit) => (state = (state * 48271) % 2147483647) % limit;
  const kinds = [["client"], ["guarded"], ["guarded", "denied"], ["server"], [["server", "client"][below(2)], "fails"], [["server", "client", "guarded"][below(3)]]].slice(0, count);
  const turns = [[], []];
  while (kinds.length > 0) {
    const steps = turns[below(3) >> 1];
    const calls = kinds.splice(below(kinds.length), 1 + below(2));
    steps.push(calls.map(([tool, flag], n) => ({ tool, input: { name: `${turns.indexOf(steps)}.${steps.length}.${n}`, ...(flag && { [flag]: true }) } })));
  }
  return { turns, stops: seed % 2 === 1 };
}

const part = (kind, ...deltas) => [{ type: `${kind}-start`, id: "0" }, ...deltas.map((delta) => ({ type: `${kind}-delta`, id: "0", delta })), { type: `${kind}-end`, id: "0" }];
const finish = (unified) => ({ type: "finish", finishReason: { unified }, usage: { inputTokens: {}, outputTokens: {} } });

function replyTo(prompt, { turns, stops }) {
  const turn = prompt.filter(({ role }) => role === "user").length - 1;
  const step = prompt.slice(prompt.findLastIndex(({ role }) => role === "user")).filter(({ role }) => role === "assistant").length;
  const calls = turns[turn][step];
  if (!calls) return stops && turn === turns.length - 1 ? part("text", "Please ", "STOP").slice(0, -1) : [...part("text", "The ", "END"), finish("stop")];
  const chunksOf = ({ tool: toolName, input }) => {
    const [id, text] = [`call-${input.name}`, JSON.stringify(input)];
    const streamed = step % 2 ? [] : [{ type: "tool-input-start", id, toolName }, { type: "tool-input-delta", id, delta: text }, { type: "tool-input-end", id }];
    return [...streamed, { type: "tool-call", toolCallId: id, toolName, input: text, providerMetadata: { mock: { id } } }];
  };
  return [...part(step % 2 ? "reasoning" : "text", `Step ${step}`), ...calls.flatMap(chunksOf), finish("tool-calls")];
}

/** The backend of one chat. Before each chunk of the model and each run of a tool it awaits `gate`, with their number. */
export class Backend {
  id = fresh();
  /** The messages of the last POST. */
  saved = [];
  prompts = [];
  runs = [];
  steps = 0;
  #latest;
  #message;
  #posted;
  #pending = new Set();

  constructor(stack, script, gate = () => {}) {
    Object.assign(this, { stack, questions: script.turns.map((_, n) => ({ id: `q${n}`, role: "user", parts: [{ type: "text", text: `Question ${n}` }] })) });
    const pass = () => gate(this.steps++);
    const inputSchema = stack.ai.jsonSchema({ type: "object" });
    const execute = async ({ name, fails }) => {
      this.runs.push(name);
      await pass();
      if (fails) throw new Error("no");
      return { of: name };
    };
    this.tools = { server: { inputSchema, execute }, client: { inputSchema }, guarded: { inputSchema, execute, needsApproval: true } };
    const doStream = async ({ prompt }) => {
      this.prompts.push(JSON.stringify(prompt));
      const chunks = replyTo(prompt, script);
      const ends = chunks.at(-1).type === "finish";
      return { stream: new ReadableStream({ pull: async (to) => (chunks.length > 0 ? (await pass(), to.enqueue(chunks.shift())) : ends && to.close()) }) };
    };
    this.model = { specificationVersion: "v3", provider: "mock", modelId: "mock", supportedUrls: {}, doStream };
  }

  /** Returns the options of a `chatHandler` with this backend's model and tools. */
  options() {
    const { convertToModelMessages, stepCountIs, streamText } = this.stack.ai;
    const answer = async ({ messages, ...run }) => streamText({ model: this.model, stopWhen: stepCountIs(10), onError() {}, messages: await convertToModelMessages(messages), ...run });
    return { tools: this.tools, answer };
  }

  async #answer(request) {
    if (request.method === "POST") [this.saved, this.#posted] = [(await request.clone().json()).messages, request.headers.get("Answer-Id")];
    if (this.stack.usesHandler) return chatHandler({ server, token, secret, user: () => "ann", origin: process.env.PAGE_ORIGIN, ...this.options() })(request);
    if (request.method === "GET") return this.stack.resumeAnswer(request, "ann", this.id, this.#latest);
    const set = (_, id, message) => ([this.#latest, this.#message] = [id, message]);
    return this.stack.startAnswer(request, "ann", this.model, this.tools, set, (...args) => args[2] === this.#message && set(...args));
  }

  handle(request) {
    const response = this.#answer(request);
    this.#pending.add(response);
    return response;
  }

  /** Returns what a page loads, once the requests of the last page have been handled. */
  async load(saved) {
    await Promise.all(this.#pending);
    return { history: this.saved, saved, questions: this.questions };
  }

  /** Returns the runs of a page that is gone whose results have reached the backend. The others may run again. */
  received(runs) {
    const answered = this.saved.flatMap(({ parts }) => parts).filter(({ state }) => /^output|responded/.test(state));
    return runs.filter((name) => answered.some(({ input }) => input.name === name));
  }

  stop = () => bucket.stream(`chats/ann/${this.id}/answers/${this.#posted}`).handle().close();

  /** Returns all that a reload must not change, without the random IDs. */
  outcome({ messages, error }, pageRuns) {
    const plain = JSON.parse(JSON.stringify(messages, (key, value) => ((key === "approval" && value) || value?.role === "assistant" ? { ...value, id: typeof value.id } : value)));
    return { messages: plain, error, pageRuns: pageRuns.toSorted(), serverRuns: this.runs.toSorted(), prompts: this.prompts };
  }
}
