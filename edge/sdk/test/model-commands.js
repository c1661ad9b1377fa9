// What can happen to a document, and what a provider must do then. A command is an array of a name and arguments, and is valid in any state.
import assert from "node:assert/strict";
import { setImmediate as turn, setTimeout as pause } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { contentOf, textOf, viewOf } from "./model-crdts.js";
import { Disk, faults, sizeLimit } from "./model-faults.js";
import { disguise, lastMessageBytes, rollBack, storedSize } from "./model-rollback.js";
import { deviceOfTab, message, World } from "./model-world.js";
import { json } from "./setup.js";

const letter = (id) => String.fromCharCode(0x4e00 + id); // unique for each edit
const works = (tab) => ["none", "lossy", "slow reads", "slow writes"].includes(tab.link.fault);
const mayBeReplaced = (world, tab) => tab.retired || tab.device.since < world.generation;

// A storage that has failed can end up with another document than its tab. The tab must say so.
const saves = (world, tab) => tab.device.disk?.failing.length === 0 && !(tab.device.failed && mayBeReplaced(world, tab) && tab.status.storageError);

// A tab that would be synced, if no updates of the stream waited for missing ones.
const waits = (status) => /wait for others/.test(status.readError);
const done = (status) => status.synced || (waits(status) && status.connection === "online" && status.pending === 0 && !status.writeError);

// Lets providers handle what has already reached them.
async function drain() {
  for (let n = 0; n < 5; n++) await turn();
}

// Returns two updates of an outside author. The second depends on the first.
function foreign(world, tab, invisible) {
  const id = world.nextId();
  const author = world.crdt.create(id);
  const steps = [(text) => text.insert(0, letter(id)), (text) => (invisible ? text.delete(0, 1) : text.insert(1, letter(world.nextId())))];
  return steps.map((step, n) => world.record(tab, `foreign ${id}.${n}`, world.crdt.change(author, () => step(author.getText("t")))));
}

function edit(world, tab, how) {
  const { crdt } = world;
  const [id, text, map] = [world.nextId(), tab.doc.getText("t"), tab.doc.getMap("m")];
  const change = (work) => (tab.commit(), world.record(tab, `${how} ${id}`, crdt.change(tab.doc, work)));
  const receive = (...edits) => (tab.commit(), edits.forEach(({ update }) => crdt.apply(tab.doc, update)));
  const paragraph = () => tab.doc.getMap("n").get("paragraph");
  const ways = {
    insert: () => change(() => text.insert(id % (text.length + 1), letter(id))),
    delete: () => text.length > 0 && change(() => text.delete(id % text.length, 1)),
    set: () => change(() => map.set(`key ${id % 2}`, id)),
    large: () => change(() => map.set(`key ${id}`, Array.from({ length: sizeLimit }, (_, n) => letter((n * n + id) % 9973)).join(""))),
    "bold paragraph": () => paragraph() && change(() => crdt.format(paragraph(), 0, 1, true)),
    "plain paragraph": () => paragraph() && change(() => crdt.format(paragraph(), 0, 1, false)),
    paragraph: () => change(() => crdt.addText(tab.doc.getMap("n"), "paragraph").insert(0, letter(id).repeat(3))),
    bold: () => text.length > 0 && change(() => crdt.format(text, 0, Math.min(text.length, 2), true)),
    plain: () => text.length > 0 && change(() => crdt.format(text, 0, Math.min(text.length, 2), false)),
    format: () => text.length > 0 && change(() => crdt.format(text, id % text.length, text.length, id % 3 > 0)),
    nest: () => change(() => crdt.nest(tab.doc.getMap("n"), `key ${id % 2}`, letter(id))),
    unnest: () => change(() => tab.doc.getMap("n").delete(`key ${id % 2}`)),
    uncommitted() {
      map.set(`key ${id}`, id);
      tab.uncommitted.push(world.record(tab, `${how} ${id}`, { isIn: (doc) => doc.getMap("m").get(`key ${id}`) === id }));
    },
    import: () => receive(...foreign(world, tab)),
    "import in reverse": () => receive(...foreign(world, tab).reverse()),
    "import nothing visible": () => receive(...foreign(world, tab, true).reverse()),
    "import an orphan"() {
      const [first, second] = foreign(world, tab);
      tab.withheld.push(first);
      receive(second);
    },
    "import the rest": () => receive(...tab.withheld.splice(0)),
  };
  ways[how]();
}

