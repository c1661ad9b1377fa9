// chatStore, and the handler's option `list`. handler-races.test.js has the crashes.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { chatHandler, ChatRefusal, chatStore } from "@ursula/sdk/ai";
import { questionWith } from "./handler-bucket.js";
import { all, asUser, base, namesIn, question, site, tab, textsOf } from "./handler-site.js";
import { bucket, fresh, json, server, token } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

/** Returns a new user with a backend and a store. */
function account(options = { list: true }, user = fresh()) {
  const [backend, requests, headers] = [site(options), [], asUser(user)];
  const store = chatStore({ server, token, fetch: (url, init) => (requests.push(String(url)), fetch(url, init)) });
  const ask = (id, message, more) => backend.ask(fresh(), [message], { id, headers, ...more });
  const titles = async () => (await store.list(user)).chats.map(({ id, title }) => `${id}: ${title}`);
  return { ...backend, user, headers, store, requests, ask, titles, prefix: `chats/${user}/` };
}

/** Returns all that the streams below a prefix give a reader. */
async function readable(prefix) {
  const texts = [];
  for (const { name, attrs } of await all(bucket.list(prefix, { attrs: true }))) {
    const { snapshot, retainedOffset } = await bucket.stream(name).bootstrap();
    const batches = await all(bucket.stream(name).read({ offset: retainedOffset }));
    texts.push(JSON.stringify([attrs, batches.map(({ messages }) => messages)]), new TextDecoder().decode(snapshot?.data));
  }
  return texts.join();
}

test("the list has the most recently used chat first, and the title of its current first question", async () => {
  const { store, user, ask, titles, route, headers, errors } = account();
  assert.deepEqual(await store.list(user), { chats: [] });
  await ask("a", question("q1", " first\n words "));
  await ask("b", question("q1", "😀".repeat(81)));
  await route("POST", "follow", headers, "only visited");
  assert.deepEqual(await titles(), [`b: ${"😀".repeat(80)}`, "a: first words"]);
  await ask("a", question("q2", "later"));
  assert.equal((await titles())[0], "a: first words");
  await ask("b", question("q1", "edited"));
  assert.deepEqual([await titles(), errors], [["b: edited", "a: first words"], []]);
});

test("a question that an edit overtakes does not bring back the title that was edited away", async () => {
  const { user, ask, titles } = account();
  await ask("a", question("q1", "secret"));
  const editFirst = async (url, init) => {
    if (String(url).endsWith("/~list") && init.method === "POST" && edits.length === 0) edits.push(await editor.post("edit", [question("q1", "hold")], { id: "a", headers: editor.headers }));
    return fetch(url, init);
  };
  const [edits, editor, late] = [[], account(undefined, user), account({ list: true, fetch: editFirst }, user)];
  const { status } = await late.ask("a", question("q2"));
  await editor.route("POST", "stop", editor.headers, "a");
  await editor.idle();
  assert.deepEqual([status, await titles()], [409, ["a: hold"]]);
});

test("an edit that Ursula refuses does not become the title", async () => {
  const strict = (url, init) => (String(url).endsWith("/log") && init.method === "POST" ? new Response(null, { status: 413 }) : fetch(url, init));
  const { user, ask, titles } = account();
  await ask("a", question("q1", "stored"));
  const { status } = await account({ list: true, fetch: strict }, user).ask("a", question("q1", "refused"));
  assert.deepEqual([status, await titles()], [413, ["a: stored"]]);
});

test("update sets and removes each field by itself, and does not move the chat", async () => {
  const { store, user, ask, titles } = account();
  await ask("a", question("q", "one"));
  await ask("b", question("q", "two"));
  await store.update(user, "a", { title: "Renamed" });
  await store.update(user, "a", { metadata: { pinned: true } });
  assert.deepEqual([await titles(), (await store.list(user)).chats[1].metadata], [["b: two", "a: Renamed"], { pinned: true }]);
  await ask("a", question("q2"));
  assert.equal((await titles())[0], "a: Renamed");
  await store.update(user, "a", { title: null, metadata: null });
  assert.deepEqual([(await titles())[0], (await store.list(user)).chats[0].metadata], ["a: one", {}]);
});

