// The editor of docs/examples in Chromium. A browser context stands for a device, and its pages for tabs.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { chromium } from "playwright";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const bucket = `http://${process.env.URSULA_LISTEN}/texts`;
const problems = []; // uncaught errors of pages
let browser, example, welcome;

beforeAll(async () => {
  browser = await chromium.launch({ executablePath: process.env.URSULA_TEST_CHROMIUM, chromiumSandbox: process.getuid() !== 0, args: ["--disable-gpu"] });
  example = spawn("../../docs/examples/run.sh", ["text"], { detached: true, stdio: ["ignore", "pipe", "inherit"] });
  for await (const line of createInterface({ input: example.stdout })) if ((welcome = line.match(/http\S+/)?.[0])) return;
  throw new Error("the example names no page");
});
afterAll(async () => {
  await browser.close();
  if (example.exitCode !== null) return;
  process.kill(-example.pid, "SIGTERM");
  await once(example, "exit");
});
afterEach(async () => {
  await Promise.all(browser.contexts().map((context) => context.close()));
  expect(problems.splice(0)).toEqual([]);
});

async function create(title, name = crypto.randomUUID()) {
  const headers = { "Content-Type": "application/json", "Stream-Attrs": JSON.stringify({ title }) };
  expect((await fetch(`${bucket}/${name}`, { method: "PUT", headers })).status).toBe(201);
  return { name, stream: `${bucket}/${name}`, url: new URL(`#doc=${name}`, welcome).href };
}

async function open(url, device) {
  const page = await (device ?? (await browser.newContext())).newPage();
  page.setDefaultTimeout(0); // waits end with the test
  page.on("pageerror", (error) => problems.push(error.message));
  await page.goto(url);
  await says(page, /^Saved$/);
  return page;
}

const eventually = (look) => expect.poll(look, { timeout: 300_000 });
const says = (page, status) => eventually(() => page.locator("#status").textContent()).toMatch(status);
const field = (page) => page.getByRole("textbox", { name: "Text", exact: true });
const textOf = (page) => field(page).evaluate((shown) => {
  const e = shown.cloneNode(true);
  for (const caret of e.querySelectorAll(".cm-ySelectionCaret")) caret.remove();
  return e.querySelector(".cm-placeholder") ? "" : Array.from(e.children, (line) => line.textContent).join("\n");
});
const has = (pages, text) => eventually(() => Promise.all(pages.map(textOf))).toEqual(pages.map(() => text));
const click = (page, name, within = "body") => page.locator(within).getByRole("button", { name, exact: true }).click();
const storedTitles = (page) => page.evaluate(() => Object.keys(localStorage));

async function type(page, text, at = "Control+End") {
  await field(page).press(at);
  await page.keyboard.insertText(text);
}

const paste = (page, text) => field(page).evaluate((target, text) => {
  const clipboardData = new DataTransfer();
  clipboardData.setData("text/plain", text);
  target.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
}, text);

// Lets requests through again, and spares the page the pause before its next attempt.
async function restore(page) {
  await page.context().unrouteAll();
  await page.evaluate(() => dispatchEvent(new Event("online")));
}

// Reloads the page without its server.
async function cutOff(page) {
  await page.context().route(`${bucket}/**`, (route) => route.abort());
  await page.reload();
  await says(page, /^Offline/);
}

test("people write together, and each undoes only their own edits", async () => {
  const { url, stream } = await create("Party");
  const [anna, ben] = [await open(url), await open(url)];
  await type(anna, "We meet at noon.");
  await has([anna, ben], "We meet at noon.");
  await paste(ben, "Hello!\r\n");
  await type(ben, " Bring cake.");
  await has([anna, ben], "Hello!\nWe meet at noon. Bring cake.");
  await field(anna).press("Control+z");
  await has([anna, ben, await open(url)], "Hello!\n Bring cake.");
  await eventually(async () => (await fetch(stream, { method: "HEAD" })).headers.get("Stream-Snapshot-Offset")).not.toBeNull();
});

test("people see who is there and what they select, also after a reload", async () => {
  const { url } = await create("Presence");
  const [anna, ben] = [await open(url), await open(url)];
  const people = (page) => page.getByRole("list", { name: "People in this document" }).getByRole("listitem").evaluateAll((items) => items.map((item) => item.title));
  const together = async () => {
    const [annas, bens] = [(await people(anna))[0], (await people(ben))[0]];
    await eventually(() => Promise.all([anna, ben].map(people))).toEqual([[annas, bens.replace(" (you)", "")], [bens, annas.replace(" (you)", "")]]);
  };
  await together();
  await type(anna, "We meet at noon");
  await field(anna).press("Control+Shift+ArrowLeft");
  await eventually(() => ben.locator(".cm-ySelection").allTextContents()).toEqual(["noon"]);
  expect(`${await ben.locator(".cm-ySelectionInfo").textContent()} (you)`).toBe((await people(anna))[0]);

  const farewell = ben.waitForFunction(() => !document.querySelector(".cm-ySelection"));
  await anna.reload();
  await farewell;
  await says(anna, /^Saved$/);
  await together();
  await anna.goto(welcome);
  await eventually(() => people(ben)).toHaveLength(1);
});