// If no request has failed and the stream ends at the same offset again, a provider compares this many bytes at most.
const comparedBytes = { idle: 1 << 10, flush: 16 << 10 };

// Appends an update if a check of this limit cannot reveal the last rollback. Every provider must then notice the rollback.
async function revealRollback(world, limit) {
  if (world.rollbackEvidenceBytes <= limit) return;
  world.rollbackEvidenceBytes = 0;
  await append(world, message(foreign(world)[0].update));
}

// Holds the status to its word.
async function believe(world, tab) {
  await Promise.resolve(); // events of the document
  const { status, edits } = tab;
  if (status.gone) tab.unaware = false;
  if (tab.unaware) return;
  // `unsaved` leaves out what the server had before a deletion.
  const stored = tab.device.disk && status.localLoaded && status.unsaved === 0 && !(status.gone && status.storageError);
  if (stored) world.promise(edits.filter((edit) => edit.device === tab.device));
  if (status.synced) world.expect((await world.published()).doc, edits, "the server has every edit of a tab that is synced");
}

// Clients that are synced at one offset show the same document. A status has no offset, so the tab gets time to reach the tail.
const agree = (world, tab, ...known) => world.until("a synced tab showed the stream's document, and all of it", async () => {
  const { doc, waiting } = known.pop() ?? (await world.published());
  return !tab.status.synced || (!waiting && isDeepStrictEqual(viewOf(tab.doc), viewOf(doc)));
});

async function flush(world, tab) {
  await revealRollback(world, comparedBytes.flush);
  await drain();
  const [fault, failures, stop] = [faults[tab.link.fault], tab.link.failures, new AbortController()];
  const edits = [...tab.edits, ...tab.uncommitted.splice(0)];
  let outcome;
  tab.provider.flush({ signal: stop.signal }).then(() => (outcome = {}), (error) => (outcome = { error }));
  const temporary = fault.answer && !fault.refusal;
  await world.until("a flush ended, or was retried", () => outcome || (temporary && tab.link.failures > failures + 2));
  stop.abort(new Error("the caller has given up"));
  await world.until("a flush ended with its signal", () => outcome);
  const { error } = outcome;
  if (!error) {
    const published = await world.published();
    world.expect(published.doc, edits, "a new client sees every edit after a flush");
    world.promise(edits);
    tab.unaware = false;
    await agree(world, tab, published);
    return world.count("flush resolved");
  }
  if (error === stop.signal.reason) return world.count("flush aborted");
  // The SDK reports the refusal of a HEAD, which has no code, only after a GET for its reason. So one such refusal can outlast its fault.
  if (error.status !== undefined && error.status === tab.link.refusedHead && error.code === "" && error.status !== fault.refusal) {
    tab.link.refusedHead = undefined;
    return flush(world, tab);
  }
  if (tab.device.failed && /cannot be read.*cannot load/.test(error.message)) return world.count("flush rejected");
  if (mayBeReplaced(world, tab) && /cannot be read.*another document/.test(error.message)) return world.count("flush rejected");
  const refusal = tab.link.fault === "size limit" ? 413 : fault.refusal;
  const replaced = mayBeReplaced(world, tab) && tab.status.gone === "replaced";
  assert.ok((refusal && error.status === refusal) || fault.ambiguous || world.state !== "open" || replaced, `a flush was rejected without a refusal: ${error}`);
  world.count("flush rejected");
}

