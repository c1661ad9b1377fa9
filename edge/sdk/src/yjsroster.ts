// The awareness protocol of Yjs. It works on the public fields of an `Awareness`, so the SDK does not depend on
// y-protocols.
import { concat, decodeText, encodeText } from "./bytes.js";
import { FrameReader, toFrames, varUint } from "./frames.js";
import type { Message, Roster } from "./provider/presence.js";

type State = Record<string, unknown>;

interface Changes {
  added: number[];
  updated: number[];
  removed: number[];
}

/** What a provider uses of the class `Awareness` of `y-protocols/awareness`. */
export interface Awareness {
  readonly clientID: number;
  readonly states: Map<number, State>;
  readonly meta: Map<number, { clock: number; lastUpdated: number }>;
  getLocalState(): State | null;
  setLocalState(state: State | null): void;
  on(event: "update", listener: (changes: Changes) => void): void;
  off(event: "update", listener: (changes: Changes) => void): void;
  emit(event: "change" | "update", values: [changes: Changes, origin: unknown]): void;
}

interface Entry {
  client: number;
  clock: number;
  /** `null` removes the client. */
  state: State | null;
}

const encode = ({ client, clock, state }: Entry): Uint8Array =>
  concat([varUint(1), varUint(client), varUint(clock), toFrames([encodeText(JSON.stringify(state))])]);

function decode(update: Uint8Array): Entry[] {
  const [reader, entries] = [new FrameReader(update), [] as Entry[]];
  try {
    for (let count = reader.varUint(); count > 0; count--) {
      entries.push({
        client: reader.varUint(),
        clock: reader.varUint(),
        state: JSON.parse(decodeText(reader.frame())) as State | null,
      });
    }
  } catch (cause) {
    throw new TypeError("skipped a presence message that is no awareness update", { cause });
  }
  return entries;
}

/** For each `Awareness`, the clients that each of its providers hears. */
const heard = new WeakMap<Awareness, Set<Set<number>>>();

/** An `Awareness` times out the states of others by itself. */
export class YjsRoster implements Roster {
  readonly channel = "default";
  readonly timeoutMs = 30_000;
  /** The clients whose states have arrived here. */
  readonly #others = new Set<number>();
  #hadState = false;

  constructor(
    private readonly awareness: Awareness,
    private readonly origin: unknown,
  ) {}

  observe(changed: () => void): () => void {
    const onUpdate = ({ added, updated, removed }: Changes): void => {
      for (const client of removed) this.#others.delete(client);
      if ([added, updated, removed].some((clients) => clients.includes(this.awareness.clientID))) changed();
    };
    this.awareness.on("update", onUpdate);
    heard.set(this.awareness, (heard.get(this.awareness) ?? new Set<Set<number>>()).add(this.#others));
    return () => {
      this.awareness.off("update", onUpdate);
      heard.get(this.awareness)?.delete(this.#others);
    };
  }

  renew(): void {
    // The clock may have been set back.
    for (const meta of this.awareness.meta.values()) meta.lastUpdated = Math.min(meta.lastUpdated, Date.now());
    const state = this.awareness.getLocalState();
    if (state) this.awareness.setLocalState(state);
  }

  state(): Uint8Array[] {
    const state = this.awareness.getLocalState();
    this.#hadState ||= state !== null;
    return this.#hadState ? [this.#own(state)] : [];
  }

  /** At the same clock a removal wins, in either order. */
  farewell(): Uint8Array[] {
    return [this.#own(null)];
  }

  apply(update: Uint8Array, { ageMs }: Message): boolean {
    const { clientID, states, meta } = this.awareness;
    const changes: Changes = { added: [], updated: [], removed: [] };
    const different: number[] = [];
    let removedHere = false;
    for (const { client, clock, state } of decode(update)) {
      const [known, before] = [meta.get(client)?.clock ?? -1, states.get(client)];
      if (client === clientID) {
        // An echo, or this client's previous provider, which the next update must outrank.
        if (clock > known) meta.set(client, { clock, lastUpdated: Date.now() });
        removedHere ||= clock >= known && state === null;
        continue;
      }
      if (state !== null && (before !== undefined || clock > known)) this.#others.add(client);
      if (clock < known || (clock === known && state !== null)) continue;
      meta.set(client, { clock, lastUpdated: Date.now() - ageMs });
      if (state === null) {
        if (states.delete(client)) changes.removed.push(client);
        continue;
      }
      states.set(client, state);
      changes[before === undefined ? "added" : "updated"].push(client);
      if (before !== undefined && JSON.stringify(before) !== JSON.stringify(state)) different.push(client);
    }
    this.#announce(changes, different);
    return removedHere || changes.added.length > 0; // the official provider sends no greeting
  }

  /** Their clocks go too, so that the same states count again after a reconnect. */
  forget(): void {
    const { states, meta } = this.awareness;
    const [clients, providers] = [[...this.#others], [...(heard.get(this.awareness) ?? [])]];
    this.#others.clear();
    const removed = clients.filter(
      (client) => !providers.some((others) => others.has(client)) && states.delete(client),
    );
    try {
      this.#announce({ added: [], updated: [], removed }, []); // other providers encode the clocks
    } finally {
      for (const client of removed) meta.delete(client);
    }
  }

  #own(state: State | null): Uint8Array {
    const { clientID, meta } = this.awareness;
    return encode({ client: clientID, clock: meta.get(clientID)?.clock ?? 0, state });
  }

  /** An observer that throws must not keep the second event from providers. */
  #announce(changes: Changes, different: number[]): void {
    try {
      this.#emit("change", { ...changes, updated: different });
    } finally {
      this.#emit("update", changes);
    }
  }

  #emit(event: "change" | "update", changes: Changes): void {
    if (changes.added.length + changes.updated.length + changes.removed.length > 0)
      this.awareness.emit(event, [changes, this.origin]);
  }
}
