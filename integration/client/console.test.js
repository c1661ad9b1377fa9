// The console as a person uses it, in Chromium: with the keyboard, on a telephone and in the dark.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { chromium } from "playwright";
import { afterAll, beforeAll, expect, test } from "vitest";
import { create, direct, json, serverUrl } from "./setup.js";

const { URSULA_TEST_ADMIN_URL: admin, URSULA_TEST_CHROMIUM: executablePath, URSULA_TEST_TOKEN: token } = process.env;
const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const headers = { Authorization: `Bearer ${token}` };

// Nothing has a time limit of its own: machines of continuous integration are slow. The test has one.
const patient = 600_000;

let browser;
let page;
const problems = []; // what pages report in the browser's console

beforeAll(async () => {
  browser = await chromium.launch({ executablePath, args: ["--no-sandbox"], timeout: 0 });
  page = await browser.newPage();
  page.setDefaultTimeout(0);
  page.on("pageerror", (error) => problems.push(error.message));
  await page.goto(`${serverUrl}/console/`);
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
  await page.getByText("No streams yet").waitFor();
}, patient);

afterAll(() => browser?.close(), patient);

const tab = async (role, name) => {
  for (let i = 0; i < 30; i++) {
    await page.keyboard.press("Tab");
    if (await page.getByRole(role, { name }).evaluateAll((found) => found.includes(document.activeElement))) return;
  }
  throw new Error(`the keyboard does not reach the ${role} ${name}`);
};

test("a person finds a stream, sees messages come and appends one, without a mouse", async () => {
  for (const name of ["chat/1", "chat/2", "news"]) {
    await create(name, { contentType: json, headers, body: JSON.stringify({ first: name }) });
  }
  await page.reload();
  await page.keyboard.press("/");
  await page.keyboard.type("client/chat/");
  await page.getByRole("link", { name: "client/news" }).waitFor({ state: "detached" });
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  const log = page.getByRole("log");
  await log.getByText('{"first": "chat/2"}').waitFor();
  await page.getByText("Live", { exact: true }).waitFor();

  const other = await fetch(direct("chat/2"), { method: "POST", headers: { ...headers, "Content-Type": json }, body: '{"html":"<b>12345678901234567890</b>","n":12345678901234567890}' });
  expect(other.status).toBe(204);
  await log.getByText('{"html": "<b>12345678901234567890</b>", "n": 12345678901234567890}').waitFor();

  await page.getByText("Messages2").waitFor(); // the facts at the top
  await tab("textbox", "Append a JSON message");
  await page.keyboard.type("no JSON");
  await page.keyboard.press("Control+Enter");
  await page.getByRole("status").filter({ hasText: /JSON/ }).waitFor();
  await page.keyboard.press("Control+A");
  await page.keyboard.type('{"from":"the console"}');
  await page.keyboard.press("Control+Enter");
  await log.getByText('{"from": "the console"}').waitFor();
  expect(await log.getByText('{"from": "the console"}').count()).toBe(1);

  const closed = await fetch(direct("chat/2"), { method: "POST", headers: { ...headers, "Stream-Closed": "true" } });
  expect(closed.status).toBe(204);
  await page.getByText("Stateclosed").waitFor();
  await page.getByRole("textbox").waitFor({ state: "detached" });
  expect(problems).toEqual([]);
});

test("a person finds a bucket, and the newest message of a stream on a telephone", async () => {
  const lines = Array.from({ length: 60 }, (_, i) => ({ text: `message ${i} `.repeat(12) }));
  for (const [path, init] of [["", {}], ["/notes", { headers: { "Content-Type": json }, body: JSON.stringify(lines) }]]) {
    const made = await fetch(`${serverUrl}/desk${path}`, { method: "PUT", ...init, headers: { ...headers, ...init.headers } });
    expect(made.status).toBe(201);
  }
  await page.setViewportSize({ width: 390, height: 780 });
  await page.goto(`${serverUrl}/console/buckets`);
  await page.keyboard.press("/");
  await page.keyboard.type("des");
  await page.getByRole("status").filter({ hasText: "1 bucket" }).waitFor({ state: "attached" });
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  await page.getByText("Streams1").waitFor();
  await page.getByRole("link", { name: "notes" }).click();
  await page.getByText("Live", { exact: true }).waitFor();
  const log = page.getByRole("log");
  const hidden = await log.evaluate((list) => list.lastElementChild.getBoundingClientRect().bottom - list.getBoundingClientRect().bottom);
  expect(hidden).toBeLessThan(2);
  expect(problems).toEqual([]);
});