test("edits outlive a reload without the server, and upload while another document is shown", async () => {
  const { url } = await create("Offline");
  const anna = await open(url);
  await type(anna, "Noon.");
  await says(anna, /^Saved$/);
  const ben = await open(url);
  await cutOff(ben);
  await says(ben, "Showing the copy on this device");
  await type(ben, " Cake.");
  await type(anna, "Hello! ", "Control+Home");
  await says(ben, "Your edits are kept on this device");
  await ben.reload();
  await has([ben], "Noon. Cake.");
  await ben.getByRole("link", { name: "Offline unsent" }).waitFor();
  await click(ben, "New document");
  await ben.getByRole("alert").getByText("Could not create a document").waitFor();
  await ben.goto(welcome);
  await says(ben, "This document is not on this device");
  await restore(ben);
  await has([anna], "Hello! Noon. Cake.");
});

test("four tabs, which share six connections, see new documents, titles and edits", async () => {
  const first = await open(welcome);
  const others = [];
  for (let n = 0; n < 3; n++) others.push(await open(welcome, first.context()));
  await click(first, "New document");
  await first.locator("#title:focus").waitFor();
  const title = `<img src=x onerror="throw 1"> Grüße`;
  await first.keyboard.insertText(title);
  await first.keyboard.press("Enter");
  for (const tab of others) await tab.getByRole("link", { name: title }).click();
  await says(first, /^Saved$/);
  await type(first, "<b>text</b>");
  await has(others, "<b>text</b>");

  await first.close();
  await create("Latecomer");
  for (const tab of others) await tab.getByRole("link", { name: "Latecomer" }).waitFor();
});

test("the list does not depend on a tab that stands still, and catches up in one that was hidden", async () => {
  const first = await open(welcome);
  await first.getByRole("link", { name: "Welcome" }).waitFor();
  const second = await open(welcome, first.context());
  const debug = await first.context().newCDPSession(first); // Playwright keeps pages visible, and those cannot be frozen
  await debug.send("Debugger.enable");
  await Promise.all([new Promise((resolve) => debug.once("Debugger.paused", resolve)), debug.send("Runtime.evaluate", { expression: "setTimeout(() => { debugger; })" })]);
  await create("While frozen");
  await second.getByRole("link", { name: "While frozen" }).waitFor();

  const hide = (value) => second.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, value);
  await Promise.all([second.waitForEvent("requestfailed", (request) => request.url().includes("attrs")), hide(true)]);
  await create("While hidden");
  await hide(false);
  await second.getByRole("link", { name: "While hidden" }).waitFor();
  await debug.detach();
});

test("people have different colours, and a phone shows the whole title and their labels", async () => {
  const { url } = await create("Minutes of the last meeting");
  const devices = [await browser.newContext({ viewport: { width: 360, height: 640 } }), await browser.newContext({ viewport: { width: 360, height: 640 } })];
  // Both pick the first colour.
  for (const device of devices) await device.addInitScript(() => { const { random } = Math; Math.random = () => random() / 8; });
  const [anna, ben] = [await open(url, devices[0]), await open(url, devices[1])];
  const colours = (page) => page.locator("#people li").evaluateAll((items) => new Set(items.map((item) => item.style.backgroundColor)).size);
  await eventually(() => Promise.all([anna, ben].map(colours))).toEqual([2, 2]);

  await eventually(() => ben.getByLabel("Title").inputValue()).toBe("Minutes of the last meeting");
  expect(await ben.getByLabel("Title").evaluate((title) => title.scrollWidth - title.clientWidth)).toBe(0);
  await type(anna, "i ".repeat(100));
  await has([ben], "i ".repeat(100));
  await anna.locator(".cm-line").click({ position: { x: 290, y: 10 } });
  await eventually(() => ben.evaluate(() => {
    const [caret, label] = [".cm-ySelectionCaret", ".cm-ySelectionInfo"].map((part) => document.querySelector(part)?.getBoundingClientRect());
    return caret?.left > 300 && label.right <= 360;
  })).toBe(true);
});

test("the text of a deleted document can be downloaded, saved as a new one, or discarded", async () => {
  const { url, stream } = await create("Doomed");
  const anna = await open(url);
  await type(anna, "Ours.");
  await says(anna, /^Saved$/);
  const ben = await open(url);
  await cutOff(ben);
  await type(ben, " Mine.");
  await click(anna, "Delete");
  await click(anna, "Delete", "dialog");
  await click(anna, "Discard");
  await click(anna, "Discard", "dialog");
  await anna.getByRole("link", { name: "Doomed" }).waitFor({ state: "detached" });

  await restore(ben);
  await ben.getByRole("alert").getByText("has been deleted").waitFor();
  const [download] = await Promise.all([ben.waitForEvent("download"), click(ben, "Download", "#banner")]);
  expect([download.suggestedFilename(), readFileSync(await download.path(), "utf8")]).toEqual(["Doomed.md", "Ours. Mine."]);
  await click(ben, "Save as new");
  await anna.getByRole("link", { name: "Doomed" }).click();
  await has([anna, ben], "Ours. Mine.");
  await ben.getByRole("link", { name: "Doomed deleted" }).waitFor({ state: "detached" });
  expect((await fetch(stream, { method: "HEAD" })).status).toBe(404);
});

