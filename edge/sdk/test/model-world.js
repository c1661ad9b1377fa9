// One document on the real server, the devices that edit it, and what they have been promised. It sees providers only through their API.
import assert from "node:assert/strict";
import { setImmediate as turn, setTimeout as pause } from "node:timers/promises";
import { Bucket, Stream } from "@ursula/sdk";
import { Disk, Gate, Link } from "./model-faults.js";
import { Page } from "./model-page.js";
import { backoff, fresh, json, server, token } from "./setup.js";

/** The device of each tab. The first two share a storage, and the last has none. */
export const deviceOfTab = [0, 0, 1, 2];

// The model shortens timers, and a request that timed out could take effect later.
const bucket = new Bucket(server, { token, backoff, timeoutMs: 1e8 });

export const message = (update) => Buffer.from(update).toString("base64");
const names = (edits) => edits.map((edit) => edit.name).join(", ");

// One page load. `retired` tabs and devices have known a stream that another has replaced.
class Tab {
  page = new Page();
  alive = true;
  retired = false;
  unaware = false; // the server has lost data, and this tab may not know
  withheld = []; // updates that its imports wait for
  uncommitted = [];

  constructor(world, device, fault, doc) {
    Object.assign(this, { world, device, doc, link: new Link(world.gate, fault) });
  }

  connect() {
    const { crdt, name, settings, violations } = this.world;
    const [{ page }, connect] = [this, crdt.connectIn(this.page)];
    const client = new page.sdk.Bucket(server, { token, backoff: { initialDelay: 2, maxDelay: 30 }, timeoutMs: 1e8, fetch: page.network(this.link.fetch) });
    const onStatus = (s) => {
      const consistent = s.unsaved <= s.pending && s.error === (s.readError ?? s.writeError) && (!s.synced || (s.connection === "online" && s.loaded && s.pending === 0 && !s.gone));
      if (!consistent) violations.push(s);
    };
    // A device that has had the document must not create it again, whatever this option says.
    const create = this.device.loaded && !this.device.failed;
    const storage = page.storage(this.device.disk?.storage(() => this.alive, { atomic: settings.atomic, afterLoad: () => this.afterLoad?.() }));
    this.provider = connect(this.doc, client.stream(name), { storage, create, snapshotEvery: settings.snapshotEvery, trim: settings.trim, keepHistory: this.world.keepHistory, onStatus, onError() {} });
    if (settings.list) this.neighbour = connect(crdt.create(), client.stream(`${name}-neighbour`), { onError() {} }); // both are read on one list request
  }

  get status() {
    return this.provider.status;
  }

  // A tab that could not read its storage cannot know that the device had another document.
  get outdated() {
    return this.retired || (this.device.retired && !this.device.failed);
  }

  get edits() {
    return this.world.edits.filter((edit) => edit.isIn(this.doc) && !this.uncommitted.includes(edit));
  }

  commit() {
    this.world.crdt.commit(this.doc);
    this.uncommitted = [];
  }

  // Nothing that the page does from now on has an effect.
  kill() {
    this.alive = false;
    this.link.fault = "offline";
    this.page.thaw();
    this.page.show();
    for (const provider of [this.provider, this.neighbour]) provider?.destroy().catch(() => {});
  }
}

export class World {
  gate = new Gate();
  state = "open"; // or "closed", "deleted"
  generation = 0;
  backup = []; // the updates of the stream when it was deleted
  devices = [{ disk: new Disk() }, { disk: new Disk() }, {}].map((device) => ({ ...device, loaded: false, failed: false, since: 0 }));
  tabs = deviceOfTab.map(() => undefined);
  faults = deviceOfTab.map(() => "none");
  withheld = []; // updates that orphans in the stream wait for
  edits = [];
  promised = new Set(); // edits that must not be lost
  violations = [];
  shown; // after a rollback, a HEAD of the stream that tabs take it for
  rollbackEvidenceBytes = 0; // how much a provider must read to notice a rollback that no failed request has announced
  #ids = 0;

  // `count` records that a case has been reached.
  constructor(crdt, settings, { patienceMs, count }) {
    const name = fresh() + (settings.muted ? "-muted" : "");
    Object.assign(this, { crdt, settings, patienceMs, count, name, stream: bucket.stream(name) });
  }

  async create(identity, updates = []) {
    const headers = { Authorization: `Bearer ${token}`, "Content-Type": json, ...(identity && { "Stream-Identity": identity }) };
    const response = await fetch(this.stream.url, { method: "PUT", headers, body: updates.length > 0 ? JSON.stringify(updates.map(message)) : undefined });
    assert.equal(response.status, 201, "nobody else has created the stream");
    [this.gate.send, this.shown] = [fetch, undefined];
    [this.state, this.identity] = ["open", (await this.stream.head()).identity];
  }

  get open() {
    return this.tabs.filter(Boolean);
  }

  nextId = () => ++this.#ids;