test("a person sees what a stream retains", async () => {
  const put = (path, init) => fetch(`${serverUrl}/desk/${path}`, { method: "PUT", ...init, headers: { ...headers, ...init.headers } });
  for (const [name, type, old, now] of [["diary", "text/plain", "old", "new"], ["list", json, '["old"]', '["new"]']]) {
    const made = await put(name, { headers: { "Content-Type": type }, body: old });
    const at = made.headers.get("Stream-Next-Offset");
    await fetch(`${serverUrl}/desk/${name}`, { method: "POST", headers: { ...headers, "Content-Type": type }, body: now });
    await put(`${name}/snapshot/${at}`, { body: "state" });
    expect((await put(`${name}/retention/${at}`, {})).status).toBe(204);
    await page.goto(`${serverUrl}/console/stream?bucket=desk&name=${name}&from=start`);
    await page.getByRole("log").getByText("new").waitFor();
  }
  expect(problems).toEqual([]);
});

test("a person sees the newest messages of a stream, however large they are, and of the newest stream of its name", async () => {
  const ask = (method, path, type, body) =>
    fetch(`${serverUrl}/desk/${path}`, { method, headers: { ...headers, "Content-Type": type }, body }).then(({ ok }) => expect(ok).toBe(true));
  const log = page.getByRole("log");
  await ask("PUT", "lines", "text/plain", `${"line\n".repeat(20_000)}the last line`);
  await page.goto(`${serverUrl}/console/stream?bucket=desk&name=lines`);
  await log.getByText("the last line").waitFor();

  await ask("PUT", "pages", json, JSON.stringify([...Array(30).fill("x".repeat(100_000)), "the last page"]));
  await page.goto(`${serverUrl}/console/stream?bucket=desk&name=pages&from=start`);
  await page.getByRole("button", { name: "Load more" }).press("Enter");
  expect(await log.evaluate((list) => list === document.activeElement)).toBe(true); // the keyboard goes on there
  await page.goto(`${serverUrl}/console/stream?bucket=desk&name=pages`);
  await log.getByText("the last page").waitFor();
  await page.getByText("Live", { exact: true }).waitFor();

  const pause = page.getByRole("button", { name: "Pause" });
  await pause.click();
  await ask("POST", "pages", json, '"while paused"');
  for (let i = 0; i < 3; i++) await pause.click(); // faster than the server answers
  await page.getByText("Live", { exact: true }).waitFor();
  await ask("POST", "pages", json, '"afterwards"');
  await log.getByText("afterwards").waitFor();
  expect(await log.getByText("while paused").count()).toBe(1);

  await ask("DELETE", "pages", json);
  await ask("PUT", "pages", json, JSON.stringify(Array.from({ length: 40 }, (_, i) => `page ${i} of another stream`)));
  await log.getByText("page 39 of another stream").waitFor();
  expect(await log.getByText("the last page").count()).toBe(0);
  expect(problems).toEqual([]);
});

test("a person sees control characters as escapes, and Hebrew and Arabic in their direction", async () => {
  const log = page.getByRole("log");
  const open = async (name, contentType, body) => {
    await create(name, { contentType, headers, body });
    await page.goto(`${serverUrl}/console/stream?name=client/${name}`);
    await page.getByText("Live", { exact: true }).waitFor();
  };
  const controls = "\x1b[2J\x07\b\f\r\x7f\u0085\u061c\u200f\u2028\u202e\u2067";
  const escapes = "\\x1b[2J\\a\\b\\f\\r\\x7f\\u0085\\u061c\\u200f\\u2028\\u202e\\u2067";
  const readable = "שלום مرحبا می\u200cروم\t\r\n";
  for (const contentType of ["text/plain", "application/octet-stream"]) {
    await open(`controls/${contentType}`, contentType, readable + controls);
    expect(await log.locator("pre").textContent()).toBe(readable + escapes);
  }

  const long = "a".repeat(20_000);
  await fetch(direct("controls/application/octet-stream"), { method: "POST", headers: { ...headers, "Content-Type": "application/octet-stream" }, body: long + controls });
  await log.getByRole("button", { name: /^Show all/ }).click();
  expect(await log.locator("pre").last().textContent()).toBe(long + escapes);

  await open("controls/json", json, JSON.stringify({ "שם": "שלום", "a\u202e": "b\u2067" }));
  expect(await log.locator("pre").textContent()).toBe('{"שם": "שלום", "a\\u202e": "b\\u2067"}');
  const [key, value] = [await log.locator(".k").first().boundingBox(), await log.locator(".s").first().boundingBox()];
  expect(key.x + key.width).toBeLessThan(value.x);
  expect(problems).toEqual([]);
});

