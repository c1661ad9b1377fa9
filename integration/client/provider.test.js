// The official YjsProvider at the root of a bucket with the setting yjs, and no server in between. These run in Node and in
// Chromium. There, HTTP/1.1 allows six connections, and an editor with cursors holds two.
import { YjsProvider } from "@durable-streams/y-durable-streams";
import { afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { Awareness } from "y-protocols/awareness";
import * as Y from "yjs";
import { keepRepaired } from "./repair.js";
import { freshPath, json, serverUrl, tenaciousFetch } from "./setup.js";
import { compact } from "./snapshot.js";

const bucket = `yjs-${freshPath()}`;
const baseUrl = `${serverUrl}/v1/buckets/${bucket}/stream`;
const editors = new Set();

beforeAll(async () => {
  const response = await tenaciousFetch(`${serverUrl}/${bucket}`, { method: "PUT", headers: { "Content-Type": json }, body: '{"yjs":true}' });
  expect(response.ok, await response.text()).toBe(true);
});

afterEach(async () => {
  vi.restoreAllMocks();
  await Promise.all([...editors].map(leave));
});

async function open(docId, { cursors = false, ...options } = {}) {
  const doc = new Y.Doc();
  const awareness = cursors ? new Awareness(doc) : undefined;
  const provider = new YjsProvider({ doc, baseUrl, docId, awareness, connect: false, ...options });
  const editor = { doc, awareness, provider, text: doc.getText("text"), errors: [] };
  provider.on("error", (error) => editor.errors.push(error));
  editors.add(editor);
  await connect(editor);
  return editor;
}

async function connect({ provider, errors }) {
  await provider.connect();
  expect(errors).toEqual([]);
  expect(provider.synced).toBe(true);
}

async function leave(editor) {
  editors.delete(editor);
  await editor.provider.disconnect();
  editor.provider.destroy();
  editor.doc.destroy();
  expect(editor.errors).toEqual([]);
}

async function type({ text, provider }, more) {
  text.insert(text.length, more);
  await provider.flush();
}

const eventually = (check, timeout = 60_000) => vi.waitFor(check, { timeout, interval: 20 });

// The provider swallows errors of reads and retries, so a fault shows as text that never arrives.
const shows = ({ text }, want) => eventually(() => {
  const got = text.toString();
  if (got !== want) throw new Error(`${got.length} of ${want.length} characters: ${got.slice(0, 80)}`);
});

// A reader gets only the cursors that are sent after it has subscribed, which the provider does not report.
const seesCursor = (reader, writer, at) => eventually(() => {
  writer.awareness.setLocalState({ at });
  expect(reader.awareness.getStates().get(writer.doc.clientID)).toEqual({ at });
});

const head = (docId) => fetch(`${baseUrl}/docs/${docId}`, { method: "HEAD" });
const tail = async (docId) => (await head(docId)).headers.get("Stream-Next-Offset");
const prose = (label, length) => `${label} `.padEnd(length, "lorem ipsum ");

test("editors share text and cursors, and cursors are not stored", async () => {
  const docId = `team/${freshPath()}/chapter-1`;
  const [ann, bob] = [await open(docId, { cursors: true }), await open(docId, { cursors: true })];
  await type(ann, "one ");
  await shows(bob, "one ");
  await type(bob, "two");
  await shows(ann, "one two");

  const before = await tail(docId);
  for (const at of [1, 2, 3]) {
    await seesCursor(bob, ann, at);
    await seesCursor(ann, bob, -at);
  }
  expect(await tail(docId)).toBe(before);
});

test("the document stays open when an editor leaves", async () => {
  const docId = freshPath();
  const [ann, bob] = [await open(docId, { cursors: true }), await open(docId, { cursors: true })];
  await type(ann, "one ");
  await shows(bob, "one ");
  await seesCursor(bob, ann, 1);
  await leave(ann);
  // Sooner than the 30 s after which Yjs forgets a silent editor.
  await eventually(() => expect(bob.awareness.getStates().has(ann.doc.clientID)).toBe(false), 25_000);

  expect((await head(docId)).headers.get("Stream-Closed")).toBe(null);
  await type(bob, "two");
  await shows(await open(docId), "one two");
});

// Each connection numbers its appends from 0 again, under the same producer id and epoch.
test("an editor that reconnects catches up, and its new edits are kept", async () => {
  const docId = freshPath();
  const [ann, bob] = [await open(docId, { cursors: true }), await open(docId, { cursors: true })];
  let want = "";
  for (const round of [1, 2, 3]) {
    await type(ann, `ann ${round} `);
    await type(ann, "again ");
    await shows(bob, (want += `ann ${round} again `));
    await seesCursor(bob, ann, round);
    await seesCursor(ann, bob, round);

    await ann.provider.disconnect();
    await type(bob, `bob ${round} `);
    await connect(ann);
    expect(ann.text.toString()).toBe((want += `bob ${round} `));
  }
});

describe.each(["sse", "long-poll"])("by %s", (liveMode) => {
  test("a paste of 2 MB reaches an open editor and a newcomer", async () => {
    const docId = freshPath();
    const [ann, bob] = [await open(docId, { liveMode }), await open(docId, { liveMode })];
    const parts = ["before ", prose("paste", 2_000_000), "between ", prose("another", 2_000_000), "after"];
    for (const part of parts) await type(ann, part);
    await shows(bob, parts.join(""));
    const newcomer = await open(docId, { liveMode });
    await shows(newcomer, parts.join(""));
    await type(newcomer, "!");
    await shows(ann, `${parts.join("")}!`);
  });

  // Node follows the redirect to the snapshot. A browser cannot see it, and reads from -1.
  test("a newcomer gets a document that has a snapshot and was trimmed", async () => {
    const docId = `team/${freshPath()}`;
    const ann = await open(docId, { liveMode });
    let want = "";
    for (const size of [100, 2_000_000]) {
      await type(ann, prose("old", size));
      await compact(baseUrl, docId);
      expect((await head(docId)).headers.get("Stream-Retained-Offset")).toBe(await tail(docId));
      const early = await open(docId, { liveMode });
      await shows(early, (want += prose("old", size)));

      await type(ann, "new ");
      const late = await open(docId, { liveMode });
      await shows(late, (want += "new "));
      await type(late, "late ");
      await shows(early, (want += "late "));
      await shows(ann, want);
      await Promise.all([leave(early), leave(late)]);
    }
  });

  // The provider would repeat a read that gets 410 for ever.
  test("an editor that slept through a trim catches up", async () => {
    const docId = freshPath();
    const bob = await open(docId, { liveMode });
    await type(bob, "one ");
    await shows(bob, "one ");

    // Bob's next live read waits until he wakes. The server ends his current one within seconds.
    const { fetch } = globalThis;
    let asleep = false, wake;
    const awake = new Promise((resolve) => { wake = resolve; });
    vi.spyOn(globalThis, "fetch").mockImplementation(async (url, options) => {
      if (!asleep && String(url).includes(docId) && String(url).includes("live=")) {
        asleep = true;
        await awake;
      }
      return fetch(url, options);
    });
    await eventually(() => expect(asleep).toBe(true));

    const ann = await open(docId, { liveMode });
    await type(ann, "two ");
    await compact(baseUrl, docId);
    await type(ann, "three");
    wake();
    await shows(bob, "one two three");
  });
});

// Repairs an editor until the test ends, or the returned promise resolves.
function repair(editor, docId) {
  const stop = new AbortController();
  const ended = keepRepaired(editor.provider, `${baseUrl}/docs/${docId}`, {}, stop.signal, 50);
  editors.delete(editor);
  onTestFinished(async () => (stop.abort(), await ended, editor.doc.destroy()));
  vi.spyOn(console, "error").mockImplementation(() => {});
  return ended;
}

test("the manual's repair sends the edits and the cursor that the provider has dropped", async () => {
  const docId = freshPath();
  const [ann, bob] = [await open(docId, { cursors: true }), await open(docId)];
  ann.doc.getText("appendix").insert(0, prose("", 50_000));
  await ann.provider.flush();
  const before = parseInt(await tail(docId), 10);
  repair(ann, docId);
  ann.awareness.setLocalState({ at: 1 });
  const leaving = ann.provider.disconnect();
  ann.text.insert(0, "offline");
  await leaving;
  await shows(bob, "offline");
  expect(ann.awareness.getLocalState()).toEqual({ at: 1 });

  const send = globalThis.fetch;
  const refuse = vi.spyOn(globalThis, "fetch").mockImplementation((url, init) => (init?.method === "POST" ? Promise.resolve(new Response("", { status: 401 })) : send(url, init)));
  ann.text.insert(7, " refused");
  await eventually(() => expect(ann.errors).not.toEqual([]));
  refuse.mockRestore();
  await shows(bob, "offline refused");
  await type(ann, " later");
  await shows(bob, "offline refused later");
  expect(parseInt(await tail(docId), 10) - before).toBeLessThan(10_000); // it has not sent the appendix again
});

test("the manual's repair follows a document to its copy, and ends when it is deleted", async () => {
  const docId = freshPath();
  const [ann, url] = [await open(docId), `${baseUrl}/docs/${docId}`];
  await type(ann, "one");
  const identity = (await head(docId)).headers.get("Stream-Identity");
  const send = globalThis.fetch;
  let [checks, refused, moving] = [0, 0, false];
  vi.spyOn(globalThis, "fetch").mockImplementation((to, init) => {
    if (init?.method !== "HEAD") return send(to, init);
    return moving ? Promise.reject(new TypeError(`moving ${++refused}`)) : send(to, init).finally(() => checks++);
  });
  const ended = repair(ann, docId);
  await eventually(() => expect(checks).toBeGreaterThan(1));
  moving = true;
  await eventually(() => expect(refused).toBeGreaterThan(0));
  await tenaciousFetch(url, { method: "DELETE" });
  await tenaciousFetch(url, { method: "PUT", headers: { "Stream-Identity": identity } });
  moving = false;
  const bob = await open(docId);
  await shows(bob, "one");
  await type(bob, " two");
  await shows(ann, "one two");

  await leave(bob);
  await tenaciousFetch(url, { method: "DELETE" });
  await ended;
  expect((await head(docId)).status).toBe(404);
});
