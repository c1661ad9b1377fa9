// The backend of docs/examples/agent. Each test has its own bucket, decides when the model speaks, and forces races by holding requests.
import { expect, test, vi } from "vitest";
import { follow, isFinish } from "../../docs/examples/agent/follow.js";
import { generate } from "../../docs/examples/agent/model.js";
import { start, stop, work } from "../../docs/examples/agent/runs.js";
import { Bucket } from "../../docs/examples/node_modules/@ursula/sdk/dist/index.js"; // the example's copy, whose errors it recognizes
import { jsonSchema, isStepCount } from "../../docs/examples/node_modules/ai/dist/index.js";
import { MockLanguageModelV4 } from "../../docs/examples/node_modules/ai/dist/test/index.js";

const server = process.env.URSULA_TEST_URL;
const request = { id: "r", prompt: "question" };
const timeout = 90_000;

/** Values that a test waits for, in order. */
function channel() {
  const { readable, writable } = new TransformStream({}, { highWaterMark: Infinity });
  const [writer, reader] = [writable.getWriter(), readable.getReader()];
  return { put: (value) => void writer.write(value), take: async () => (await reader.read()).value };
}

const aborted = (signal) => new Promise((resolve) => (signal.aborted ? resolve() : signal.addEventListener("abort", resolve)));
const isRecord = (url, { method }) => method === "POST" && url.endsWith("/runs/r");

class Scene {
  name = `agent-${crypto.randomUUID()}`;
  bucket = new Bucket(server, { bucket: this.name });
  subscription = `${server}/v1/buckets/${this.name}/stream/__ds/subscriptions/agent`;
  calls = channel();
  callCount = 0;
  deploys = [];

  /** A model that the test operates. */
  generate = (prompt, signal) => new ReadableStream({
    start: (controller) => {
      const say = (delta) => controller.enqueue({ type: "text-delta", id: "t", delta });
      this.callCount++;
      this.calls.put({ prompt, signal, say, fail: () => controller.error(new Error("overloaded")), finish: (text) => { say(text); controller.close(); } });
    },
  });

  /** Starts a worker. Its lease outlasts the test, so that a slow machine causes no retries. */
  worker({ model = this.generate, ...options } = {}) {
    const deploy = new AbortController();
    let claim, hold, dead;
    const send = async (url, init) => {
      if (hold?.selects(String(url), init)) await hold.reached();
      if (dead) throw new TypeError("the worker is dead");
      const response = await fetch(url, init);
      if (String(url).endsWith("/claim") && response.ok) claim = await response.clone().json();
      return response;
    };
    const bucket = new Bucket(server, { bucket: this.name, fetch: send, timeoutMs: 600_000 });
    const done = work(bucket, model, { leaseMs: 600_000, signal: deploy.signal, onError() {}, ...options });
    const release = () => fetch(`${this.subscription}/release`, {
      method: "POST", headers: { "Content-Type": "application/json", Authorization: `Bearer ${claim.token}` },
      body: JSON.stringify({ wake_id: claim.wake_id, generation: claim.generation }),
    });
    this.deploys.push(deploy);
    return {
      /** Resolves before the next such request is sent, to a function that lets it go. */
      before: (selects) => new Promise((resolve) => { hold = { selects, reached: () => { hold = undefined; return new Promise(resolve); } }; }),
      /** A worker that stops waits only briefly for the server, so the test makes sure that the lease ends. */
      terminate: async () => { deploy.abort(); await done; await release(); },
      /** Nothing more reaches the server, and the lease ends as if it had expired. */
      kill: async () => { dead = true; deploy.abort(); await release(); },
    };
  }

  /** Returns a function that waits for the next word, event or finish that a reader sees. */
  reader(bucket = this.bucket) {
    const items = follow(bucket, "r");
    return async () => {
      for (;;) {
        const { done, value } = await items.next();
        if (done) return "stopped";
        if (isFinish(value)) return "finished";
        if (value.type === "gave-up") return value.type;
        if (value.answer ?? value.delta) return value.answer ?? value.delta;
      }
    };
  }

  /** Waits until all requests but so many are acknowledged. */
  async acknowledged(but = 0) {
    const queued = [];
    for await (const { name } of this.bucket.list("queue/")) queued.push(name);
    await vi.waitFor(async () => {
      const { streams } = await (await fetch(this.subscription)).json();
      expect(streams.filter((s) => !("pending_since" in s)).length).toBe(queued.length - but);
    }, { timeout, interval: 100 });
  }

  /** Returns the run's events, once the workers have nothing left to do. */
  async settled() {
    await this.acknowledged();
    return (await this.bucket.stream("runs/r").bootstrap()).messages.map(({ turn, type, answer }) => `${turn} ${answer ?? type}`);
  }

