// A process of the model: one worker, with its handler and its network.
import { Bucket } from "@ursula/sdk";
import { server, token } from "./setup.js";
import { Process } from "./worker-model-clock.js";

const [timeoutMs, heartbeatMs, longestBackoffMs] = [4000, 3000, 300];

// What happens to a request: whether it arrives and how late, and what the worker gets.
export const networkFaults = {
  "lost request": { arrives: false, answer: "error" },
  "lost response": { arrives: true, answer: "error" },
  "503 after the write": { arrives: true, answer: "503" },
  "no response": { arrives: true, answer: "none" },
  "late request": { arrives: true, answer: "none", lateMs: 2500 },
};

const unavailable = { status: 503, headers: { "Content-Type": "application/problem+json" }, body: '{"code":"unavailable"}' };

export class WorkerProcess extends Process {
  // Until then, a fault excuses the worker for waits, errors and a lost lease.
  troubledUntil = -Infinity;
  stoppedAt = Infinity;
  // Affects a `share` of the requests `until` a time.
  network = { until: 0 };
  // How much longer the answer to a list takes, and how many lists were sent.
  lists = { ms: 0, sent: 0 };
  // Whether its last claim has failed, and when one was last answered after a failure, or slowly.
  #claims = { failing: false, recoveredAt: -Infinity };
  #stop = new AbortController();
  #cut = () => undefined;

  // `options` are those of `work`.
  constructor(world, name, options) {
    super(world.clock, world.random.fork());
    Object.assign(this, { world, name, options });
    const { server: { id }, checks } = world;
    const onError = (error, stream) => this.emit(() => checks.reported(this, error, stream));
    this.after(0, () => {
      const bucket = new Bucket(server, { token, timeoutMs, backoff: { initialDelay: 20, maxDelay: longestBackoffMs }, fetch: this.#fetch });
      const all = { ...options, worker: name, pattern: `${id}/*`, wakeStream: `${id}-wakes`, start: "beginning", signal: this.#stop.signal, onError };
      const exit = (error) => this.emit(() => checks.exited(this, error));
      bucket.work(id, all, this.#handle).then(() => exit(), exit);
    });
  }

  get stopping() { return this.stoppedAt <= this.clock.now; }
  get troubled() { return this.troubledUntil >= this.clock.now; }

  stop() {
    this.after(0, () => {
      this.stoppedAt = Math.min(this.stoppedAt, this.now);
      this.#stop.abort();
    });
  }

  kill() {
    this.dead = true;
    this.world.checks.killed(this);
  }

  fail(fault, share, ms) {
    this.network = { fault, share, until: this.clock.now + ms };
    if (share === 1) this.#cut();
  }

  // `ms` is how long the worker may take to notice. Its backoff and its next requests follow.
  #trouble(ms) {
    this.troubledUntil = Math.max(this.troubledUntil, this.clock.now + ms + longestBackoffMs + 50);
  }

  #handle = async (work) => {
    const { checks, leaseMs } = this.world;
    const call = { worker: this, work };
    const { signal } = work;
    const job = this.world.jobOf(work);
    this.emit(() => checks.started(call, job));
    signal.addEventListener("abort", () => this.emit(() => checks.aborted(call)));
    if (job.kind === "block") {
      // A short block is no fault, unless another fault has left little of the lease.
      this.emit(() => (job.ms > leaseMs / 4 || this.troubled) && this.#trouble(job.ms));
      this.block(job.ms);
    } else if (job.ms) {
      await new Promise((resolve) => {
        this.after(job.ms, resolve);
        if (job.kind !== "deaf") signal.addEventListener("abort", resolve);
      });
    }
    if (job.kind === "kill") return new Promise(() => this.emit(() => this.kill()));
    const outcome = signal.aborted ? "aborted" : job.kind === "throw" ? "threw" : "finished";
    this.emit(() => checks.returned(call, outcome));
    if (job.kind === "throw") throw new Error("the job fails");
  };

  #fetch = (url, { method = "GET", headers, body, signal }) => new Promise((resolve, reject) => this.emit(() => {
    const { fault: name, share, until } = this.network;
    const fault = this.clock.now < until && this.random.next() < share ? name : undefined;
    const { arrives = true, answer, lateMs = 0 } = networkFaults[fault] ?? {};
    const latency = () => 2 + this.random.below(7);
    const isList = String(url).endsWith("/ack") && JSON.parse(body).list;
    const slowMs = isList ? this.lists.ms : 0;
    if (isList) this.lists.sent++;
    if (slowMs) this.#trouble(2 * slowMs + 400);
    const [isClaim, sentAt] = [String(url).endsWith("/claim"), this.clock.now];
    if (isClaim && fault) this.#claims.failing = true;
    const respond = (response) => this.after(latency() + slowMs, () => {
      if (isClaim && !fault) this.#claimAnswered(this.now - sentAt, response.lease);
      if (answer === "error") reject(new TypeError("fetch failed"));
      else if (answer !== "none") resolve(new Response(response.body || null, response));
    });
    if (fault) this.#trouble(answer === "none" ? timeoutMs : 0);
    this.world.checks.sent(this, method, String(url), body, fault);
    if (String(url).includes("live=sse")) return respond(fault ? unavailable : this.#listen(signal));
    if (!arrives) return respond();
    this.clock.at(this.clock.now + latency() + lateMs, async () => {
      if (lateMs) this.world.checks.overtaken();
      const response = await this.world.server.answer(this, String(url), { method, headers: Object.fromEntries(headers), body });
      if (response.lease && fault) response.lease.doubted = true;
      respond(answer === "503" ? unavailable : response);
    });
  }));

  #claimAnswered(ms, lease) {
    const [claims, { checks, leaseMs }] = [this.#claims, this.world];
    if (claims.failing || ms > leaseMs / 3) claims.recoveredAt = this.now;
    claims.failing = ms >= timeoutMs;
    if (lease && this.now < claims.recoveredAt + 2 * leaseMs) this.emit(() => checks.claimedAfterOutage());
  }

  // Returns a live read of the wake stream.
  #listen(signal) {
    const { listeners } = this.world.server;
    let controller;
    const write = (ms, text) => this.after(ms, () => listeners.has(listener) && controller.enqueue(new TextEncoder().encode(text)));
    const listener = (events) => write(1 + this.random.below(8), `event: data\ndata: ${events}\n\n`);
    const beat = () => {
      if (this.dead || signal.aborted || !listeners.has(listener)) return;
      write(1, "event: control\ndata: {}\n\n");
      this.clock.at(this.clock.now + heartbeatMs, beat);
    };
    listeners.add(listener);
    this.#cut = () => {
      this.#trouble(0);
      if (listeners.delete(listener)) this.after(0, () => controller.error(new TypeError("terminated")));
    };
    beat();
    return { headers: { "Content-Type": "text/event-stream" }, body: new ReadableStream({ start: (c) => void (controller = c) }) };
  }
}
