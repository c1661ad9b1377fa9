// What docs/use/workers.md, docs/reference/subscriptions.md and the doc comments say of workers,
// and neither worker.js nor the shared cases in integration/client/testdata/workers.json test.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { Bucket } from "@ursula/sdk";
import { writeAnswer } from "@ursula/sdk/ai";
import { backoff, bucket, create, fresh, json, server, token, until } from "./setup.js";
import { aborted, acknowledged, append, call, range, start, status, subscribe, trim } from "./worker-setup.js";

const text = "text/plain";
const decode = ({ bytes }) => new TextDecoder().decode(bytes);
const attemptOf = async (id, name) => (await status(id)).streams.find(({ path }) => path === name)?.attempt;
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

// Returns a fetch that keeps the bodies of a worker's acks, and counts its claims.
function recorder() {
  const record = (url, init) => {
    if (String(url).endsWith("/ack")) record.acks.push(JSON.parse(init.body));
    if (String(url).endsWith("/claim")) record.claims++;
    return fetch(url, init);
  };
  return Object.assign(record, { acks: [], claims: 0, lists: () => record.acks.filter(({ list }) => list).length });
}

// Runs a JavaScript block of the manual with these variables.
function runBlock(number, variables) {
  const page = readFileSync(`${process.env.URSULA_TEST_SDK}/../../docs/use/workers.md`, "utf8");
  const code = [...page.matchAll(/```js\n(.*?)```/gs)][number][1].replace(/^import .*$/m, "").replace(/^async function resize.*?^}/ms, "");
  return new runBlock.Async(...Object.keys(variables), `${code}\nreturn typeof processor === "undefined" ? undefined : processor;`)(...Object.values(variables));
}
runBlock.Async = (async () => undefined).constructor;

test("the manual's worker handles earlier jobs, never yields, and gives up on a bad one", async () => {
  const [from, signals, done, errors] = [new Bucket(server, { bucket: fresh(), token, backoff }), new EventEmitter(), [], []];
  await from.create();
  await create("images/1", json, JSON.stringify([1, "bad"]), from);
  const work = (id, options, handler) => from.work(id, { ...options, onError: (error) => errors.push(error.message) }, handler);
  await runBlock(0, {
    Bucket: function () {
      return { stream: (name) => from.stream(name), work };
    },
    process: signals, console: { log: (...words) => done.push(words) },
    resize(job) {
      if (job === "bad") throw new Error("bad");
      if (done.push(job) === 4) signals.emit("SIGTERM");
    },
  });
  assert.deepEqual([done, errors], [[1, ["giving up on", "images/1", "bad"], { resize: "cat.png" }, { resize: "dog.png" }], Array(5).fill("bad")]);
  assert.equal((await (await call("GET", "__ds/subscriptions/resizer", undefined, `/v1/buckets/${from.name}/stream`)).json()).backlog.streams, 0);
});

test("the manual's job of a queue writes an answer for each attempt", async () => {
  const id = fresh();
  const processor = await runBlock(1, { bucket, writeAnswer, model: (delta) => ReadableStream.from([{ type: "text-delta", id: "t", delta }]) });
  for (const attemptsStarted of [1, 2]) {
    await processor({ id, attemptsStarted, data: "hello" });
    const { messages } = await bucket.stream(`answers/${id}-${attemptsStarted}`).bootstrap();
    assert.equal(messages.filter(({ delta }) => delta === "hello").length, 1);
  }
});

test("a worker runs eight streams at once, and streams with a backlog take turns", async (t) => {
  const id = await subscribe();
  for (const n of range(9)) await create(`${id}/${n}`, json, "[0, 1, 2]");
  let running = 0;
  const wide = start(t, id, { handler: ({ signal }) => (running++, aborted(signal)) });
  await until(async () => (await status(id)).streams.filter(({ attempt }) => attempt?.running).length === 8 && running === 8);
  await wide.stop();
  assert.equal(running, 8);
  const narrow = start(t, id, { concurrency: 1, batch: false });
  await until(() => narrow.batches.length === 27);
  const order = narrow.batches.map(({ name }) => name);
  assert.ok(order.slice(0, 18).every((name, n) => name !== order[n + 1]), order.join());
  for (const n of range(9)) assert.deepEqual(narrow.messages(`${id}/${n}`), [0, 1, 2]);
});