  /** Starts the run, and returns when a reader has its first word. */
  async begin(options) {
    await start(this.bucket, request);
    const [worker, next, call] = [this.worker(options), this.reader(), await this.calls.take()];
    call.say("one");
    await sees(next, "answers/r/0", "one");
    return { worker, next, call };
  }
}

async function sees(next, ...items) {
  for (const item of items) expect(await next()).toBe(item);
}

const scene = (name, play) => test.concurrent(name, { timeout }, async () => {
  const s = new Scene();
  await s.bucket.create();
  try {
    await play(s);
  } finally {
    for (const deploy of s.deploys) deploy.abort();
  }
});

scene("a run that is queued twice before the first worker gets one answer", async (s) => {
  await Promise.all([start(s.bucket, request), start(s.bucket, request)]);
  const { next, call } = await s.begin();
  call.finish("two");
  await sees(next, "two", "finished");
  await start(s.bucket, request);
  expect([await s.settled(), s.callCount, call.prompt]).toEqual([["0 answers/r/0"], 1, "question"]);
});

scene("a deploy lets an answer finish", async (s) => {
  const { worker, next, call } = await s.begin({ graceMs: 600_000 });
  const ended = worker.terminate();
  s.worker();
  call.finish("two");
  await Promise.all([ended, sees(next, "two", "finished")]);
  expect([await s.settled(), s.callCount]).toEqual([["0 answers/r/0"], 1]);
});

scene("deploys never make a worker give up", async (s) => {
  await start(s.bucket, request);
  for (let deploys = 0; deploys < 5; deploys++) {
    const worker = s.worker();
    await s.calls.take();
    await worker.terminate();
  }
  s.worker();
  const settled = s.settled();
  (await Promise.race([s.calls.take(), settled])).finish?.("at last");
  expect((await settled).at(-1)).toBe("0 answers/r/5");
});

for (const end of ["terminate", "kill"]) {
  scene(`readers move on to a new answer after a worker's end by ${end}`, async (s) => {
    const { worker, next, call } = await s.begin();
    await worker[end]();
    await aborted(call.signal);
    s.worker();
    (await s.calls.take()).finish("anew");
    await sees(next, "answers/r/1", "anew", "finished");
    await sees(s.reader(), "answers/r/1", "anew", "finished");
  });
}

scene("an answer that was finished before a crash is not generated again", async (s) => {
  const { worker, next, call } = await s.begin();
  const renews = await worker.before((url) => url.endsWith("/ack")); // it has one request at a time, so no ack passes this one
  call.finish("two");
  await sees(next, "two", "finished");
  await worker.kill();
  renews();
  s.worker();
  expect([await s.settled(), s.callCount]).toEqual([["0 answers/r/0"], 1]);
});

scene("an answer that finishes just before a retry closes it is not generated again", async (s) => {
  const { worker, next } = await s.begin();
  await worker.terminate();
  const closes = await s.worker().before((url, { method }) => method === "POST" && url.endsWith("/answers/r/0"));
  await s.bucket.stream("answers/r/0").append('{"type":"data-ursula","last":true}', { contentType: "application/json", close: true }); // a delayed request
  closes();
  await sees(next, "finished");
  expect([await s.settled(), s.callCount]).toEqual([["0 answers/r/0"], 1]);
});

scene("a stop ends the answer, its reader and the model's call", async (s) => {
  const { next, call } = await s.begin();
  await stop(s.bucket, "r");
  await Promise.all([sees(next, "stopped"), aborted(call.signal)]);
  await expect(start(s.bucket, { ...request, turn: 1 })).rejects.toMatchObject({ status: 409 });
  expect([await s.settled(), s.callCount]).toEqual([["0 answers/r/0"], 1]);
});

scene("a run that is stopped in the queue never starts", async (s) => {
  await start(s.bucket, request);
  await stop(s.bucket, "r");
  await sees(s.reader(), "stopped");
  s.worker();
  expect([await s.settled(), s.callCount]).toEqual([[], 0]);
});

scene("a run that is stopped between two attempts never starts again", async (s) => {
  const { worker, next } = await s.begin();
  await worker.kill();
  await stop(s.bucket, "r");
  await sees(next, "stopped");
  s.worker();
  expect([await s.settled(), s.callCount]).toEqual([["0 answers/r/0"], 1]);
});

scene("a run that is stopped after the worker has read it never starts", async (s) => {
  await start(s.bucket, request);
  const records = await s.worker().before(isRecord);
  await stop(s.bucket, "r");
  records();
  expect([await s.settled(), s.callCount]).toEqual([[], 0]);
});

scene("a failing model is retried five times, and then by the user", async (s) => {
  await start(s.bucket, request);
  s.worker();
  for (let attempt = 1; attempt <= 5; attempt++) (await s.calls.take()).fail();
  expect(await s.settled()).toEqual([...[0, 1, 2, 3, 4].map((n) => `0 answers/r/${n}`), "0 gave-up"]);
  const next = s.reader();
  await sees(next, "gave-up");
  await start(s.bucket, { ...request, turn: 1 });
  (await s.calls.take()).finish("at last");
  await sees(next, "answers/r/6", "at last", "finished");
});

