// The handler's option `files`.
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { chatStore } from "@ursula/sdk/ai";
import { all, namesIn, site } from "./handler-site.js";
import { bucket, fresh, secret, server, token } from "./setup.js";
import { ignoreStalls } from "./stalls.js";

beforeEach(ignoreStalls);

const file = (mediaType, bytes, more) => ({ type: "file", mediaType, url: `data:${mediaType};base64,${Buffer.from(bytes).toString("base64")}`, ...more });
const asking = (id, ...parts) => [{ id, role: "user", parts }];
const urlsOf = (messages) => messages.flatMap(({ parts }) => parts.flatMap(({ url }) => url ?? []));
const download = async (url) => Buffer.from(await (await fetch(url)).arrayBuffer());
const filesOf = ({ prefix }) => namesIn(`${prefix}answers/~files/`);
const everyByte = Buffer.from(Array.from({ length: 256 }, (_, n) => n));

test("twenty photos of 3 MB fit, and neither the log nor a history has their bytes", async () => {
  const backend = site({ files: "urls" });
  const photo = (n) => Buffer.alloc(3_000_000, n);
  for (let n = 0; n < 20; n++) assert.equal((await backend.ask(`a${n}`, asking(`q${n}`, file("image/jpeg", photo(n))))).status, 200);
  const history = await backend.history();
  const [log] = await all(bucket.list(`${backend.prefix}log`));
  assert.ok(JSON.stringify(history).length < 20_000 && log.size < 20_000);
  for (const urls of [urlsOf(history.messages), urlsOf(backend.prompts.at(-1))]) {
    assert.equal(urls.length, 20);
    assert.ok(photo(7).equals(await download(urls[7])));
  }
  assert.equal((await fetch(urlsOf(history.messages)[0].split("?")[0])).status, 401);

  const [first] = history.messages;
  const refusal = await backend.ask("more", asking("q20", ...Array(15).fill(first.parts[0])));
  assert.deepEqual([refusal.status, await refusal.text()], [409, "This chat has no room for more files. Start a new one."]);
  await backend.route("DELETE", "messages");
  assert.deepEqual([await namesIn(backend.prefix), backend.errors], [["log"], []]);
});

test("a regeneration stores no copy, whether it posts the bytes or a signed URL, and whatever the option is", async () => {
  const backend = site({ files: "bytes" });
  const posted = asking("q", file("image/png", everyByte, { filename: "a.png" }));
  await backend.ask("a", posted);
  const { messages } = await backend.history();
  await backend.ask("b", posted);
  await backend.ask("c", messages.slice(0, 1));
  const without = site();
  await without.ask("d", messages.slice(0, 1), { id: backend.id });
  assert.deepEqual([...backend.prompts, ...without.prompts], Array(4).fill(backend.prompts[0]));
  assert.deepEqual(backend.prompts[0][0].parts, posted[0].parts);
  assert.equal([...backend.requests, ...without.requests].filter((request) => /^PUT .*~files/.test(request)).length, 1);
});

test("every type keeps its bytes, and none that can run a script is served as such", async () => {
  const served = {
    "image/png": "image/png", "text/plain": "text/plain", "application/pdf": "application/pdf", "video/webm;codecs=vp8,opus": "video/webm",
    "text/html": "application/octet-stream", "IMAGE/SVG+XML": "application/octet-stream", "application/json": "application/octet-stream", "": "application/octet-stream",
  };
  const backend = site({ files: "bytes" });
  await backend.ask("a", asking("q", ...Object.keys(served).map((type) => file(type, everyByte)), { type: "file", mediaType: "text/plain", url: "data:,a%20%ff" }));
  const urls = urlsOf((await backend.history()).messages);
  for (const [n, type] of Object.values(served).entries()) {
    const { headers } = await fetch(urls[n]);
    assert.deepEqual([headers.get("Content-Type"), headers.get("X-Content-Type-Options")], [type, "nosniff"]);
    assert.deepEqual([await download(urls[n]), await download(urlsOf(backend.prompts[0])[n])], [everyByte, everyByte]);
  }
  assert.deepEqual([...(await download(urls.at(-1)))], [0x61, 0x20, 0xff]);
});

test("a foreign URL or a malformed file is refused before anything is stored", async () => {
  const [backend, other] = [site({ files: "bytes" }), site({ files: "bytes" })];
  await other.ask("a", asking("q", file("image/png", "theirs")));
  const urls = ["https://example.com/a.png", "http://localhost/a.png", "data:image/png;base64,@", "data:image/png", "data:,%f", "data:,", ...urlsOf((await other.history()).messages)];
  const parts = [...urls.map((url) => ({ type: "file", mediaType: "image/png", url })), file("image/png", "x", { mediaType: "a b\r\n" }), { type: "file", mediaType: "image/png", stored: { hash: "0", size: 1 } }];
  for (const part of parts) assert.equal((await backend.ask(fresh(), asking("q", file("image/png", "good"), part))).status, 400, part.url);
  assert.deepEqual([await namesIn(backend.prefix), backend.errors], [[], []]);
  assert.throws(() => site({ files: true }), TypeError);
});

