// Random histories of workers, against the real server. worker-model-checks.js has what must hold. A failure prints its history.
// URSULA_MODEL_SEEDS=FIRST-LAST runs other seeds.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { json } from "./setup.js";
import { Checks, progress } from "./worker-model-checks.js";
import { Clock, Random } from "./worker-model-clock.js";
import { networkFaults, WorkerProcess } from "./worker-model-process.js";
import { Server } from "./worker-model-server.js";

const [firstSeed, lastSeed = firstSeed] = (process.env.URSULA_MODEL_SEEDS ?? "1-8").split("-").map(Number);
assert.ok(Number.isSafeInteger(firstSeed) && lastSeed >= firstSeed, "URSULA_MODEL_SEEDS is a number, or a range such as 1-100");

const [stepsPerHistory, leaseMs] = [30, 3000];

// What a message makes the handler do, the first `times` that it is the first such message of a call. A deaf job ignores its signal.
const jobs = {
  slow: ({ pick }) => ({ ms: pick(300, 2500, 5000), times: pick(1, 2) }),
  deaf: ({ pick }) => ({ ms: pick(300, 1500, 5000), times: 1 }),
  block: ({ pick }) => ({ ms: pick(20, leaseMs / 4, leaseMs / 4, leaseMs - 100, leaseMs + 100, 2 * leaseMs), times: pick(1, 2) }),
  throw: ({ pick }) => ({ ms: pick(0, 200), times: pick(1, 2, 4) }),
  kill: ({ pick }) => ({ ms: pick(0, 200), times: pick(1, 2, 3) }),
};

class World {
  clock = new Clock();
  checks = new Checks(this);
  server = new Server(this.clock, leaseMs, this.checks);
  leaseMs = leaseMs;
  workers = [];
  // Those that exist, by name.
  streams = new Map();
  history = [];
  #incarnations = new Map();
  #jobs = new Map();

  // Each history has only some kinds of jobs and steps, so that one does not always hide another.
  constructor(seed) {
    const random = (this.random = new Random(seed));
    const some = (...names) => names.filter(() => random.next() < 0.55);
    this.reportClose = random.pick(true, true, false);
    this.jobs = ["slow", "slow", ...some("deaf", "block", "throw", "kill")];
    this.faults = some(...Object.keys(networkFaults));
    this.steps = ["append", "append", "append", "append", ...some("close", "delete", "trim", "stop", "kill", "disturb", "disturb")];
    this.fleet = random.pick(1, 2, 3);
    this.log("the history has", { reportClose: this.reportClose, jobs: this.jobs, steps: this.steps, workers: this.fleet });
  }

  // Offsets are shown as positions.
  log(what, details) {
    const line = `${String(this.clock.now).padStart(6)} ${what} ${JSON.stringify(details) ?? ""}`.replaceAll(this.server.id, "");
    this.history.push(line.replace(/(\d{8,})_\w+/g, (offset, bytes) => `${this.streamOf(offset)?.label}@${bytes / this.streamOf(offset)?.size}`));
  }

  streamOf = (offset) => this.#incarnations.get(offset.split("_")[1]);
  messagesOf = ({ messages, bytes }) => (bytes.length > 0 ? new TextDecoder().decode(bytes).match(/.*\n|.+/g) : messages);

