// The hook of docs/use/document-editors.md, as the page has it.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { beforeEach, test } from "node:test";
import { connectYjs } from "@ursula/sdk/yjs";
import { Doc } from "yjs";
import { kinds, memoryStorage, read, readAnew, tool } from "./documents.js";
import { bucket, fresh, until } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const window = new (tool("happy-dom").Window)();
const { document } = window;
Object.assign(globalThis, { window, document });
globalThis.navigator ??= window.navigator;
const { createElement, StrictMode, useEffect, useMemo, useState } = tool("react");
const { createRoot } = tool("react-dom/client");

test("the hook keeps one provider under StrictMode, and loses no edit when its document changes", async (t) => {
  const page = readFileSync(`${process.env.URSULA_TEST_SDK}/../../docs/use/document-editors.md`, "utf8");
  const [, recipe] = /export (function useDocument[^]*?\n})/.exec(page);
  const [storages, open] = [new Map(), new Set()];
  let connections = 0;
  const imports = {
    useEffect, useMemo, useState, Doc,
    indexedDbStorage: (name) => storages.get(name) ?? storages.set(name, memoryStorage()).get(name),
    connectYjs(...args) {
      const provider = connectYjs(...args);
      const destroy = provider.destroy.bind(provider);
      connections++;
      open.add(provider);
      return Object.assign(provider, { destroy: () => destroy().then(() => open.delete(provider)) });
    },
  };
  const useDocument = new Function(...Object.keys(imports), `return ${recipe}`)(...Object.values(imports));
  const namesOf = new Map();
  let current;
  function Note({ name }) {
    current = useDocument(bucket, "ann", name);
    const { doc } = current;
    if (!namesOf.has(doc)) namesOf.set(doc, new Set());
    namesOf.get(doc).add(name);
    const { status } = current;
    useEffect(() => (status?.loaded ? () => kinds.yjs.type(doc, "!") : undefined), [doc, status?.loaded]);
    return current.status?.synced ? name : "";
  }
  const container = document.createElement("div");
  const root = createRoot(container);
  const names = [fresh(), fresh()];
  for (const name of names) {
    root.render(createElement(StrictMode, null, createElement(Note, { name })));
    await until(() => container.textContent === name && open.size === 1);
    assert.deepEqual([read(current.doc), open.has(current.provider)], ["", true]);
    kinds.yjs.type(current.doc, name);
  }
  root.unmount();
  await until(() => open.size === 0);
  assert.ok([...namesOf.values()].every(({ size }) => size === 1), "a render has got the document of another name");
  assert.equal(connections, 3); // StrictMode runs the first effect twice
  for (const name of names) assert.equal(await readAnew(t, kinds.yjs, bucket.stream(name)), `${name}!`);
});
