// Documents across a real restore and a real copy. TestSDKAfterARestoreAndACopy runs this file, and does the operator's part.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Bucket } from "@ursula/sdk";
import { crdts, textOf } from "./model-crdts.js";
import { Disk } from "./model-faults.js";
import { backoff, bucket, fresh, until } from "./setup.js";

async function operate(action) {
  const response = await fetch(`${process.env.URSULA_TEST_CONTROL_URL}/${action}`, { method: "POST" });
  assert.ok(response.ok, await response.text());
}

function open(t, crdt, stream, disk, options) {
  const doc = crdt.create();
  const provider = crdt.connect(doc, stream, { storage: disk?.storage(), onError() {}, ...options });
  t.after(() => provider.destroy());
  async function type(text) {
    await provider.loaded;
    doc.getText("t").insert(doc.getText("t").length, text);
    await provider.flush();
  }
  return { doc, provider, type };
}

async function read(t, crdt, stream) {
  const { doc, provider } = open(t, crdt, stream);
  await provider.loaded;
  await provider.destroy();
  return textOf(doc);
}

test("clients upload what a restore has lost, whether they were open or closed", async (t) => {
  const documents = Object.values(crdts).flatMap((crdt) => [true, false].map((closed) => {
    const [stream, disk] = [bucket.stream(fresh()), new Disk()];
    return { crdt, closed, stream, disk, client: open(t, crdt, stream, disk) };
  }));
  for (const { client } of documents) await client.type("kept");
  await operate("backup");
  for (const { client, closed } of documents) {
    await client.type(" lost");
    if (closed) await client.provider.destroy();
  }
  await operate("restore");

  for (const { crdt, closed, stream, disk, client } of documents) {
    if (closed) {
      assert.equal(await read(t, crdt, stream), "kept");
      await open(t, crdt, stream).type("!"); // the stream grows past the offset that the client knows
      await open(t, crdt, stream).type("!".repeat(100));
      await open(t, crdt, stream, disk).provider.flush();
      assert.equal((await read(t, crdt, stream)).replaceAll("!", ""), "kept lost");
    } else {
      await until(async () => (await read(t, crdt, stream)) === "kept lost");
      await client.type(" new");
      assert.equal(await read(t, crdt, stream), "kept lost new");
    }
  }
});

for (const [name, crdt] of Object.entries(crdts)) {
  test(`${name}: a stored client continues on a copy of its stream`, async (t) => {
    const [id, disk] = [fresh(), new Disk()];
    const before = open(t, crdt, bucket.stream(id), disk, { snapshotEvery: 1, trim: true });
    for (const text of ["a", "b", "c"]) await before.type(text);
    await until(async () => (await bucket.stream(id).head()).snapshotOffset);
    await before.provider.destroy();
    await operate(`copy?stream=${id}`);
    const late = open(t, crdt, bucket.stream(id), disk);
    await late.type(" late");
    await late.provider.destroy();

    const copy = new Bucket(process.env.URSULA_TEST_COPY_URL, { backoff }).stream(id);
    assert.equal(await read(t, crdt, copy), "abc");
    const other = open(t, crdt, copy);
    await other.type("!".repeat(100)); // the copy grows past the offset that the client knows
    const after = open(t, crdt, copy, disk);
    await after.type(" new");
    await until(() => after.provider.status.synced && textOf(other.doc) === textOf(after.doc));
    assert.equal((await read(t, crdt, copy)).replaceAll("!", ""), "abc late new");
  });
}