test("a stop repeats no finished message, and a handler may finish within graceMs", async (t) => {
  const id = await subscribe();
  await create(`${id}/a`, json, JSON.stringify(range(60)));
  const first = start(t, id, { batch: false, handler: ({ messages }) => void (messages[0] === 20 && first.stop()) });
  await first.done;
  const second = start(t, id, { batch: false, graceMs: 600_000, handler: ({ messages, signal }) => (messages[0] === 40 && second.stop(), signal.throwIfAborted()) });
  await second.done;
  const third = start(t, id, { batch: false, graceMs: 50, handler: ({ signal }) => (third.stop(), assert.ok(!signal.aborted), aborted(signal)) });
  await third.done;
  const last = start(t, id);
  await acknowledged(id, `${id}/a`);
  assert.deepEqual([first, second, third, last].map((worker) => worker.messages(`${id}/a`)), [range(21), range(21, 20), [41], range(19, 41)]);
  assert.deepEqual([second.batches[0].attempt, second.batches[1].attempt, last.batches[0].attempt], [1, 1, 1], "a call that a stop has aborted is no attempt");
});

test("a batch that blocks the process for longer than the lease is not repeated", async (t) => {
  const id = await subscribe(1000);
  await create(`${id}/a`, json, "[1, 2]");
  const worker = start(t, id, { leaseMs: 1000, handler: () => void block(1100) });
  await acknowledged(id, `${id}/a`);
  assert.deepEqual(worker.messages(`${id}/a`), [1, 2]);
});

test("a handler that outlasts a lost lease keeps only its lane and its stream", async (t) => {
  const id = await subscribe();
  await create(`${id}/a`, json, "1");
  let [calls, release, lost] = [0, false, false];
  const worker = start(t, id, {
    handler: ({ name, signal }) => name.endsWith("/a") && ++calls === 1 && until(() => (lost ||= signal.aborted) && release),
    fetch: async (url, init) => (String(url).endsWith("/ack") && calls === 1 && worker.errors.length === 0 && (await fetch(String(url).replace(/ack$/, "release"), init)), fetch(url, init)),
  });
  await until(() => lost);
  await create(`${id}/b`, json, "2");
  await acknowledged(id, `${id}/b`);
  assert.equal(calls, 1);
  release = true;
  await acknowledged(id, `${id}/a`);
  assert.equal(worker.batches.at(-1).attempt, 2);
});

test("attempts and pauses are shared by all workers, and the status shows them", async (t) => {
  const [id, calls] = [await subscribe(), []];
  await create(`${id}/bad`, json, "0");
  const handler = ({ attempt }) => {
    calls.push({ attempt, at: 1000 * process.uptime() });
    throw new Error("x".repeat(1000));
  };
  const first = start(t, id, { handler });
  await until(() => calls.length >= 3);
  await first.stop();
  const others = range(4).map(() => start(t, id, { handler }));
  await until(() => calls.length >= 5);
  await Promise.all(others.map((worker) => worker.stop()));
  assert.deepEqual(calls.map(({ attempt }) => attempt), range(calls.length, 1));
  for (const n of range(4)) assert.ok(calls[n + 1].at - calls[n].at >= 90 * 2 ** n, `pause ${n}`);
  const { count, error } = await attemptOf(id, `${id}/bad`);
  assert.deepEqual([count, error], [calls.length, "x".repeat(256)]);
});

test("a failure costs one claim, and none while a call or a pause runs", async (t) => {
  const [id, fetch] = [await subscribe(), recorder()];
  const paused = await create(`${id}/paused`, json, "1");
  const { wake_id, generation, token, streams } = await (await call("POST", `__ds/subscriptions/${id}/claim`, { worker: "earlier" })).json();
  const attempts = [{ stream: `${id}/paused`, offset: streams[0].acked_offset, count: 20 }]; // so that the next pause is a minute
  await globalThis.fetch(`${server}/v1/stream/__ds/subscriptions/${id}/ack`, {
    method: "POST", headers: { Authorization: `Bearer ${token}` }, body: JSON.stringify({ wake_id, generation, attempts, done: true }),
  });
  const worker = start(t, id, { fetch, handler: ({ name, signal }) => (name.endsWith("slow") ? aborted(signal) : assert.fail("bad")) });
  await until(() => fetch.claims === 2);
  const lists = fetch.lists();
  await until(() => fetch.lists() >= lists + 2);
  assert.deepEqual([fetch.claims, worker.errors.length], [2, 1]);
  await paused.handle().delete();
  await create(`${id}/slow`, json, "2");
  await until(async () => (await attemptOf(id, `${id}/slow`))?.running);
  const [claims, errors] = [fetch.claims, worker.errors.length];
  await create(`${id}/bad`, json, "3");
  await until(() => worker.errors.length >= errors + 2);
  assert.equal(fetch.claims, claims);
});

