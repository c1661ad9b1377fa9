// The examples in docs/examples as they are: each is started by its command, and its page opened in Chromium.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { chromium } from "playwright";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";

let browser, running;
beforeAll(async () => {
  browser = await chromium.launch({
    executablePath: process.env.URSULA_TEST_CHROMIUM, chromiumSandbox: process.getuid() !== 0, args: ["--disable-gpu"],
  });
});
afterAll(() => browser.close());
afterEach(async () => {
  if (running.exitCode !== null) return;
  process.kill(-running.pid, "SIGTERM");
  await once(running, "exit"); // then its port is free
});

// Starts an example, whose lines can be read one after the other.
function start(name) {
  running = spawn("../../docs/examples/run.sh", [name], { detached: true, stdio: ["ignore", "pipe", "inherit"] });
  return createInterface({ input: running.stdout });
}

// Returns the address that an example names.
async function address(lines) {
  for await (const line of lines) {
    const [url] = line.match(/http\S+/) ?? [];
    if (url) return url;
  }
  throw new Error("the example names no page");
}

// A page of another visitor. Its waits end with the test.
async function visit(url) {
  const context = await browser.newContext();
  context.setDefaultTimeout(0);
  const page = await context.newPage();
  await page.goto(url);
  return page;
}

const shows = (page, selector, text) => page.locator(selector, { hasText: text }).waitFor();

test("an agent's runs end as they should, though its workers are replaced and killed", async () => {
  const lines = [];
  for await (const line of start("agent")) lines.push(line);
  expect(lines.flatMap((line) => line.match(/^ {2}=> (\w+)$/)?.[1] ?? [])).toEqual(["stopped", "finished", "finished", "finished", "finished", "stopped"]);
  expect(lines.join("").match(/\[SIG\w+\]/g)).toEqual(["[SIGTERM]", "[SIGKILL]"]);
});

test("a job's page shows its end, also to those who come later", async () => {
  const page = await visit(await address(start("job")));
  await shows(page, "#now", "All 40 photos are ready.");
  await page.reload();
  await shows(page, "#now", "All 40 photos are ready.");
});

test("an inbox shows every run to its end, and a plain EventSource follows its signed URL", async () => {
  const page = await visit(await address(start("inbox")));
  await shows(page, "#summary", "12 runs, 0 at work");
  expect(await page.getByText("Answer: start at 13:00").count()).toBe(12);
  expect(new Set(await page.getByText(/^Island walk with \w+$/).allTextContents()).size).toBe(12);
  const listings = await page.evaluate(async () => {
    const events = new EventSource(await (await fetch("/inbox-url")).text());
    const sizes = [];
    events.addEventListener("listing", () => sizes.push(0));
    events.addEventListener("stream", () => sizes[sizes.length - 1]++);
    return new Promise((resolve) => events.addEventListener("listed", () => sizes.length === 2 && resolve(sizes))); // it reconnects by itself
  });
  expect(listings).toEqual([12, 12]);
});
