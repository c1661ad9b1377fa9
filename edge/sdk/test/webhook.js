// Bucket.verifyWebhook, against one node that the tests may kill: see integration/client/sdksubscriptions_test.go.
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { Bucket } from "@ursula/sdk";
import { backoff, bucket as builtIn, create, fresh, json, killNode, server, token, until } from "./setup.js";

test("a receiver handles every message in order, although it and the server fail", async (t) => {
  const bucket = new Bucket(server, { bucket: fresh(), token, backoff });
  await bucket.create();
  const [handled, requests, root] = [[], [], `${server}/v1/buckets/${bucket.name}/stream`];
  const headers = { Authorization: `Bearer ${token}`, "Content-Type": json };
  const faults = [(request) => request.socket.destroy(), killNode];
  async function receive(request) {
    const [body, signature] = [await buffer(request), request.headers["webhook-signature"]];
    const notification = await bucket.verifyWebhook(body, signature);
    requests.push({ body, signature, notification });
    for (const { name, ackedOffset } of notification.streams) handled.push(...(await (await fetch(`${root}/${name}?offset=${ackedOffset}`, { headers })).json()));
    await faults.shift()?.(request);
  }
  const receiver = createServer((request, response) => receive(request).then(() => response.writeHead(200, { "Content-Type": json }).end('{"done":true}'), () => response.writeHead(400).end()));
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  t.after(() => receiver.close().closeAllConnections());
  const config = { type: "webhook", pattern: "jobs/*", webhook: { url: `http://127.0.0.1:${receiver.address().port}/` } };
  assert.equal((await fetch(`${root}/__ds/subscriptions/hook`, { method: "PUT", headers, body: JSON.stringify(config) })).status, 201);

  const stream = await create("jobs/a", json, "0", bucket);
  for (let n = 1; n <= 3; n++) {
    await until(() => requests.length >= n);
    await stream.append(`${n}`, { contentType: json });
  }
  await until(() => handled.includes(3));
  assert.deepEqual([...new Set(handled)], [0, 1, 2, 3]);

  const [{ body, signature, notification: { subscriptionId, callbackUrl, streams } }] = requests;
  assert.deepEqual([subscriptionId, callbackUrl], ["hook", `${root}/__ds/subscriptions/hook/callback`]);
  assert.deepEqual(streams.map((s) => [s.name, s.pending, s.skippedBytes, s.ackedOffset < s.tailOffset]), [["jobs/a", true, 0, true]]);
  await assert.rejects(bucket.verifyWebhook(`${body} `, signature), /does not match/);
  await assert.rejects(builtIn.verifyWebhook(body, signature), /key is not in/);
});

// Serves the receiver of docs/examples/webhook. No lease expires, and the test runs the timers:
// `tick` the renewals, `resume` the pauses, and `timeOut` the timeouts. Requests hang while `hangs` holds for their URL.
async function manualsReceiver(t, resize) {
  const source = readFileSync(`${process.env.URSULA_TEST_SDK}/../../docs/examples/webhook/receiver.js`, "utf8");
  const [, recipe] = /export (async function receive[^]*)/.exec(source);
  const [timers, pauses, timeouts, reports, logged, answers, wakes] = [new Set(), [], [], [], [], [], []];
  const network = { hangs: () => false, hung: 0 };
  async function send(url, init) {
    if (!network.hangs(String(url))) return fetch(url, init);
    network.hung++;
    await once(init.signal, "abort");
    throw init.signal.reason;
  }
  const bucket = new Bucket(server, { bucket: fresh(), token, backoff, fetch: send });
  await bucket.create();
  const imports = {
    bucket, resize, console: { error: (error) => logged.push(error.message), warn: (text) => logged.push(text) },
    setInterval: (run) => (timers.add(run), run), clearInterval: (run) => timers.delete(run), setTimeout: (run) => pauses.push(run),
    AbortSignal: { timeout: () => timeouts[timeouts.push(new AbortController()) - 1].signal },
    fetch: async (url, init) => {
      const response = await send(url, init);
      reports.push({ ...JSON.parse(init.body), status: response.status });
      return response;
    },
  };
  const receive = new Function(...Object.keys(imports), `${recipe} return receive;`)(...Object.values(imports));
  const receiver = createServer(async (request, response) => {
    const { status } = await buffer(request).then((body) => {
      const deliver = () => receive(new Request("http://receiver/", { method: "POST", headers: request.headers, body }));
      wakes.push({ ...JSON.parse(body), deliver });
      return deliver();
    }).catch(() => ({ status: 500 }));
    answers.push(status);
    response.writeHead(status).end();
  });
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  t.after(() => receiver.close().closeAllConnections());
  const [url, headers] = [`${server}/v1/buckets/${bucket.name}/stream/__ds/subscriptions/`, { Authorization: `Bearer ${token}`, "Content-Type": json }];
  const webhook = { url: `http://127.0.0.1:${receiver.address().port}/` };
  const subscribe = async (id) => assert.equal((await fetch(url + id, { method: "PUT", headers, body: JSON.stringify({ type: "webhook", pattern: "jobs/*", webhook, lease_ttl_ms: 600_000 }) })).status, 201);
  const status = async (id) => (await fetch(url + id, { headers })).json();
  const unsubscribe = (id) => fetch(url + id, { method: "DELETE", headers });
  return {
    bucket, network, reports, logged, answers, wakes, timers, pauses, subscribe, unsubscribe, status,
    tick: () => Promise.all([...timers].map((run) => run())),
    resume: () => pauses.splice(0).forEach((run) => run()),
    timeOut: () => timeouts.splice(0).forEach((timeout) => timeout.abort(new Error("timed out"))),
    idle: () => until(async () => timers.size === 0 && (await status("resizer")).backlog.streams === 0),
  };
}