test("a lease gets a fresh token each hour, until the credential is refused", async (t) => {
  const [id, hours, realTimeout] = [await subscribe(), [], setTimeout];
  t.mock.method(globalThis, "setTimeout", (callback, ms, ...rest) => (ms === 3_600_000 ? void hours.push(callback) : realTimeout(callback, ms, ...rest)));
  await create(`${id}/a`, json, "1");
  let [signal, refusal, used] = [];
  const worker = start(t, id, {
    handler: (work) => aborted((signal = work.signal)),
    async fetch(url, init) {
      // A token of the same second is the same, so the fresh one has a mark on its way through the worker.
      if (String(url).endsWith("/ack")) init.headers.set("Authorization", (used = init.headers.get("Authorization")).replace("fresh:", ""));
      if (!String(url).endsWith("/claim") || !JSON.parse(init.body).wake_id) return fetch(url, init);
      if (refusal) return Response.json({ code: refusal.code }, { status: refusal.status, headers: { "Content-Type": "application/problem+json" } });
      const response = await fetch(url, init);
      const claim = await response.json();
      return Response.json({ ...claim, token: `fresh:${claim.token}` }, { status: response.status });
    },
  });
  async function passHour(answer) {
    await until(() => hours.length > 0);
    refusal = answer;
    hours.shift()();
    await until(() => hours.length > 0 || signal.aborted);
  }
  await until(() => signal);
  await passHour({ status: 503, code: "unavailable" });
  await passHour({ status: 409, code: "already-claimed" });
  await passHour();
  await until(() => used.includes("fresh:"));
  assert.equal(signal.aborted, false);
  await Promise.all([assert.rejects(worker.done, { status: 403 }), passHour({ status: 403, code: "forbidden" })]);
  assert.deepEqual([worker.errors.map(({ error }) => error.status), (await status(id)).holder ?? ""], [[503, 403], ""]);
});

test("a job that kills the process interrupts another at most twice, and is given up", async (t) => {
  const [id, calls] = [await subscribe(1000), []];
  for (const job of ["fatal", "long"]) await create(`${id}/${job}`, json, JSON.stringify(job));
  let [child, over] = [];
  const supervisor = (async () => {
    while (!over) {
      child = spawn(process.execPath, ["worker-fatal.js", id], { stdio: ["pipe", "pipe", "inherit"] });
      createInterface(child.stdout).on("line", (line) => calls.push(JSON.parse(line)));
      await once(child, "close");
    }
  })();
  const end = () => ((over = true), child.kill("SIGKILL"), supervisor);
  t.after(end);
  for (const job of ["fatal", "long"]) await acknowledged(id, `${id}/${job}`);
  await end();
  const last = (job) => calls.findLast(([name]) => name === job)[1];
  // A slow claim is taken for an outage, after which an attempt is repeated.
  const attemptsOfLong = new Set(calls.filter(([job]) => job === "long").map(([, attempt]) => attempt));
  assert.ok(last("fatal") >= 4 && last("long") >= 3 && attemptsOfLong.size <= 3, JSON.stringify(calls));
});

