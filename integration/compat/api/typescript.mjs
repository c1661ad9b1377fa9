// Prints the incompatible changes between two builds of the SDK, one on each line.
//
//   node typescript.mjs OLD_SDK NEW_SDK [FILE...]
//
// The files are programs of the old SDK. Each export is also compared with its old declaration, because no program uses a type in every way.
import { log } from "node:console";
import { readFileSync, realpathSync } from "node:fs";
import { createRequire } from "node:module";
import { join, relative, resolve } from "node:path";
import { argv } from "node:process";
import { URL } from "node:url";

const ts = createRequire(new URL("../../../edge/sdk/", import.meta.url))("typescript");

const { options: common } = ts.convertCompilerOptionsFromJson({
  target: "es2023", module: "preserve", strict: true, noEmit: true, checkJs: true, noImplicitAny: false,
}, ".");

// Returns the file of declarations for each name by which an SDK is imported.
function entriesOf(sdk) {
  const { name, exports } = JSON.parse(readFileSync(join(sdk, "package.json"), "utf8"));
  return Object.fromEntries(Object.entries(exports).map(([path, { types }]) => [join(name, path), realpathSync(join(sdk, types))]));
}

// Returns a function that compiles files. `edit` may change the text of any file; unchanged ones are parsed only once.
function compiler() {
  const parsed = new Map();
  return (files, options, edit = (_, text) => text) => {
    const host = ts.createCompilerHost({ ...common, ...options });
    host.getSourceFile = (name, version) => {
      const original = host.readFile(name);
      if (original === undefined) return undefined;
      const text = edit(name, original);
      if (text !== original) return ts.createSourceFile(name, text, version);
      if (!parsed.has(name)) parsed.set(name, ts.createSourceFile(name, text, version));
      return parsed.get(name);
    };
    return ts.createProgram(files, { ...common, ...options }, host);
  };
}

const lineOf = ({ file, start }) => file.getLineAndCharacterOfPosition(start).line;
const messageOf = ({ messageText }) => ts.flattenDiagnosticMessageText(messageText, " ").replace(/\s+/g, " ");

// Returns the errors that programs have only with the new SDK. JavaScript without annotations has others with any SDK.
function brokenPrograms(compile, old, current, files) {
  function errorsWith(entries, names) {
    const paths = Object.fromEntries(Object.entries(entries).map(([name, file]) => [name, [file]]));
    const program = compile(files, { paths });
    return names.flatMap((name) => program.getSemanticDiagnostics(program.getSourceFile(name)));
  }
  // A call that was wrong before gets another code and position once its function has overloads.
  const keyOf = (error) => `${error.file.fileName} ${lineOf(error)}`;
  const errors = errorsWith(current, files);
  const known = new Set(errorsWith(old, [...new Set(errors.map(({ file }) => file.fileName))]).map(keyOf));
  return errors.filter((error) => !known.has(keyOf(error))).map((error) => `${relative(".", error.file.fileName)}:${lineOf(error) + 1}: ${messageOf(error)}`);
}

// Returns what must hold for an export, as [change, a type, the type that it must be assignable to]. The namespace $ has the new exports.
function rulesFor(declaration, name, $) {
  const own = declaration.name.text;
  if (!isType(declaration)) {
    const [old, current] = [`typeof ${own}`, `typeof ${$}.${name}`];
    const result = ["has a narrower result", `ReturnType<${old}>`, `ReturnType<${current}>`];
    return [["cannot be used as before", current, old], ...(ts.isFunctionDeclaration(declaration) ? [result] : [])];
  }
  const types = declaration.typeParameters?.map(({ constraint }, i) => constraint?.getText(declaration.getSourceFile()) ?? `{ parameter: ${i} }`);
  const [old, current] = [`${own}$old`, `${$}.${name}`].map((type) => (types ? `${type}<${types}>` : type));
  // TypeScript compares methods bivariantly, so their parameters and results are taken out of them.
  const methods = (signature) => [old, current].map((type) => `{ [M in keyof ${old} & keyof ${current}]: ${type}[M] extends ${signature} ? Part : unknown }`);
  const rules = [
    ["cannot be read as before", current, old],
    ["has lost a member", `keyof ${old}`, `keyof ${current}`],
    ["has a method with narrower parameters", ...methods("(...parameters: infer Part) => unknown")],
  ];
  if (!ts.isClassDeclaration(declaration)) return [...rules, ["refuses values that it accepted", old, current]];
  // Only the SDK makes a class's instances, so a class may gain members.
  const [oldClass, currentClass] = [`typeof ${own}$old`, `typeof ${$}.${name}`];
  return [
    ...rules,
    ["has a method with a narrower result", ...methods("(...parameters: never) => infer Part")],
    ["cannot be constructed as before", `ConstructorParameters<${oldClass}>`, `ConstructorParameters<${currentClass}>`],
    ["has changed a static member", `Omit<${currentClass}, "prototype">`, `Omit<${oldClass}, "prototype">`],
  ];
}