test("the manual's receiver answers before its work, renews the lease, and handles the whole range", async (t) => {
  const handled = [];
  const r = await manualsReceiver(t, async (job) => {
    await until(() => r.answers.length > 0);
    await r.tick();
    handled.push(job);
  });
  await r.subscribe("resizer");
  await create("jobs/a", json, "[1,2,3]", r.bucket);
  await until(() => r.reports.some(({ done }) => done));
  assert.deepEqual([handled, r.answers, r.logged, r.timers.size, r.pauses], [[1, 2, 3], [202], [], 0, []]);
  assert.deepEqual(r.reports.map(({ status, acks, done }) => [status, acks.length, done]), [[200, 0, false], [200, 0, false], [200, 1, false], [200, 1, false], [200, 1, true]]);
  const { status, backlog } = await r.status("resizer");
  assert.deepEqual([status, backlog.streams], ["active", 0]);
});

test("the manual's receiver refuses other subscriptions, and starts no job for a wake that is over", async (t) => {
  const handled = [];
  const r = await manualsReceiver(t, (job) => handled.push(job));
  await r.subscribe("resizer");
  await r.subscribe("other");
  await create("jobs/a", json, "1", r.bucket);
  await until(async () => r.reports.some(({ done }) => done) && (await r.status("other")).failure?.http_status === 403);
  await r.unsubscribe("other");
  await r.wakes.find((wake) => wake.subscription_id === "resizer").deliver();
  await until(() => r.logged.length > 0);
  assert.match(r.logged[0], /fenced/);
  assert.deepEqual(handled, [1]);
});

test("the manual's receiver pauses after a job that throws, repeats only that job, and goes on with other streams", async (t) => {
  const calls = [];
  let broken = true;
  const r = await manualsReceiver(t, (job) => {
    calls.push(job);
    if (job === "bad" && broken) throw new Error("cannot resize");
  });
  await r.subscribe("resizer");
  await create("jobs/a", json, '["before","bad","after"]', r.bucket);
  for (const [i, name] of ["b", "c"].entries()) {
    await until(() => r.pauses.length > 0);
    await create(`jobs/${name}`, json, `"${name}"`, r.bucket);
    assert.equal(r.wakes.length, i + 1, "no wake comes during the pause");
    r.resume();
    await until(() => calls.includes(name));
  }
  await until(() => r.pauses.length > 0);
  broken = false;
  r.resume();
  await r.idle();
  assert.deepEqual(calls.filter((job) => job !== "bad"), ["before", "b", "c", "after"]);
  assert.deepEqual([r.logged, r.wakes.length], [Array(3).fill("cannot resize"), 4]);
});

test("the manual's receiver ends a wake with a stream whose name Bucket.stream refuses, and goes on with others", async (t) => {
  const handled = [];
  const r = await manualsReceiver(t, (job) => handled.push(job));
  await r.subscribe("resizer");
  const [url, headers] = [`${server}/v1/buckets/${r.bucket.name}/stream/jobs/attrs`, { Authorization: `Bearer ${token}`, "Content-Type": json }];
  await fetch(url, { method: "PUT", headers, body: "1" });
  await until(() => r.logged.length > 0);
  assert.deepEqual([/is a route/.test(r.logged[0]), r.pauses.length], [true, 1]);
  await create("jobs/a", json, "2", r.bucket);
  r.resume();
  await until(() => handled.length > 0 && r.pauses.length > 0);
  await fetch(url, { method: "DELETE", headers });
  r.resume();
  await r.idle();
  assert.deepEqual(handled, [2]);
});

test("the manual's receiver ends a wake in which a read hangs", async (t) => {
  const handled = [];
  const r = await manualsReceiver(t, (job) => handled.push(job));
  await r.subscribe("resizer");
  r.network.hangs = (url) => url.includes("offset=");
  await create("jobs/a", json, "1", r.bucket);
  await until(() => r.network.hung > 0);
  r.network.hangs = () => false;
  r.timeOut();
  await until(() => r.pauses.length > 0);
  r.resume();
  await r.idle();
  assert.deepEqual([handled, r.wakes.length], [[1], 2]);
});

