// The AI chat of docs/examples in Chromium, under faults. Every test compares the exact text of the page.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { createInterface } from "node:readline";
import { buffer } from "node:stream/consumers";
import { chromium } from "playwright";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { toListener } from "../../docs/examples/chat/adapter.js";
import { replyTo } from "../../docs/examples/chat/model.js";

const server = `http://${process.env.URSULA_LISTEN}`;
const pidFiles = {};
let browser, context, example, address;

// The backend reaches Ursula through this proxy. It passes the appends to answers, and the listings with which closeIfStale begins, to `intercept`,
// which throws to lose one.
let intercept;
const proxy = createServer(async (incoming, outgoing) => {
  const { method, url, headers } = incoming;
  try {
    const body = await buffer(incoming);
    const forward = async () => {
      const response = await new Promise((resolve, reject) => request(server + url, { method, headers }, resolve).on("error", reject).end(body));
      return { response, content: await buffer(response) };
    };
    const watched = method === "POST" ? url.includes("/answers/") : url.includes("/__ds/streams");
    const { response, content } = await (watched ? intercept({ method, url, headers, body: String(body) }, forward) : forward());
    outgoing.writeHead(response.statusCode, response.headers).end(content);
  } catch {
    outgoing.destroy();
  }
});
const passOn = (_, forward) => forward();

beforeAll(async () => {
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const env = { ...process.env, PRIVATE_SERVER: `http://127.0.0.1:${proxy.address().port}`, WORD_MS: "4", URL_SECONDS: "3", SHUTDOWN_SECONDS: "600" };
  browser = await chromium.launch({ executablePath: process.env.URSULA_TEST_CHROMIUM, chromiumSandbox: process.getuid() !== 0, args: ["--disable-gpu"] });
  example = spawn("../../docs/examples/run.sh", ["chat"], { env, detached: true, stdio: ["ignore", "pipe", "inherit"] });
  for await (const line of createInterface({ input: example.stdout })) {
    address ??= line.match(/http\S+/)?.[0];
    const [file, name] = line.match(/\/\S+\/(\w+)\.pid/) ?? [];
    if (file) pidFiles[name] = file;
    if (pidFiles.backend) return;
  }
  throw new Error("the example has not started");
});
afterAll(async () => {
  await browser.close();
  proxy.close().closeAllConnections();
  if (example.exitCode !== null) return;
  process.kill(-example.pid, "SIGTERM");
  await once(example, "exit");
});
beforeEach(async () => {
  intercept = passOn;
  context = await browser.newContext();
  context.setDefaultTimeout(0); // waits end with the test
});
afterEach(() => context.close());

const pidOf = (name) => Number(readFileSync(pidFiles[name], "utf8"));
const kill = (name, signal = "SIGKILL") => process.kill(pidOf(name), signal);
const status = (page, text) => page.locator("#status", { hasText: text }).waitFor();
const rows = (page) => page.locator("#messages p").allTextContents();
const conversation = (...questions) => questions.flatMap((question, n) => [question, replyTo(questions.slice(0, n + 1))]);

async function visit(url = address) {
  const page = await context.newPage();
  await page.goto(url);
  return page;
}

async function ask(page, question) {
  await status(page, "Ready");
  await page.getByLabel("Message", { exact: true }).fill(question);
  await page.getByRole("button", { name: "Send" }).click();
}

const pixel = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==";
const photo = { name: "photo.png", mimeType: "image/png", buffer: Buffer.from(pixel, "base64") };
const notes = { name: "<b>notes.txt", mimeType: "text/plain", buffer: Buffer.from("Buy milk.") };

async function attach(page, ...files) {
  const chooser = page.waitForEvent("filechooser");
  await page.getByRole("button", { name: "Attach files" }).press("Enter");
  await (await chooser).setFiles(files);
}