test("bad input is refused, and changes nothing", async () => {
  const { store, user, ask, prefix } = account();
  await ask("a", question("q"));
  const before = await readable(prefix);
  const long = "é".repeat(1100);
  for (const change of [undefined, {}, { title: 1 }, { title: long }, { metadata: [] }, { metadata: { long } }, { title: "t", deleted: true }])
    await assert.rejects(store.update(user, "a", change), { status: 400 });
  await assert.rejects(store.update(user, "missing", { title: "t" }), (error) => error instanceof ChatRefusal && error.status === 404);
  for (const options of [{ limit: 0 }, { limit: -Infinity }, { limit: "5" }, { after: "!" }, { after: "" }, { after: 1 }]) await assert.rejects(store.list(user, options), { status: 400 });
  await assert.rejects(store.delete(user, undefined), { status: 400 });
  for (const args of [[user, "a"], [undefined], [""]]) await assert.rejects(store.erase(...args), TypeError);
  assert.throws(() => site({ list: "yes" }), TypeError);
  assert.throws(() => chatStore({ server, secret: "short" }), TypeError);
  assert.equal(await readable(prefix), before);
});

test("pages of 5,000 chats take one request each, and have every chat once", async () => {
  const { store, user, prefix, requests, ask } = account();
  const rows = Array.from({ length: 5000 }, (_, n) => ({ id: `c${n}`, time: n >> 2, start: "s".repeat(80) }));
  const list = bucket.stream(`${prefix}~list`);
  await list.appendAll(rows, { create: true });
  await ask("new", question("q"));
  const { firstRecord, nextRecord } = await list.head();
  assert.equal(firstRecord, nextRecord, "a question compacts a long list");
  const chats = [];
  for (let page = {}; page.next || chats.length === 0; chats.push(...page.chats)) page = await store.list(user, { limit: 999, after: page.next });
  assert.deepEqual([chats.length, new Set(chats.map(({ id }) => id)).size, chats[0].id, requests.length], [5001, 5001, "new", 6]);
  assert.deepEqual(chats, chats.toSorted((a, b) => b.time - a.time));
  assert.deepEqual([await store.list(user, { limit: Infinity }), requests.length], [{ chats }, 7]);
});

test("a full list refuses new chats and metadata, but not questions or deletions", async () => {
  const { store, user, prefix, ask } = account();
  await ask("old", question("q"));
  await bucket.stream(`${prefix}~list`).append({ id: "large", time: 1, start: "s".repeat(6 << 20) });
  assert.deepEqual([(await ask("new", question("q"))).status, (await ask("old", question("q2"))).status], [409, 200]);
  await assert.rejects(store.update(user, "old", { title: "t" }), { status: 409 });
  await store.delete(user, "large");
  assert.equal((await ask("new", question("q"))).status, 200);
});

test("messages lack what was edited away, and reading creates nothing", async () => {
  const { store, user, ask, prefix } = account();
  assert.deepEqual([(await store.read(user, "a")).messages, await namesIn(prefix)], [[], []]);
  for (const message of [question("q1", "one"), question("q2", "secret"), question("q2", "two")]) await ask("a", message);
  assert.deepEqual(textsOf((await store.read(user, "a")).messages), ["one", "re one", "two", "re two"]);
});

for (const by of ["the store", "a backend without the option"]) {
  test(`a deletion by ${by} erases the chat's title, metadata and attributes`, async () => {
    const { store, user, ask, prefix, titles, headers, route } = account();
    await ask("a", question("q", "secret"));
    await ask("b", question("q", "kept"));
    await store.update(user, "a", { title: "secret", metadata: { secret: 1 } });
    for (const name of await namesIn(`${prefix}a/`)) await bucket.stream(`${prefix}a/${name}`).setAttrs({ title: "secret" });
    assert.deepEqual([(await route("POST", "follow", headers, "a")).status, (await ask("a", question("q2"))).status], [200, 200]);
    if (by === "the store") await store.delete(user, "a");
    else assert.equal((await site().route("DELETE", "messages", headers, "a")).status, 204);
    assert.doesNotMatch(await readable(prefix), /secret/);
    assert.deepEqual(await titles(), ["b: kept"]);
    await assert.rejects(store.update(user, "a", { title: "t" }), { status: 410 });
    await assert.rejects(store.read(user, "a"), { status: 410 });
  });
}

test("a proxy's 404 during a question deletes nothing", async () => {
  let refusals = 0;
  const flaky = (url, init) => (String(url).endsWith("/log") && init.method !== "PUT" && refusals-- > 0 ? new Response(null, { status: 404 }) : fetch(url, init));
  const { store, user, ask, titles } = account({ list: true, fetch: flaky });
  await ask("a", question("q1"));
  refusals = 2; // the append, and the HEAD after it
  assert.equal((await ask("a", question("q2"))).status, 500);
  assert.deepEqual([refusals <= 0, textsOf((await store.read(user, "a")).messages), await titles()], [true, ["q1", "re q1"], ["a: q1"]]);
});

