// Bucket.work, against one node that the tests may kill: see integration/client/sdksubscriptions_test.go.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { Bucket } from "@ursula/sdk";
import { backoff, bucket, create, fresh, json, killNode, server, token, until } from "./setup.js";
import { aborted, acknowledged, append, call, cursors, range, start, subscribe, trim } from "./worker-setup.js";

test("a worker creates its subscription in a bucket, and handles JSON and bytes", async (t) => {
  const [id, from] = [fresh(), new Bucket(server, { bucket: fresh(), token, backoff })];
  await from.create();
  const worker = start(t, id, { from, pattern: "jobs/**", streams: ["log"], wakeStream: undefined, leaseMs: undefined });
  await until(async () => (await call("GET", `__ds/subscriptions/${id}`, undefined, `/v1/buckets/${from.name}/stream`)).ok);
  await append(await create("jobs/a/b ü?", json, "[1]", from), [2, 3]);
  await create("log", "application/octet-stream", Uint8Array.of(0, 255), from);
  await until(() => worker.messages("jobs/a/b ü?").length === 3 && worker.batches.some((b) => b.name === "log"));
  await worker.stop();
  assert.deepEqual([worker.messages("jobs/a/b ü?"), [...worker.batches.find((b) => b.name === "log").bytes], worker.errors], [[1, 2, 3], [0, 255], []]);
  assert.equal((await from.stream(`wakes-${id}`).head()).contentType, json);
});

test("a worker's wake stream does not fill the bucket", async (t) => {
  const id = fresh();
  const worker = start(t, id, { wakeStream: undefined });
  await until(async () => (await call("GET", `__ds/subscriptions/${id}`)).ok);
  const jobs = await create(`${id}/jobs`, json);
  for (let n = 1; n <= 40; n++) {
    await append(jobs, n);
    await acknowledged(id, `${id}/jobs`);
  }
  const { offset, retainedOffset } = await bucket.stream(`wakes-${id}`).head();
  assert.ok(parseInt(retainedOffset) > parseInt(offset) / 2, `${retainedOffset} to ${offset}`);
  assert.deepEqual(worker.errors, []);
});

test("a worker waits for room in a full bucket", async (t) => {
  const [id, from] = [fresh(), new Bucket(server, { bucket: fresh(), token, backoff })];
  await from.create({ maxStreams: 1 });
  const other = await create("other", json, undefined, from);
  const more = from.stream("more"); // the quota takes effect a moment later
  await until(() => more.create({ contentType: json }).then(() => more.handle().delete(), ({ code }) => code === "bucket-full"));
  const worker = start(t, id, { from });
  await until(() => worker.errors.some(({ error }) => error.code === "bucket-full"));
  await other.handle().delete();
  await until(async () => (await call("GET", `__ds/subscriptions/${id}`, undefined, `/v1/buckets/${from.name}/stream`)).ok);
  await worker.stop();
});

test("two workers that are killed, and a server that is killed, handle every message in order", async (t) => {
  const [id, handled] = [await subscribe(1000), new Map()];
  const names = range(3).map((n) => `${id}/${n}`);
  for (const name of names) handled.set(name, []), await create(name, json);
  let active;
  const launch = () => {
    const child = spawn(process.execPath, ["worker-process.js", id], { stdio: ["pipe", "pipe", "inherit"] });
    createInterface(child.stdout).on("line", (line) => {
      const [name, n] = JSON.parse(line);
      handled.get(name).push(n);
      active = child;
    });
    t.after(() => child.kill("SIGKILL"));
  };
  launch();
  launch();
  const [rounds, size] = [4, 100];
  for (const round of range(rounds)) {
    await Promise.all(names.map((name) => append(bucket.stream(name), range(size, round * size))));
    await until(() => handled.get(names[0]).includes(round * size));
    if (round % 2 === 1) await killNode();
    else active.kill("SIGKILL"), launch();
  }
  for (const name of names) await acknowledged(id, name);
  await until(() => names.every((name) => handled.get(name).includes(rounds * size - 1)));
  for (const name of names) assert.deepEqual([...new Set(handled.get(name))], range(rounds * size));
});

test("a long stream is acknowledged as it goes, and a stop releases the lease", async (t) => {
  const id = await subscribe(600_000);
  const [name, all] = [`${id}/long`, range(40_000)];
  await create(name, json, JSON.stringify(all));
  let waiting;
  const first = start(t, id, { leaseMs: 600_000, handler: ({ messages, signal }) => messages[0] > 0 && (waiting = aborted(signal)) });
  await until(async () => waiting && (await cursors(id))[name] === first.batches[0].offset);
  await first.stop();
  const second = start(t, id, { leaseMs: 600_000 });
  await acknowledged(id, name);
  assert.deepEqual([...first.batches[0].messages, ...second.messages(name)], all, "the aborted batch is handled again, although its handler returned");
  assert.deepEqual(first.errors, []);
});