test("without the option, files stay in the log, and a stored https: file survives the option", async () => {
  const before = site();
  const posted = asking("q", { type: "file", mediaType: "image/png", url: "https://example.com/a.png" }, file("image/png", "x"));
  await before.ask("a", posted);
  assert.equal((await before.ask("b", asking("q2", { type: "file", mediaType: "image/png", url: "http://localhost/a.png" }))).status, 400);
  const { messages: [entry] } = await bucket.stream(`${before.prefix}log`).last(1);
  assert.deepEqual([entry.v, entry.question.parts, await filesOf(before)], [1, posted[0].parts, []]);
  const after = site({ files: "bytes" });
  await after.ask("c", posted, { id: before.id });
  assert.deepEqual([urlsOf(after.prompts[0]), (await filesOf(before)).length], [urlsOf(posted), 1]);
});

test("the work for a question's https: files does not grow with the files in the log", async (t) => {
  const backend = site();
  const links = (name) => Array.from({ length: 300 }, (_, n) => ({ type: "file", mediaType: "image/png", url: `https://example.com/${name}${n}` }));
  await backend.ask("a", asking("q1", ...links("a")));
  let reads = 0;
  const { parse } = JSON;
  const counted = (_, value) => (value?.url?.startsWith?.("https://example.com/a") ? new Proxy(value, { get: (part, field) => (reads++, part[field]) }) : value);
  t.mock.method(JSON, "parse", (text) => parse(text, counted));
  assert.equal((await backend.ask("b", asking("q2", ...links("b")))).status, 200);
  assert.ok(reads > 0 && reads < 300 * 100, `${reads} reads of stored parts`);
});

test("a stored file that is posted again needs a well-formed type", async () => {
  const backend = site({ files: "bytes" });
  await backend.ask("a", asking("q", file("image/png", "x")));
  const [part] = (await backend.history()).messages[0].parts;
  assert.equal((await backend.ask("b", asking("q2", { ...part, mediaType: "a,b" }))).status, 400);
});

test("a model's file leaves the log too, and returns to the model as bytes", async () => {
  const [image, prompts] = [file("image/png", everyByte), []];
  const backend = site({ files: "urls", answer: ({ messages }) => (prompts.push(messages), ReadableStream.from([{ type: "start" }, image])) });
  for (const id of ["q1", "q2"]) await backend.ask(fresh(), asking(id, { type: "text", text: "Draw" }));
  assert.deepEqual([urlsOf(prompts[1]), (await filesOf(backend)).length], [[image.url], 1]);
  assert.deepEqual(await download(urlsOf((await backend.history()).messages)[0]), everyByte);
});

test("the store gives files as signed URLs with a secret, and else as bytes", async () => {
  const [backend, part] = [site({ files: "urls" }), file("image/png", everyByte)];
  await backend.ask("a", asking("q", part));
  const [signed] = urlsOf((await chatStore({ server, token, secret }).read("ann", backend.id)).messages);
  const [{ parts }] = (await chatStore({ server, token }).read("ann", backend.id)).messages;
  assert.deepEqual([signed.startsWith(server), await download(signed), parts], [true, everyByte, [part]]);
});

test("a providerReference is dropped with one warning", async (t) => {
  const [backend, warn] = [site(), t.mock.method(console, "warn", () => undefined)];
  for (const id of ["q1", "q2"]) await backend.ask(id, asking(id, file("image/png", "x", { providerReference: { openai: "file-1" } })));
  assert.doesNotMatch(JSON.stringify(backend.prompts), /file-1/);
  assert.deepEqual(warn.mock.calls.map(({ arguments: [text] }) => text.includes("providerReference")), [true]);
});

test("a file that one response cannot have is refused", async () => {
  // The parameter ends a response in the same way as --page-bytes.
  const paged = (url, init) => fetch(String(url).includes("~files/") && (init.method ?? "GET") === "GET" ? `${url}?max_bytes=255` : url, init);
  const backend = site({ files: "urls", fetch: paged });
  const refusal = await backend.ask("a", asking("q", file("image/png", everyByte)));
  assert.deepEqual([refusal.status, (await backend.history()).messages], [413, []]);
  assert.match(await refusal.text(), /--page-bytes/);
  assert.equal((await backend.ask("b", asking("q", file("image/png", everyByte.subarray(1))))).status, 200);
});

test("plain text is served with its charset", async () => {
  const backend = site({ files: "urls" });
  const latin = Buffer.from("Grüße", "latin1");
  await backend.ask("a", asking("q", file("text/plain", "Grüße"), file("text/plain;charset=ISO-8859-1", latin), file("text/plain", latin)));
  const responses = await Promise.all(urlsOf((await backend.history()).messages).map((url) => fetch(url)));
  assert.deepEqual(responses.map(({ headers }) => headers.get("Content-Type")), ["text/plain; charset=utf-8", "text/plain; charset=iso-8859-1", "text/plain"]);
});