test("erase leaves no stream of the user, spares others, and fails while a fork reads one", async () => {
  const { store, user, ask, prefix } = account();
  const other = account(undefined, `${user}2`);
  await Promise.all([ask("a", question("q")), ask("b", question("q")), other.ask("a", question("q"))]);
  await store.delete(user, "b");
  const fork = await bucket.stream(`${prefix}a/log`).fork(bucket.stream(fresh()));
  await assert.rejects(store.erase(user), { status: 409, message: /fork/ });
  await fork.delete();
  while (await store.erase(user).catch(({ status }) => status === 409 || assert.fail(String(status))));
  assert.deepEqual([await namesIn(prefix), await other.titles()], [[], ["a: q"]]);
});

test("reindex lists chats that were stored without the option, and can be repeated", async () => {
  const { store, user, ask, prefix, titles } = account({});
  const listing = account(undefined, user);
  const long = "é".repeat(60);
  for (const id of ["plain", "a b/é", long]) await ask(id, question("q", "one"));
  assert.ok(!(await namesIn(prefix)).includes("~list"));
  for (const id of ["edited", "closed"]) await listing.ask(id, question("q", "secret"));
  await ask("edited", question("q", "two"));
  await bucket.stream(`${prefix}closed/log`).close(); // as release 0.9 begins a deletion
  await bucket.stream(`${prefix}foreign/log`).append({ other: "program" }, { create: true });
  // Other tests share the bucket, so the listing shows only this user.
  const narrowed = (url, init) => fetch(String(url).replace("prefix=chats%2F", `prefix=${encodeURIComponent(prefix)}`), init);
  const reindex = () => chatStore({ server, token, fetch: narrowed }).reindex();
  assert.deepEqual(await reindex(), { added: 3, removed: 1, skipped: 2 });
  assert.deepEqual(await titles(), ["edited: two", "a b/é: one", "plain: one"]);
  assert.doesNotMatch(await readable(`${prefix}~list`), /secret/);
  assert.deepEqual(await reindex(), { added: 0, removed: 0, skipped: 2 });
  await listing.ask(long, question("q2"));
  assert.equal((await store.list(user)).chats[0].id, long);
});

test("a body that a middleware has read gets an error that says so", async () => {
  const errors = [];
  const handler = chatHandler({ server, token, secret: "s".repeat(32), user: () => "ann", answer: assert.fail, onError: (error) => errors.push(error) });
  const post = (body) => new Request(base, { method: "POST", headers: { "Content-Type": json, "Answer-Id": "a", "Content-Length": "2" }, body });
  const used = post("{}");
  await used.json();
  for (const request of [used, post("")]) {
    const response = await handler(request);
    assert.equal(response.status, 500);
    assert.match(await response.text(), /body was read before/);
  }
  assert.equal(errors.length, 2);
});

test("the option tools may be null", async () => {
  const call = { toolCallId: "c", toolName: "pay" };
  const chunks = [{ type: "start", messageId: "m" }, { type: "tool-input-available", ...call, input: {} }, { type: "tool-approval-request", ...call, approvalId: "p" }];
  const { ask, errors } = account({ tools: null, answer: ({ messages }) => ReadableStream.from(messages.length === 1 ? chunks : []) });
  await ask("a", question("q"));
  const approved = { id: "m", role: "assistant", parts: [{ type: "tool-pay", toolCallId: "c", approval: { id: "p", approved: true } }] };
  assert.deepEqual([(await ask("a", approved)).status, errors], [200, []]);
});

test("a backend without the option list deletes with a token that is limited to the chat's streams", async () => {
  const forbidden = () => new Response('{"code":"not-allowed"}', { status: 403, headers: { "Content-Type": "application/problem+json" } });
  const limited = (url, init) => (String(url).includes("~list") ? forbidden() : fetch(url, init));
  const { user, ask, route, headers, errors } = account({ fetch: limited });
  await ask("a", question("q"));
  assert.deepEqual([(await route("DELETE", "messages", headers, "a")).status, errors], [204, []]);
  assert.equal((await site({ list: true, fetch: limited }).route("DELETE", "messages", headers, "a")).status, 500);
  await assert.rejects(chatStore({ server, token, fetch: limited }).delete(user, "a"), { status: 403 });
});

