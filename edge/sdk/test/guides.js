// Builds the applications of the manual's chat guides from their listings, with a stand-in for Next.js.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { fresh, secret, server, token } from "./setup.js";

const checkout = `${process.env.URSULA_TEST_SDK}/../..`;
const esbuild = createRequire(`${process.env.URSULA_TEST_SDK}/`)("esbuild");

/** Loads the packages that only the tests have, such as React and the AI SDK. */
export const packages = createRequire(`${checkout}/integration/client/`);

export const routeFile = "app/api/chat/[[...path]]/route.js";

/** What the listings use of Next.js. As there, a redirect and a 404 are thrown. */
const next = `
  export const after = (work) => globalThis.background?.push(work);
  export const revalidatePath = () => {};
  export const redirect = (url) => { throw new Error("redirect to " + url); };
  export const notFound = () => { throw new Error("not found"); };
  const router = { refresh() {} };
  export const useRouter = () => router;`;

/**
 * Returns the listings of a page of the manual, from a heading on, by the file names in their first lines. If a page
 * has several versions of a file, the first counts.
 */
export function listingsOf(page, heading = "") {
  const text = readFileSync(`${checkout}/docs/${page}`, "utf8");
  const listings = {};
  for (const [, file, code] of text.slice(text.indexOf(heading)).matchAll(/```jsx?\n\/\/ (\S+)\n([^]*?)```/g)) {
    listings[file] ??= code;
  }
  return listings;
}

/** Writes files into a new directory beside the tests. Returns it, and the aliases that a bundler needs for them. */
export function writeApplication(files) {
  const directory = fileURLToPath(new URL(fresh(), import.meta.url));
  const all = { ...files, "next.js": next, "app/model.js": "export const { model } = globalThis;" };
  for (const [file, code] of Object.entries(all)) {
    mkdirSync(dirname(join(directory, file)), { recursive: true });
    writeFileSync(join(directory, file), code);
  }
  const standIn = join(directory, "next.js");
  return { directory, alias: { "next/server": standIn, "next/cache": standIn, "next/navigation": standIn } };
}

/** Loads files into this process, with the package `aiName` as the AI SDK. Returns each file's exports by its name. */
export async function loadApplication(files, aiName, model) {
  const names = Object.keys(files);
  const imports = names.map((file, n) => `import * as m${n} from "./${file}";`).join("\n");
  const entry = `${imports}\nexport default { ${names.map((file, n) => `"${file}": m${n}`).join(", ")} };`;
  const { directory, alias } = writeApplication({ ...files, "entry.js": entry });
  const aliases = aiName === "ai7" ? { ai: "ai7", "@ai-sdk/react": "ai7-react" } : {};
  const externals = {
    name: "externals",
    setup(build) {
      build.onResolve({ filter: /^(ai|zod|react|react\/.*|@ai-sdk\/react)$/ }, ({ path }) => ({
        path: packages.resolve(aliases[path] ?? path),
        external: true,
      }));
    },
  };
  const outfile = join(directory, "bundle.js");
  await esbuild.build({
    entryPoints: [join(directory, "entry.js")],
    outfile,
    alias,
    bundle: true,
    format: "esm",
    jsx: "automatic",
    external: ["@ursula/sdk"],
    plugins: [externals],
    logLevel: "error",
  });
  Object.assign(process.env, { URSULA_URL: server, URSULA_TOKEN: token, URL_SECRET: secret });
  globalThis.model = model;
  return (await import(pathToFileURL(outfile))).default;
}