test("a new subscription starts at the tail, with a warning, or at the beginning; ready says when", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  for (const [option, expected, warnings] of [["tail", [2], 0], ["beginning", [1, 2], 0], [undefined, [2], 1]]) {
    const id = fresh();
    const stream = await create(`${id}/a`, json, "1");
    const worker = start(t, id, { start: option });
    await worker.done.ready;
    await append(stream, 2);
    await acknowledged(id, `${id}/a`);
    assert.deepEqual([worker.messages(`${id}/a`), warn.mock.callCount()], [expected, warnings]);
  }
  const refused = start(t, fresh(), { from: new Bucket(server, { token: "wrong" }) });
  await Promise.all([refused.done, refused.done.ready].map((promise) => assert.rejects(promise, { status: 401 })));
  assert.deepEqual(refused.errors.map(({ error }) => error.status), [401]);
  await assert.rejects(start(t, fresh(), { signal: AbortSignal.abort() }).done.ready, /stopped/);
  for (const options of [{ start: "now" }, { batch: 1 }, { abortOnDelete: "no" }, { wakeEvents: 1 }, { graceMs: -1 }, { graceMs: "5" }, { reportClose: "yes" }]) await assert.rejects(start(t, fresh(), options).done, TypeError);
});

test("what a fork inherits is not handled", async (t) => {
  const id = fresh();
  await create(`${id}-source`, json, "1");
  await fetch(`${server}/v1/stream/${id}/fork`, { method: "PUT", headers: { Authorization: `Bearer ${token}`, "Stream-Forked-From": `/v1/stream/${id}-source` } });
  await append(bucket.stream(`${id}/fork`), 2);
  const worker = start(t, id, { start: "beginning" });
  await until(() => worker.batches.length > 0);
  assert.deepEqual(worker.messages(`${id}/fork`), [2]);
});

test("another leaseMs is used and keeps the waiting jobs, and another pattern names a safe way", async (t) => {
  const id = await subscribe(5000);
  await create(`${id}/a`, json, "1");
  const leases = [];
  const worker = start(t, id, {
    leaseMs: 120_000,
    async fetch(url, init) {
      const response = await fetch(url, init);
      if (String(url).endsWith("/claim") && response.ok) leases.push((await response.clone().json()).lease_ttl_ms);
      return response;
    },
  });
  await acknowledged(id, `${id}/a`);
  assert.deepEqual([worker.messages(`${id}/a`), leases, worker.errors], [[1], [120_000], []]);
  await assert.rejects(start(t, id, { pattern: "other/*" }).done, { code: "subscription-already-exists", message: /another id/ });
});

test("text and NDJSON arrive in whole lines, also long ones and one at a time", async (t) => {
  const lines = [...range(5000).map((n) => `{"n":${n},"t":"äöü ${"x".repeat(n % 31)}"}\n`), `"${"y".repeat(200_000)}"\n`, "1\n"];
  const id = await subscribe();
  for (const [n, type] of [text, "application/x-ndjson"].entries()) await create(`${id}/${n}`, type, lines.join(""));
  const worker = start(t, id);
  for (const n of range(2)) await acknowledged(id, `${id}/${n}`);
  await worker.stop();
  for (const n of range(2)) {
    const batches = worker.batches.filter(({ name }) => name === `${id}/${n}`);
    assert.equal(batches.map(decode).join(""), lines.join(""));
    assert.ok(batches.every((batch) => decode(batch).endsWith("\n") && (batch.bytes.length <= 65_536 || decode(batch) === lines.at(-2))));
  }
  const few = ["ä\n", "\n", ...lines.slice(-4), "no newline"];
  await create(`${id}/few`, text, few.join(""));
  await create(`${id}/binary`, "application/octet-stream", "a\nb\n");
  const single = start(t, id, { batch: false });
  for (const name of ["few", "binary"]) await acknowledged(id, `${id}/${name}`);
  assert.deepEqual(["few", "binary"].map((name) => single.batches.filter((b) => b.name === `${id}/${name}`).map(decode)), [few, ["a\nb\n"]]);
});

test("reportClose gives each closed stream one last call, also after a stop", async (t) => {
  const id = await subscribe();
  const closes = (worker) => worker.batches.filter(({ closed }) => closed).map(({ name, messages }) => [name.split("/")[1], messages]).sort();
  const streams = {};
  for (const name of ["later", "stopped", "plain"]) streams[name] = await create(`${id}/${name}`, json, "1");
  const first = start(t, id, { reportClose: true });
  for (const name in streams) await acknowledged(id, `${id}/${name}`);
  await streams.later.handle().close();
  await (await create(`${id}/empty`, json)).handle().close();
  await (await create(`${id}/together`, json)).append("2", { contentType: json, close: true });
  await until(() => closes(first).length === 3);
  await first.stop();
  await streams.stopped.handle().close();
  const second = start(t, id, { reportClose: true });
  await until(() => closes(second).length > 0);
  await second.stop();
  assert.deepEqual([closes(first), closes(second)], [[["empty", []], ["later", []], ["together", [2]]], [["stopped", []]]]);

  const plain = start(t, id);
  await streams.plain.handle().close();
  await create(`${id}/last`, json, "3");
  await acknowledged(id, `${id}/last`);
  assert.deepEqual(plain.batches.map(({ messages }) => messages), [[3]]);
});