test("read has the error of each answer that was cut", async () => {
  const { store, user, ask } = account({ answer: ({ messages }) => ReadableStream.from([{ type: "start" }, ...(messages.length === 3 ? [] : [{ type: "abort" }])]) });
  for (const id of ["q1", "q2", "q3"]) await ask("a", question(id));
  const { errors, ...others } = await store.read(user, "a");
  assert.deepEqual([errors, Object.keys(others)], [{ q1: "The answer was interrupted.", q3: "The answer was interrupted." }, ["messages"]]);
});

test("a question that erase overtakes gets 410, and leaves no stream", async () => {
  // The second erasure removes the closed log that the question has created, before each of the later requests in turn.
  for (let again = 0; again <= 7; again++) {
    const { store, user, ask, prefix } = account();
    await ask("a", question("q1"));
    let sinceErasure;
    const erasing = async (url, init) => {
      const isEntry = sinceErasure === undefined && String(url).endsWith("/log") && init.method === "POST";
      if (isEntry) await store.erase(user);
      if (isEntry) sinceErasure = -4; // the append, the read for the row, the HEAD and the PUT
      if (again > 0 && sinceErasure === again - 1) await store.erase(user);
      if (sinceErasure !== undefined) sinceErasure++;
      return fetch(url, init);
    };
    const late = account({ list: true, fetch: erasing }, user);
    assert.deepEqual([again, (await late.ask("a", question("q2"))).status, late.errors, await namesIn(prefix)], [again, 410, [], []]);
  }
});

test("a first question whose upload is refused lists no chat", async () => {
  const strict = (url, init) => (String(url).includes("~files/") ? new Response(null, { status: 413 }) : fetch(url, init));
  const { ask, titles } = account({ list: true, files: "bytes", fetch: strict });
  const { status } = await ask("a", questionWith("q", "refused", "photo"));
  assert.deepEqual([status, await titles()], [413, []]);
  await ask("a", question("q", "stored"));
  assert.deepEqual(await titles(), ["a: stored"]);
});

const problem = (status, code) => new Response(JSON.stringify({ code }), { status, headers: { "Content-Type": "application/problem+json" } });

test("a full bucket closes the answer, whether it refuses the writer or the cleanup of a stale answer", async () => {
  const full = async (url, init) => {
    const isChunk = String(url).includes("/answers/") && init.method === "POST" && (await new Response(init.body).text()) !== "";
    if (isChunk) return problem(429, "bucket-full");
    const response = await fetch(url, init);
    if (!String(url).includes("prefix=")) return response;
    return new Response(response.body, { headers: { "Content-Type": json, Date: new Date(Date.now() + 60_000).toUTCString() } });
  };
  const { ask, prefix, errors, route, headers, idle } = account({ fetch: full, staleSeconds: 2.1 });
  await ask("a", question("q"));
  const [written] = await all(bucket.list(`${prefix}a/answers/`));
  const stale = bucket.stream(`${prefix}a/answers/stale`);
  await stale.append({ type: "start" }, { create: true });
  await route("GET", "stream", { ...headers, "Answer-Id": "stale" }, "a");
  await idle();
  assert.deepEqual([written.closed, (await stale.head()).closed, errors.map(({ code }) => code)], [true, true, ["bucket-full", "bucket-full"]]);
});

test("a rename succeeds although its compaction is refused, and a deletion does not", async () => {
  const { user, ask, prefix, titles } = account();
  await ask("a", question("q"));
  await bucket.stream(`${prefix}~list`).appendAll(Array(501).fill({ id: "a" }));
  let refusals = 0;
  const small = (url, init) => {
    if (!/snapshot.*~list|~list.*snapshot/.test(url) || init.method !== "PUT") return fetch(url, init);
    refusals++;
    return problem(413, "body-too-large");
  };
  const store = chatStore({ server, token, fetch: small });
  await store.update(user, "a", { title: "Renamed" });
  assert.deepEqual([refusals, await titles()], [1, ["a: Renamed"]]);
  await assert.rejects(store.delete(user, "a"), { status: 413 });
});

test("list and read fail in a bucket that does not exist", async () => {
  const store = chatStore({ server, token, bucket: `chats-${fresh()}` });
  await assert.rejects(store.list("ann"), { code: "bucket-not-found" });
  await assert.rejects(store.read("ann", "a"), { code: "bucket-not-found" });
});

test("follow refuses an ID that no URL can have", async (t) => {
  const { send } = site();
  const [unpaired, paired] = [await tab(t, { id: "\ud800", send }), await tab(t, { id: `😀${fresh()}`, send })];
  assert.deepEqual([unpaired.refusal.status, paired.refusal], [400, undefined]);
});
