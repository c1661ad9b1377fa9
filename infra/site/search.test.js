// Tests the search of the built site, by running its worker on its index. `make site` runs this file.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

const site = new URL("../../bin/site/html/", import.meta.url);
const index = JSON.parse(readFileSync(new URL("search.json", site), "utf8"));

/** Starts the site's worker, and returns a function that sends it a query. */
async function startWorker() {
  const workers = new URL("assets/javascripts/workers/", site);
  const file = readdirSync(workers).find((name) => name.startsWith("search."));
  let resolveReply;
  const self = { postMessage: (message) => resolveReply(message.data) };
  runInNewContext(readFileSync(new URL(file, workers), "utf8"), { self, structuredClone });

  function send(type, data) {
    return new Promise((resolve) => {
      resolveReply = resolve;
      self.onmessage({ data: { type, data } });
    });
  }
  // The page makes the locations absolute before it sends the index.
  const items = index.items.map((item) => ({ ...item, location: new URL(item.location, site).href }));
  await send(0, { ...index, items });
  return (query) => send(2, query);
}

const search = await startWorker();

/** Returns the locations of all results, which it fetches page by page, as a reader who scrolls. */
async function locationsOf(input) {
  const locations = [];
  let result;
  do {
    result = await search({ input, page: result?.pagination.next });
    locations.push(...result.items.map((item) => index.items[item.id].location));
  } while (result.pagination.next);
  assert.equal(new Set(locations).size, result.pagination.total);
  assert.equal(locations.length, result.pagination.total);
  return locations;
}

// What a user types, and the page of the first result.
const firstPages = {
  attachment: "docs/use/ai-product/",
  backup: "docs/operate/backup/",
  "delete user": "docs/use/ai-product/",
  fork: "docs/use/forks/",
  install: "docs/operate/install/",
  kubernetes: "docs/operate/kubernetes/",
  python: "docs/use/python/",
  restore: "docs/operate/restore/",
  upgrade: "docs/operate/upgrading/",
  webhook: "docs/use/webhooks/",
};

for (const [input, page] of Object.entries(firstPages)) {
  test(`"${input}" finds ${page} first`, async () => {
    const [first] = await locationsOf(input);
    assert.equal(first?.split("#")[0], page);
  });
}

test("the internals are found, after all guides", async () => {
  const locations = await locationsOf("backup");
  const firstInternal = locations.findIndex((location) => location.startsWith("docs/internals/"));
  const lastGuide = locations.findLastIndex((location) => location.startsWith("docs/use/"));
  assert.ok(lastGuide >= 0 && firstInternal > lastGuide, locations.join("\n"));
});

test("a heading of the reference precedes a guide that only mentions its words", async () => {
  const [first] = await locationsOf("chatHandler");
  assert.match(first, /chathandler/);
});

test("highlights have the length of the query", async () => {
  const { items } = await search({ input: "backup" });
  const ranges = items.flatMap((item) => item.matches).flatMap((match) => match.value.highlight.ranges);
  assert.deepEqual(new Set(ranges.map((range) => range.value)), new Set(["backup".length]));
});
