import { defineConfig } from "vitest/config";

function need(name) {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set; run these tests by go test`);
  return value;
}

export const addresses = {
  server: need("URSULA_TEST_URL"),
  proxy: need("URSULA_TEST_PROXY_URL"),
  control: need("URSULA_TEST_CONTROL_URL"),
};

// One file after the other, in one process: tests have nodes killed. A test that hangs is ended by go test.
export const test = {
  include: ["*.test.js"], passWithNoTests: false, fileParallelism: false, isolate: false, testTimeout: 600_000,
  provide: { addresses },
};

export default defineConfig({ test });