  jobOf(work) {
    const job = this.messagesOf(work).map((message) => this.#jobs.get(message)).find((job) => job?.times > 0);
    if (job) job.times--;
    return { kind: job?.kind, ms: job?.ms };
  }

  async takeRandomSteps() {
    const { random, server } = this;
    for (let step = 0; step < stepsPerHistory; step++) {
      const name = `${server.id}/${random.pick("a", "b", "c", "d")}`;
      await this[random.pick(...this.steps)](name, this.streams.get(name));
      await this.pass(random.pick(0, 0, 5, 15, 40, 150, 450, 1500));
    }
  }

  // Runs a history, and then the workers until all work is acknowledged.
  async run(steps) {
    const { server, checks } = this;
    await steps(this);
    this.log("the steps are over");
    for (const limit = this.clock.now + 300_000; !checks.allAcknowledged; await this.pass(500)) assert.ok(this.clock.now < limit, "the work never ends");
    this.fleet = 0;
    for (const worker of this.workers) worker.stop();
    for (const limit = this.clock.now + 15_000; this.workers.length > 0 || server.lease; await this.pass(500)) assert.ok(this.clock.now < limit, "a worker never exits");
    assert.deepEqual(await server.pending(), []);
  }

  // Replaces the workers that have ended, and lets time pass.
  async pass(ms) {
    const { pick } = this.random;
    await this.server.awaitWake();
    this.workers = this.workers.filter(({ dead }) => !dead);
    while (this.workers.filter(({ stopping }) => !stopping).length < this.fleet) {
      const options = { batch: pick(true, false), concurrency: pick(1, 2, 8), graceMs: pick(0, 1000, 6000), reportClose: this.reportClose, leaseMs, ...this.options };
      const name = `w${(this.started = (this.started ?? 0) + 1)}`;
      this.log(`${name} starts`, options);
      this.workers.push(new WorkerProcess(this, name, options));
    }
    await this.clock.run(this.clock.now + ms, (ms) => this.checks.tick(ms));
  }

  // The steps follow. Each gets a name, and its stream if that exists.

  async append(name, stream, { close = false, job } = {}) {
    const { random } = this;
    if (stream?.closed) return this.delete(name, stream);
    stream ??= await this.#create(name);
    const messages = Array.from({ length: close ? random.pick(0, 0, 1) : random.pick(1, 1, 1, 2, 6) }, (_, n) =>
      `${stream.label}.${stream.messages.length + n}`.padEnd(9, ".") + (stream.type === json ? "" : "\n"));
    const kind = random.pick(...this.jobs);
    if (job) this.#jobs.set(messages[0], job);
    else if (messages.length > 0 && random.next() < 0.65) this.#jobs.set(random.pick(...messages), { kind, ...jobs[kind](random) });
    const body = stream.type === json && messages.length > 0 ? JSON.stringify(messages) : messages.join("");
    const { headers } = await this.server.call("POST", name, body, { "Content-Type": stream.type, "Stream-Closed": String(close) });
    const offset = headers["stream-next-offset"];
    stream.messages.push(...messages);
    stream.closed = close;
    if (messages.length > 0) [stream.size, stream.offsets] = [parseInt(offset) / stream.messages.length, [...stream.offsets, offset]];
    this.log(`${stream.label} has ${stream.messages.length} messages${close ? ", and is closed" : ""}`);
  }

  async #create(name) {
    const type = this.random.pick(json, json, "text/plain");
    const { headers } = await this.server.call("PUT", name, "", { "Content-Type": type });
    // All messages of a stream have the same `size`, which the first append shows.
    const stream = { name, type, label: `${name.at(-1)}${this.#incarnations.size}`, messages: [], size: 1, offsets: [], trimmed: 0, closed: false, ...progress() };
    this.#incarnations.set(headers["stream-next-offset"].split("_")[1], stream);
    this.streams.set(name, stream);
    return stream;
  }

  close = (name, stream) => this.append(name, stream, { close: true });

  async delete(name, stream) {
    if (!stream) return;
    await this.server.call("DELETE", name);
    this.streams.delete(name);
    stream.deleted = true;
    this.log(`${stream.label} is deleted`);
    if (this.random.pick(true, false)) await this.append(name);
  }

  async trim(name, stream, keptAppends = this.random.below(2)) {
    const offset = stream?.offsets.splice(0, stream.offsets.length - keptAppends).at(-1);
    if (!offset) return;
    await this.server.call("PUT", `__ds/snapshot/${name}?offset=${offset}`, "{}");
    await this.server.call("PUT", `__ds/retention/${name}?offset=${offset}`);
    stream.trimmed = parseInt(offset) / stream.size;
    this.log(`${stream.label} is trimmed to ${stream.trimmed}`);
  }

  // Mostly the holder of the lease.
  #victim() {
    const [holder, alive] = [this.server.lease?.holder, this.workers.filter(({ dead }) => !dead)];
    return holder && !holder.dead && this.random.next() < 0.8 ? holder : this.random.pick(...alive);
  }

  stop() {
    const worker = this.#victim();
    if (worker) this.log(`${worker.name} is stopped`);
    worker?.stop();
  }

  kill() {
    if (this.random.pick(true, false)) this.#victim()?.kill();
  }

  disturb() {
    const { pick } = this.random;
    const [worker, fault, [share, ms]] = [this.#victim(), pick(...this.faults), pick([1, 30], [1, 500], [1, leaseMs + 1000], [1, leaseMs + 1000], [0.3, 2000])];
    if (!worker || !fault) return;
    this.log(`the network of ${worker.name} fails`, { fault, share, ms });
    worker.fail(fault, share, ms);
  }
}

