// What the manual promises about workers, checked at each event of a history.
//
// A position in a stream counts its messages. With `reportClose`, the close is one more.
import assert from "node:assert/strict";

// How long work may wait while the holder of the lease has a free lane, and while no worker has the lease but one could take it.
const [longestWaitMs, longestClaimMs] = [1000, 1100];

// How long the requests take that release a lease, beside a short block.
const longestReleaseMs = 800;

// How long a call that throws after `ms` holds back the retries of its lease's failures, unless a call is finished. It may have thrown in that lease before.
const holdMs = (ms, again) => Math.min((again ? 0 : 1000) + 2 * ms, 60_000);

const pauseAfterThrow = (count) => Math.min(100 * 2 ** (count - 1), 60_000);
const pauseAfterCrash = (crashes, leaseMs) => (crashes > 2 ? leaseMs * 2 ** (crashes - 2) : 0);

// What the workers have said about a stream's failures since its last finished call.
const noRetries = () => ({ failures: 0, count: 0, crashes: 0, pausedUntil: 0 });

// Is kept for each stream, from its creation to its deletion. `cursor` has the calls since the last ack, and the numbers of faults before that.
export const progress = () => ({ handled: 0, acked: 0, finished: [], waitedMs: 0, retries: noRetries(), cursor: { calls: [], expiries: 0, lateRequests: 0 } });

export class Checks {
  // How often the history has reached something.
  reached = {};
  #running = new Set();
  #expiries = 0;
  #lateRequests = 0;
  #outages = 0;

  constructor(world) {
    this.world = world;
  }

