// A proxy that redirects, or answers in the server's place.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { test } from "node:test";
import { FetchError } from "@durable-streams/client";
import { Bucket, UnknownOutcomeError, UrsulaError } from "@ursula/sdk";
import { kinds, openDocument, readAnew } from "./documents.js";
import { backoff, bucket, collect, fresh, json, server, token, until } from "./setup.js";

const options = { contentType: json };
const own = { ...options, producer: { id: "own", epoch: 0, seq: 0 } };
const stored = async (stream) => (await stream.bootstrap()).messages;
const direct = new Bucket(server, { token, backoff, bucket: `b${fresh()}` });
await direct.create();

// Returns a stream and its bucket behind a proxy, which gives the next writes these answers. With `forward`, the server gets the write first.
// With `then`, the proxy answers the GET that follows a redirect as well.
async function behind(t, answers, retries = {}, more = {}) {
  const name = `${fresh()}/a`;
  let next;
  const proxy = http.createServer((request, response) => {
    const answer = ["GET", "HEAD"].includes(request.method) ? next : answers.shift();
    next = answer?.then;
    const give = () => (answer.lost ? response.destroy() : response.writeHead(answer.status, { Location: request.url, "Content-Type": answer.type ?? "text/plain" }).end(answer.body));
    if (answer && !answer.forward) return request.resume().on("end", give);
    const upstream = http.request(server + request.url, { method: request.method, headers: request.headers, agent: false }, (real) => {
      if (answer) return real.resume().on("end", give);
      real.on("error", () => response.destroy()).pipe(response.writeHead(real.statusCode, real.headers));
    });
    request.pipe(upstream.on("error", () => response.destroy()));
    response.on("close", () => upstream.destroy());
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  t.after(() => proxy.close().closeAllConnections());
  const url = `http://127.0.0.1:${proxy.address().port}`;
  const work = new Bucket(url, { token, backoff: { ...backoff, ...retries }, bucket: direct.name, ...more });
  const real = direct.stream(name);
  await real.create(options);
  return { url, work, name, real, stream: work.stream(name), transact: (more) => work.transact(name.split("/")[0], [{ stream: "a", data: "1", ...more }]) };
}

const appends = {
  append: ({ stream }) => stream.append("1", options),
  "append with a producer": ({ stream }) => stream.append("1", own),
  "conditional append": async ({ stream }) => stream.append("1", { ...options, ifMatch: (await stream.head()).etag }),
  handle: ({ stream }) => stream.handle(options).append("1"),
  transaction: ({ transact }) => transact(options),
  "transaction with a producer": ({ transact }) => transact(own),
};

const redirects = [301, 302, 303, 307, 308].map((status) => ({ status }));
const pages = [{ status: 200, body: "maintenance" }, { status: 200, type: json, body: '{"message":"x"}' }, { status: 200, type: json, body: "[]" }];
const lost = { forward: true, lost: true };

for (const [name, append] of Object.entries({ ...appends, writable: ({ stream }) => new Blob(["1"]).stream().pipeTo(stream.handle(options).writable()) })) {
  test(`${name}: is stored once after a redirect or a proxy's success`, async (t) => {
    for (const answer of [...redirects, ...pages, { status: 303, forward: true }, { ...pages[1], forward: true }]) {
      const target = await behind(t, [answer]);
      await append(target);
      assert.deepEqual(await stored(target.real), [1], JSON.stringify(answer));
    }
  });
}

for (const [name, append] of Object.entries(appends)) {
  test(`${name}: a proxy's refusal leaves the outcome unknown`, async (t) => {
    const cases = [[lost, { status: 404, type: "text/html" }], [lost, { status: 401 }], [{ status: 400, forward: true }], [{ status: 409, type: "application/problem+json", body: "{}", forward: true }]];
    for (const answers of cases) {
      const target = await behind(t, [...answers]);
      await assert.rejects(append(target), (error) => error instanceof UnknownOutcomeError && error.status === answers.at(-1).status && error.code === "" && new Headers(error.headers).has("Location"));
      assert.deepEqual(await stored(target.real), [1]);
    }
  });
}

for (const [name, append] of Object.entries(appends)) {
  test(`${name}: an unknown outcome is also an instance of its cause's class`, async (t) => {
    const problem = (status, code) => ({ status, type: "application/problem+json", body: JSON.stringify({ code }) });
    const refusal = name === "handle" ? FetchError : UrsulaError;
    const cases = [
      [[{ status: 400 }], refusal, 400, ""], [[lost, problem(403, "not-allowed")], refusal, 403, "not-allowed"],
      [[problem(503, "unavailable"), problem(503, "unavailable")], refusal, 503, "unavailable"], [[lost, lost], TypeError],
    ];
    for (const [answers, kind, status, code] of cases) {
      const error = await append(await behind(t, answers, { maxRetries: 1 })).catch((thrown) => thrown);
      const kinds = [UnknownOutcomeError, UrsulaError, FetchError, TypeError].filter((known) => error instanceof known);
      assert.deepEqual([kinds, error.status, error.code], [[UnknownOutcomeError, kind], status, code]);
    }
  });
}

const refusal = (status, code) => ({ status, type: "application/problem+json", body: JSON.stringify({ code }) });
const storedThen = (then) => ({ status: 303, forward: true, then });

for (const [name, append] of Object.entries(appends)) {
  test(`${name}: the refusal of the GET after a redirect leaves the outcome unknown`, async (t) => {
    const refusals = [{ status: 401 }, { status: 413 }, { status: 429 }, refusal(401, "unauthenticated"), refusal(404, "stream-not-found"), refusal(429, "too-many-requests")];
    const cases = [...refusals.map((then) => [[storedThen(then)]]), [[storedThen({ status: 401 }), { status: 401 }], { renew: () => token }]];
    for (const [answers, more] of cases) {
      const target = await behind(t, answers, { maxRetries: 0 }, more);
      await assert.rejects(append(target), UnknownOutcomeError);
      assert.deepEqual(await stored(target.real), [1]);
    }
  });
}

test("an append without a producer is not repeated after a redirect and a 401", async (t) => {
  const { stream, real } = await behind(t, [refusal(429, "too-many-producers"), storedThen({ status: 401 })], {}, { renew: () => token });
  await assert.rejects(stream.append("1", options), UnknownOutcomeError);
  assert.deepEqual(await stored(real), [1]);
});

test("after a 307, only the invalid append of a handle's batch fails", async (t) => {
  const { stream, real } = await behind(t, [{ status: 307 }, undefined, { status: 307 }]);
  const handle = stream.handle(options);
  const results = await Promise.allSettled(["1", "{", "2"].map((data) => handle.append(data)));
  assert.deepEqual([results.map((r) => r.reason?.name), await stored(real)], [[undefined, "FetchError", undefined], [1, 2]]);
});

test("a write that is always redirected ends with the refusal of its GET", async (t) => {
  const { stream, transact } = await behind(t, Array(4).fill({ status: 303 }), { maxRetries: 1 });
  await assert.rejects(stream.trim((await stream.head()).offset), (error) => error instanceof UrsulaError && error.status === 405 && /redirect/.test(error.message));
  await assert.rejects(transact(options), (error) => error instanceof UrsulaError && error instanceof UnknownOutcomeError && error.status === 405);
});

test("a handle does not divide and repeat a batch whose outcome is unknown", async (t) => {
  const { stream, real } = await behind(t, Array(2).fill({ status: 400, forward: true }));
  const handle = stream.handle(options);
  await Promise.all(["1", "2", "3"].map((data) => assert.rejects(handle.append(data), UnknownOutcomeError)));
  assert.deepEqual(await stored(real), [1, 2, 3]);
});

test("with the caller's producer, an append is repeated after a proxy's timeout, and stored once", async (t) => {
  const { stream } = await behind(t, [{ status: 408, forward: true }]);
  assert.deepEqual([(await stream.append("1", own)).duplicate, await stored(stream)], [true, [1]]);
});

test("with the caller's producer, a proxy's refusal and endless pages leave the outcome unknown, and the call can be repeated", async (t) => {
  for (const answers of [[{ status: 400, forward: true }], [lost, ...Array(5).fill(pages[0])]]) {
    const { stream } = await behind(t, answers);
    await assert.rejects(stream.append("1", own), UnknownOutcomeError);
    assert.deepEqual([(await stream.append("1", own)).duplicate, await stored(stream)], [true, [1]]);
  }
});

test("a failed condition is a refusal, also after a 307 or a lost answer", async (t) => {
  for (const answer of [{ status: 307 }, lost]) {
    for (const more of [options, own]) {
      const { stream } = await behind(t, [answer]);
      await assert.rejects(stream.append("1", { ...more, ifMatch: '"other"' }), (error) => error instanceof UrsulaError && error.status === 412);
    }
  }
});

test("the other writes take effect after a redirect or a proxy's success", async (t) => {
  for (const answer of [...redirects, pages[0]]) {
    const answers = [];
    const { url, stream, real } = await behind(t, answers);
    const { offset } = await real.append("1", options);
    const after = (write) => (answers.push(answer), write());
    await assert.rejects(after(() => stream.create({ contentType: "text/plain" })), { status: 409 });
    await assert.rejects(after(() => stream.handle({ backoffOptions: backoff }).create({ contentType: "text/plain" })), { status: 409 });
    await after(() => stream.create(options));
    await after(() => stream.setAttrs({ title: "x" }));
    await stream.publishSnapshot(offset, "old");
    const end = (await real.append("2", options)).offset;
    await after(() => stream.trim(offset));
    await assert.rejects(real.handle().stream({ offset: "0000000000000000_" + offset.split("_")[1], live: false }), { status: 410 });
    if (answer.status !== 303) await after(() => stream.publishSnapshot(end, "new"));
    else await assert.rejects(after(() => stream.publishSnapshot(end, "new")), { status: 404 }); // the GET finds no such snapshot
    await after(() => stream.handle().close());
    assert.deepEqual([await real.attrs(), (await real.head()).closed, (await real.head()).snapshotOffset], [{ title: "x" }, true, answer.status === 303 ? offset : end]);
    await after(() => stream.handle().delete());
    await assert.rejects(real.head(), { status: 404 });
    assert.equal(await after(() => new Bucket(url, { token, backoff, bucket: direct.name }).create()), false);
  }
});

test("reads take no proxy's success for data", async () => {
  const [name, answers] = [fresh(), []];
  await bucket.stream(name).create({ ...options, attrs: { title: "x" } });
  const reader = new Bucket(server, { token, backoff, fetch: (url, init) => answers.shift() ?? fetch(url, init) });
  const after = (read) => (answers.push(Response.json({ message: "x" })), read(reader.stream(name)));
  assert.deepEqual(await after((stream) => stream.attrs()), { title: "x" });
  assert.deepEqual(await after(stored), []);
  assert.deepEqual(await after(async (stream) => (await stream.handle().stream({ live: false })).json()), []);
  assert.equal((await after(() => reader.list(name).next())).value.name, name);
});

test("a list is followed after a redirect", async (t) => {
  const { work, name, real } = await behind(t, [{ status: 302 }]);
  await real.append("1", { ...options, close: true });
  const updates = collect(t, (cancel) => work.follow({ [name]: "-1" }, cancel));
  await updates.done;
  assert.deepEqual(updates.flatMap((update) => update.messages), [1]);
});

test("a provider uploads after redirects in a row", async (t) => {
  const { stream, real } = await behind(t, Array(3).fill({ status: 302 }));
  const { doc, provider, errors } = openDocument(t, kinds.yjs, stream);
  kinds.yjs.type(doc, "a");
  await provider.flush();
  await provider.destroy();
  assert.deepEqual([await readAnew(t, kinds.yjs, real), errors], ["a", []]);
});

test("a provider recovers from false acknowledgements by itself", async (t) => {
  const stream = bucket.stream(fresh());
  let lying = true;
  const acknowledge = async () => new Response(null, { status: 204, headers: { "Stream-Next-Offset": (await stream.head()).offset } });
  const { doc, provider } = openDocument(t, kinds.yjs, stream, { intercept: (_, init) => (lying && init.method === "POST" ? acknowledge() : undefined) });
  kinds.yjs.type(doc, "a");
  await assert.rejects(provider.flush(), /acknowledged twice/);
  lying = false;
  await until(() => provider.status.synced);
  assert.equal(await readAnew(t, kinds.yjs, stream), "a");
});

test("a provider takes a proxy's plain 404 for no deletion", async (t) => {
  const stream = bucket.stream(fresh());
  let down = true;
  const { provider } = openDocument(t, kinds.yjs, stream, { intercept: () => (down ? new Response("404 page not found", { status: 404 }) : undefined) });
  const flushed = provider.flush();
  await until(() => provider.status.connection === "offline");
  assert.equal(provider.status.gone, undefined);
  down = false;
  await flushed;
});