test("deleting, replacing or expiring a stream aborts its handler, also when no lane is free", async (t) => {
  const id = await subscribe();
  const [began, ended] = [[], []];
  const worker = start(t, id, { concurrency: 3, handler: async ({ messages: [job], signal }) => job !== "new" && (began.push(job), await aborted(signal), ended.push(signal.reason.code)) });
  for (const name of ["deleted", "replaced"]) await create(`${id}/${name}`, json, JSON.stringify(name));
  let tries = 0;
  for (; !began.includes("expired"); tries++) { // a slow machine may let it expire before its turn
    const stream = bucket.stream(`${id}/expired`);
    await stream.handle().create({ contentType: json, body: '"expired"', expiresAt: new Date(new Date().getTime() + 2000).toISOString() });
    await until(async () => began.includes("expired") || !(await call("HEAD", `${id}/expired`)).ok);
  }
  await until(() => began.length === 3);
  for (const name of ["deleted", "replaced"]) await call("DELETE", `${id}/${name}`);
  await create(`${id}/replaced`, json, '"new"');
  await until(() => ended.length === 3 && worker.messages(`${id}/replaced`).includes("new"));
  const errors = worker.errors.filter(({ error }) => error.code !== "stream-expired" || tries === 1); // only a stream that missed its turn
  assert.deepEqual([worker.batches.at(-1).attempt, errors, ended], [1, [], Array(3).fill("stream-deleted")]);
});

test("wakeEvents, or a pattern without a wildcard, passes wake events on", async (t) => {
  const [id, event] = [fresh(), { type: "wake", subscription_id: "s", stream: "a", generation: 1, ts: 1 }];
  await create(`${id}/wakes`, json, JSON.stringify([event, "last"]));
  for (const options of [{ pattern: `${id}/*`, wakeEvents: true }, { pattern: `${id}/wakes` }]) {
    const worker = start(t, fresh(), { ...options, start: "beginning" });
    await until(() => worker.batches.length > 0);
    assert.deepEqual(worker.batches[0].messages, [event, "last"]);
  }
});

test("a trim during a long lease is reported in skippedBytes", async (t) => {
  const id = await subscribe();
  await create(`${id}/slow`, json, "0");
  let began;
  const worker = start(t, id, { handler: ({ name, signal, skippedBytes }) => (name.endsWith("slow") ? aborted(signal) : ((began = true), assert.ok(skippedBytes > 0))) });
  const stream = await create(`${id}/text`, text, "lost\n");
  await until(() => began);
  const { offset } = await stream.head();
  await stream.append("kept\n", { contentType: text });
  await trim(stream, offset);
  await until(() => worker.batches.length > 0);
  assert.deepEqual([worker.batches[0].skippedBytes, decode(worker.batches[0])], [5, "kept\n"]);
});

test("handlers get no wake events unless they name their stream, and subscriptions of all streams come to rest", async (t) => {
  const from = new Bucket(server, { bucket: fresh(), token, backoff });
  await from.create();
  const stateOf = async (id) => (await call("GET", `__ds/subscriptions/${id}`, undefined, `/v1/buckets/${from.name}/stream`)).json();
  const workers = ["a", "b"].map((id) => start(t, id, { from, pattern: "**", wakeStream: id === "a" ? "events" : undefined, start: "tail" }));
  const named = start(t, "c", { from, pattern: undefined, streams: ["events"], wakeStream: undefined, start: "beginning" });
  for (const worker of [...workers, named]) await worker.done.ready;
  await create("job", json, '{"type":"wake"}', from);
  await until(() => workers.every((worker) => worker.messages("job").length > 0) && named.batches.some(({ messages }) => messages[0]?.subscription_id === "a"));
  await named.stop();
  await until(async () => (await Promise.all(["a", "b"].map(stateOf))).every(({ holder, backlog }) => !holder && backlog.streams === 0));
  for (const worker of workers) assert.deepEqual([worker.batches.map(({ messages }) => messages), worker.errors], [[[{ type: "wake" }]], []]);
});

