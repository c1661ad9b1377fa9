// The address comes in a variable of its own: vitest sets BASE_URL in its workers.
import { runConformanceTests } from "@durable-streams/server-conformance-tests";
import fc from "fast-check"; // the suite's own dependency, so that both have the same instance

const baseUrl = process.env.URSULA_TEST_URL;
if (!baseUrl) throw new Error("URSULA_TEST_URL is not set: which server should be tested?");

// Without a seed, the suite's property tests would draw one from the clock.
fc.configureGlobal({ seed: Number(process.env.URSULA_TEST_SEED || 1) });

runConformanceTests({
  baseUrl,
  longPollTimeoutMs: 60_000, // only how long a test of long polls may take
  subscriptions: process.env.URSULA_TEST_SUBSCRIPTIONS !== "off",
});
