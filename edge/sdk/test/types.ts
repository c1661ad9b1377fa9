// The published declarations, as a strict project sees them. This file is only compiled.
import { Bucket, type ConnectionOptions, type Provider, signUrl, type WebhookNotification } from "@ursula/sdk";
import { chatClient, chatHandler, writeAnswer } from "@ursula/sdk/ai";
import { type SessionMessage, SessionStore } from "@ursula/sdk/claude";
import { connectLoro } from "@ursula/sdk/loro";
import { connectYjs } from "@ursula/sdk/yjs";
import { EphemeralStore, LoroDoc } from "loro-crdt";
import * as Y from "yjs";

const bucket = new Bucket("http://127.0.0.1:4437");
export const providers: Provider[] = [connectYjs(new Y.Doc(), bucket.stream("a")), connectLoro(new LoroDoc(), bucket.stream("b"))];

await connectYjs(new Y.Doc(), bucket.stream("a"), { keepHistory: true }).initialize((draft) => draft.getXmlFragment("body"));
await connectLoro(new LoroDoc(), bucket.stream("b")).initialize((draft) => draft.getMovableList("list"));
connectYjs(new Y.Doc(), bucket.stream("a")).awareness?.getLocalState();

connectLoro(new LoroDoc(), bucket.stream("c"), { ephemeral: new EphemeralStore<{ cursor: number }>() });

for await (const update of bucket.follow<{ n: number }>({ a: "-1" })) {
  if (update.type === "batch") update.messages[0]?.n.toFixed();
  // @ts-expect-error: an error has no messages
  else update.messages.at(0);
}

// @ts-expect-error: a permission has a name or a prefix
await signUrl("http://127.0.0.1:4437", "secret", { name: "a", prefix: "a" });

for await (const { messages } of bucket.stream<{ n: number }>("a").open({ compacted: true })) messages[0]?.n.toFixed();

await bucket.work<{ n: number }>("workers", { pattern: "jobs/*", onError: console.error }, async ({ messages, skippedBytes, signal }) => {
  await fetch(`/${messages[0]?.n.toFixed()}/${skippedBytes.toFixed()}`, { signal });
  // @ts-expect-error: messages have the given type
  messages[0]?.n.trim();
});

export const receive = async (request: Request): Promise<WebhookNotification> => bucket.verifyWebhook(await request.text(), request.headers.get("Webhook-Signature"));

await writeAnswer(bucket.stream("d"), new ReadableStream<{ type: "start" }>(), { gatherMs: 0, signal: AbortSignal.abort() });

const numbers = bucket.stream<{ n: number }>("a");
await numbers.create();
await numbers.append({ n: 1 }, { create: { ttlSeconds: 60 }, recordMatch: 0 });
await numbers.append('{"n":1}', { contentType: "application/json", create: true });
// @ts-expect-error: a value has the stream's type
await numbers.append({ n: "1" });
// @ts-expect-error: a value is not encoded yet
await numbers.append({ n: 1 }, { contentType: "application/json" });
for await (const { messages, firstRecord } of numbers.read({ record: 1 })) messages[firstRecord ?? 0]?.n.toFixed();

const transcript = await new SessionStore(bucket, { ttlSeconds: 60 }).streamName({ projectKey: "p", sessionId: "s" });
(await bucket.stream<SessionMessage>(transcript).last(1)).messages[0]?.entry?.type.trim();

// A backoff fits a handle's options, and its hook gets the cause.
const options: ConnectionOptions = { backoff: { onFailedAttempt: (error) => error instanceof Error && error.message } };
bucket.stream("a").handle({ backoffOptions: { initialDelay: 10, maxDelay: 100, multiplier: 2, ...options.backoff } });
options.backoff = { onFailedAttempt: (error: unknown) => String(error) };

export const chat: (request: Request) => Promise<Response> = chatHandler({
  server: "http://127.0.0.1:4437", secret: undefined, user: ({ headers }) => headers.get("User"), answer: () => new ReadableStream<{ type: string }>(),
});
export const stopped: Promise<void> = chatClient().stop("chat");
