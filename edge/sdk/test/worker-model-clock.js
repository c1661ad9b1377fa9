// Virtual time for the worker's model, and processes that can block and die. Time stands still while the server answers, so load changes no history.
import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate as turn } from "node:timers/promises";

const current = new AsyncLocalStorage();

// Code that runs in a Process gets that process's clock, timers and random numbers.
function replace(object, name, virtual) {
  const real = object[name].bind(object);
  object[name] = (...args) => (current.getStore() ? virtual(current.getStore(), ...args) : real(...args));
}
replace(performance, "now", (process) => process.now);
replace(Date, "now", (process) => process.now);
replace(Math, "random", (process) => process.random.next());
replace(globalThis, "clearTimeout", (_, event) => event?.cancel());

// The processes share one copy of the SDK, in which any response fires all overdue timers, also those of a blocked process.
const { Timer } = await import(new URL("clock.js", import.meta.resolve("@ursula/sdk")));
const { fire } = Timer.prototype;
let firing = false;
Timer.prototype.fire = function () {
  if (firing) fire.call(this);
};
replace(globalThis, "setTimeout", (process, callback, ms) => process.after(Math.max(Math.ceil(ms), 1), () => {
  firing = true;
  callback();
  firing = false;
}));

export class Random {
  #state;

  constructor(seed) {
    this.#state = BigInt(seed);
    for (let i = 0; i < 3; i++) this.next(); // neighbouring seeds begin alike
  }

  // A linear congruential generator with Knuth's constants.
  next() {
    this.#state = BigInt.asUintN(64, this.#state * 6364136223846793005n + 1442695040888963407n);
    return Number(this.#state >> 32n) / 2 ** 32;
  }

  below = (limit) => Math.floor(this.next() * limit);
  pick = (...choices) => choices[this.below(choices.length)];
  fork = () => new Random(this.below(2 ** 32));
}

export class Clock {
  now = 0;
  #events = [];
  #scheduled = 0;

  // Events of one time run in the order in which they were scheduled. The next one waits for the promise of `action`.
  at(time, action) {
    const event = { time, action, cancel: () => (event.action = undefined) };
    this.#events.splice(this.#events.findLastIndex((other) => other.time <= time) + 1, 0, event);
    this.#scheduled++;
    return event;
  }

  // Runs the events up to a time, and calls `onTick` before each advance, with its length.
  async run(until, onTick) {
    for (;;) {
      await this.#settle();
      while (this.#events.length > 0 && !this.#events[0].action) this.#events.shift();
      const time = Math.min(this.#events[0]?.time ?? Infinity, until);
      if (time > this.now) onTick(time - this.now);
      this.now = time;
      if (this.#events[0]?.time !== time) return;
      await this.#events.shift().action();
    }
  }

  // Processes do no I/O, but reading the body of a Response may take some turns of the event loop.
  async #settle() {
    for (let quiet = 0; quiet < 3; quiet++) {
      const before = this.#scheduled;
      await turn();
      if (this.#scheduled !== before) quiet = 0;
    }
  }
}

// A process that blocks takes no input, so it runs ahead of the clock. What it does then takes effect when the clock has caught up.
export class Process {
  dead = false;
  #busyUntil = 0;

  constructor(clock, random) {
    Object.assign(this, { clock, random });
  }

  get now() { return Math.max(this.clock.now, this.#busyUntil); }
  get blocked() { return this.#busyUntil > this.clock.now; }
  // Its overdue timers, and the shortest that these set, may be still to come.
  get catchingUp() { return this.#busyUntil + 2 >= this.clock.now; }

  block(ms) {
    this.#busyUntil = this.now + ms;
  }

  // Runs `input` in the process, when that is not blocked.
  after(ms, input) {
    const attempt = () => {
      if (this.dead) return;
      if (this.blocked) event = this.clock.at(this.#busyUntil, attempt);
      else current.run(this, () => void input());
    };
    let event = this.clock.at((current.getStore() === this ? this.now : this.clock.now) + ms, attempt);
    return { cancel: () => event.cancel() };
  }

  // Runs `output` outside the process, unless that has died before.
  emit(output) {
    this.clock.at(this.now, () => this.dead || output());
  }
}