// Waits until the status says what is the case.
async function settle(world, tab) {
  const { answer, writes, refusal } = faults[tab.link.fault];
  const until = (what, holds) => world.until(`tab ${world.tabs.indexOf(tab)} ${what}`, () => holds(tab.status));
  const replaced = (status) => status.gone === "replaced" && mayBeReplaced(world, tab);
  const undecided = (status) => tab.device.failed && /not created until/.test(status.connectionError); // whether it may create the stream
  await revealRollback(world, comparedBytes.idle);
  await drain();
  await until("saved its edits", (s) => !saves(world, tab) || (s.localLoaded && s.unsaved === 0));
  if (answer && !writes) {
    if (refusal) await until(`reported the ${refusal}`, (s) => !s.synced && (s.readError?.status === refusal || replaced(s) || undecided(s)));
    else await until("went offline", (s) => !s.synced && (s.connection !== "online" || replaced(s)));
  } else if (world.state === "deleted") {
    await until("reported the deletion", (s) => s.gone === "missing" || replaced(s) || undecided(s));
  } else if (tab.outdated) {
    await until("reported the other stream", replaced);
  } else {
    const { doc } = await world.published();
    const theirs = world.edits.filter((edit) => edit.isIn(doc));
    await until("caught up", (s) => replaced(s) || (s.loaded && s.closed === (world.state === "closed") && !s.gone && (!s.readError || waits(s)) && theirs.every((edit) => edit.isIn(tab.doc))));
    if (world.state === "open" && works(tab)) await until("was synced", (s) => replaced(s) || done(s));
    else if (world.state === "open" && refusal) await until(`reported the ${refusal} of its writes`, (s) => replaced(s) || s.pending === 0 || s.writeError?.status === refusal);
  }
  await believe(world, tab);
}

async function close(world, place) {
  const tab = world.tabs[place];
  if (!tab) return;
  const edits = [...tab.edits, ...tab.uncommitted];
  let closed = false;
  tab.page.thaw();
  tab.provider.destroy().catch(() => {}).then(() => (closed = true));
  await world.until("destroy() ended", () => closed);
  // A tab that is closing cannot merge another's state, so it relies on the server for what that has acknowledged.
  const shared = tab.unaware && tab.device === world.devices[0];
  if (saves(world, tab) && !shared) world.promise(edits);
  world.take(place).kill();
  await world.audit();
}

async function crash(world, place) {
  if (!world.tabs[place]) return;
  world.take(place).kill();
  await world.audit();
}

// Deletes the stream. With the same identity and a prefix of its messages, `change` emulates a restore.
async function loseOnServer(world, change) {
  await world.lose(async (before) => {
    const updates = world.state === "deleted" ? world.backup : before.updates;
    if (world.state !== "deleted") await world.stream.handle().delete();
    [world.state, world.backup] = ["deleted", updates];
    for (const edits of world.withheld) edits.length = 1; // the orphan itself may be lost
    await change?.(updates);
    for (const tab of world.open) tab.unaware = true;
  });
}

const append = (world, value) => world.state === "open" && world.stream.append(JSON.stringify([value]), { contentType: json });

// Has a client that is none of the tabs upload its document. With `snapshotEvery: 1`, it replaces the snapshot.
async function visit(world, doc, snapshotEvery) {
  const provider = world.crdt.connect(doc, world.stream, { snapshotEvery, onError() {} });
  await provider.flush().finally(() => provider.destroy());
}

// Changes the content of an open stream, and leaves its offsets valid.
const loseSilently = (world, change) => world.state === "open" && world.lose(async (before) => {
  for (const edits of world.withheld) edits.length = 1;
  await change(before);
  for (const tab of world.open) tab.unaware = true;
});

