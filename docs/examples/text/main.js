// Creates a bucket with a first document, and serves the editor's page. The page talks to Ursula directly.
import { Bucket } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import { createServer } from "vite";
import * as Y from "yjs";

const welcome = `# Write together

Open this page in a **second window**, and type in both. A private window acts as another device.

## Things to try

- Select some words, and look at the other window.
- Go offline, keep typing, and watch the status line.
- Undo. It reverts *your* edits, and leaves those of others.
- Delete this document in one window while you type in the other.

> Each document is a stream, and each edit is a message in it.

The text is [Markdown](https://commonmark.org), and \`connectYjs\` keeps it in sync.
`;

const { SERVER: server = "", PORT: port = 5173 } = process.env;
const bucket = new Bucket(server, { bucket: "texts" });
await bucket.create();

const name = crypto.randomUUID();
await bucket.stream(name).create({ contentType: "application/json", attrs: { title: "Welcome" } });
const doc = new Y.Doc();
doc.getText().insert(0, welcome);
const provider = connectYjs(doc, bucket.stream(name), { create: false });
await provider.flush();
await provider.destroy();

const pages = await createServer({
  root: import.meta.dirname,
  logLevel: "warn",
  define: { "import.meta.env.SERVER": JSON.stringify(server) },
  server: { port: Number(port), forwardConsole: false },
});
await pages.listen();
console.log(`Write, in two windows or more: ${pages.resolvedUrls?.local[0]}#doc=${name}`);
