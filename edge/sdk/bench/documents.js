// Measures what documents cost, through the SDK's public API: node --expose-gc documents.js SERVER_URL.
// docs/reference/benchmarks.md has the method, and integration/bench/README.md the settings.
import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { setImmediate as nextTask, setTimeout as pause } from "node:timers/promises";
import { Bucket } from "@ursula/sdk";
import { connectLoro } from "@ursula/sdk/loro";
import { connectYjs } from "@ursula/sdk/yjs";
import { LoroDoc } from "loro-crdt";
import * as Y from "yjs";
import { generateTrace, patched, readTrace } from "./traces.js";

const server = new URL(process.argv[2]);
const { TRACE, BENCH_VARIANTS = "yjs loro", BENCH_FIGURES = "reader writes offline", BENCH_BURST = 1 } = process.env;
const points = 100;

const kinds = {
  yjs: {
    create: () => new Y.Doc(), connect: connectYjs, free: (doc) => doc.destroy(),
    transact: (doc, change) => doc.transact(change), encode: Y.encodeStateAsUpdate, load: Y.applyUpdate,
  },
  loro: {
    create: () => new LoroDoc(), connect: connectLoro, free: (doc) => doc.free(),
    transact: (doc, change) => (change(), doc.commit()), encode: (doc) => doc.export({ mode: "snapshot" }), load: (doc, bytes) => doc.import(bytes),
  },
};

const read = (doc) => doc.getText("t").toString();
const row = (name, value, goal, met, detail) => console.log(`  ${name.padEnd(52)} ${value.padStart(6)}   goal: ${goal.padEnd(20)} ${met ? "met   " : "MISSED"}   ${detail}`);

