// Drives the stock Firefox by WebDriver BiDi, with the few methods of Playwright that the tests need.
// Playwright's own support sends commands that Firefox ESR lacks, so this uses Puppeteer, whose profile also turns off telemetry and updates.
import { createRequire } from "node:module";

function start(proxy, profile) {
  const { hostname, port } = new URL(proxy);
  return createRequire(`${process.env.URSULA_TEST_SDK}/`)("puppeteer-core").launch({
    // setpriv ends Firefox with this process, even if that is killed.
    executablePath: "/usr/bin/setpriv", ignoreDefaultArgs: true, args: ["--pdeathsig", "TERM", "firefox-esr", "--headless", "about:blank", ...(profile ? ["--profile", profile] : [])],
    browser: "firefox", acceptInsecureCerts: true, timeout: 0, protocolTimeout: 600_000,
    networkEnabled: false, // it would copy every response
    extraPrefsFirefox: {
      "network.proxy.type": 1, "network.proxy.http": hostname, "network.proxy.http_port": Number(port), "network.proxy.ssl": hostname, "network.proxy.ssl_port": Number(port),
      "network.proxy.failover_direct": false, "network.proxy.allow_bypass": false, "network.dns.disabled": true, "network.trr.mode": 5,
      "network.captive-portal-service.enabled": false, "network.connectivity-service.enabled": false,
      "dom.ipc.processPrelaunch.enabled": false, "browser.newtab.preload": false, // spare processes only cost time
    },
  });
}

export async function launch(proxy) {
  const browser = await start(proxy);
  async function newContext() {
    const context = await browser.createBrowserContext();
    return { newPage: async () => pageOf(await context.newPage()), close: () => context.close() };
  }
  return { newContext, close: () => browser.close() };
}

export async function visit(proxy, directory, url) {
  const browser = await start(proxy, directory);
  await pageOf(await browser.newPage()).goto(url);
  return () => browser.close();
}

const pageOf = (page) => ({
  evaluate: (run, argument) => page.evaluate(run, argument),
  goto: (url) => page.goto(url, { timeout: 0 }),
  close: () => page.close(),
  keyboard: { type: async (text) => (await page.bringToFront(), page.keyboard.type(text)) },
  waitForFunction: (holds, argument) => page.waitForFunction(holds, { polling: 20, timeout: 0 }, argument),
});