test("a handler keeps its lease by renewals, and is aborted when they fail or are fenced", async (t) => {
  const id = await subscribe(2000);
  await create(`${id}/a`, json, "1");
  const [steps, losses] = [["TimeoutError", "fenced"], []];
  const kindOf = (error) => (error.code === "fenced" ? "fenced" : error.name);
  let running;
  const worker = start(t, id, {
    leaseMs: 2000,
    async handler({ signal }) {
      if (steps.length === 0 || losses.length === 6) return;
      running = { renewals: 0 };
      await aborted(signal);
      losses.push(signal.reason);
      // A stall of the machine can end the lease before the fault does. The next call then repeats the step.
      if (running.faulted && kindOf(signal.reason) === steps[0]) steps.shift();
      running = undefined;
    },
    async fetch(url, init) {
      if (running && String(url).endsWith("/ack") && (steps[0] === "fenced" || ++running.renewals > 4)) {
        running.faulted = true;
        if (steps[0] !== "fenced") throw new TypeError("the network is down");
        await fetch(String(url).replace(/ack$/, "release"), init);
      }
      return fetch(url, init);
    },
  });
  await acknowledged(id, `${id}/a`);
  const errors = worker.errors.map(({ error }) => error);
  assert.deepEqual([steps, new Set(errors.map(kindOf))], [[], new Set(["TimeoutError", "fenced"])]);
  assert.deepEqual(errors.filter((error) => losses.includes(error)), losses, "each loss is reported once");
});

test("a stream that always fails is reported, pauses, and blocks no other", async (t) => {
  const [id, failure] = [await subscribe(), new Error("poison")];
  await create(`${id}/bad`, json, "0");
  const good = await create(`${id}/good`, json);
  let claims = 0;
  const worker = start(t, id, {
    concurrency: 1,
    handler: ({ name }) => name.endsWith("bad") && Promise.reject(failure),
    fetch: (url, init) => ((claims += String(url).endsWith("/claim")), fetch(url, init)),
  });
  await until(() => worker.errors.length >= 4);
  assert.ok(claims <= 6, `${claims} claims`);
  await append(good, 1);
  await acknowledged(id, `${id}/good`);
  assert.deepEqual([worker.messages(`${id}/good`), worker.errors[3]], [[1], { error: failure, name: `${id}/bad` }]);
});

test("a claim, its response, and the response to an ack may be lost", async (t) => {
  const id = await subscribe(1000);
  await create(`${id}/a`, json, "1");
  const counts = { claim: 0, ack: 0 };
  const worker = start(t, id, {
    leaseMs: 1000,
    async fetch(url, init) {
      const kind = String(url).split("/").at(-1);
      if (kind === "claim" && ++counts.claim === 1) throw new TypeError("the request is lost");
      const response = await fetch(url, init);
      if ((kind === "claim" && counts.claim === 2) || (kind === "ack" && ++counts.ack === 1)) throw new TypeError("the response is lost");
      return response;
    },
  });
  await acknowledged(id, `${id}/a`);
  assert.deepEqual([worker.messages(`${id}/a`)[0], worker.errors.slice(0, 2).map((e) => e.error.message)], [1, ["the request is lost", "the response is lost"]]);
});

test("a wake stream may be trimmed or deleted, but not closed", async (t) => {
  const id = await subscribe();
  const [wakes, worker] = [bucket.stream(`${id}-wakes`), start(t, id)];
  await create(`${id}/a`, json, "1");
  await acknowledged(id, `${id}/a`);
  await trim(wakes, (await append(wakes, "other")).offset);
  await create(`${id}/b`, json, "2");
  await acknowledged(id, `${id}/b`);
  await wakes.handle().delete();
  await create(`${id}/c`, json, "3");
  await acknowledged(id, `${id}/c`);
  await until(async () => (await call("HEAD", `${id}-wakes`)).ok);
  assert.deepEqual([worker.batches.flatMap((b) => b.messages), worker.errors], [[1, 2, 3], []]);
  await Promise.all([assert.rejects(worker.done, /is closed/), wakes.handle().close()]);
});

