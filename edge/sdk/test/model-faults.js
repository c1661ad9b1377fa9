// The network and the storage of the model, which fail on demand.
import assert from "node:assert/strict";
import { setImmediate as turn, setTimeout as pause } from "node:timers/promises";

export const sizeLimit = 3000;

const problem = (status, code) => () => new Response(JSON.stringify({ code, status }), { status, headers: { "Content-Type": "application/problem+json" } });
const page = (status) => () => new Response("<html>Please sign in</html>", { status, headers: { "Content-Type": "text/html" } });
const fail = () => Promise.reject(new TypeError("fetch failed"));

// `answer` replaces the response to every request, or only to `writes`. A `refusal` is a status that no retry cures.
export const faults = {
  none: {},
  lossy: {},
  "slow reads": {},
  "slow writes": {},
  offline: { answer: fail },
  "no acknowledgements": { writes: true, answer: async (send) => (await send(), fail()) },
  "401": { answer: problem(401, "unauthenticated"), refusal: 401 },
  "403": { answer: problem(403, "not-allowed"), refusal: 403 },
  "404": { answer: problem(404, "stream-not-found"), refusal: 404 },
  "read-only": { writes: true, answer: problem(403, "not-allowed"), refusal: 403 },
  "bucket-full": { writes: true, answer: problem(429, "bucket-full"), refusal: 429 },
  "size limit": {},
  "429": { answer: problem(429, "too-many-requests") },
  "503": { answer: problem(503, "unavailable") },
  "503 after the write": { writes: true, answer: async (send) => (await send(), problem(503, "unavailable")()) },
  "page 200": { answer: page(200) },
  "page 200 for writes": { writes: true, answer: page(200) },
  "page 404": { answer: page(404), ambiguous: true },
  "page 502": { answer: page(502) },
};

// Lets the model change the stream while no request is under way, as if the change were atomic.
export class Gate {
  send = fetch;
  restarts = 0;
  #open = Promise.resolve();
  #closed = false;
  #passing = new Set();

  async pass(request) {
    while (this.#closed) await this.#open;
    const passing = request();
    this.#passing.add(passing);
    return passing.finally(() => this.#passing.delete(passing));
  }

  async alone(work) {
    let open;
    [this.#closed, this.#open] = [true, new Promise((resolve) => (open = resolve))];
    try {
      await Promise.allSettled(this.#passing);
      return await work();
    } finally {
      this.#closed = false;
      open();
    }
  }
}

// The network of one page load.
export class Link {
  failures = 0;
  refusedHead; // the status of the last HEAD that a fault has answered
  #fault;
  #writes = 0;
  #bodies = [];
  #reads = new AbortController();

  constructor(gate, fault) {
    this.gate = gate;
    this.#fault = fault;
  }

  get fault() {
    return this.#fault;
  }

  set fault(name) {
    this.#fault = name;
    if (faults[name].answer && !faults[name].writes) this.cut();
  }

  // Ends the live reads in the regular way, so that the provider sees no failure.
  end() {
    for (const out of this.#bodies.splice(0)) out.terminate();
  }

  cut() {
    this.#reads.abort(new TypeError("terminated"));
    this.#reads = new AbortController();
  }

  fetch = async (url, init) => {
    const live = new URL(url).searchParams.has("live");
    const { restarts } = this.gate;
    await (this.#fault === (live ? "slow reads" : init.method === "POST" && "slow writes") ? pause(200) : turn());
    return this.gate.pass(async () => {
      init.signal?.throwIfAborted();
      if (init.method === "PUT" && restarts !== this.gate.restarts) return fail(); // no proxy holds a snapshot while the server restarts
      const write = !live && !["GET", "HEAD"].includes(init.method ?? "GET");
      const send = () => (live ? this.#follow(url, init) : whole(this.gate.send, url, init));
      const answer = this.#answer(write, init.body?.length ?? 0);
      if (!answer) return send();
      this.failures++;
      const response = await answer(send);
      if (init.method === "HEAD") this.refusedHead = response.status;
      return init.method === "HEAD" ? new Response(null, response) : response;
    });
  };

  #answer(write, size) {
    const { answer, writes } = faults[this.#fault];
    if (!write) return writes ? undefined : answer;
    if (this.#fault === "lossy" && this.#writes++ % 2 === 0) return faults["no acknowledgements"].answer;
    return this.#fault === "size limit" && size > sizeLimit ? problem(413, "body-too-large") : answer;
  }

  async #follow(url, init) {
    const response = await this.gate.send(url, { ...init, signal: AbortSignal.any([init.signal, this.#reads.signal]) });
    if (!response.ok) return response;
    let begun = false; // a response that ends without an event is a failure
    const start = (out) => this.#bodies.push({ terminate: () => (begun ? out.terminate() : out.error(new TypeError("terminated"))) });
    return new Response(response.body.pipeThrough(new TransformStream({ start, transform: (chunk, out) => ((begun = true), out.enqueue(chunk)) })), response);
  }
}

// A request that has left is not recalled by its signal, so the gate knows when the server is done with it.
async function whole(send, url, init) {
  const response = await send(url, { ...init, signal: undefined });
  const body = await response.arrayBuffer();
  init.signal?.throwIfAborted();
  return new Response(body.byteLength > 0 ? body : null, response);
}

// What an application's own storage keeps: the fields of release 0.3, and nothing else.
export class Disk {
  failing = [];
  state;
  pending = new Map();

  copy() {
    return Object.assign(new Disk(), { state: this.state, pending: new Map(this.pending) });
  }

  // Returns the storage of one page load. Once `alive` is false, the calls that it has not acknowledged have no effect.
  storage(alive = () => true, { atomic, afterLoad } = {}) {
    const call = async (name, work) => {
      await turn();
      if (!alive() || this.failing.includes(name)) throw new Error(`the storage cannot ${name}`);
      return work();
    };
    const key = ({ producer, seq }) => `${producer} ${seq}`;
    const save = (state, uploaded) => {
      this.state = state.slice();
      for (const pending of uploaded) this.pending.delete(key(pending));
    };
    const saveIf = (expected, ...args) => call("save", () => Buffer.from(expected ?? []).equals(Buffer.from(this.state ?? [])) && (save(...args), true));
    return {
      ...(atomic && { saveIf }),
      load: () => call("load", () => structuredClone({ state: this.state, pending: [...this.pending.values()] })).finally(afterLoad),
      add: ({ producer, seq, update }) => call("add", () => {
        assert.ok(typeof producer === "string" && Number.isSafeInteger(seq) && update instanceof Uint8Array);
        this.pending.set(key({ producer, seq }), { producer, seq, update: update.slice() });
      }),
      save: (...args) => call("save", () => save(...args)),
    };
  }
}
