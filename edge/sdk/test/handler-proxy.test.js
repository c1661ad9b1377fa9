// A proxy's 404 does not pass for a missing stream of a chat, and Ursula's own 404 needs no body.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { chatStore } from "@ursula/sdk/ai";
import { questionWith } from "./handler-bucket.js";
import { question, site, textsOf } from "./handler-site.js";
import { bucket, server, token } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const notFound = () => new Response("404 page not found", { status: 404 });

/** Returns a chat behind a proxy. After `loseRoute`, the proxy passes `after` requests, and answers `count` itself. */
function proxied() {
  let [passes, refusals, struck] = [0, 0, false];
  const send = async (url, init) => {
    if (passes-- > 0 || refusals-- <= 0) return fetch(url, init);
    struck = true;
    return notFound();
  };
  return {
    ...site({ fetch: send, files: "bytes" }),
    store: chatStore({ server, token, fetch: send }),
    loseRoute: (after, count) => ([passes, refusals] = [after, count]),
    /** Returns whether the proxy has answered a request. */
    restoreRoute: () => ((refusals = 0), struck),
  };
}

/** Runs `scenario` once for each of its requests, with the first 404 at that request. */
function atEachRequest(name, scenario) {
  for (const count of [1, 2]) test(`${name}, if a proxy answers ${count} of its requests with 404`, async () => {
    let after = 0;
    while (await scenario(proxied(), after, count)) after++;
    assert.ok(after > 0);
  });
}

atEachRequest("a read returns the whole chat or fails", async (chat, after, count) => {
  await chat.ask("a", [questionWith("q", "q", "photo")]);
  chat.loseRoute(after, count);
  const result = await chat.store.read("ann", chat.id).catch((error) => assert.equal(error.status, 404));
  if (result) assert.deepEqual([textsOf(result.messages), result.errors], [["q", "re q"], {}], `request ${after}`);
  return chat.restoreRoute();
});

atEachRequest("a question keeps the previous answer", async (chat, after, count) => {
  await chat.ask("a1", [question("q1")]);
  chat.loseRoute(after, count);
  await chat.ask("a2", [question("q1"), question("q2")]);
  const struck = chat.restoreRoute();
  assert.deepEqual((await chat.texts()).slice(0, 2), ["q1", "re q1"], `request ${after}`);
  return struck;
});

atEachRequest("a stop closes the answer or fails", async (chat, after, count) => {
  const answer = bucket.stream(`${chat.prefix}answers/a`);
  await chat.post("a", [question("hold")]);
  for await (const { messages } of answer.open()) if (messages.some(({ type }) => type === "text-delta")) break;
  chat.loseRoute(after, count);
  const { ok } = await chat.route("POST", "stop");
  const struck = chat.restoreRoute();
  const { closed } = await answer.head();
  await chat.route("POST", "stop");
  await chat.idle();
  assert.ok(closed || !ok, `request ${after}`);
  return struck;
});

atEachRequest("a resume finds the answer or fails", async (chat, after, count) => {
  await chat.post("a", [question("hold")]);
  chat.loseRoute(after, count);
  const { status } = await chat.route("GET", "stream");
  const struck = chat.restoreRoute();
  await chat.route("POST", "stop");
  await chat.idle();
  assert.notEqual(status, 204, `request ${after}`);
  return struck;
});

for (const listings of ["allowed", "forbidden"]) test(`a chat works behind a proxy that replaces the body of a 404, if listings are ${listings}`, async () => {
  let listed = 0;
  const send = async (url, init) => {
    const isListing = new URL(url).searchParams.has("prefix");
    if (isListing) listed++;
    if (isListing && listings === "forbidden") return new Response("Forbidden", { status: 403 });
    const response = await fetch(url, init);
    return response.status === 404 ? (await response.body?.cancel(), notFound()) : response;
  };
  const chat = site({ fetch: send });
  assert.deepEqual([await chat.texts(), (await chat.route("POST", "stop")).status], [[], 204]);
  await chat.ask("a1", [question("q1")]);
  await chat.ask("a2", [question("q1"), question("q2")]);
  assert.deepEqual([await chat.texts(), chat.errors, listed > 0], [["q1", "re q1", "q2", "re q2"], [], true]);
});
