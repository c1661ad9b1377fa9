// Drives the system's Chromium with Playwright.
import { createRequire } from "node:module";

const chromium = () => createRequire(`${process.env.URSULA_TEST_SDK}/`)("playwright-core").chromium;

const optionsOf = (proxy) => ({
  executablePath: process.env.URSULA_TEST_CHROMIUM, chromiumSandbox: process.getuid() !== 0, timeout: 0,
  args: ["--disable-gpu", `--proxy-server=${proxy}`, "--ignore-certificate-errors"],
});

export async function launch(proxy) {
  const browser = await chromium().launch(optionsOf(proxy));
  async function newContext() {
    const context = await browser.newContext();
    context.setDefaultTimeout(0);
    return context;
  }
  return { newContext, close: () => browser.close() };
}

export async function visit(proxy, directory, url) {
  const context = await chromium().launchPersistentContext(directory, optionsOf(proxy));
  await (await context.newPage()).goto(url, { timeout: 0 });
  return () => context.close();
}