const commands = {
  edit: (world, place, how) => edit(world, world.tab(place), how),
  flush: (world, place) => flush(world, world.tab(place)),
  believe: (world, place) => believe(world, world.tab(place)),
  settle: (world, place) => settle(world, world.tab(place)),
  wait: (_, ms) => pause(ms),
  "keep history": (world) => void (world.keepHistory = true), // in the tabs that open later
  close,
  crash,
  async reload(world, place, how) {
    await close(world, place);
    world.tab(place, (tab) => how && edit(world, tab, how));
  },

  async network(world, place, fault) {
    world.faults[place] = fault;
    await world.gate.alone(() => world.tabs[place] && (world.tabs[place].link.fault = fault));
    await drain();
  },
  cut: (world, place) => world.tabs[place]?.link.cut(),
  hide: (world, place) => world.tab(place).page.hide(200),
  show: (world, place) => world.tab(place).page.show(),
  clock: (world, place, ms) => world.tab(place).page.setClock(ms),
  // It lasts until the next command that uses the tab. A tab that is still connecting gets some more events first.
  async freeze(world, place, events) {
    const tab = world.tab(place);
    tab.page.freeze(events);
    await world.until("a tab froze, or had connected", () => tab.page.frozen || tab.status.connection !== "connecting");
    tab.page.freeze();
    tab.page.pass(300_000);
  },
  sleep(world, place) {
    const { page, link } = world.tab(place);
    page.freeze();
    page.setClock(600_000);
    link.cut();
  },
  storage(world, device, failing) {
    world.devices[device].disk.failing = failing;
    world.devices[device].failed ||= failing.length > 0;
  },
  async erase(world, device, everything) {
    const places = deviceOfTab.flatMap((owner, place) => (owner === device ? place : []));
    for (const place of places.slice(1)) await close(world, place);
    const tab = world.tab(places[0]);
    tab.device.disk.failing = [];
    await world.audit();
    const [{ gone, loaded }, { disk, failed }] = [tab.status, tab.device];
    await tab.provider.erase({ everything });
    world.take(places[0]).kill();
    const left = await world.reopen(disk);
    // A provider whose document is gone spares what may be a successor's. A stored state of its own rules that out.
    const hasOwnState = (loaded || tab.device.loaded) && !failed;
    if (everything || !gone || hasOwnState) assert.deepEqual(contentOf(left), { text: "", map: {} }, "nothing is left after erase()");
    else if (!mayBeReplaced(world, tab) || !failed) assert.ok(!tab.edits.some((edit) => edit.isIn(left)), "no edit of a document is left after its erase()");
    world.devices[device] = { disk: new Disk(), loaded: false, failed: false, since: world.generation };
    world.promised.clear();
    await world.lose(() => {});
  },

  stray: (world, value) => append(world, value),
  async orphan(world) {
    if (world.state !== "open") return;
    const edits = foreign(world);
    world.withheld.push(edits);
    await append(world, message(edits[1].update));
  },
  async "adopt orphans"(world) {
    for (const edits of world.state === "open" ? world.withheld.splice(0) : []) {
      await append(world, message(edits[0].update));
      world.promise(edits);
    }
  },
  async compact(world) {
    const { doc, updates, offset } = await world.published();
    const snapshot = updates.length > 0 && world.crdt.snapshot(doc, updates);
    if (snapshot) await world.stream.publishSnapshot(offset, snapshot).then(() => world.stream.trim(offset)).catch((error) => assert.ok([409, 410].includes(error.status), error));
  },

  "foreign snapshot": (world, kind, replacedBy) => loseSilently(world, async ({ doc, updates }) => {
    const { crdt, stream } = world;
    const [earlier, editor] = [crdt.passive(), crdt.create(world.nextId())];
    for (const update of updates.slice(0, -1)) crdt.apply(earlier, update);
    crdt.finish(earlier);
    const { offset } = await append(world, message(foreign(world)[0].update)); // there is one snapshot for each offset
    await stream.publishSnapshot(offset, crdt.exports[kind](doc, earlier));
    // A Loro client that starts from a shallow snapshot stays unable to merge, and the model reads no history. So the publisher makes up for these.
    if (["shallow", "other encoding"].includes(kind)) await append(world, message(crdt.exports.whole(doc)));
    if (replacedBy === "nobody" && !(await world.published()).unreadable) return;
    const padding = replacedBy === "a large editor" ? Array.from({ length: 8000 }, (_, n) => letter((n * n) % 19_997)).join("") : "x";
    world.record(undefined, "padding", crdt.change(editor, () => editor.getText("padding").insert(0, padding)));
    await visit(world, editor, 1);
    if (replacedBy !== "release 0.6") return;
    const { snapshot, messages } = await stream.bootstrap();
    await stream.publishSnapshot((await append(world, "?")).offset, snapshot.data, { contentType: "application/octet-stream; mirror=1" });
    for (const text of messages) await append(world, text);
  }),
  // Other updates take the place of the lost ones, and end at the same offset if they fit. Base64 may have spaces.
  rollback: (world, count, unnoticed) => loseSilently(world, async () => {
    const shown = world.shown ?? (await world.stream.head());
    for (const { link, page } of world.open) {
      link[unnoticed ? "end" : "cut"]();
      page.pass(2500);
    }
    const evidenceBytes = await lastMessageBytes(world.stream);
    for (const lost of await rollBack(world.stream, count, () => world.create(world.identity))) {
      await append(world, message(foreign(world)[0].update).padEnd(storedSize([lost]) - storedSize([""])));
    }
    [world.gate.send, world.shown] = [disguise(await world.stream.head(), shown), shown];
    world.gate.restarts++;
    world.rollbackEvidenceBytes = unnoticed ? evidenceBytes : 0;
  }),
  // One tab pauses after its nth read of the storage, while the other saves a newer state and an edit that depends on it.
  async overtake(world, nth) {
    const [{ disk, failed, since }] = world.devices;
    if (world.state !== "open" || failed || since < world.generation) return;
    await close(world, 1);
    for (const place of [0, 1]) await commands.network(world, place, "none");
    const [slow, [first, second]] = [world.tab(0), foreign(world)];
    await flush(world, slow);
    let [loads, resume] = [0, undefined];
    slow.afterLoad = () => first.isIn(slow.doc) && ++loads === (world.settings.atomic ? 1 : nth) && new Promise((resolve) => (resume = resolve));
    await append(world, message(first.update));
    await world.until("a tab read its storage", () => resume ?? pause(50).then(() => append(world, "?")).then(() => resume));
    await commands.network(world, 0, "offline");
    await append(world, message(second.update));
    await settle(world, world.tab(1));
    await commands.network(world, 1, "offline");
    edit(world, world.tab(1), "insert");
    const { edits } = world.tab(1);
    await close(world, 1);
    resume();
    await close(world, 0);
    world.expect(await world.reopen(disk), edits, "an edit that was reported as saved shows after a reload without a network");
  },

  async "close the stream"(world) {
    if (world.state !== "open") return;
    await revealRollback(world, comparedBytes.idle);
    await world.stream.handle().close();
    world.state = "closed";
  },
  delete: (world) => loseOnServer(world),
  replace: (world) => loseOnServer(world, () => (world.retire(), world.create())),
  restore: (world, lost) => loseOnServer(world, (updates) => world.create(world.identity, updates.slice(0, Math.max(0, updates.length - lost)))),
};