scene("the user's retry replaces a finished answer", async (s) => {
  const { next, call } = await s.begin();
  call.finish("two");
  await sees(next, "two", "finished");
  await start(s.bucket, { ...request, turn: 1 });
  (await s.calls.take()).finish("anew");
  await sees(next, "answers/r/1", "anew", "finished");
});

scene("the user's retry replaces a running answer, whose own retry gives way", async (s) => {
  const { worker, next, call } = await s.begin();
  const beats = await worker.before((url) => url.endsWith("/answers/r/0")); // the old writer learns of the close only after the new answer began
  await start(s.bucket, { id: "r", prompt: "another", turn: 1 });
  const retry = await s.calls.take();
  beats();
  await aborted(call.signal);
  await s.acknowledged(1);
  retry.finish("anew");
  await sees(next, "answers/r/1", "anew", "finished");
  expect([await s.settled(), s.callCount, retry.prompt]).toEqual([["0 answers/r/0", "1 answers/r/1"], 2, "another"]);
});

scene("an attempt that the user's retry overtakes writes nothing", async (s) => {
  await start(s.bucket, request);
  const records = await s.worker().before(isRecord);
  await start(s.bucket, { ...request, turn: 1 });
  const retry = await s.calls.take();
  records();
  retry.finish("anew");
  expect([await s.settled(), s.callCount]).toEqual([["1 answers/r/0"], 1]);
});

scene("an error of the AI SDK's model causes a retry", async (s) => {
  await start(s.bucket, { id: "r", prompt: "weather" });
  s.worker({ model: generate });
  expect(await s.settled()).toEqual(["0 answers/r/0", "0 answers/r/1"]);
});

scene("an error of a tool causes no retry", async (s) => {
  const end = (unified) => ({ type: "finish", finishReason: { unified }, usage: { inputTokens: {}, outputTokens: {} } });
  const calls = ["mail", "lookup", "unknown"].map((toolName) => ({ type: "tool-call", toolCallId: toolName, toolName, input: "{}" }));
  const model = new MockLanguageModelV4({ doStream: async ({ prompt }) => ({ stream: ReadableStream.from(prompt.length === 1 ? [...calls, end("tool-calls")] : [end("stop")]) }) });
  const [inputSchema, mail] = [jsonSchema({ type: "object" }), vi.fn(async () => "sent")];
  const tools = { mail: { inputSchema, execute: mail }, lookup: { inputSchema, execute: () => Promise.reject(new Error("no such file")) } };
  await start(s.bucket, request);
  s.worker({ model: (prompt, signal) => generate(prompt, signal, { model, tools, stopWhen: isStepCount(2) }) });
  expect([await s.settled(), mail.mock.calls.length, model.doStreamCalls.length]).toEqual([["0 answers/r/0"], 1, 2]);
  await sees(s.reader(), "answers/r/0", "finished");
});

for (const [event, act, seen] of [["retry", (s) => start(s.bucket, { ...request, turn: 1 }), "answers/r/1"], ["stop", (s) => stop(s.bucket, "r"), "stopped"]]) {
  scene(`a reader leaves a slow download at a ${event}`, async (s) => {
    await s.begin();
    const downloads = channel();
    const slow = async (url, init) => {
      if (String(url).includes("/answers/r/0")) {
        downloads.put(url);
        await aborted(init.signal);
      }
      return fetch(url, init);
    };
    const next = s.reader(new Bucket(server, { bucket: s.name, fetch: slow, timeoutMs: 600_000 }));
    await sees(next, "answers/r/0");
    await Promise.all([sees(next, seen), downloads.take().then(() => act(s))]);
  });
}

scene("a reader that comes after a stop gets the answer so far", async (s) => {
  await s.begin();
  await stop(s.bucket, "r");
  await sees(s.reader(), "answers/r/0", "one", "stopped");
});

/** Finishes the run's first answer, and deletes it. */
async function deleteAnswer(s) {
  (await s.begin()).call.finish("two");
  await s.acknowledged();
  await s.bucket.stream("answers/r/0").handle().delete();
}

scene("the user's retry replaces a deleted answer", async (s) => {
  await deleteAnswer(s);
  await start(s.bucket, { ...request, turn: 1 });
  (await s.calls.take()).finish("anew");
  await sees(s.reader(), "answers/r/1", "anew", "finished");
});

scene("a run whose answer is deleted can be stopped and read", async (s) => {
  await deleteAnswer(s);
  await stop(s.bucket, "r");
  await sees(s.reader(), "answers/r/0", "stopped");
});
