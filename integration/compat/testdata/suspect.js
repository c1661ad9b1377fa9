// Clients that stay connected while their server starts on a copy of its data. It runs in the SDK's directory.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { YjsProvider } from "@durable-streams/y-durable-streams";
import { YjsServer } from "@durable-streams/y-durable-streams/server";
import { Bucket } from "@ursula/sdk";
import { connectLoro } from "@ursula/sdk/loro";
import { connectYjs } from "@ursula/sdk/yjs";
import { LoroDoc } from "loro-crdt";
import * as Y from "yjs";

const { URSULA_TEST_URL: server, URSULA_TEST_CONTROL_URL: operator } = process.env;
const backoff = { initialDelay: 50, maxDelay: 500, onFailedAttempt() {} };
const bucket = new Bucket(server, { backoff });
const json = { contentType: "application/json" };
const crdts = { yjs: [() => new Y.Doc(), connectYjs], loro: [() => new LoroDoc(), connectLoro] };

const incarnation = ({ offset }) => offset.split("_")[1];
const textOf = ({ doc }) => doc.getText("t").toString();
const messagesOf = async (name) => (await bucket.stream(name).bootstrap()).messages;

async function operate(action) {
  const response = await fetch(`${operator}/${action}`, { method: "POST" });
  assert.ok(response.ok, await response.text());
}

async function eventually(get, want) {
  for (const deadline = Date.now() + 60_000; ; await pause(50)) {
    try {
      return assert.deepEqual(await get(), want);
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

async function type({ doc, provider }, text) {
  doc.getText("t").insert(doc.getText("t").length, text);
  doc.commit?.();
  await provider.flush();
}

async function open(t, [create, connect], stream, options) {
  const [doc, errors] = [create(), []];
  const provider = connect(doc, stream, { onError: (error) => errors.push(error), ...options });
  t.after(() => provider.destroy());
  await provider.loaded;
  return { doc, provider, errors };
}

// Each kind of client returns a function that writes the next text, and checks that all texts so far have arrived once.
async function providers(t, name, options) {
  const stream = bucket.stream(`${name}-${Object.keys(options).length}`);
  const [writer, reader] = [await open(t, crdts[name], stream, options), await open(t, crdts[name], stream)];
  return async (texts) => {
    await type(writer, texts.at(-1));
    await eventually(() => [textOf(reader), reader.provider.status.synced], [texts.join(""), true]);
    const late = await open(t, crdts[name], stream);
    await late.provider.destroy();
    assert.deepEqual([textOf(late), writer.errors, reader.errors], [texts.join(""), [], []]);
    if (!options.trim) assert.equal((await (await fetch(`${stream.url}?offset=-1`)).json()).length, texts.length);
  };
}

async function worker(t) {
  const [stop, handled, jobs] = [new AbortController(), [], bucket.stream("jobs/a")];
  const subscription = () => fetch(`${server}/v1/stream/__ds/subscriptions/work`);
  const done = bucket.work("work", { pattern: "jobs/*", signal: stop.signal, onError() {} }, ({ messages }) => void handled.push(...messages));
  t.after(() => (stop.abort(), done));
  await eventually(async () => (await subscription()).status, 200);
  await jobs.create(json);
  return async (texts) => {
    const { offset } = await jobs.append(JSON.stringify(texts.at(-1)), json);
    await eventually(async () => (await (await subscription()).json()).streams[0].acked_offset, offset);
    assert.deepEqual(handled, texts);
  };
}

async function officialServer(t) {
  const relay = new YjsServer({ dsServerUrl: server, port: 0, compactionThreshold: 30 });
  await relay.start();
  const pages = [];
  t.after(async () => {
    for (const { provider } of pages) await provider.disconnect(), provider.destroy();
    await relay.stop();
  });
  async function visit() {
    const doc = new Y.Doc();
    const provider = new YjsProvider({ doc, baseUrl: `${relay.url}/v1/yjs/test`, docId: "a", connect: false });
    pages.push({ doc, provider });
    await provider.connect();
    return { doc, provider };
  }
  const [writer, reader] = [await visit(), await visit()];
  return async (texts) => {
    await type(writer, texts.at(-1));
    await eventually(() => textOf(reader), texts.join(""));
    const late = await visit();
    await eventually(() => textOf(late), texts.join(""));
    await late.provider.disconnect();
  };
}

function copier() {
  let created;
  return async (texts) => {
    await bucket.stream("log").append(JSON.stringify(texts.at(-1)), json);
    await eventually(() => messagesOf("copy"), texts);
    const { createdAt } = await bucket.stream("copy").head();
    assert.equal(createdAt, (created ??= createdAt));
  };
}

test("a start on a complete copy loses, repeats and deletes nothing", async (t) => {
  const clients = await Promise.all([
    ...Object.keys(crdts).flatMap((name) => [providers(t, name, {}), providers(t, name, { snapshotEvery: 2, trim: true })]),
    worker(t),
    officialServer(t),
    copier(),
  ]);
  const [texts, incarnations] = [[], new Set()];
  for (const step of ["one ", "two ", "move", "three ", "four ", "move", "five "]) {
    if (step === "move") await operate(step);
    else {
      texts.push(step);
      await Promise.all(clients.map((next) => next(texts)));
      incarnations.add(incarnation(await bucket.stream("log").head()));
    }
  }
  assert.equal(incarnations.size, 3);
});

// The lost message is too large to be compared, and the client sees no failure.
test("flush uploads an edit that a start on an older copy has lost", async (t) => {
  let gate;
  const held = new Bucket(server, { backoff, fetch: async (...request) => (await gate?.promise, fetch(...request)) });
  const [stream, options] = [bucket.stream("lost"), { snapshotEvery: Infinity }];
  const numbered = (clientID) => [() => Object.assign(new Y.Doc(), { clientID }), connectYjs];
  const ann = await open(t, numbered(1), held.stream("lost"), options);
  await operate("save");
  await type(ann, "a".repeat(20_000));
  gate = Promise.withResolvers();
  await operate("load");
  await type(await open(t, numbered(2), stream, options), "b".repeat(20_000));
  gate.resolve();
  await ann.provider.flush();
  assert.equal(textOf(await open(t, crdts.yjs, stream)).length, 40_000);
});
