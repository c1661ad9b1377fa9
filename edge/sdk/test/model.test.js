// Random histories of a document, against the real server. A failure prints the shortest history that it finds, which can go into `histories`.
// URSULA_MODEL_SEEDS=FIRST-LAST runs other seeds, and URSULA_MODEL_PATIENCE_MS makes a failure show sooner.
// URSULA_MODEL_HISTORIES is a regular expression that selects from `histories`.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { run } from "./model-commands.js";
import { crdts } from "./model-crdts.js";
import { faults } from "./model-faults.js";
import { deviceOfTab } from "./model-world.js";

const [firstSeed, lastSeed = firstSeed] = (process.env.URSULA_MODEL_SEEDS ?? "1-2").split("-").map(Number);
assert.ok(Number.isSafeInteger(firstSeed) && lastSeed >= firstSeed, "URSULA_MODEL_SEEDS is a number, or a range such as 1-100");
const selected = new RegExp(process.env.URSULA_MODEL_HISTORIES ?? "");
const historiesPerSeed = 5;
const patienceMs = Number(process.env.URSULA_MODEL_PATIENCE_MS ?? 120_000);

// The provider's long pauses are shortened, so that they end within a history. Its timeouts of 5 and 10 s stay, or a busy machine would exceed them.
for (const name of ["setTimeout", "setInterval"]) {
  const real = globalThis[name];
  globalThis[name] = (callback, ms, ...args) => real(callback, ms < 1000 || (ms > 4000 && ms <= 10_000) ? ms : ms / 50, ...args);
}

// With the setting `muted`, tabs do not hear of each other, as when they are frozen or in different processes.
const { postMessage } = BroadcastChannel.prototype;
BroadcastChannel.prototype.postMessage = function (message) {
  if (!this.name.endsWith("-muted")) postMessage.call(this, message);
};

const oneOf = fc.constantFrom;
const [tab, device] = [fc.nat(deviceOfTab.length - 1), fc.nat(1)];
const edit = oneOf("insert", "insert", "insert", "delete", "delete", "set", "large", "uncommitted", "import", "import in reverse", "import nothing visible", "import an orphan", "import the rest");
const richEdit = oneOf("bold", "plain", "format", "nest", "unnest", "paragraph", "bold paragraph", "plain paragraph");
const exportKinds = Object.keys(crdts.yjs.exports);
const step = (weight, name, ...args) => ({ weight, arbitrary: fc.tuple(fc.constant(name), ...args) });
const steps = fc.oneof(
  step(30, "edit", tab, edit),
  step(15, "edit", tab, richEdit),
  step(4, "foreign snapshot", oneOf(...exportKinds), oneOf("nobody", "an editor", "a large editor")),
  step(4, "rollback", oneOf(1, 2, 100), fc.boolean()),
  step(2, "overtake", oneOf(1, 2)),
  step(10, "flush", tab),
  step(8, "settle", tab),
  step(5, "believe", tab),
  step(3, "wait", oneOf(5, 60)),
  step(4, "close", tab),
  step(5, "crash", tab),
  step(6, "reload", tab, fc.option(edit, { freq: 2 })),
  step(10, "network", tab, oneOf(...Object.keys(faults))),
  step(6, "network", tab, oneOf("none", "offline")),
  step(1, "cut", tab),
  step(3, "hide", tab),
  step(1, "show", tab),
  step(5, "freeze", tab, fc.nat(12)),
  step(2, "sleep", tab),
  step(3, "clock", tab, oneOf(-600_000, -3000, 600_000)),
  step(4, "storage", device, fc.subarray(["load", "add", "save"])),
  step(2, "erase", device, fc.boolean()),
  step(2, "stray", oneOf({ no: "update" }, "not base64!", "/////w==")),
  step(2, "orphan"),
  step(2, "adopt orphans"),
  step(2, "compact"),
  step(1, "close the stream"),
  step(1, "delete"),
  step(2, "replace"),
  step(3, "restore", oneOf(0, 1, 2, 100)),
);
const settings = fc.record({ snapshotEvery: oneOf(undefined, 1, 3), trim: fc.boolean(), list: fc.boolean(), muted: fc.boolean(), atomic: fc.boolean() }, { noNullPrototype: true });

// Histories that have found a fault.
const histories = {
  "the mark of history arrives at open tabs, and is lost in a restore": [
    ["edit", 0, "insert"], ["edit", 0, "delete"], ["flush", 0], ["settle", 2], ["keep history"], ["edit", 1, "insert"], ["flush", 1], ["edit", 2, "delete"], ["restore", 100], ["crash", 1], ["flush", 2],
  ],
  "an edit that destroy() uploads stays out of the next document": [["edit", 1, "insert"], ["close", 1], ["replace"]],
  "a tab learns the identity that another has stored": [["network", 0, "offline"], ["edit", 0, "insert"], ["settle", 0], ["flush", 1], ["close", 1], ["replace"]],
  "uploads reach a restored stream before the live read does": [["edit", 2, "large"], ["flush", 2], ["network", 2, "slow reads"], ["restore", 100], ["edit", 2, "insert"], ["flush", 2]],
  "erase() covers uploaded edits that no state has replaced": [["storage", 0, ["save"]], ["edit", 0, "insert"], ["flush", 0], ["delete"], ["settle", 0], ["erase", 0]],
  "a storage that could not be loaded keeps a deleted document": [["flush", 2], ["replace"], ["edit", 2, "insert"], ["storage", 1, ["load"]], ["close", 2], ["settle", 2]],
  "a refusal of a HEAD arrives after the fault has ended": [["network", 0, "401"], ["settle", 0], ["rollback", 1], ["freeze", 0, 2]],
  "an import without a visible change counts as pending": [["settle", 2], ["edit", 2, "import nothing visible"], ["believe", 2], ["crash", 2]],
};