test("the manual's receiver keeps its lease during a long job, although a stream that it has acknowledged is deleted", async (t) => {
  const calls = [];
  const r = await manualsReceiver(t, async (job) => {
    calls.push(job);
    if (job !== "long") return;
    await r.tick();
    await r.bucket.stream("jobs/a").handle().delete();
    await create("jobs/b", json, '"new"', r.bucket);
    await r.tick();
    await r.tick();
    calls.push("end");
  });
  await r.subscribe("resizer");
  await create("jobs/a", json, '["short","long"]', r.bucket);
  await until(() => calls.includes("new"));
  await r.idle();
  assert.deepEqual([calls, r.logged], [["short", "long", "end", "new"], []]);
});

for (const [loss, lose] of Object.entries({
  "is fenced": async (r) => {
    const [{ callback_url: url, callback_token: grant, wake_id, generation }] = r.wakes;
    const end = { method: "POST", headers: { Authorization: `Bearer ${grant}`, "Content-Type": json }, body: JSON.stringify({ wake_id, generation, done: true }) };
    assert.equal((await fetch(url, end)).status, 200);
    await r.tick();
  },
  "gets no answer": async (r) => {
    r.network.hangs = (url) => url.endsWith("/callback");
    const renewed = r.tick();
    r.network.hangs = () => false;
    r.timeOut();
    await renewed;
  },
})) {
  test(`the manual's receiver aborts its job, and neither acknowledges it nor starts the next, when a renewal ${loss}`, async (t) => {
    const [calls, signals] = [[], []];
    const r = await manualsReceiver(t, async (job, { signal }) => {
      calls.push(job);
      if (signals.push(signal) === 1) await once(signal, "abort"); // and returns as if it were done
    });
    await r.subscribe("resizer");
    await create("jobs/a", json, "[1,2]", r.bucket);
    await until(() => calls.length > 0);
    await lose(r);
    assert.ok(signals[0].aborted);
    await until(() => r.pauses.length > 0);
    r.resume();
    await r.idle();
    assert.deepEqual(calls, [1, 1, 2]);
  });
}

const body = JSON.stringify({ subscription_id: "ü", streams: [{ path: "a", skipped_bytes: 7 }] });

function newKey() {
  const [kid, { publicKey, privateKey }] = [fresh(), generateKeyPairSync("ed25519")];
  const header = (t = Math.floor(Date.now() / 1000)) => `t=${t},kid=${kid},ed25519=${sign(null, Buffer.from(`${t}.${body}`), privateKey).toString("base64url")}`;
  return { jwk: { ...publicKey.export({ format: "jwk" }), kid }, header };
}

// The server cannot rotate its keys, so this one is a mock.
function publisher(...keys) {
  const published = { keys, downloads: 0 };
  published.bucket = new Bucket(server, { fetch: async () => (published.downloads++, published.keys ? Response.json({ keys: published.keys.map((key) => key.jwk) }) : new Response("", { status: 503 })) });
  return published;
}

test("a malformed, old or future signature is refused without a download", async () => {
  const [key, now] = [newKey(), Math.floor(Date.now() / 1000)];
  const published = publisher(key);
  for (const header of [undefined, null, "", "t=1", key.header().slice(0, -1), key.header("NaN")]) await assert.rejects(published.bucket.verifyWebhook(body, header), /malformed/);
  for (const time of [now - 400, now + 400]) await assert.rejects(published.bucket.verifyWebhook(body, key.header(time)), /timestamp/);
  await assert.rejects(published.bucket.verifyWebhook(JSON.parse(body), key.header()), TypeError);
  assert.equal(published.downloads, 0);
  await assert.rejects(published.bucket.verifyWebhook(body, key.header(now - 400).replace(/^t=\d+/, `t=${now}`)), /does not match/);
});

test("keys are cached, downloaded again for a new one or after a failure, and expire", async (t) => {
  const [old, next] = [newKey(), newKey()];
  const published = publisher(old);
  const verify = (key) => published.bucket.verifyWebhook(body, key.header());
  const start = performance.now();
  await verify(old);
  assert.deepEqual([(await verify(old)).streams[0].skippedBytes, published.downloads], [7, 1]);
  published.keys = undefined;
  await assert.rejects(verify(next), { status: 503 });
  published.keys = [next, old];
  const results = await Promise.allSettled([next, newKey(), newKey(), old].map(verify));
  assert.deepEqual([results.map((r) => r.value?.subscriptionId), published.downloads], [["ü", undefined, undefined, "ü"], 3]);
  assert.ok(performance.now() - start > 1900, "three downloads have two pauses of a second"); // a busy machine only adds to it
  published.keys = [next];
  const later = Date.now() + 301_000;
  t.mock.method(Date, "now", () => later);
  await assert.rejects(verify(old), /key is not in/);
});