// Histories that random steps seldom reach.
const histories = {
  async "a call that blocks past the lease is acknowledged, although another lane notices the loss first"(world) {
    let calls = 0; // the second call begins together with others, which have waited for the same request
    Object.assign(world, { fleet: 1, options: { concurrency: 8 }, jobOf: () => (++calls === 2 ? { kind: "block", ms: 2 * leaseMs } : {}) });
    for (const name of "abcdefgh") await world.append(`${world.server.id}/${name}`);
  },
  async "skipped bytes that a worker has not handled outlast its stop"(world) {
    const [busy, trimmed] = [`${world.server.id}/a`, `${world.server.id}/b`];
    Object.assign(world, { fleet: 1, options: { concurrency: 1, graceMs: 0 } });
    await world.append(busy, undefined, { job: { kind: "slow", ms: 5000, times: 1 } });
    await world.pass(500);
    await world.append(trimmed);
    await world.trim(trimmed, world.streams.get(trimmed), 0);
    await world.pass(1000);
    world.stop();
    await world.pass(0);
  },
  async "slow lists leave half of the time to other requests"(world) {
    Object.assign(world, { fleet: 1, options: { concurrency: 1, batch: false }, jobOf: () => ({ kind: "slow", ms: 100 }) });
    const name = `${world.server.id}/a`;
    for (let i = 0; i < 40; i++) await world.append(name, world.streams.get(name));
    await world.pass(100);
    const lists = Object.assign(world.server.lease.holder.lists, { ms: 900, sent: 0 });
    await world.pass(5400);
    assert.ok(lists.sent >= 2 && lists.sent <= 3, `${lists.sent} lists`);
    lists.ms = 0;
  },
  async "a call that blocks during a list does not delay the next"(world) {
    const [{ id }, jobs] = [world.server, [{ kind: "slow", ms: 9000 }]];
    Object.assign(world, { fleet: 1, options: { concurrency: 8 }, jobOf: () => jobs.shift() ?? {} });
    await world.append(`${id}/a`);
    await world.pass(500);
    const { holder } = world.server.lease;
    for (const { sent } = holder.lists; holder.lists.sent === sent; ) await world.pass(1);
    holder.block(2000);
    await world.pass(2010);
    await world.append(`${id}/b`);
  },
  async "a worker without a network aborts its calls before its lease expires"(world) {
    world.fleet = 2;
    await world.append(`${world.server.id}/a`, undefined, { job: { kind: "slow", ms: 5000, times: 1 } });
    await world.pass(500);
    world.server.lease.holder.fail("lost request", 1, 2 * leaseMs);
  },
  async "a job that kills the process is kept apart from the one that it has interrupted twice"(world) {
    Object.assign(world, { fleet: 1, options: { concurrency: 8 } });
    await world.append(`${world.server.id}/a`, undefined, { job: { kind: "kill", ms: 200, times: 3 } });
    await world.append(`${world.server.id}/b`, undefined, { job: { kind: "slow", ms: 500, times: 3 } });
    await world.pass(100);
    const isExplained = ({ attempt }) => attempt?.crashes === 2 && !attempt.running && /^waits while another stream with two crashes/.test(attempt.error);
    for (; !(await world.server.pending()).some(isExplained); await world.pass(100)) assert.ok(world.clock.now < 4 * leaseMs, "the status does not say why a stream waits");
  },
  async "a broken worker with a backlog costs each job one attempt, and hands over"(world) {
    const attempts = [];
    function jobOf({ attempt }) {
      if (world.server.lease.holder.name === "w1") return { kind: "throw", ms: 600 };
      attempts.push(attempt);
      return {};
    }
    Object.assign(world, { fleet: 1, options: { concurrency: 2, batch: true }, jobOf });
    for (const name of "abcdefgh") await world.append(`${world.server.id}/${name}`);
    await world.pass(100);
    world.fleet = 2;
    await world.pass(4000);
    assert.deepEqual(attempts, Array(8).fill(2));
  },
  async "a broken worker whose calls time out one after another costs each job one attempt"(world) {
    const attempts = [];
    function jobOf({ attempt }) {
      if (world.server.lease.holder.name === "w1") return { kind: "throw", ms: 5000 };
      attempts.push(attempt);
      return {};
    }
    Object.assign(world, { fleet: 1, options: { concurrency: 8, batch: true }, jobOf });
    for (const name of "abc") {
      await world.append(`${world.server.id}/${name}`);
      await world.pass(2500);
      world.fleet = 2;
    }
    await world.pass(4000);
    assert.deepEqual(attempts, [2, 2, 2]);
  },
  async "a broken worker hands over although its retries overlap"(world) {
    const attempts = {};
    function jobOf({ name, attempt }) {
      if (world.server.lease.holder.name === "w1") return { kind: "throw", ms: attempt > 1 ? { a: 3000, b: 4000 }[name.at(-1)] : { a: 0, b: 0, c: 2000 }[name.at(-1)] };
      attempts[name.at(-1)] = attempt;
      return {};
    }
    Object.assign(world, { fleet: 1, options: { concurrency: 8, batch: true }, jobOf });
    for (const name of "abc") await world.append(`${world.server.id}/${name}`);
    await world.pass(100);
    world.fleet = 2;
    await world.pass(6000);
    assert.deepEqual(attempts, { a: 3, b: 3, c: 2 });
  },
  async "a long call delays the retry of a slow failure by twice its time, and by a minute at most"(world) {
    const [calls, jobs] = [[], [{ kind: "throw", ms: 31_000 }, { kind: "throw", ms: 1000 }]];
    const jobOf = ({ name }) => (name.endsWith("b") ? (calls.push(world.clock.now), jobs.shift() ?? {}) : { kind: "slow", ms: 95_000 });
    Object.assign(world, { fleet: 1, options: { concurrency: 8, batch: true }, jobOf });
    for (const name of "ab") await world.append(`${world.server.id}/${name}`);
    await world.pass(95_000);
    assert.deepEqual([calls[1] - calls[0], calls[2] - calls[1]].map((ms) => Math.floor(ms / 100) * 100), [31_000 + 60_000, 1000 + 2000]);
  },
  async "a long call delays the retries of a fast failure once, by a second, and new work not at all"(world) {
    const [{ id }, calls] = [world.server, { a: [], b: [], c: [] }];
    function jobOf({ name, attempt }) {
      calls[name.at(-1)].push(world.clock.now);
      return name.endsWith("b") ? { kind: attempt < 3 ? "throw" : undefined } : { kind: "slow", ms: 5000 };
    }
    Object.assign(world, { fleet: 1, options: { concurrency: 8, batch: true }, jobOf });
    for (const name of "ab") await world.append(`${id}/${name}`);
    await world.pass(200);
    await world.append(`${id}/c`);
    await world.pass(2000);
    const { b: [first, second, third], c: [fresh] } = calls;
    assert.ok(fresh < first + 600 && second >= first + 1000 && second < first + 1100 && third < second + 300, JSON.stringify(calls));
  },
  async "outages of the server are neither crashes nor attempts, for the holder and for a standby"(world) {
    const attempts = [];
    Object.assign(world, { fleet: 2, options: { concurrency: 8, batch: true }, jobOf: ({ attempt }) => (attempts.push(attempt), { kind: "slow", ms: 20_000 }) });
    for (const name of "ab") await world.append(`${world.server.id}/${name}`);
    await world.pass(1000);
    for (const holderIsLate of [false, true, false]) {
      const { holder } = world.server.lease;
      for (const worker of world.workers) worker.fail("lost request", 1, 2 * leaseMs + ((worker === holder) === holderIsLate ? 1000 : 0));
      await world.pass(2 * leaseMs + 2000);
      assert.equal(world.server.lease.holder !== holder, holderIsLate);
    }
    assert.deepEqual(attempts, Array(8).fill(1));
    await world.pass(2 * leaseMs);
    world.server.lease.holder.kill();
    await world.pass(leaseMs + 1000);
    assert.deepEqual(attempts.slice(8), [2, 2], "a crash after the outage counts");
  },
  async "a handler that ignores a stop keeps the lease for one more lease, and is neither an attempt nor acknowledged"(world) {
    Object.assign(world, { fleet: 1, options: { graceMs: 1000 } });
    await world.append(`${world.server.id}/a`, undefined, { job: { kind: "deaf", ms: 4 * leaseMs, times: 1 } });
    await world.pass(500);
    const { holder } = world.server.lease;
    holder.stop();
    await world.pass(0);
    await world.pass(leaseMs + 900);
    assert.equal(world.server.lease.holder, holder);
    await world.pass(1000);
    assert.ok(world.checks.allAcknowledged && !holder.dead);
  },
  async "a call that a stop has aborted is no attempt, also if its process is then killed"(world) {
    const attempts = [];
    Object.assign(world, { fleet: 1, options: { graceMs: 0 }, jobOf: ({ attempt }) => (attempts.push(attempt) === 1 ? { kind: "deaf", ms: 5000 } : {}) });
    await world.append(`${world.server.id}/a`);
    await world.pass(500);
    const { holder } = world.server.lease;
    holder.stop();
    await world.pass(100);
    holder.kill();
    await world.pass(leaseMs + 1000);
    assert.deepEqual(attempts.slice(0, 2), [1, 1]);
  },
};

async function check(t, seed, steps) {
  const world = new World(seed);
  await world.run(steps).catch((error) => {
    console.log(`The history of ${t.name}, in virtual milliseconds:\n${world.history.join("\n")}`);
    throw new Error(`${t.name}, at ${world.clock.now} ms: ${error.message}`, { cause: error });
  });
  t.diagnostic(JSON.stringify(world.checks.reached));
}

describe("workers", { concurrency: 2 }, () => {
  for (const [title, steps] of Object.entries(histories)) test(title, (t) => check(t, 0, steps));
  for (let seed = firstSeed; seed <= lastSeed; seed++) test(`seed ${seed}`, (t) => check(t, seed, (world) => world.takeRandomSteps()));
});
