// Copies the number of the release into the manifests that npm, pip and Helm read straight from the repository, and derives
// the root's package.json from the SDK's. `make manifests` runs it in the root.
import { readFileSync, writeFileSync } from "node:fs";

const read = (path) => readFileSync(path, "utf8");
const writeJSON = (path, value) => writeFileSync(path, JSON.stringify(value, null, 2) + "\n");

function editJSON(path, change) {
  const value = JSON.parse(read(path));
  change(value);
  writeJSON(path, value);
}

const [, version] = read("cmd/ursula/release/release.go").match(/^const next = "(.*)"$/m);

const chart = "infra/helm/ursula/Chart.yaml";
writeFileSync(chart, read(chart).replace(/^version: .*$/m, `version: ${version}`));
const python = "edge/python/pyproject.toml";
writeFileSync(python, read(python).replace(/^version = .*$/m, `version = "${version}"`));
editJSON("edge/sdk/package.json", (sdk) => (sdk.version = version));
editJSON("edge/sdk/package-lock.json", (lock) => (lock.version = lock.packages[""].version = version));
editJSON("docs/examples/package-lock.json", (lock) => (lock.packages["node_modules/@ursula/sdk"].version = version));

// For a git URL, npm installs the root's devDependencies, runs "prepare", and packs "files". No lock file pins the
// dependencies there, so a change of their types must not fail the build.
const sdk = JSON.parse(read("edge/sdk/package.json"));
const buildNeeds = [...Object.keys(sdk.peerDependencies), "typescript"].sort();
writeJSON("package.json", {
  "//": "For `npm install git+URL`. `make manifests` generates it from edge/sdk/package.json.",
  ...sdk,
  exports: JSON.parse(JSON.stringify(sdk.exports).replaceAll('"./dist/', '"./edge/sdk/dist/')),
  files: sdk.files.map((path) => `edge/sdk/${path}`),
  scripts: { prepare: "tsc --project edge/sdk --noCheck && node infra/release/sdk-readme.mjs" },
  devDependencies: Object.fromEntries(buildNeeds.map((name) => [name, sdk.devDependencies[name]])),
});
