// The published declarations, compiled with types.ts in strict projects that do not set skipLibCheck.
import assert from "node:assert/strict";
import { test } from "node:test";
import { tool } from "./documents.js";

const ts = tool("typescript");

// Reports the errors of all files but the compiler's own, those of @types, and those that `ignored` matches.
function compile(options, { without, ignored }) {
  const typeRoots = [`${process.env.URSULA_TEST_SDK}/node_modules/@types`];
  const converted = ts.convertCompilerOptionsFromJson({ strict: true, target: "es2022", noEmit: true, typeRoots, ...options }, ".");
  const program = ts.createProgram(["types.ts"], converted.options);
  const files = program.getSourceFiles();
  assert.deepEqual(files.map((file) => file.fileName).filter((name) => without.test(name)), []);
  const checked = files.filter(({ fileName }) => !/\/(typescript|@types|undici-types)\//.test(fileName) && !ignored?.test(fileName));
  const errors = [converted.errors, program.getOptionsDiagnostics(), program.getGlobalDiagnostics(), ...checked.map((file) => program.getSemanticDiagnostics(file))];
  assert.equal(ts.formatDiagnostics(errors.flat(), ts.createCompilerHost({})), "");
}

test("the declarations compile for Node without the DOM library", () => {
  // Yjs's own XML types name the DOM's.
  compile({ module: "nodenext", lib: ["es2022"], types: ["node"] }, { without: /lib\.dom/, ignored: /node_modules\/yjs\// });
});

test("the declarations compile for a browser without Node's types", () => {
  compile({ module: "esnext", moduleResolution: "bundler", lib: ["es2022", "dom"], types: [] }, { without: /@types\/node/ });
});