// Ends all faults, and checks that everybody arrives at the same document, which has all that was promised.
async function converge(world) {
  for (const place of deviceOfTab.keys()) await commands.network(world, place, "none");
  for (const { disk } of world.devices) if (disk) disk.failing = [];
  if (world.state !== "open") await commands.restore(world, 0);
  for (const place of [0, 2, 3]) world.tab(place);
  for (const tab of world.open) tab.page.thaw();
  for (const tab of world.open) await flush(world, tab);
  for (const tab of world.open) await settle(world, tab);
  // A reload finds what a closed tab has left in a storage that cannot announce it.
  await commands.reload(world, 1);
  await settle(world, world.tabs[1]);

  const current = () => world.open.filter((tab) => !tab.status.gone);
  let published;
  await world.until("all tabs had the server's document", async () => {
    const { doc, waiting } = await world.published();
    published = doc;
    return current().every((tab) => (waiting ? waits(tab.status) : tab.status.synced) && tab.provider.unsent().length === 0 && isDeepStrictEqual(viewOf(tab.doc), viewOf(published)) && world.edits.every((edit) => edit.isIn(tab.doc) === edit.isIn(published)));
  });
  for (const tab of current()) assert.deepEqual(contentOf(tab.doc), contentOf(published));
  const newcomer = world.crdt.create();
  const provider = world.crdt.connect(newcomer, world.stream, { onError() {} });
  await provider.loaded.finally(() => provider.destroy());
  assert.equal(textOf(newcomer), textOf(published));

  // A tab that could not load its storage has opened the successor, and reports that the storage has the deleted document.
  const hasDeleted = (tab) => tab.status.gone || (tab.device.failed && mayBeReplaced(world, tab) && /another document/.test(tab.status.storageError));
  const retired = new Set(world.open.filter(hasDeleted).map((tab) => tab.device));
  for (const place of deviceOfTab.keys()) await close(world, place);
  const { doc } = await world.published();
  for (const device of world.devices) {
    if (retired.has(device) && device.disk) await world.reopen(device.disk, doc);
  }
  world.expect(doc, world.promised, "every edit ends up on the server, or stays on a device whose document was deleted");
  if (retired.size > 0) world.count("replaced");
}

export async function run(crdt, settings, steps, options) {
  const world = new World(crdt, settings, options);
  try {
    await world.create();
    for (const [name, ...args] of steps) await commands[name](world, ...args);
    await converge(world);
    assert.deepEqual(world.violations, [], "a status contradicts itself");
  } finally {
    for (const tab of world.open) tab.kill();
  }
}