const typed = [["edit", 2, "insert"], ["flush", 2], ["edit", 2, "insert"], ["flush", 2]];
for (const [first, second] of [[0, 2], [2, 0]]) {
  histories[`rich text: tab ${second} takes back a format that tab ${first} has set too`] = [
    ["edit", 0, "paragraph"], ["flush", 0], ["settle", 2], ["network", second, "offline"], ["edit", first, "bold paragraph"], ["flush", first], ["close", first],
    ["edit", second, "bold paragraph"], ["edit", second, "large"], ["edit", second, "large"], ["reload", second], ["settle", second],
    ["edit", second, "plain paragraph"], ["network", second, "slow writes"], ["flush", second],
  ];
}
for (const kind of exportKinds) histories[`foreign snapshot: ${kind}`] = [...typed, ["close", 2], ["foreign snapshot", kind, "nobody"], ["flush", 3]];
for (const editor of ["a large editor", "release 0.6"]) histories[`foreign snapshot: ${editor} replaces it`] = [...typed, ["foreign snapshot", "earlier", editor], ["flush", 2]];
const readLarge = [["settle", 3], ["edit", 2, "large"], ["flush", 2], ["close", 2], ["settle", 3]];
Object.assign(histories, {
  "foreign snapshot: the same bytes follow at a later offset": [["settle", 3], ["foreign snapshot", "earlier", "nobody"], ["flush", 3], ["foreign snapshot", "earlier", "nobody"], ["flush", 3]],
  "waiting updates clear synced, and block no flush": [["orphan"], ["edit", 3, "insert"], ["flush", 3], ["adopt orphans"]],
  "rollback: a stored state resumes": [...typed, ["edit", 2, "nest"], ["flush", 2], ["close", 2], ["rollback", 1], ["settle", 2]],
  "rollback: a live read resumes without a failure": [...typed, ["edit", 2, "nest"], ["flush", 2], ["rollback", 1, true], ["settle", 2]],
  "rollback: an idle reader has a last message of over 1 KiB": [...readLarge, ["rollback", 100, true], ["settle", 3]],
  "rollback: flush compares a last message of over 1 KiB": [...readLarge, ["rollback", 100, true], ["flush", 3]],
  "rollback: flush follows a last message of over 16 KiB": [["settle", 3], ["foreign snapshot", "whole", "a large editor"], ["settle", 3], ["rollback", 100, true], ["flush", 3]],
  "rollback: the stream is closed after a last message of over 1 KiB": [...readLarge, ["rollback", 100, true], ["close the stream"], ["settle", 3]],
  "tabs: one is overtaken after it has read the storage": [["overtake", 1]],
  "tabs: one is overtaken just before it saves": [["overtake", 2]],
});

// Two tabs find different streams, with the first one frozen at each step between its HEAD and its first save.
for (let events = 1; events <= 9; events++) {
  histories[`tabs agree on a document if it is replaced after ${events} events of the first`] =
    [["freeze", 0, events], ["replace"], ["settle", 1], ["edit", 1, "insert"], ["edit", 0, "insert"], ["settle", 0], ["settle", 1], ["close", 0], ["close", 1]];
}

for (const [name, crdt] of Object.entries(crdts)) {
  describe(name, { concurrency: 3 }, () => {
    for (const [title, history] of Object.entries(histories).filter(([title]) => selected.test(title))) {
      test(title, () => run(crdt, { muted: true }, history, { patienceMs, count() {} }));
    }
    for (let seed = firstSeed; seed <= lastSeed; seed++) {
      test(`seed ${seed}`, async (t) => {
        const reached = {};
        const options = { patienceMs, count: (what) => (reached[what] = (reached[what] ?? 0) + 1) };
        let firstFailure;
        const property = fc.asyncProperty(settings, fc.array(steps, { maxLength: 50, size: "max" }), (settings, history) =>
          run(crdt, settings, history, options).catch((error) => {
            options.patienceMs = 2000; // only shrinking follows
            firstFailure ??= `${error.stack}\nin the history ${JSON.stringify([settings, history])}`;
            throw error;
          }));
        const parameters = { seed: seed * 2 + Number(name === "loro"), numRuns: historiesPerSeed, plugins: [fc.interruptAfterTimeLimit(400_000, { failOnInterrupt: true })] };
        // TAP prints no cause. On a busy machine, the shortest history may also fail only for its lower patience.
        await fc.assert(property, parameters).catch((error) => assert.fail(`${error.message}\nIt fails with: ${error.cause?.stack}\nThe first failure was: ${firstFailure}`));
        t.diagnostic(JSON.stringify(reached));
      });
    }
  });
}