  #count(what) {
    this.reached[what] = (this.reached[what] ?? 0) + 1;
  }

  #end({ messages, closed }) {
    return messages.length + Number(closed && this.world.reportClose);
  }

  started(call, job) {
    const { world } = this;
    const { worker, work: { name, offset, closed, skippedBytes, attempt } } = call;
    const [stream, messages, { lease }] = [world.streamOf(offset), world.messagesOf(call.work), world.server];
    const last = parseInt(offset) / stream.size;
    const [first, to] = [last - messages.length, last + Number(closed && world.reportClose)];
    Object.assign(call, { stream, lease, startedAt: world.clock.now, first, to, from: first - skippedBytes / stream.size, expiries: this.#expiries, lateRequests: this.#lateRequests, outages: this.#outages });
    world.log(`${worker.name} begins ${stream.label} ${first}..${to}`, { attempt, skipped: first - call.from || undefined, closed: closed || undefined, job });
    this.#count("calls");

    assert.equal(name, stream.name);
    assert.deepEqual(messages, stream.messages.slice(first, last), "the call has other messages than the stream");
    assert.ok(to > call.from, "the call has no news");
    assert.ok(worker.options.batch || messages.length <= 1, "the call has a batch");
    assert.ok(!closed || (stream.closed && last === stream.messages.length), "the call reports a close that is not there");
    assert.ok(call.from <= stream.handled, `the messages from ${stream.handled} on are left out`);
    assert.ok(skippedBytes === 0 || first <= stream.trimmed, "the call skips messages that are not trimmed");
    if (skippedBytes > 0) this.#count("skips");

    assert.ok(!(worker.stoppedAt < world.clock.now), "a call begins after the stop");
    assert.ok(lease?.holder === worker, "a call begins without the lease");
    const own = [...this.#running].filter((other) => other.worker === worker);
    assert.ok(own.length < worker.options.concurrency, "the worker has too many calls");
    assert.ok(!own.some((other) => other.work.name === name), "the stream has two calls in one process");
    this.#checkRepetition(call);
    this.#checkAttempt(call, own);
    this.#running.add(call);
    stream.waitedMs = 0;
  }

  // Only a lease that expires repeats finished work, and only the last call of each stream. Stops, throws, trims and lost messages repeat none.
  #checkRepetition({ worker, stream, from, lease, work }) {
    for (const earlier of stream.finished.filter(({ to }) => to > from)) {
      const what = `${earlier.from}..${earlier.to}, which ${earlier.worker.name} has finished,`;
      assert.ok(earlier.lease.expired, `${what} is repeated, although its lease has not expired`);
      assert.ok(earlier.from <= from, `more than the call ${what} is repeated`);
      const remembers = earlier.worker === worker && earlier.from === from && lease.previous === earlier.lease && work.skippedBytes === 0;
      assert.ok(!remembers, `${what} is not acknowledged at its next claim`);
      this.#count("repetitions");
    }
  }

  #checkAttempt(call, own) {
    const { stream: { cursor }, first, work: { attempt } } = call;
    const calls = cursor.calls.filter((other) => other.first === first);
    const previous = calls.at(-1);
    cursor.calls.push(call);
    // A request that was overtaken puts older attempts on the server.
    if (this.#lateRequests > cursor.lateRequests) return;
    // A call does not count if a stop has aborted it, or if its lease has expired and a claim after an outage finds it running.
    if (previous) previous.excused = previous.stopped || (previous.lease.expired && this.#outages > previous.outages);
    // A worker may record an attempt and lose its lease before the call, or lose it before it has recorded the stop.
    const [earlier, spare] = [previous?.work.attempt ?? 0, this.#expiries - (previous ?? cursor).expiries];
    const least = earlier + (previous?.excused ? 0 : 1);
    const most = least + spare;
    assert.ok(attempt >= least && attempt <= most, `the attempt is ${attempt}, want ${least} to ${most}`);
    if (attempt === earlier) this.#count(previous.stopped ? "excused by a stop" : "excused by an outage");
    if (previous?.threwAt && !previous.lease.expired) {
      assert.ok(this.world.clock.now >= previous.threwAt + pauseAfterThrow(previous.work.attempt), "the retry after a throw is early");
      this.#count("retries");
    }
    call.crashes = calls.filter((other) => other.killedAt && !other.excused).length;
    if (previous?.killedAt && !previous.excused) assert.ok(this.world.clock.now >= previous.killedAt + pauseAfterCrash(call.crashes, this.world.leaseMs), "the retry after a crash is early");
    if (call.crashes < 2) return;
    assert.ok(!own.some((other) => other.crashes >= 2), "two streams with two crashes run at once");
    this.#count("suspects");
  }

  aborted(call) {
    const { worker, stream, lateRequests } = call;
    if (!this.#running.has(call)) return;
    this.world.log(`${worker.name} aborts ${stream.label}`);
    call.aborted = true;
    const overdue = this.world.clock.now >= worker.stoppedAt + worker.options.graceMs;
    call.stopped = overdue;
    assert.ok(overdue || stream.deleted || worker.troubled || this.#lateRequests > lateRequests, "a call is aborted without a reason");
  }

  returned(call, outcome) {
    const { worker, stream } = call;
    this.world.log(`${worker.name} ends ${stream.label} ${call.first}..${call.to}: ${outcome}`);
    this.#count(outcome);
    this.#running.delete(call);
    if (outcome === "threw") {
      const again = stream.cursor.calls.some(({ threwAt, lease, first }) => threwAt && lease === call.lease && first === call.first);
      call.threwAt = this.world.clock.now;
      call.lease.holdUntil = Math.max(call.lease.holdUntil ?? 0, call.threwAt + holdMs(call.threwAt - call.startedAt, again));
    }
    if (outcome !== "finished") return;
    call.lease.holdUntil = 0;
    stream.finished.push(call);
    stream.handled = Math.max(stream.handled, call.to);
    if (call.lease === this.world.server.lease) stream.retries = noRetries();
  }

  // The worker has called `onError`.
  reported(worker, error, name) {
    const { server: { lease }, streams, clock } = this.world;
    this.world.log(`${worker.name} reports ${error.message}`, name);
    assert.ok(error.message === "the job fails" || worker.troubled, "the worker reports an error without a fault");
    if (name === undefined && lease?.holder === worker && /lease|fenced/.test(error.message)) lease.doubted = true;
    const retries = streams.get(name)?.retries;
    if (!retries) return;
    retries.pausedUntil = Math.max(retries.pausedUntil, clock.now + pauseAfterThrow(Math.max(++retries.failures, retries.count)));
    retries.failedIn = lease;
  }

  killed(worker) {
    this.world.log(`${worker.name} dies`);
    this.#count("kills");
    worker.troubledUntil = Infinity;
    for (const call of this.#running) {
      if (call.worker !== worker) continue;
      this.#running.delete(call);
      if (call.lease === this.world.server.lease) call.killedAt = this.world.clock.now;
    }
  }

  exited(worker, error) {
    this.world.log(`${worker.name} exits`);
    assert.ifError(error);
    assert.ok(worker.stopping, "the worker ends by itself");
    assert.ok(![...this.#running].some((call) => call.worker === worker), "the worker ends before its calls");
    worker.dead = true;
  }

  sent(worker, method, url, body, fault) {
    const { world } = this;
    const { acks = [], attempts = [], list, done } = body ? JSON.parse(body) : {};
    const what = url.endsWith("/ack") ? { acks, attempts, list, done: done || undefined } : undefined;
    if (fault || !list || acks.length > 0) world.log(`${worker.name} sends ${method} ${url.replace(/.*\/(stream|subscriptions)\//, "")}${fault ? ` (${fault})` : ""}`, what);
    if (fault) this.#count(fault);
    for (const { offset, closed } of acks) {
      const stream = world.streamOf(offset);
      assert.ok(parseInt(offset) / stream.size + Number(closed ?? false) <= stream.handled, `the worker acknowledges unfinished work of ${stream.label}`);
    }
    for (const { offset, count, crashes, retry_in_ms: ms } of attempts) {
      const { retries, deleted } = world.streamOf(offset);
      if (deleted) continue;
      assert.ok(ms <= Math.max(pauseAfterThrow(Math.max(count, retries.failures)), pauseAfterCrash(crashes, world.leaseMs)), "the pause is too long");
      Object.assign(retries, { count, crashes, pausedUntil: Math.max(retries.pausedUntil, world.clock.now + ms) });
    }
  }

  overtaken() {
    this.#lateRequests++;
  }

  claimedAfterOutage() {
    this.#outages++;
  }

  claimed(lease) {
    const { holder, claim } = lease;
    this.world.log(`${holder.name} has the lease`, claim.streams.filter((s) => s.has_pending).map(({ acked_offset: at, skipped_bytes: skipped, attempt }) => ({ at, skipped, attempt })));
    this.#count("leases");
    [lease.previous, holder.lastLease] = [holder.lastLease, lease];
    for (const stream of this.world.streams.values()) stream.waitedMs = 0;
  }

  acked({ acks }, { stale, streams = [] }) {
    if (stale || streams.length > 0) this.world.log("the server answers", { stale, streams: streams.map(({ acked_offset: at, skipped_bytes: skipped }) => ({ at, skipped })) });
    for (const { offset, closed = false } of acks) {
      const stream = this.world.streamOf(offset);
      const acked = parseInt(offset) / stream.size + Number(closed);
      if (acked > stream.acked) Object.assign(stream, { acked, cursor: { calls: [], expiries: this.#expiries, lateRequests: this.#lateRequests } });
    }
  }

  // The server can give the lease to another worker now.
  ended(lease) {
    const { holder, expired, renewedAt, doubted } = lease;
    this.world.log(`the lease of ${holder.name} ${expired ? "expires" : "is released"}`);
    for (const stream of this.world.streams.values()) stream.waitedMs = 0;
    const live = [...this.#running].filter((call) => call.worker === holder && !call.aborted);
    assert.ok(live.length === 0 || holder.catchingUp, "the lease ends before its calls are aborted");
    if (!expired) return;
    this.#count("expiries");
    this.#expiries++;
    assert.ok(doubted || holder.troubledUntil >= renewedAt, "the lease expires without a fault");
  }

  // Time passes.
  tick(ms) {
    const { workers, streams, server: { lease }, clock: { now } } = this.world;
    const running = [...this.#running];
    for (const call of running.filter(({ aborted, worker }) => !aborted && !worker.blocked)) {
      const { worker, stream } = call;
      assert.ok(now <= worker.stoppedAt + worker.options.graceMs, `the call of ${stream.label} outlasts graceMs`);
      call.orphanedMs = stream.deleted && !worker.troubled ? (call.orphanedMs ?? 0) + ms : 0;
      assert.ok(call.orphanedMs <= longestWaitMs, `the call of ${stream.label} goes on after its deletion`);
    }
    if (lease && !lease.doubted && lease.holder.troubledUntil < lease.holder.stoppedAt) {
      const { stoppedAt, options: { graceMs, leaseMs } } = lease.holder;
      assert.ok(now <= stoppedAt + graceMs + leaseMs + longestReleaseMs, "a worker that has stopped keeps its lease");
    }
    const able = (lease ? (lease.doubted ? [] : [lease.holder]) : workers).filter((worker) => !worker.dead && !worker.stopping && !worker.troubled);
    for (const stream of streams.values()) {
      const { name, acked, retries: { pausedUntil, crashes, failedIn } } = stream;
      const held = lease && failedIn === lease && now < lease.holdUntil;
      const isFree = (worker) => {
        const calls = running.filter((call) => call.worker === worker);
        const yields = (call) => call.work.name === name || (crashes >= 2 && call.stream.retries.crashes >= 2);
        return !worker.blocked && calls.length < worker.options.concurrency && !calls.some(yields);
      };
      if (acked === this.#end(stream) || able.length === 0 || now < pausedUntil || held) stream.waitedMs = 0;
      else if (able.some(isFree)) stream.waitedMs += ms;
      assert.ok(stream.waitedMs <= (lease ? longestWaitMs : longestClaimMs), `${stream.label} has waited ${stream.waitedMs} ms for a worker with a free lane`);
    }
  }

  get allAcknowledged() {
    return [...this.world.streams.values()].every((stream) => stream.acked === this.#end(stream));
  }
}
