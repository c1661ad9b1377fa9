// What a provider reports when renew gives no credential.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Stream } from "@ursula/sdk";
import { kinds, readAnew } from "./documents.js";
import { backoff, create, fresh, token, until } from "./setup.js";

const kind = kinds.yjs;
const throwing = (error) => () => Promise.reject(error);

for (const [name, failing, refusal] of [
  ["throws an error", throwing(new Error("signed out")), /signed out/],
  ["throws a string", throwing("signed out"), /signed out/],
  ["returns a login page", () => "<html> Sign in", /neither a token/],
  ["returns nothing", () => undefined, /neither a token/],
  ["cannot reach its backend", throwing(new TypeError("Failed to fetch"))],
]) {
  test(`a renew that ${name} is ${refusal ? "a refusal" : "an outage"}, and edits wait for its cure`, async (t) => {
    const stream = await create(fresh(), "application/octet-stream");
    const [doc, errors] = [kind.create(), []];
    let renew = failing;
    const provider = kind.connect(doc, new Stream(stream.url, { backoff, renew: () => renew() }), { onError: (error) => errors.push(error) });
    t.after(() => provider.destroy());
    kind.type(doc, "kept");
    const waiting = Promise.all([provider.loaded, provider.flush()]);
    await until(() => provider.status.error ?? provider.status.connectionError);
    if (refusal) assert.match(provider.status.error.message, refusal);
    assert.deepEqual([Boolean(provider.status.connectionError), errors.length], refusal ? [false, 1] : [true, 0]);
    renew = () => token;
    await waiting;
    await until(() => provider.status.synced && !provider.status.error);
    assert.equal(await readAnew(t, kind, stream), "kept");
  });
}
