// Gives a package that npm builds from a git URL the SDK's README. npm always packs the README beside package.json, which is the server's.
// The root's "prepare" script also runs in ordinary checkouts, so only the temporary clone in npm's cache is changed.
import { copyFileSync } from "node:fs";

if (/[\\/]_cacache[\\/]tmp[\\/]/.test(process.cwd())) copyFileSync("edge/sdk/README.md", "README.md");