test("discarding a replaced document opens its successor, in every tab", async () => {
  const { url, stream, name } = await create("Old");
  const page = await open(url);
  await type(page, "Old text.");
  const tab = await open(url, page.context());
  await has([tab], "Old text.");
  await says(page, /^Saved$/);
  await fetch(stream, { method: "DELETE" });
  await create("Successor", name);
  const other = await open(url);
  await type(other, "New text.");
  for (const each of [page, tab]) await says(each, "Replaced");
  expect(await page.getByLabel("Title").inputValue()).toBe("Old");
  await click(page, "Discard");
  await click(page, "Discard", "dialog");
  await has([page, tab, other], "New text.");
});

test("a refusal shows its reason, and a closed document is read-only", async () => {
  const { url, stream } = await create("Minutes");
  const page = await open(url);
  const refusal = { status: 403, contentType: "application/problem+json", headers: { "Access-Control-Allow-Origin": "*" }, json: { code: "forbidden", detail: "<i>not you</i>" } };
  await page.context().route(stream, (route) => (route.request().method() === "POST" ? route.fulfill(refusal) : route.continue()));
  await type(page, "Agreed.");
  await says(page, "Not saved to the server: <i>not you</i>");
  await restore(page);
  await says(page, /^Saved$/);

  await fetch(stream, { method: "POST", headers: { "Stream-Closed": "true" } });
  await says(page, "Read-only. This document is closed.");
  for (const key of ["x", "Backspace", "Control+z"]) await field(page).press(key);
  expect(await textOf(page)).toBe("Agreed.");
});

test("edits that are only in memory are reported, and hold up the closing of the tab", async () => {
  const page = await open((await create("Fragile")).url);
  await type(page, "Safe.");
  await says(page, /^Saved$/);
  await cutOff(page);
  await page.evaluate(() => {
    IDBObjectStore.prototype.put = IDBObjectStore.prototype.add = () => { throw new DOMException("full", "QuotaExceededError"); };
  });
  await type(page, " At risk.");
  await says(page, "Not saved anywhere");
  const [dialog] = await Promise.all([page.waitForEvent("dialog"), page.close({ runBeforeUnload: true })]);
  expect(dialog.type()).toBe("beforeunload");
  await dialog.dismiss();
  await restore(page);
  await says(page, "Saved, but not available offline");
  await has([await open(page.url())], "Safe. At risk.");
});

test("erasing names what would be lost, and leaves no copy in any tab", async () => {
  const { url } = await create("Diary");
  const page = await open(url);
  const tab = await open(url, page.context());
  await type(page, "Secret.");
  await has([tab], "Secret.");
  await page.context().route(`${bucket}/**`, (route) => route.abort());
  await type(page, " Unsent.");
  await click(page, "Erase local copies…");
  await page.getByRole("dialog").getByText("The server lacks text of “Diary”").waitFor();
  await click(page, "Erase");
  await tab.getByText("Choose a document").waitFor();
  await eventually(() => storedTitles(page)).toEqual([]);
  await tab.close();
  await page.goto(url);
  await page.reload();
  await says(page, "This document is not on this device");
  expect(await textOf(page)).toBe("");
});

test("Markdown is styled, unless the text is too long to parse for each key", async () => {
  const page = await open((await create("Log")).url);
  await type(page, "# Heading\n");
  const styled = field(page).locator("span").first();
  await styled.waitFor();
  await paste(page, "A **line** of a log.\n".repeat(20_000));
  await styled.waitFor({ state: "detached" });
  await says(page, /^Saved$/);
});

test("a link to no document creates none", async () => {
  const page = await open(welcome);
  await page.goto(new URL("#doc=nothing", welcome).href);
  await says(page, "Not on the server");
  expect(await page.locator("#banner").isVisible()).toBe(false);
  expect((await fetch(`${bucket}/nothing`, { method: "HEAD" })).status).toBe(404);
  await page.goto(new URL("#doc=..", welcome).href);
  await page.getByRole("alert").getByText("Could not open the document").waitFor();
});

test("the page is accessible, wide and light as well as narrow and dark", async () => {
  const page = await open(welcome);
  await page.evaluate(axe);
  const violations = () => page.evaluate(async () => (await globalThis.axe.run()).violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`));
  expect(await violations()).toEqual([]);
  await field(page).press("Tab");
  expect(await field(page).evaluate((e) => e === document.activeElement)).toBe(false);

  await page.setViewportSize({ width: 320, height: 640 });
  await page.emulateMedia({ colorScheme: "dark" });
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(320);
  await page.getByRole("button", { name: "Documents" }).press("Enter");
  expect(await violations()).toEqual([]);
  await page.getByRole("link", { name: "Welcome" }).press("Enter");
  await page.getByRole("navigation").waitFor({ state: "hidden" });
});
