import { defineConfig } from "vitest/config";

// Some tests of the suite run for seconds, close to the 5 s that vitest allows by itself. Where nodes leave
// meanwhile, a test may run again: an append without producer headers gets 503 if its outcome is unknown.
const retry = Number(process.env.URSULA_TEST_RETRY ?? 0);

// The suite has the root /v1/stream/ built in. For another root, that text is replaced as the suite is loaded. A proxy
// could not do it, because the signed body of a webhook contains a URL.
const root = process.env.URSULA_TEST_ROOT;
const suite = "server-conformance-tests";
const atRoot = {
  name: "root",
  transform: (code, id) => (id.includes(suite) ? code.replaceAll("/v1/stream/", root) : null),
};

export default defineConfig({
  plugins: root ? [atRoot] : [],
  test: {
    include: ["*.test.js"],
    passWithNoTests: false,
    testTimeout: 60_000,
    retry,
    server: { deps: { inline: root ? [new RegExp(suite)] : [] } },
  },
});
