// The same tests in Chromium, as the system has it: nothing is downloaded. A page comes
// from another origin than the server.
import { playwright } from "@vitest/browser-playwright";
import { defineConfig } from "vitest/config";
import { test } from "./vitest.config.js";

const root = process.getuid?.() === 0;
const chromium = playwright({
  launchOptions: {
    executablePath: process.env.URSULA_TEST_CHROMIUM,
    chromiumSandbox: !root,
    args: [
      "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
      "--disable-component-update", "--disable-sync",
    ],
  },
  contextOptions: { ignoreHTTPSErrors: true },
});

export default defineConfig({
  test: {
    ...test,
    browser: {
      enabled: true, provider: chromium, headless: true, screenshotFailures: false, instances: [{ browser: "chromium" }],
      connectTimeout: 180_000, // Chromium can take minutes to start on a busy machine
    },
  },
});