const patiently = { timeout: 300_000 };
const titles = (page) => page.locator("#chats a").allTextContents();
const button = (page, name) => page.getByRole("button", { name, exact: true });
const focused = (page) => page.evaluate(() => document.activeElement.ariaLabel ?? document.activeElement.textContent);
const listed = async () => (await (await fetch(`${address}api/chats`)).json()).chats;

// Starts a chat without a page. Its question gets the model's short answer.
async function createChat(id) {
  const headers = { "Content-Type": "application/json", "Answer-Id": "first" };
  const messages = [{ id: "question", role: "user", parts: [{ type: "text", text: `Pay ${id}` }] }];
  const body = JSON.stringify({ id, messages, trigger: "submit-message" });
  expect((await fetch(`${address}api/chat`, { method: "POST", headers, body })).status).toBe(200);
}

// Waits until the page has nothing more to read, and compares all its text.
async function expectRows(page, want) {
  const question = want.findLast((row) => row.endsWith("?"));
  await page.waitForFunction((last) => document.body.dataset.status === "Ready" && [...document.querySelectorAll(".user")].at(-1)?.textContent === last, question);
  expect(await rows(page)).toEqual(want);
}

// Asks in a new chat, and stops the answer at the first append that contains `text`: Ursula has stored it, and the page shows it,
// but the backend never gets the response. The backend's later requests for the answer fail until `release`.
async function stopAt(text) {
  for (;;) {
    const page = await visit();
    await status(page, "Ready");
    const chat = new URL(page.url()).searchParams.get("chat");
    const { headers, body } = await new Promise((resolve, reject) => {
      intercept = async (append, forward) => {
        if (!append.url.includes(chat) || !append.body.includes(text)) return forward();
        intercept = () => Promise.reject(new Error("unreachable"));
        await forward();
        resolve(append);
        throw new Error("lost");
      };
      ask(page, "Why?").catch(reject);
    });
    const release = () => (intercept = passOn);
    if (headers["stream-closed"]) { // on a slow machine, one append can have all the rest
      release();
      await page.close();
      continue;
    }
    const shown = JSON.parse(body).map((chunk) => chunk.delta ?? "").join("");
    if (shown) await page.waitForFunction((end) => document.querySelector(".assistant")?.textContent.endsWith(end), shown);
    return { page, release };
  }
}
const midAnswer = () => stopAt('"delta":"server "');

test("a reload in mid-answer, and one after the last token, show each token once", async () => {
  const { page, release } = await midAnswer();
  const before = await rows(page);
  await page.reload();
  await expect.poll(() => rows(page), { timeout: 300_000 }).toEqual(before);
  release();
  await expectRows(page, conversation("Why?"));
  await page.reload();
  await expectRows(page, conversation("Why?"));
});

test("a reload before the first token gets the answer", async () => {
  const { page, release } = await stopAt('"seq":0');
  await page.reload();
  await page.locator(".user").waitFor();
  expect(await rows(page)).toEqual(["Why?"]);
  release();
  await expectRows(page, conversation("Why?"));
});

test("an answer survives kill -9 of Ursula between an append and its response", async () => {
  const { page, release } = await midAnswer();
  kill("server");
  release();
  await expectRows(page, conversation("Why?"));
});

test("an answer outlives its signed URL, which grants nothing else", async () => {
  const { page, release } = await midAnswer();
  await page.waitForResponse((response) => response.url().includes("/answers/") && response.status() === 401);
  const renewed = new URL((await page.waitForResponse((response) => response.url().includes("/answers/") && response.ok())).url());
  release();
  await expectRows(page, conversation("Why?"));

  const stream = renewed.origin + renewed.pathname;
  const headers = { Authorization: `Bearer ${renewed.searchParams.get("token")}` };
  expect((await fetch(stream)).status).toBe(401);
  expect([401, 403]).toContain((await fetch(stream, { method: "DELETE", headers })).status);
});