test("the handler learns of a trim before or after the claim, also if no message is left", async (t) => {
  const id = await subscribe();
  const streams = {};
  for (const name of ["before", "after", "empty"]) {
    const stream = await create(`${id}/${name}`, "text/plain");
    await call("POST", `__ds/subscriptions/${id}/streams`, { streams: [`${id}/${name}`] }); // so that it has a cursor before the trim
    streams[name] = [stream, (await stream.append("lost", { contentType: "text/plain" })).offset];
    if (name !== "empty") await stream.append("kept", { contentType: "text/plain" });
  }
  await trim(...streams.before);
  await trim(...streams.empty);
  const warn = t.mock.method(console, "warn", () => undefined);
  let reported;
  const worker = start(t, id, {
    async fetch(url, init) {
      const response = await fetch(url, init);
      if (String(url).endsWith("/claim") && reported === undefined) {
        reported = (await response.clone().json()).streams.filter((s) => s.skipped_bytes).length;
        await trim(...streams.after);
      }
      return response;
    },
  });
  await until(() => worker.batches.length >= 3);
  for (const name in streams) await acknowledged(id, `${id}/${name}`);
  const seen = worker.batches.map((b) => [b.name.split("/")[1], b.skippedBytes, new TextDecoder().decode(b.bytes)]);
  assert.deepEqual([seen.sort(), reported, worker.errors], [[["after", 4, "kept"], ["before", 4, "kept"], ["empty", 4, ""]], 2, []]);
  const warned = warn.mock.calls.map((c) => /\/(\w+): 4 bytes .* trimmed/.exec(c.arguments[0])?.[1]);
  assert.deepEqual(warned.sort(), ["after", "before", "empty"]);
});

test("streams that are deleted or unlinked during a claim cost no other its ack", async (t) => {
  const id = await subscribe();
  const names = range(6).map((n) => `${id}/${n}`);
  for (const name of names) await create(name, json, "1");
  await create(`${id}-named`, json);
  await call("POST", `__ds/subscriptions/${id}/streams`, { streams: [`${id}-named`] });
  await append(bucket.stream(`${id}-named`), 1);
  let listed = false; // once a lease has listed its streams, the server ignores an outdated ack
  const worker = start(t, id, {
    concurrency: 1,
    fetch: (url, init) => ((listed ||= String(url).endsWith("/ack") && JSON.parse(init.body).list === true), fetch(url, init)),
    async handler({ name }) {
      if (name === names[0]) await call("DELETE", names[0]), await call("DELETE", names[1]);
      if (name === `${id}-named`) await call("DELETE", `__ds/subscriptions/${id}/streams/${name}`);
    },
  });
  for (const name of names.slice(2)) await acknowledged(id, name);
  await worker.stop();
  assert.deepEqual(names.map((name) => worker.messages(name).length), [1, 0, 1, 1, 1, 1]);
  assert.deepEqual(worker.errors.map(({ error, name }) => [error.code, name]), listed && worker.errors.length === 0 ? [] : [["invalid-offset", `${id}-named`]]);
});

test("two workers handle 2,000 streams once each, a bounded number at a time", async (t) => {
  const id = await subscribe();
  const names = range(2000).map((n) => `${id}/${n}`);
  for (let at = 0; at < names.length; at += 50) await Promise.all(names.slice(at, at + 50).map((name) => call("PUT", name, 1)));
  let [running, most] = [0, 0];
  async function handler() {
    most = Math.max(most, ++running);
    if (most < 16) await until(() => most >= 16);
    running--;
  }
  const workers = [start(t, id, { concurrency: 16, handler }), start(t, id, { concurrency: 16, handler })];
  await until(() => workers[0].batches.length + workers[1].batches.length >= names.length);
  await Promise.all(workers.map((worker) => worker.stop()));
  assert.deepEqual([workers.flatMap((w) => w.batches.map((b) => b.name)).sort(), most, workers.flatMap((w) => w.errors)], [names.sort(), 16, []]);
  assert.equal((await (await call("POST", `__ds/subscriptions/${id}/claim`, { worker: "w" })).json()).code, "no-pending-work");
});

test("a refusal, a deleted subscription, or an onError that throws ends the call", async (t) => {
  const [id, short] = [await subscribe(), await subscribe(1000)];
  await assert.rejects(start(t, id, { from: new Bucket(server, { token: "wrong" }) }).done, { status: 401 });
  await assert.rejects(start(t, id, { pattern: "other/*" }).done, { code: "subscription-already-exists" });
  await assert.rejects(start(t, id, { concurrency: 0 }).done, TypeError);
  for (const name of [id, short]) await create(`${name}/a`, json, "1");
  await assert.rejects(start(t, id, { handler: () => assert.fail("broken"), onError: (error) => Promise.reject(error) }).done, /broken/);
  await assert.rejects(start(t, short, { leaseMs: 1000, handler: () => call("DELETE", `__ds/subscriptions/${short}`) }).done, { code: "subscription-not-found" });
});

test("a worker fails if the server lacks the worker extension, and handles nothing", async (t) => {
  const id = await subscribe();
  await create(`${id}/a`, json, "1");
  const worker = start(t, id, {
    async fetch(url, init) {
      const response = await fetch(url, init);
      return response.ok && String(url).endsWith("/claim") ? Response.json({ ...(await response.json()), extensions: undefined }) : response;
    },
  });
  await assert.rejects(worker.done, /lacks the worker extension/);
  assert.deepEqual([worker.batches, worker.errors.length], [[], 1]);
});