test("what the servers do is kept up to date, and says so if it is not", async () => {
  await page.goto(`${admin}/console/servers`);
  const table = page.getByRole("region", { name: "Groups" });
  const place = () => table.evaluate((region) => [region.scrollLeft, document.activeElement === region]);
  await table.focus();
  await table.evaluate((region) => (region.scrollLeft = 20));
  await page.getByText("Healthy").evaluate((health) => (health.textContent = "old"));
  await page.getByText("Healthy").waitFor();
  expect(await place()).toEqual([20, true]);
  await page.route("**/servers", (route) => route.abort());
  await page.getByText("No news since").waitFor();
  await page.unroute("**/servers");
  await page.getByText("Healthy").waitFor();
});

test("a person sees the rate and latency of recent appends, also from before the page was opened", async () => {
  await create("plotted", { contentType: json, headers });
  const appended = await fetch(direct("plotted"), { method: "POST", headers: { ...headers, "Content-Type": json }, body: "1" });
  expect(appended.status).toBe(204);
  await page.goto(`${admin}/console/servers`);
  const node = page.getByRole("group", { name: /^Node / });
  await node.getByText(/peak p99 [\d.]+ m?s at/).waitFor();
  // An idle interval has a rate, and no latency.
  await page.waitForFunction(() => {
    const [rate, p99] = ["path.rate", "path.p99"].map((line) => document.querySelector(line).getBoundingClientRect());
    return p99.width > 0 && rate.right > p99.right;
  });
  await page.reload();
  expect(await node.getByRole("figure").count()).toBe(2);
  expect(problems).toEqual([]);
});

test("a person creates a stream with a title, closes it and deletes it", async () => {
  await page.goto(`${admin}/`);
  const fill = async (name, ttl) => {
    await page.getByText("New stream", { exact: true }).click();
    await page.getByLabel("Name of the stream").fill(name);
    await page.getByLabel("Title").fill("Grüße <b>");
    await page.getByLabel("Expires").fill(ttl);
    await page.getByRole("button", { name: "Create" }).click();
  };
  for (const [name, ttl, refusal] of [["made", "soon", "not a duration"], ["__ds/subscriptions/a", "", "No stream can"], ["client/news", "", "exists already"]]) {
    await fill(name, ttl);
    await page.getByText(refusal).waitFor();
    await page.goto(`${admin}/`);
  }
  await fill("made/a #1", "36h");
  await page.getByText("1 d 12 h after the last use").waitFor();
  await page.getByText("Grüße <b>").waitFor();
  await page.getByText("Close…").click();
  await page.getByRole("button", { name: "Close the stream" }).click();
  await page.getByText("Stateclosed").waitFor();
  await page.goto(`${admin}/console/?prefix=made`);
  await page.getByRole("row", { name: /Grüße <b>/ }).getByRole("link").click();
  await page.getByText("Delete…").click();
  await page.getByRole("button", { name: "Delete the stream" }).click();
  await page.getByRole("heading", { name: "Streams" }).waitFor();
  expect((await fetch(`${serverUrl}/v1/stream/made/a%20%231`, { headers })).status).toBe(404);
  const forged = { method: "POST", headers: { ...headers, "Sec-Fetch-Site": "cross-site" }, body: new URLSearchParams({ name: "client/news" }) };
  expect((await fetch(`${serverUrl}/console/delete`, forged)).status).toBe(403);
});