test("a page that loads while the backend restarts opens afterwards, unless it is refused", async () => {
  const answers = [502, 502];
  await context.route(/\/messages$/, (route) => (answers.length > 0 ? route.fulfill({ status: answers.pop() }) : route.continue()));
  const page = await visit();
  await ask(page, "Why?");
  await expectRows(page, conversation("Why?"));
  await context.route(/\/messages$/, (route) => route.fulfill({ status: 403 }));
  await page.reload();
  await page.getByText("This chat cannot be opened").waitFor();
});

test("a tab goes on if a renewed URL has expired too, and reports a lasting refusal", async () => {
  const [writer, reader] = [await visit(), await context.newPage()];
  await ask(writer, "Why?");
  let refusals = 0;
  await reader.route(/\/log\?.*live=sse/, (route) => (refusals-- > 0 ? route.fulfill({ status: 401, headers: { "Access-Control-Allow-Origin": "*" } }) : route.continue()));
  await reader.goto(writer.url());
  await expectRows(reader, conversation("Why?"));
  refusals = 2;
  await expect.poll(() => refusals, { timeout: 120_000 }).toBeLessThan(0);
  await ask(writer, "How?");
  await expectRows(reader, conversation("Why?", "How?"));
  await reader.route(/\/follow$/, (route) => route.fulfill({ status: 403 }));
  await status(reader, "Unavailable");
});

test("lost responses to appends, and a repeated question, repeat nothing", async () => {
  const seen = new Set();
  intercept = async ({ method, body }, forward) => {
    const response = await forward();
    if (method !== "POST" || seen.has(body)) return response;
    seen.add(body);
    throw new Error("lost");
  };
  const page = await visit();
  await page.route("**/api/chat", async (route) => {
    await Promise.all([route.fetch(), route.fetch()]);
    await route.abort();
  });
  await ask(page, "Why?");
  await expectRows(page, conversation("Why?"));
  expect(seen.size).toBeGreaterThan(1);
});

test("after kill -9 of the backend the answer is marked as interrupted, and the chat goes on", async () => {
  const { page, release } = await midAnswer();
  const cut = [...(await rows(page)), "The answer was interrupted."];
  kill("backend");
  intercept = (request, forward) => (request.body.includes("text-delta") ? Promise.reject(new Error("from the dead backend")) : forward());
  await expectRows(page, cut);
  release();
  await page.reload();
  await expectRows(page, cut);
  await ask(page, "And?");
  await expectRows(page, [...cut, "And?", replyTo(["Why?", "And?"])]);
});

test("two tabs show the same chat, with its history and with text as text", async () => {
  const markup = "<img src=x onerror=document.write(1)> <b>é😀</b>\n&amp;?";
  const { page: first, release } = await midAnswer();
  const second = await visit(first.url());
  await second.locator(".assistant").waitFor();
  release();
  await ask(second, markup);
  await expectRows(first, conversation("Why?", markup));
  await expectRows(second, conversation("Why?", markup));
  await first.reload();
  await expectRows(first, conversation("Why?", markup));
});

test("a tab that asks second gets its text and its file back", async () => {
  const late = await visit();
  await status(late, "Ready");
  const first = await visit(late.url());
  const sent = new Promise((resolve) => late.route("**/api/chat", resolve, { times: 1 }));
  await attach(late, notes);
  await ask(late, "And?");
  const route = await sent;
  await new Promise((resolve, reject) => {
    intercept = ({ url }, forward) => (url.includes(new URL(first.url()).searchParams.get("chat")) ? (resolve(), Promise.reject(new Error("held"))) : forward());
    ask(first, "Why?").catch(reject);
  });
  await route.continue();
  await late.getByText("Another tab has asked first.").waitFor();
  intercept = passOn;
  await expectRows(first, conversation("Why?"));
  await expectRows(late, conversation("Why?"));
  expect(await late.locator("#notice").textContent()).toContain("Another tab has asked first.");
  expect(await late.getByLabel("Message", { exact: true }).inputValue()).toBe("And?");
  expect(await late.locator("#attached button").allTextContents()).toEqual([notes.name]);
});