  // Returns the tab in a place, which is opened or thawed if need be. `prepare` runs before it connects.
  tab(place, prepare) {
    this.tabs[place]?.page.thaw();
    if (this.tabs[place]) return this.tabs[place];
    const tab = (this.tabs[place] = new Tab(this, this.devices[deviceOfTab[place]], this.faults[place], this.crdt.create(this.nextId())));
    prepare?.(tab);
    tab.connect();
    return tab;
  }

  // Removes a tab from its place.
  take(place) {
    const tab = this.tabs[place];
    this.tabs[place] = undefined;
    if (tab.status.loaded && tab.device.disk) tab.device.loaded = true;
    return tab;
  }

  record(tab, name, edit) {
    const entry = { ...edit, name, device: tab?.device, early: tab && !tab.provider?.status.loaded, retired: tab?.outdated };
    this.edits.push(entry);
    return entry;
  }

  promise(edits) {
    for (const edit of edits) this.promised.add(edit);
  }

  async until(what, holds) {
    const deadline = performance.now() + this.patienceMs;
    // Some conditions download the document. Constant polling would take the CPU from the providers that it waits for.
    for (let ms = 2; !(await holds()); await pause((ms = Math.min(1.5 * ms, 50)))) {
      if (performance.now() > deadline) assert.fail(`it never happened that ${what}: ${JSON.stringify(this.tabs.map((tab) => tab?.status), (_, value) => (value instanceof Error ? String(value) : value))}`);
    }
  }

  // Reads the stream as a new client would, but without a provider.
  async published() {
    const { snapshot, messages, offset } = this.state === "deleted" ? { messages: [] } : await this.stream.bootstrap();
    const [doc, updates] = [this.crdt.passive(), []];
    for (const update of [snapshot?.data, ...messages.map((text) => typeof text === "string" && Buffer.from(text, "base64"))]) {
      try {
        if (update) updates.push((this.crdt.apply(doc, update), update));
      } catch {
        // a stray message
      }
    }
    // If a storage fails, nothing may record which stream an edit is for that was made before its tab knew one.
    const leaked = this.edits.filter((edit) => edit.retired && !(edit.early && edit.device.failed) && edit.isIn(doc));
    assert.ok(leaked.length === 0, `edits of a deleted document are in its successor: ${names(leaked)}`);
    if (snapshot) this.count("snapshot");
    this.crdt.finish(doc);
    return { doc, updates, offset, waiting: this.crdt.waits(doc, updates), unreadable: snapshot && updates[0] !== snapshot.data };
  }

  // Adds to a document what a reload without a network would show. It has a URL of its own, so that one document can take copies of several streams.
  async reopen(disk, doc = this.crdt.create()) {
    const offline = new Stream(`${this.stream.url}-${this.nextId()}`, { backoff, fetch: () => Promise.reject(new TypeError("fetch failed")) });
    const copy = disk.copy();
    let alive = true;
    const provider = this.crdt.connect(doc, offline, { storage: copy.storage(() => alive), onError() {} });
    try {
      await this.until("a storage was loaded offline", async () => (await turn(), provider.status.localLoaded));
    } finally {
      alive = false;
      provider.destroy().catch(() => {});
    }
    return doc;
  }

  expect(doc, edits, rule) {
    const missing = [...edits].filter((edit) => !edit.isIn(doc));
    assert.ok(missing.length === 0, `${rule}, but these are missing: ${names(missing)}`);
  }

  // Checks that the server and the storages together have every promised edit. Edits move from storages to the server, so those are read first.
  async audit() {
    const disks = this.devices.flatMap(({ disk }) => disk?.copy() ?? []);
    const { doc } = await this.published();
    for (const disk of disks) if ([...this.promised].some((edit) => !edit.isIn(doc))) await this.reopen(disk, doc);
    this.expect(doc, this.promised, "what was stored or flushed is never lost");
  }

  // Destroys data on purpose. Promises then hold for what the server still has, and for what a device has in its storage and in all of its tabs.
  async lose(destroy) {
    await this.gate.alone(async () => {
      await this.audit();
      const before = await this.published();
      await destroy(before);
      const [after, kept] = [await this.published(), new Set()];
      for (const device of this.devices.filter(({ disk }) => disk)) {
        const docs = [await this.reopen(device.disk), ...this.open.filter((tab) => tab.device === device).map((tab) => tab.doc)];
        for (const edit of this.edits) if (docs.every((doc) => edit.isIn(doc))) kept.add(edit);
      }
      this.promised = new Set(this.edits.filter((edit) => kept.has(edit) || edit.isIn(after.doc)));
    });
  }

  // Marks everything of the deleted stream, before another takes its name.
  retire() {
    const old = this.crdt.passive();
    for (const update of this.backup) this.crdt.apply(old, update);
    for (const tab of this.open.filter(({ status }) => status.loaded)) [tab.retired, tab.device.loaded] = [true, Boolean(tab.device.disk)];
    for (const device of this.devices) device.retired ||= device.loaded && !device.failed;
    for (const edit of this.edits) {
      edit.retired ||= edit.isIn(old) || edit.device?.retired || this.open.some((tab) => tab.retired && edit.isIn(tab.doc));
    }
    [this.generation, this.backup, this.withheld] = [this.generation + 1, [], []];
  }
}