const isType = (node) => ts.isClassDeclaration(node) || ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node);

// Returns the exports of an SDK that are declared in it, as { entry, name, declaration }.
function exportsOf(compile, entries) {
  const program = compile(Object.values(entries), {});
  const checker = program.getTypeChecker();
  return Object.entries(entries).flatMap(([entry, file]) => checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file))).map((symbol) => {
    const [declaration] = (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol).declarations;
    return { entry, name: symbol.name, declaration };
  }));
}

// Appends the rules to the old declarations, and compiles those. An exported type T is renamed to T$old there, and T stands for the new type.
// So a change is reported only for the export that has it, and a class with a further method still fits the old functions' parameters.
function brokenExports(compile, old, current) {
  const titleOf = ({ entry, name }) => `${entry} ${name}`;
  const remaining = new Set(exportsOf(compile, current).map(titleOf));
  const exported = exportsOf(compile, old);
  const byFile = new Map();
  for (const e of exported.filter((e) => remaining.has(titleOf(e)))) {
    const file = e.declaration.getSourceFile().fileName;
    byFile.set(file, [...(byFile.get(file) ?? []), e]);
  }
  function edit(file, text) {
    const own = byFile.get(file) ?? [];
    const types = new Map(own.filter(({ declaration }) => isType(declaration)).map((e) => [e.declaration.name.end, e]));
    for (const [end, { entry, name, declaration }] of [...types].sort(([a], [b]) => b - a)) {
      const local = declaration.name.text;
      text = `${text.slice(0, end)}$old${text.slice(end)}\nimport type { ${name} as ${local} } from ${JSON.stringify(current[entry])}; export { ${local} };`;
    }
    const rules = own.flatMap((e, i) => [
      `import type * as $${i} from ${JSON.stringify(current[e.entry])};`,
      ...rulesFor(e.declaration, e.name, `$${i}`).map(([change, from, to], j) => `type $${i}_${j} = $Fits<${from}, ${to}>; // rule: ${titleOf(e)} ${change}`),
    ]);
    // Private members would make the two versions of a class incomparable.
    return (own.length ? [text, "type $Fits<From extends To, To> = From;", ...rules].join("\n") : text).replace(/^ +(#private|private (?!constructor).*);$/gm, "");
  }
  const program = compile([...byFile.keys()], {}, edit);
  // Other errors come from having two SDKs in one program, as with their global declarations.
  const ruleOf = (error) => error.file.text.split("\n")[lineOf(error)].split("// rule: ")[1];
  const errors = [...byFile.keys()].flatMap((file) => program.getSemanticDiagnostics(program.getSourceFile(file))).filter(ruleOf);
  return [
    ...exported.map(titleOf).filter((title) => !remaining.has(title)).map((title) => `${title} is removed`),
    ...errors.map((error) => `${ruleOf(error)}: ${messageOf(error)}`),
  ];
}

const [oldSDK, newSDK, ...files] = argv.slice(2);
const [compile, old, current] = [compiler(), entriesOf(oldSDK), entriesOf(newSDK)];
for (const line of [...brokenExports(compile, old, current), ...brokenPrograms(compile, old, current, files.map((file) => resolve(file)))]) log(line);
