import { defineConfig } from "vitest/config";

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
    testTimeout: 60_000, // some tests take nearly the default of 5 s
    server: { deps: { inline: root ? [new RegExp(suite)] : [] } },
  },
});