test("a tool runs once after its approval, whatever tabs and reloads do, and not after a denial", async () => {
  const first = await visit();
  await ask(first, "Pay?");
  const second = await visit(first.url());
  const approve = (page) => page.getByRole("button", { name: "Approve" });
  await Promise.all([approve(first).waitFor(), approve(second).waitFor()]);
  const sent = new Promise((resolve) => second.route("**/api/chat", resolve, { times: 1 }));
  await approve(second).click();
  const late = await sent;
  await approve(first).click();
  const paid = await first.locator(".tool", { hasText: "receipt" }).textContent();
  await first.reload();
  const want = ["Pay?", "I need your approval for that.", paid, replyTo(["Pay?"])];
  await expectRows(first, want);
  await late.continue();
  await expectRows(second, want);

  await ask(first, "Pay again?");
  await approve(second).waitFor();
  await first.getByRole("button", { name: "Deny" }).click();
  want.push("Pay again?", want[1], 'pay {"euros":20}: denied', replyTo(["Pay?", "Pay again?"]));
  await expectRows(first, want);
  await second.getByText("denied").waitFor();
  await ask(second, "Why?");
  want.push("Why?", replyTo(["Pay?", "Pay again?", "Why?"]));
  await expectRows(second, want);
  await second.reload();
  await expectRows(second, want);
});

test("after SIGTERM the old backend finishes its answer and exits, while a new one serves", async () => {
  const { page, release } = await midAnswer();
  const old = pidOf("backend");
  kill("backend", "SIGTERM");
  await expect.poll(() => pidOf("backend"), patiently).not.toBe(old);
  release();
  await expectRows(page, conversation("Why?"));
  await vi.waitFor(() => expect(() => process.kill(old, 0)).toThrow("ESRCH"), patiently);
  await page.reload();
  await expectRows(page, conversation("Why?"));
});

test("on a phone, the keyboard renames and deletes a chat, whose title is text", async () => {
  const markup = "<img src=x onerror=document.write(1)> &amp;";
  const page = await visit();
  await page.setViewportSize({ width: 360, height: 640 });
  await ask(page, "Which title?");
  await expectRows(page, conversation("Which title?"));
  const other = await visit(page.url());
  await expectRows(other, conversation("Which title?"));
  await expect.poll(async () => (await titles(page))[0], patiently).toBe("Which title?");

  await button(page, "Chats").press("Enter");
  for (const name of ["New chat", "Which title?", "Rename Which title?"]) {
    await page.keyboard.press("Tab");
    expect(await focused(page)).toBe(name);
  }
  await page.keyboard.press("Enter");
  await page.keyboard.insertText(markup);
  await page.keyboard.press("Enter");
  await expect.poll(() => focused(page), patiently).toBe(`Rename ${markup}`);
  expect((await titles(page))[0]).toBe(markup);
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(360);

  await button(page, `Delete ${markup}`).press("Enter");
  await page.keyboard.press("Escape");
  await other.reload();
  await expectRows(other, conversation("Which title?"));
  await expect.poll(() => titles(other), patiently).toContain(markup);

  // The deletion pauses after it has closed the log, so the other tab reads a list that still has the chat.
  const listedTooEarly = other.waitForResponse(async (response) =>
    response.url().endsWith("/api/chats") && (await other.locator("#status").textContent()).includes("Unavailable"));
  intercept = (_, forward) => listedTooEarly.then(forward);
  await button(page, `Delete ${markup}`).press("Enter");
  await button(page, "Delete").press("Enter");
  await page.getByText("Ask anything").waitFor();
  await status(other, "Unavailable");
  expect(await rows(other)).toEqual([]);
  await expect.poll(() => titles(other), patiently).not.toContain(markup);
});