test("onError hears of a subscription that cannot wake, and of its deletion", async (t) => {
  const id = await subscribe(1000);
  let idle = false;
  // The worker sees no deletion of its wake stream, and finds no work, as if it were at its limit of streams.
  const worker = start(t, id, {
    leaseMs: 1000,
    async fetch(url, init) {
      if (String(url).includes("live=sse")) return aborted(init.signal).then(() => init.signal.throwIfAborted());
      if (idle && String(url).endsWith("/claim")) return Response.json({ code: "no-pending-work" }, { status: 409, headers: { "Content-Type": "application/problem+json" } });
      return fetch(url, init);
    },
  });
  await worker.done.ready;
  idle = true;
  await call("DELETE", `${id}-wakes`);
  await until(async () => (await create(`${id}/${fresh()}`, json, "1"), (await status(id)).failure));
  await until(() => worker.errors.length > 0);
  assert.equal(worker.errors[0].error.code, "wake_stream_missing");
  await call("DELETE", `__ds/subscriptions/${id}`);
  idle = false;
  await assert.rejects(worker.done, { code: "subscription-not-found" });
  assert.equal(worker.errors.at(-1).error.code, "subscription-not-found");
});

test("a worker handles streams whose names Bucket.stream refuses", async (t) => {
  const [from, names] = [new Bucket(server, { bucket: fresh(), token, backoff }), ["jobs/attrs", "streams"]];
  await from.create();
  for (const name of names) await call("PUT", name, [name], `/v1/buckets/${from.name}/stream`);
  const worker = start(t, "names", { from, pattern: "**", start: "beginning" });
  await until(() => worker.batches.length + worker.errors.length >= names.length);
  assert.deepEqual([names.flatMap(worker.messages), worker.errors], [names, []]);
});

test("a handler may throw anything", async (t) => {
  const id = await subscribe();
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const errors = [null, ["invalid"], 404, Object.create(null)].map((message) => Object.assign(new Error(), { message }));
  const thrown = [...errors, Object.create(null), undefined, null, Symbol("thrown"), 1n, "\ud800", revoked.proxy];
  for (const n of thrown.keys()) await create(`${id}/${n}`, json, String(n));
  const worker = start(t, id, { handler: ({ messages: [n], attempt }) => attempt === 1 && Promise.reject(thrown[n]) });
  for (const n of thrown.keys()) await acknowledged(id, `${id}/${n}`);
  assert.deepEqual(worker.errors.map(({ error }) => thrown.indexOf(error)).sort((a, b) => a - b), range(thrown.length));
});

test("a fork that is made again has the offset of its predecessor, but not its attempts", async (t) => {
  for (const newLease of [false, true]) {
    const id = await subscribe();
    const name = `${id}/fork`;
    await create(`${id}-source`, json, "0");
    async function fork(message) {
      await call("DELETE", name);
      await fetch(`${server}/v1/stream/${name}`, { method: "PUT", headers: { Authorization: `Bearer ${token}`, "Stream-Forked-From": `/v1/stream/${id}-source` } });
      await call("POST", name, message);
    }
    await fork("bad");
    const claim = await (await call("POST", `__ds/subscriptions/${id}/claim`, { worker: "earlier" })).json();
    const attempts = [{ stream: name, offset: claim.streams[0].acked_offset, count: 9, retry_in_ms: 3_600_000 }];
    await fetch(`${server}/v1/stream/__ds/subscriptions/${id}/ack`, {
      method: "POST", headers: { Authorization: `Bearer ${claim.token}` }, body: JSON.stringify({ wake_id: claim.wake_id, generation: claim.generation, attempts, done: true }),
    });
    let replaced;
    const worker = start(t, id, {
      async fetch(url, init) {
        if (String(url).endsWith("/ack") && !replaced) {
          await (replaced = fork("good"));
          if (newLease) await fetch(String(url).replace(/ack$/, "release"), init);
        }
        return fetch(url, init);
      },
    });
    await until(() => worker.batches.length > 0);
    assert.deepEqual([worker.batches[0].messages, worker.batches[0].attempt], [["good"], 1]);
  }
});
