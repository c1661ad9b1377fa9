// Drives the system's Chromium with Playwright.
import { createHash } from "node:crypto";
import { once } from "node:events";
import { createRequire } from "node:module";
import { connect } from "node:tls";

const chromium = () => createRequire(`${process.env.URSULA_TEST_SDK}/`)("playwright-core").chromium;

// Chromium caches nothing from a server whose certificate has an error, even an ignored one. So it is told to trust the server's key.
async function trust({ protocol, hostname, port }) {
  if (protocol !== "https:") return [];
  const socket = connect({ host: hostname, port, rejectUnauthorized: false });
  await once(socket, "secureConnect");
  const key = socket.getPeerX509Certificate().publicKey.export({ type: "spki", format: "der" });
  socket.destroy();
  return [`--ignore-certificate-errors-spki-list=${createHash("sha256").update(key).digest("base64")}`];
}

const optionsOf = (proxy, args) => ({
  executablePath: process.env.URSULA_TEST_CHROMIUM, chromiumSandbox: process.getuid() !== 0, timeout: 0,
  args: ["--disable-gpu", `--proxy-server=${proxy}`, ...args],
});

export async function launch(proxy) {
  const browser = await chromium().launch(optionsOf(proxy, ["--ignore-certificate-errors"]));
  async function newContext() {
    const context = await browser.newContext();
    context.setDefaultTimeout(0);
    return context;
  }
  return { newContext, close: () => browser.close() };
}

export async function visit(proxy, directory, url) {
  const context = await chromium().launchPersistentContext(directory, optionsOf(proxy, await trust(new URL(process.env.URSULA_TEST_URL))));
  await (await context.newPage()).goto(url, { timeout: 0 });
  return () => context.close();
}
