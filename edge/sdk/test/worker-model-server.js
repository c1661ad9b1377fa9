// The real server, as the model's workers see it: one request at a time, with leases, pauses and wakes in virtual time.
import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { text } from "node:stream/consumers";
import { fresh, json, server, token } from "./setup.js";

// The server's leases never expire. The model ends each when its virtual time is over.
const realLeaseMs = 600_000;
const patienceMs = 120_000;

// `fetch` costs several times the CPU.
async function send(url, { method = "GET", headers, body } = {}) {
  const [response] = await once(request(url, { method, headers, signal: AbortSignal.timeout(patienceMs) }).end(body), "response");
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}

export class Server {
  id = fresh();
  // The current lease: { holder, renewedAt, expired }. A lease is `doubted` if its holder does not know that it has it.
  lease;
  // Functions that get the wake events.
  listeners = new Set();
  #subscribed = false;
  #wakes = { offset: "-1", seen: 0, answered: 0 };
  #pausedUntil = new Map();

  // `watcher` hears of each claim, ack and end of a lease.
  constructor(clock, leaseMs, watcher) {
    Object.assign(this, { clock, leaseMs, watcher });
  }

  // Is a request of the model itself, which must succeed.
  async call(method, path, body, headers) {
    const response = await send(`${server}/v1/stream/${path}`, { method, body, headers: { Authorization: `Bearer ${token}`, "Content-Type": json, ...headers } });
    assert.ok(response.status < 300, `${method} ${path}: ${response.status} ${response.body}`);
    return response;
  }

  async pending() {
    const { streams, backlog } = JSON.parse((await this.call("GET", `__ds/subscriptions/${this.id}`)).body);
    return backlog ? streams.filter((stream) => stream.pending_since) : this.pending(); // a busy server leaves out the work
  }

  // Waits for the wake that the server owes, if any, and passes it on.
  async awaitWake() {
    const wakes = this.#wakes;
    if (!this.#subscribed || this.lease || wakes.seen > wakes.answered || (await this.pending()).length === 0) return;
    for (const deadline = Date.now() + patienceMs; wakes.seen <= wakes.answered; ) {
      assert.ok(Date.now() < deadline, "work is pending, and the server sends no wake");
      const { headers, body } = await this.call("GET", `${this.id}-wakes?offset=${wakes.offset}&live=long-poll`);
      wakes.offset = headers["stream-next-offset"];
      for (const event of JSON.parse(body || "[]")) wakes.seen = Math.max(wakes.seen, event.generation);
      if (wakes.seen > wakes.answered) for (const listener of this.listeners) listener(body);
    }
  }

  // Answers the request of a worker.
  async answer(worker, url, init) {
    const action = /\/__ds\/subscriptions\/[^/]+(.*)/.exec(url)?.[1];
    const response = await (action === "/claim" ? this.#claim(worker, url, init) : action === "/ack" ? this.#ack(url, init) : send(url, init));
    this.#subscribed ||= action === "" && response.status < 300;
    if (action !== undefined) await this.awaitWake();
    return response;
  }

  async #claim(holder, url, init) {
    const response = await send(url, { ...init, body: JSON.stringify({ ...JSON.parse(init.body), lease_ttl_ms: realLeaseMs }) });
    const claim = JSON.parse(response.body);
    if (claim.code !== "already-claimed") this.#wakes.answered = Math.max(this.#wakes.seen, claim.generation ?? 0);
    if (response.status !== 200) return response;
    assert.equal(this.lease, undefined, "the server has given a second lease");
    for (const { path, attempt } of claim.streams) if (attempt) attempt.retry_in_ms = Math.max((this.#pausedUntil.get(path) ?? 0) - this.clock.now, 0);
    this.lease = { holder, claim };
    this.#renew();
    this.watcher.claimed(this.lease);
    return { ...response, body: JSON.stringify({ ...claim, lease_ttl_ms: this.leaseMs }), lease: this.lease };
  }

  async #ack(url, init) {
    const [response, report] = [await send(url, init), JSON.parse(init.body)];
    const reply = JSON.parse(response.body);
    if (response.status !== 200) {
      assert.ok(reply.code === "fenced" && report.generation !== this.lease?.claim.generation, `an ack is refused: ${response.body}`);
      return response;
    }
    assert.equal(report.generation, this.lease?.claim.generation, "the server accepts an ack of a lease that has ended");
    for (const { stream, retry_in_ms: ms } of report.attempts ?? []) if (!reply.stale?.includes(stream)) this.#pausedUntil.set(stream, this.clock.now + ms);
    this.watcher.acked(report, reply);
    if (report.done) this.#end();
    else this.#renew();
    return response;
  }

  #renew() {
    const { lease } = this;
    lease.renewedAt = this.clock.now;
    lease.expiry?.cancel();
    lease.expiry = this.clock.at(this.clock.now + this.leaseMs, async () => {
      const { wake_id, generation, token } = lease.claim;
      await this.call("POST", `__ds/subscriptions/${this.id}/ack`, JSON.stringify({ wake_id, generation, done: true, keep_skipped: true }), { Authorization: `Bearer ${token}` });
      lease.expired = true;
      this.#end();
      await this.awaitWake();
    });
  }

  #end() {
    this.lease.expiry.cancel();
    this.watcher.ended(this.lease);
    this.lease = undefined;
  }
}
