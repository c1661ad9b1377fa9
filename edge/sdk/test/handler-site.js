// A backend with `chatHandler`, and tabs with `chatClient`.
import { chatClient, chatHandler } from "@ursula/sdk/ai";
import { bucket, fresh, json, secret, server, token, until } from "./setup.js";
import { chatOf, stackOf, withHandler } from "./tools.js";

export const stacks = { 6: withHandler(await stackOf("ai")), 7: withHandler(await stackOf("ai7")) };
export const base = "http://backend.invalid/api/chat";

export const question = (id, text = id) => ({ id, role: "user", parts: [{ type: "text", text }] });
export const textsOf = (messages) => messages.map(({ parts }) => parts.map(({ text }) => text ?? "").join(""));
export const namesIn = async (prefix, from = bucket) => (await all(from.list(prefix))).map(({ name }) => name.slice(prefix.length));

export async function all(items) {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

/** Returns a backend for one chat, whose answer repeats the question. After the question "hold", the answer stays open. */
export function site(options = {}) {
  const [id, prompts, work, errors, requests] = [fresh(), [], [], [], []];
  async function* echo({ messages, abortSignal }) {
    const text = textsOf(messages).at(-1);
    yield* [{ type: "start" }, { type: "text-start", id: "t" }, { type: "text-delta", id: "t", delta: `re ${text}` }];
    if (text === "hold") await new Promise((resolve) => abortSignal.addEventListener("abort", resolve));
    yield { type: "text-end", id: "t" };
  }
  const handler = chatHandler({
    server, token, secret,
    user: ({ headers }) => JSON.parse(decodeURIComponent(headers.get("User") ?? '"ann"')),
    answer: (run) => (prompts.push(run.messages), ReadableStream.from(echo(run))),
    waitUntil: (promise) => work.push(promise),
    onError: (error) => errors.push(error),
    fetch: (url, init) => (requests.push(`${init.method ?? "GET"} ${url}`), fetch(url, init)),
    ...options,
  });
  const send = (url, init) => handler(new Request(new URL(url, base), { ...init, signal: undefined }));
  const route = (method, action, headers, chat = id) => send(`${base}/${encodeURIComponent(chat)}/${action}`, { method, headers: { "Content-Type": json, ...headers } });
  const post = (answer, messages, { headers, ...body } = {}) => send(base, { method: "POST", headers: { "Content-Type": json, "Answer-Id": answer, ...headers }, body: JSON.stringify({ id, messages, ...body }) });
  const idle = () => Promise.all(work);
  const ask = async (...args) => post(...args).then(async (response) => (await idle(), response));
  const history = async (...args) => (await route("GET", "messages", ...args)).json();
  return { id, prefix: `chats/ann/${id}/`, prompts, errors, requests, send, route, post, ask, idle, history, texts: async (...args) => textsOf((await history(...args)).messages) };
}

/** Opens a tab that follows the chat, and returns once that has its messages. */
export async function tab(t, { id, send }, ai = stacks[6].ai, options = {}) {
  const page = { loads: 0, requests: [] };
  const client = chatClient({ fetch: (url, init) => (page.requests.push({ url, ...init }), send(url, init)) });
  const chat = chatOf(ai, { id, transport: client, ...options });
  t.after(client.follow(chat, { onLoad: () => (page.loads++, (page.statusAtLoad = chat.status)), onError: (error) => (page.refusal = error) }));
  await until(() => page.loads > 0 || page.refusal);
  const shows = (...texts) => until(() => JSON.stringify(textsOf(chat.messages)) === JSON.stringify(texts));
  return Object.assign(page, { client, chat, shows });
}

export const answerIn = ({ headers }) => new URL(headers.get("Location")).pathname.split("/").at(-1);
export const asUser = (user) => ({ User: encodeURIComponent(JSON.stringify(user)) });
