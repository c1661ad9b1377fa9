// Streams below the roots of the protocol.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Bucket, signUrl, Stream } from "@ursula/sdk";
import { kinds, read, readAnew } from "./documents.js";
import { backoff, collect, fresh, json, secret, server, token, until } from "./setup.js";

async function newBucket(settings) {
  const bucket = new Bucket(server, { bucket: fresh(), token, backoff });
  await bucket.create(settings);
  return bucket;
}

test("extensions work below every root, also if the stream's path contains another", async () => {
  const { name } = await newBucket();
  for (const root of ["/v1/stream/", "/v1/streams/", `/v1/buckets/${name}/stream/`]) {
    const stream = new Stream(`${server}${root}${fresh()}${root}a%20b/snapshot`, { token, backoff });
    await stream.create({ contentType: json });
    await stream.setAttrs({ title: root });
    const { offset } = await stream.append("1", { contentType: json });
    await stream.append("2", { contentType: json });
    await stream.publishSnapshot(offset, "one");
    await stream.trim(offset);
    const { snapshot, messages, retainedOffset } = await stream.bootstrap();
    assert.deepEqual([await stream.attrs(), Buffer.from(snapshot.data).toString(), messages, retainedOffset], [{ title: root }, "one", [2], offset]);
  }
});

test("a proxy may have the path of the alias", async () => {
  const paths = [];
  const proxy = (url, options) => {
    paths.push(new URL(url).pathname);
    return fetch(String(url).replace("/v1/streams/", "/"), options);
  };
  const name = fresh();
  const stream = new Stream(`${server}/v1/streams/v1/stream/${name}`, { token, backoff, fetch: proxy });
  await stream.create({ contentType: json });
  await stream.setAttrs({ title: "t" });
  assert.equal(paths.at(-1), `/v1/streams/v1/stream/__ds/attrs/${name}`);
});

test("a bucket opens, lists, follows and signs names that have no short URL", async (t) => {
  const bucket = await newBucket();
  const names = ["a..b", "a/b", "a/b/attrs", "a/snapshot/c/d", "x".repeat(120)];
  const docs = names.map((name) => {
    const doc = kinds.yjs.create();
    kinds.yjs.type(doc, name);
    const provider = kinds.yjs.connect(doc, bucket.stream(name));
    t.after(() => provider.destroy());
    return { doc, provider };
  });
  await Promise.all(docs.map(({ provider }) => provider.flush()));
  assert.equal(bucket.stream("a/b").url, `${server}/${bucket.name}/a/b`);
  assert.throws(() => bucket.stream("__ds/attrs/a"), TypeError);

  const listed = [];
  for await (const { name } of bucket.list()) listed.push(name);
  assert.deepEqual(listed, names);
  const updates = collect(t, (cancel) => bucket.follow(Object.fromEntries(names.map((name) => [name, "-1"])), cancel));
  await until(() => updates.length >= names.length);
  assert.deepEqual(updates.map(({ name, messages }) => [name, messages?.length]).sort(), names.map((name) => [name, 1]));
  for (const [i, name] of names.entries()) {
    assert.equal(await readAnew(t, kinds.yjs, { url: `${server}/v1/buckets/${bucket.name}/stream/${name}` }), read(docs[i].doc));
    assert.equal((await new Stream(await signUrl(server, secret, { bucket: bucket.name, name })).head()).contentType, json);
  }
});

test("a server behind a path that looks like a root keeps its routes", async () => {
  const [bucket, prefix] = [await newBucket(), `${server}/v1/streams`];
  const behind = new Bucket(prefix, { bucket: bucket.name, token, fetch: (to, init) => fetch(String(to).replace(prefix, server), init) });
  for (const name of ["a", "a/b/c"]) {
    await behind.stream(name).create({ contentType: json, attrs: { title: name } });
    assert.deepEqual(await behind.stream(name).attrs(), { title: name });
  }
});
