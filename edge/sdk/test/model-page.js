// A page with an instance of the SDK of its own, whose timers, clocks and events a test controls.
import * as Y from "yjs";
import { tool } from "./documents.js";

const contents = ["", "/yjs", "/loro"].map((entry) => `export * from "@ursula/sdk${entry}";`).join("");
const { outputFiles: [bundle] } = tool("esbuild").buildSync({
  stdin: { contents, resolveDir: new URL(".", import.meta.url).pathname }, bundle: true, format: "cjs", external: ["yjs"], write: false,
});
const load = new Function("module", "require", "setTimeout", "clearTimeout", "Date", "performance", "BroadcastChannel", bundle.text);

export class Page {
  #timers = new Set();
  #ahead = { running: 0, wall: 0 };
  #throttle; // while the page is hidden
  #frozen;
  #countdown;

  constructor() {
    const [page, module] = [this, {}];
    class PageDate extends Date {
      static now = () => Date.now() + page.#ahead.wall;
    }
    class Channel extends BroadcastChannel {
      set onmessage(listener) {
        super.onmessage = (event) => page.hold().then(() => listener(event));
      }
    }
    load(module, () => Y, this.#setTimeout, this.#clearTimeout, PageDate, { now: this.#now }, Channel);
    this.sdk = module.exports;
  }

  #now = () => performance.now() + this.#ahead.running;

  #setTimeout = (callback, ms = 0) => {
    const timer = setTimeout(() => ((timer.due = -Infinity), this.#throttle || this.#fire()), ms);
    this.#timers.add(Object.assign(timer, { callback, due: this.#now() + ms }));
    return timer;
  };

  #clearTimeout = (timer) => (clearTimeout(timer), this.#timers.delete(timer));

  #fire() {
    for (const timer of [...this.#timers]) if (!this.#frozen && timer.due <= this.#now() && this.#clearTimeout(timer)) timer.callback();
  }

  // Timers then fire only at this interval, by default never. Other events still arrive.
  hide(everyMs = 2 ** 31 - 1) {
    clearInterval(this.#throttle);
    this.#throttle = setInterval(() => this.#fire(), everyMs).unref();
  }

  show() {
    this.#throttle = clearInterval(this.#throttle);
    this.#fire();
  }

  // Lets time pass at once.
  pass(ms) {
    this.#ahead.running += ms;
    this.setClock(ms);
  }

  // Moves only the wall clock, as a sleep of the device does too.
  setClock(ms) {
    this.#ahead.wall += ms;
  }

  get frozen() {
    return Boolean(this.#frozen);
  }

  // Holds back timers and events until `thaw`, after so many more events.
  freeze(events = 0) {
    if (events > 0) this.#countdown = events;
    else this.#frozen ??= { held: [] };
  }

  // Overdue timers fire before the events that have arrived meanwhile.
  thaw() {
    const held = this.#frozen?.held;
    this.#frozen = this.#countdown = undefined;
    if (held) this.#fire();
    for (const release of held ?? []) release();
  }

  // Settles as `work` does, but not while the page is frozen.
  async hold(work) {
    try {
      return await work;
    } finally {
      if (this.#countdown-- === 0) this.freeze();
      if (this.#frozen) await new Promise((resolve) => this.#frozen.held.push(resolve));
    }
  }

  network = (send = fetch) => async (url, init) => {
    const response = await this.hold(send(url, init));
    if (!new URL(url).searchParams.has("live")) return response;
    return new Response(response.body?.pipeThrough(new TransformStream({ transform: async (chunk, out) => out.enqueue(await this.hold(chunk)) })), response);
  };

  storage = (storage) => storage && Object.fromEntries(Object.entries(storage).map(([name, call]) => [name, (...args) => this.hold(call(...args))]));
}
