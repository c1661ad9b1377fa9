// The list, files and erasure, with concurrent calls and a crash between any two requests. handler-world.js has the properties.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { World } from "./handler-world.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

/** Returns a world whose first chat has a file, a title and attributes. With `unlisted`, the second chat is stored as by release 0.9. */
async function usedWorld({ unlisted = false } = {}) {
  const world = await World.create();
  const [first, second] = world.chats;
  await world.prepare(() => world.ask(first, { file: true }), () => world.update(first));
  if (unlisted) await world.prepare(() => world.ask(second, { list: false }));
  await world.setAttributes(first);
  return world;
}

const calls = {
  "a first question": (world) => world.ask(world.chats[1], { file: true }),
  "an edit": (world) => world.ask(world.chats[0], { replaces: 0, file: true }),
  "an update": (world) => world.update(world.chats[0]),
  "a deletion": (world) => world.delete(world.chats[0], { byPage: true }),
  "an erasure": (world) => world.erase("ann"),
  "a reindex": (world) => world.reindex(),
};
const worldFor = (name) => usedWorld({ unlisted: name === "a reindex" });

const isRead = (method) => method === "GET" || method === "HEAD";

/** The methods of each call's requests when it runs alone. */
const methodsByCall = new Map();

async function methodsOf(name) {
  if (methodsByCall.has(name)) return methodsByCall.get(name);
  const world = await worldFor(name);
  const call = calls[name](world);
  await world.run([call]);
  assert.ok(call.succeeded && call.requests > 2);
  methodsByCall.set(name, call.methods);
  return call.methods;
}

for (const [name, make] of Object.entries(calls)) test(`${name} can crash between any two requests, and can be repeated`, async () => {
  const methods = await methodsOf(name);
  for (let crashAfter = 1; crashAfter < methods.length; crashAfter++) {
    // A crash after a read leaves the same streams as a crash before that read.
    if (isRead(methods[crashAfter - 1])) continue;
    const world = await worldFor(name);
    await world.run([Object.assign(make(world), { crashAfter })]);
    await world.run([make(world)]);
  }
});

const deletionOf = (n) => (world) => world.delete(world.chats[n]);
const races = [
  ["a deletion", "a first question", deletionOf(1)],
  ["a deletion", "an edit", deletionOf(0)],
  ["a deletion", "an update", deletionOf(0)],
  ["a deletion", "a reindex", deletionOf(1)],
  ...["an edit", "an update", "a reindex"].map((writer) => ["an erasure", writer, calls["an erasure"]]),
];

for (const [eraser, name, makeEraser] of races) test(`${eraser} that overtakes ${name} before any of its writes leaves nothing`, async () => {
  for (const [sent, method] of (await methodsOf(name)).entries()) {
    if (isRead(method)) continue;
    const world = await worldFor(name);
    const writer = calls[name](world);
    await world.run([writer, makeEraser(world)], (running) => (writer.requests < sent ? running[0] : running.at(-1)));
  }
});

for (const eraser of ["a deletion", "an erasure"]) test(`${eraser} that overtakes a read of the history is no missing file`, async () => {
  for (let sent = 0, overtaken = true; overtaken; sent++) {
    const world = await usedWorld();
    const read = world.messages(world.chats[0]);
    await world.run([read, calls[eraser](world)], (running) => (read.requests < sent ? running[0] : running.at(-1)));
    assert.ok(read.succeeded || read.error.status === 410, String(read));
    overtaken = read.requests > sent;
  }
});

for (const name of ["an edit", "an update"]) test(`${name} of a deleted chat stores nothing, even if it crashes`, async () => {
  const world = await usedWorld();
  await world.run([world.delete(world.chats[0])]);
  for (let crashAfter = 1; ; crashAfter++) {
    const call = Object.assign(calls[name](world), { crashAfter });
    await world.run([call]);
    if (!call.crashed) return;
  }
});

test("a reindex hides no chat whose deletion has crashed after closing the log", async () => {
  const world = await usedWorld();
  const crashAfter = (await methodsOf("a deletion")).indexOf("POST") + 1;
  await world.run([Object.assign(world.delete(world.chats[0]), { crashAfter })]);
  assert.ok((await world.bucket.stream(world.chats[0].log).head()).closed);
  await world.run([world.reindex()]);
});

test("a list of 5,000 chats takes at most three requests, before and after a compaction, and its pages miss no chat", async () => {
  const world = await usedWorld();
  const [chat] = world.chats;
  const rows = Array.from({ length: 5000 }, (_, n) => ({ id: `old${n}`, time: 1000 - (n >> 3), start: `text ${n}`, entries: 1 }));
  await world.bucket.stream("chats/ann/~list").appendAll(rows);
  await world.run([world.list("ann")]);
  await world.run([world.ask(chat), world.update(chat), world.list("ann")], (running) => running.toSorted((a, b) => a.requests - b.requests)[0]);
  assert.ok((await world.bucket.stream("chats/ann/~list").head()).firstRecord > rows.length, "the list is compacted");
  const ids = [];
  let after;
  do {
    const call = world.list("ann", { limit: 2001, after });
    await world.prepare(() => call);
    assert.ok(call.requests <= 3);
    ids.push(...call.result.chats.map(({ id }) => id));
    after = call.result.next;
  } while (after);
  assert.deepEqual(ids.toSorted(), [chat, ...rows].map(({ id }) => id).toSorted());
});

function randomCall(world, below) {
  const chat = world.chats[below(2) === 0 ? 0 : below(world.chats.length)];
  const ask = () => world.ask(chat, { file: below(2) === 0, list: below(6) > 0 });
  const edit = () => world.ask(chat, { file: below(2) === 0, replaces: below(chat.questions.length + 1) });
  const update = () => world.update(chat);
  const remove = () => (chat.state === "open" ? world.delete(chat, { byPage: below(2) === 0 }) : world.erase(chat.user));
  const makers = [ask, ask, ask, edit, edit, update, update, remove, remove, () => world.reindex(), () => world.list(chat.user), () => world.messages(chat)];
  const call = makers[below(makers.length)]();
  if (below(4) === 0) call.crashAfter = 1 + below(10);
  return call;
}

// URSULA_MODEL_SEEDS is a range such as 1-100. Each of its numbers stands for three seeds.
const [first, last = first] = (process.env.URSULA_MODEL_SEEDS ?? "1").split("-").map(Number);

for (let seed = 3 * first; seed < 3 * (last + 1); seed++) test(`seed ${seed}: concurrent calls with crashes keep all properties`, async () => {
  let state = 1 + ((seed * 7919) % 2147483646);
  const below = (limit) => (state = (state * 48271) % 2147483647) % limit;
  const world = await usedWorld({ unlisted: true });
  for (let round = 0; round < 12; round++) {
    const concurrent = Array.from({ length: 1 + below(3) }, () => randomCall(world, below));
    // A call keeps its turn for a while, so that it can overtake several requests of another.
    let current;
    await world.run(concurrent, (running) => {
      if (!running.includes(current) || below(4) === 0) current = running[below(running.length)];
      return current;
    });
    await world.setAttributes(world.chats[below(world.chats.length)]);
  }
  await world.run([world.reindex()]);
  await world.run([world.erase("ann"), world.erase("bob")]);
});