test("the sidebar shows further pages, and moves a chat to the top with its next question", async () => {
  const oldest = await visit();
  await ask(oldest, "Oldest?");
  await expectRows(oldest, conversation("Oldest?"));
  const ids = Array.from({ length: 20 }, (_, n) => `paged-${n}`);
  await Promise.all(ids.map(createChat));
  const page = await visit();
  await button(page, "Show more").waitFor();
  expect((await titles(page)).toSorted()).toEqual(ids.map((id) => `Pay ${id}`).toSorted());
  await button(page, "Show more").press("Enter");
  await expect.poll(() => focused(page), patiently).toBe("Oldest?");
  await page.keyboard.press("Enter");
  await expectRows(page, conversation("Oldest?"));
  await ask(page, "And?");
  await expect.poll(async () => (await titles(page))[0], patiently).toBe("Oldest?");
});

test("attachments reach the model, survive a reload, and are deleted with their chat", async () => {
  const page = await visit();
  await attach(page, photo, notes, { ...notes, name: "wrong.txt" });
  await button(page, "Remove wrong.txt").click();
  await ask(page, "What is this?");
  const want = ["", notes.name, "What is this?", replyTo(["What is this?"], [photo.name, notes.name])];
  await expectRows(page, want);
  await page.reload();
  await expectRows(page, want);
  await expect.poll(() => page.getByAltText(photo.name).evaluate((image) => image.naturalWidth), patiently).toBe(1);
  const url = await page.getByRole("link", { name: notes.name }).getAttribute("href");
  expect(new URL(url).origin).toBe(server);
  expect(await (await fetch(url)).text()).toBe("Buy milk.");

  await button(page, "Delete What is this?").click();
  await button(page, "Delete").click();
  await page.getByText("Ask anything").waitFor();
  expect([404, 410]).toContain((await fetch(url)).status);
});

test("a rename from another site, or with a bad body, changes nothing", async () => {
  await createChat("guarded");
  const rename = async (headers, change) => {
    const body = JSON.stringify({ id: "guarded", title: "Renamed", ...change });
    const init = { method: "PATCH", headers: { "Content-Type": "application/json", ...headers }, body };
    return (await fetch(`${address}api/chats`, init)).status;
  };
  const title = async () => (await listed()).find(({ id }) => id === "guarded").title;
  expect(await rename({ "Sec-Fetch-Site": "cross-site" })).toBe(403);
  expect(await rename({ "Sec-Fetch-Site": "same-site" })).toBe(403);
  expect(await rename({ Origin: "http://localhost:1" })).toBe(403);
  expect(await rename({ "Content-Type": "text/plain" })).toBe(415);
  expect(await rename({}, { title: 1 })).toBe(400);
  expect(await rename({}, { title: "x".repeat(3000) })).toBe(400);
  expect(await rename({}, { title: "x".repeat(5000) })).toBe(413);
  expect(await rename({}, { id: "unknown" })).toBe(404);
  expect(await title()).toBe("Pay guarded");
  expect(await rename({ Origin: new URL(address).origin })).toBe(204);
  expect(await title()).toBe("Renamed");
  expect(await rename({}, { title: null })).toBe(204);
  expect(await title()).toBe("Pay guarded");

  const { headers } = await fetch(`${address}api/chats`, { headers: { Origin: "http://localhost:1" } });
  expect(headers.get("Access-Control-Allow-Origin")).toBeNull();
  expect(headers.get("Cache-Control")).toBe("no-store");
  expect((await fetch(`${address}api/chats?after=nonsense`)).status).toBe(400);
});

test("the adapter says so if a middleware has read the body", async ({ onTestFinished }) => {
  const log = vi.spyOn(console, "error").mockImplementation(() => undefined);
  const listener = toListener(async (request) => new Response(await request.text()));
  const backend = createServer(async (incoming, outgoing) => {
    await buffer(incoming);
    await listener(incoming, outgoing);
  });
  onTestFinished(() => {
    log.mockRestore();
    backend.close();
  });
  await once(backend.listen(0, "127.0.0.1"), "listening");
  const response = await fetch(`http://127.0.0.1:${backend.address().port}`, { method: "POST", body: "{}" });
  expect([response.status, await response.text()]).toEqual([500, expect.stringContaining("body was already read")]);
  expect(log).toHaveBeenCalledOnce();
});
