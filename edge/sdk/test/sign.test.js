import assert from "node:assert/strict";
import { test } from "node:test";
import { signToken, signUrl } from "@ursula/sdk";

const secret = "s".repeat(32);
const claimsOf = (token) => JSON.parse(Buffer.from(token.split(".")[1], "base64url"));

test("an undefined may or seconds gets its default", async (t) => {
  t.mock.method(Date, "now", () => 1_000_000);
  for (const [options, want] of [
    [{ may: undefined, seconds: undefined }, { may: ["read"], exp: 1600 }],
    [{ may: undefined, seconds: 60 }, { may: ["read"], exp: 1060 }],
    [{ may: ["append"], seconds: undefined }, { may: ["append"], exp: 1600 }],
  ]) {
    const token = await signToken(secret, { name: "a", ...options });
    assert.deepEqual(claimsOf(token), { stream: "a", ...want });
    assert.equal(await signUrl("http://127.0.0.1", secret, { name: "a", ...options }), `http://127.0.0.1/v1/stream/a?token=${token}`);
  }
});

test("an empty value, or an undefined or reserved name, signs nothing", async () => {
  const empty = ["name", "prefix", "bucket", "may", "seconds"].flatMap((key) => ["", null].map((value) => ({ [key]: value })));
  const unset = ["name", "prefix", "bucket"].map((key) => ({ [key]: undefined }));
  for (const mistake of [...empty, { may: [] }, { seconds: 0 }, ...unset, { bucket: "v1" }]) {
    await assert.rejects(signToken(secret, { prefix: "a/", ...mistake }), TypeError);
    await assert.rejects(signUrl("http://127.0.0.1", secret, { prefix: "a/", ...mistake }), TypeError);
  }
  assert.ok(await signToken(secret, { name: "a", prefix: undefined, subject: undefined }));
});

test("the URL of a prefix follows the streams below it", async () => {
  for (const prefix of ["inbox/1", "inbox/1/"]) {
    const { searchParams } = new URL(await signUrl("http://127.0.0.1", secret, { prefix }));
    assert.deepEqual([searchParams.get("prefix"), claimsOf(searchParams.get("token")).prefix], ["inbox/1/", prefix]);
  }
});
