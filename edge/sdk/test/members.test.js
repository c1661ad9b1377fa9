// A subclass may use any name that the declarations of its base class leave free.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { Stream } from "@ursula/sdk";
import { connectYjs } from "@ursula/sdk/yjs";
import * as Y from "yjs";
import { tool } from "./documents.js";
import { backoff, bucket, fresh, token } from "./setup.js";

const ts = tool("typescript");

// Returns the declarations of the classes that the installed package exports, also as types, and of their base classes in the package.
function exportedClasses() {
  const root = resolve("node_modules/@ursula/sdk");
  const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const entries = Object.values(exports).map(({ types }) => join(root, types));
  const program = ts.createProgram(entries, { module: ts.ModuleKind.NodeNext, noLib: true, types: [] });
  const checker = program.getTypeChecker();
  const classes = new Set();
  function add(symbol) {
    const target = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
    const declaration = target.declarations?.find(ts.isClassDeclaration);
    if (!declaration) return;
    classes.add(declaration);
    for (const base of checker.getBaseTypes(checker.getDeclaredTypeOfSymbol(target))) add(base.symbol);
  }
  for (const entry of entries) checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(entry))).forEach(add);
  return [...classes];
}

// Returns the same class in the compiled JavaScript, where every field is a member, also one that a constructor's parameter declares.
function compiled(declaration) {
  const path = declaration.getSourceFile().fileName.replace(/\.d\.ts$/, ".js");
  const { statements } = ts.createSourceFile(path, readFileSync(path, "utf8"), ts.ScriptTarget.Latest);
  return statements.find((statement) => ts.isClassDeclaration(statement) && statement.name.text === declaration.name.text);
}

const hasModifier = (member, kind) => member.modifiers?.some((modifier) => modifier.kind === kind) ?? false;

// Returns the names of the members with a string key. A `private` member does not count, because the manual and editors hide it.
function stringNames({ members }) {
  const visible = members.filter((member) => member.name && !hasModifier(member, ts.SyntaxKind.PrivateKeyword));
  return visible.flatMap((member) => {
    const isComputed = ts.isComputedPropertyName(member.name);
    const key = isComputed ? member.name.expression : member.name;
    const isString = ts.isStringLiteralLike(key) || (!isComputed && ts.isIdentifier(key));
    const prefix = hasModifier(member, ts.SyntaxKind.StaticKeyword) ? "static " : "";
    return isString ? [prefix + key.text] : [];
  });
}

test("an exported class has no member with a string name that its declarations omit", () => {
  const classes = exportedClasses();
  const names = classes.map(({ name }) => name.text);
  for (const known of ["Bucket", "Provider", "SessionStore", "Stream", "UrsulaError"]) assert.ok(names.includes(known), known);
  const hidden = classes.flatMap((declaration) => {
    const declared = stringNames(declaration);
    const omitted = stringNames(compiled(declaration)).filter((name) => !declared.includes(name));
    return omitted.map((name) => `${declaration.name.text}: ${name}`);
  });
  assert.deepEqual(hidden, [], "give these members a #private name or a symbol, or make them functions");
});

class Shadowing extends Stream {
  client = "a customer";
  place = "a city";
  load() { assert.fail("the SDK called the subclass's load"); }
  withoutRetries() { assert.fail("the SDK called the subclass's withoutRetries"); }
}

const shadowing = () => new Shadowing(bucket.stream(fresh()).url, { token, backoff });

test("the members of a subclass do not disturb a stream", async () => {
  const stream = shadowing();
  await stream.create();
  await stream.appendAll([1, 2]);
  await stream.close();
  assert.deepEqual((await stream.bootstrap()).messages, [1, 2]);
  const opened = [];
  for await (const { messages } of stream.open()) opened.push(...messages);
  assert.deepEqual(opened, [1, 2]);
  assert.deepEqual(await (await stream.handle().stream({ live: false })).json(), [1, 2]);
  const fork = await stream.fork(shadowing(), { record: 1 });
  assert.deepEqual((await fork.last(5)).messages, [1]);
});

test("the members of a subclass do not disturb a provider", async (t) => {
  const [stream, written, read] = [shadowing(), new Y.Doc(), new Y.Doc()];
  const writer = connectYjs(written, stream);
  t.after(() => writer.destroy());
  written.getText().insert(0, "hello");
  await writer.flush();
  const reader = connectYjs(read, stream);
  t.after(() => reader.destroy());
  await reader.loaded;
  assert.equal(read.getText().toString(), "hello");
});