async function cpuMs(work) {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

function memoryStorage(onWrite = () => {}) {
  let state;
  const pending = new Map();
  const key = ({ producer, seq }) => `${producer} ${seq}`;
  return {
    load: async () => ({ state, pending: [...pending.values()] }),
    add: async (update) => (onWrite(), void pending.set(key(update), update)),
    save: async (newer, uploaded) => (onWrite(), (state = newer), uploaded.forEach((update) => pending.delete(key(update)))),
  };
}

// Opens a document as a new client. Any error of its provider ends the benchmark.
function open(kind, name, { url = server.origin, fetch, storage } = {}) {
  const doc = kind.create();
  let changed;
  const onError = (error) => (console.error(error), process.exit(1));
  const provider = kind.connect(doc, new Bucket(url, { fetch }).stream(name), { storage, onError, onStatus: () => changed?.() });
  const text = doc.getText("t");
  const edit = (patches) => kind.transact(doc, () => {
    for (const [at, deleted, inserted] of patches) {
      if (deleted) text.delete(at, deleted);
      if (inserted) text.insert(at, inserted);
    }
  });
  return {
    doc, provider, edit,
    type: () => edit([[text.length, 0, "x"]]),
    // Unlike `flush`, this asks nothing of the provider.
    async synced() {
      while (!provider.status.synced) await new Promise((resolve) => (changed = resolve));
    },
    close: async () => (await provider.destroy(), kind.free(doc)),
  };
}

// Counts the bytes that the server sends, with headers and as compressed.
async function startRelay() {
  const relay = { bytes: 0 };
  const listener = net.createServer({ noDelay: true }, (client) => {
    const upstream = net.connect({ host: server.hostname, port: server.port, noDelay: true }).on("data", (data) => (relay.bytes += data.length));
    for (const [from, to] of [[client, upstream], [upstream, client]]) from.on("error", () => to.destroy()).unref().pipe(to);
  });
  await once(listener.listen(0, "127.0.0.1").unref(), "listening");
  return Object.assign(relay, { url: `http://127.0.0.1:${listener.address().port}` });
}

// Returns the CPU time until a new reader has the text.
async function readAnew(kind, name, expected, url) {
  let reader, text;
  const ms = await cpuMs(async () => {
    reader = open(kind, name, { url });
    await reader.provider.loaded;
    text = read(reader.doc);
  });
  assert.ok(text === expected, "a new reader has the wrong text");
  await reader.close();
  return ms;
}

async function loadAnew(kind, encoded) {
  const doc = kind.create();
  const ms = await cpuMs(() => (kind.load(doc, encoded), read(doc)));
  kind.free(doc);
  return ms;
}

async function reader(kind, name) {
  const trace = TRACE ? readTrace(TRACE) : generateTrace(10_000);
  const relay = await startRelay();
  let requests = 0; // of the writer, that have no response yet; a live read has its headers at once
  const writer = open(kind, name, { fetch: (...request) => (requests++, fetch(...request).finally(() => requests--)) });
  await writer.synced();
  // `share` is the part of the goal's allowance that is used.
  const sample = (cost, base, times, more) => ({ cost, base, share: cost / Math.max(times * base, base + more) });
  let [download, cpu, text, sampled] = [{ share: 0 }, { share: 0 }, "", 0];
  for (const [index, edit] of trace.entries()) {
    const [number, before] = [index + 1, text.length];
    writer.edit(edit);
    text = patched(text, edit);
    const isPoint = (trace.length - number) % Math.ceil(trace.length / points) === 0 || before - text.length > Math.max(1000, before / 10);
    if (isPoint || number % BENCH_BURST === 0) await writer.synced();
    if (!isPoint) continue;
    sampled++;
    do await pause(5); while (requests > 0); // a snapshot that has begun ends before a person's next keystroke
    const encoded = kind.encode(writer.doc);
    relay.bytes = 0;
    await readAnew(kind, name, text, relay.url);
    const bytes = sample(relay.bytes, encoded.length, 1.5, 16 << 10);
    if (bytes.share > download.share) download = { ...bytes, number };
    // Garbage collection and compilation only add time, so a point that would be the worst gets three tries.
    let time = { cost: Infinity, base: Infinity, share: Infinity };
    for (let tries = 0; tries < 3 && time.share > cpu.share; tries++) {
      time = sample(Math.min(time.cost, await readAnew(kind, name, text)), Math.min(time.base, await loadAnew(kind, encoded)), 3, 50);
    }
    if (time.share > cpu.share) cpu = { ...time, number };
  }
  await writer.close();
  const report = (title, goal, unit, { cost, base, share, number }) =>
    row(title, (cost / base).toFixed(2), goal, share <= 1, `${cost.toFixed(0)} against ${base.toFixed(0)} ${unit}, ${(100 * share).toFixed(0)}% of the limit, after edit ${number}`);
  console.log(`  ${TRACE ?? "generated trace"}: ${trace.length} edits, ${text.length} characters, the worst of ${sampled} points`);
  report("a new reader's download, against the encoded size", "1.5, or 16 KiB more", "B", download);
  report("its CPU time to open, against loading that encoding", "3, or 50 ms more", "ms", cpu);
}

async function writes(kind, name) {
  let count = 0;
  const remote = open(kind, name);
  await remote.synced();
  const local = open(kind, name, { storage: memoryStorage(() => count++) });
  await local.synced();
  const counts = [];
  while (counts.length < 5) { // a periodic save may fall among the remote edits of a round
    for (let i = 0; i < 190; i++) await (remote.type(), remote.synced());
    while (read(local.doc) !== read(remote.doc)) await pause(1);
    count = 0;
    local.type();
    await local.synced();
    counts.push(count);
  }
  await Promise.all([local.close(), remote.close()]);
  row("storage writes for an edit after 190 remote ones", String(Math.max(...counts)), "2", Math.max(...counts) <= 2, `the most of ${counts.join(", ")}`);
}

// Returns the CPU time of a keystroke, in microseconds, around each number of unsent ones.
async function keystrokes(kind, name, ...backlogs) {
  let online = true;
  const client = open(kind, name, { storage: memoryStorage(), fetch: (...request) => (online ? fetch(...request) : Promise.reject(new TypeError("fetch failed"))) });
  await client.synced();
  online = false;
  const costs = [];
  let typed = 0;
  for (const backlog of backlogs) {
    for (; typed < backlog - 500; typed++) client.type();
    await pause(300);
    globalThis.gc();
    const turns = [];
    for (; turns.length < 5; typed += 200) turns.push(await cpuMs(async () => { for (let i = 0; i < 200; i++) await (client.type(), nextTask()); }));
    costs.push((1000 * turns.sort((a, b) => a - b)[2]) / 200);
  }
  assert.ok(client.provider.status.pending > 0 && client.provider.status.unsaved === 0, "the keystrokes are not both stored and unsent");
  await client.close();
  return costs;
}

async function offline(kind, name) {
  await keystrokes(kind, `${name}-warmup`, 500, 1500, 2500);
  const [few, many] = await keystrokes(kind, name, 1000, 60_000);
  row("an offline keystroke, 60,000 unsent against 1,000", (many / few).toFixed(2), "2", many <= 2 * few, `${many.toFixed(0)} against ${few.toFixed(0)} us of CPU`);
}

for (const variant of BENCH_VARIANTS.split(" ")) {
  console.log(variant);
  for (const figure of BENCH_FIGURES.split(" ")) {
    const [kind, measure] = [kinds[variant], { reader, writes, offline }[figure]];
    assert.ok(kind && measure, `${variant} is no variant, or ${figure} no figure: see integration/bench/README.md`);
    await measure(kind, crypto.randomUUID());
  }
}