test("a person sees why the work of a subscription is stuck", async () => {
  const root = `${serverUrl}/v1/stream`;
  const send = async (method, path, body, more) => {
    const reply = await fetch(`${root}/${path}`, { method, headers: { ...headers, "Content-Type": json, ...more }, body: JSON.stringify(body) });
    expect(reply.ok).toBe(true);
    return reply;
  };
  const [agent, job, error] = ["__ds/subscriptions/agent", "runs/a #1", `<b>${"long".repeat(50)}`];
  await send("PUT", "wakes", []);
  await send("PUT", `runs/${encodeURIComponent("a #1")}`, { prompt: "hello" });
  await send("PUT", agent, { type: "pull-wake", streams: [job], wake_stream: "wakes", lease_ttl_ms: patient });
  await send("POST", `runs/${encodeURIComponent("a #1")}`, { prompt: "again" });
  let claim;
  await expect.poll(async () => {
    const reply = await fetch(`${root}/${agent}/claim`, { method: "POST", headers: { ...headers, "Content-Type": json }, body: '{"worker":"<i>one"}' });
    claim = await reply.json();
    return reply.ok;
  }, { timeout: patient }).toBe(true);
  const attempts = [{ stream: job, offset: claim.streams[0].acked_offset, count: 3, crashes: 1, retry_in_ms: 3_600_000, error }];
  await send("POST", `${agent}/ack`, { wake_id: claim.wake_id, generation: claim.generation, acks: [], attempts }, { Authorization: `Bearer ${claim.token}` });

  await page.goto(`${serverUrl}/console/`);
  await page.getByRole("link", { name: "agent" }).click();
  await page.getByText("Holder<i>one").waitFor();
  await page.getByRole("link", { name: "Failing" }).click();
  const row = page.getByRole("row", { name: job });
  expect(await row.textContent()).toMatch(new RegExp(`attempt 3, 1 crash, retry in .*${error}`));
  await row.getByRole("link").click();
  await page.getByRole("log").getByText("again").waitFor();
  expect(problems).toEqual([]);
});

test("pages of the admin port are accessible, and fit on a telephone", async () => {
  const found = [];
  const context = await browser.newContext({ viewport: { width: 390, height: 780 }, bypassCSP: true, storageState: await page.context().storageState() });
  const small = await context.newPage();
  small.setDefaultTimeout(0);
  for (const path of ["", "?prefix=none", "buckets", "?bucket=desk", "stream?name=client/chat/1", "stream?name=none", "subscription?id=agent", "servers", "sign-in"]) {
    await small.goto(`${admin}/console/${path}`);
    if (path.endsWith("/1")) await small.getByText("Live", { exact: true }).waitFor();
    await small.evaluate(() => document.querySelectorAll("details").forEach((details) => (details.open = true)));
    if (await small.evaluate(() => document.documentElement.scrollWidth > window.innerWidth)) found.push(`${path} is too wide`);
    await small.evaluate(axe);
    for (const colorScheme of ["light", "dark"]) {
      await small.emulateMedia({ colorScheme });
      const { violations } = await small.evaluate(() => window.axe.run());
      found.push(...violations.map((v) => `${path} ${colorScheme}: ${v.help} (${v.nodes.map((n) => n.target)})`));
    }
  }
  expect(found).toEqual([]);
});

test("a page reads on where a stream's incarnation changes, and reloads for another stream", async () => {
  const send = async (name, method, body, more) =>
    expect((await fetch(direct(name), { method, body, headers: { ...headers, "Content-Type": json, ...more } })).ok).toBe(true);
  const onePage = (text) => JSON.stringify(Array(500).fill(text));
  await send("trunk", "PUT", onePage("inherited"));
  await send("branch", "PUT", undefined, { "Stream-Forked-From": new URL(direct("trunk")).pathname });
  await send("branch", "POST", '"its own"');
  await page.goto(`${serverUrl}/console/stream?name=client/branch&from=start`);
  const log = page.getByRole("log");
  await page.getByRole("button", { name: "Load more" }).click();
  const reloaded = page.waitForEvent("load");
  expect(await Promise.race([log.getByText("its own").waitFor(), reloaded.then(() => "reloaded")])).toBeUndefined();

  await page.getByRole("button", { name: "Pause" }).click();
  await send("branch", "DELETE");
  await send("branch", "PUT", onePage("another"));
  await send("branch", "POST", '["more","messages"]');
  await page.getByRole("button", { name: "Pause" }).click();
  await reloaded;
  await log.getByText("another").first().waitFor();
  expect(await log.getByText("inherited").count()).toBe(0);
});
