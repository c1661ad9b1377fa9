// Writes docs/reference/typescript from the SDK's types and doc comments. With --check, it only fails if a page is stale.
//
// TypeDoc resolves the exports, inheritance and comments. We do not use typedoc-plugin-markdown, because it repeats each
// signature in tables, and links to numbered anchors that differ between GitHub and Python-Markdown.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, posix } from "node:path";
import { fileURLToPath } from "node:url";
import { Application, makeRecursiveVisitor, ReflectionKind as Kind, TSConfigReader } from "typedoc";

const root = fileURLToPath(new URL("../../..", import.meta.url));
const sdk = join(root, "edge/sdk");
const directory = "docs/reference/typescript";
const notice = "<!-- Generated from edge/sdk/src by make docs. Do not edit. -->";
const width = 100;

/** What each entry point is for, by the name of its source file. */
const purposes = {
  index: "Buckets, streams, workers, signed URLs and errors. The guide is docs/use/sdk.md.",
  ai: "Resumable chats for the Vercel AI SDK. The guide is docs/use/ai-chat.md.",
  claude: "A session store for the Claude Agent SDK. The guide is docs/use/session-stores.md.",
  loro: "A provider that keeps a Loro document in a stream. The guide is docs/use/documents.md.",
  yjs: "A provider that keeps a Yjs document in a stream. The guide is docs/use/documents.md.",
};

/** The keyword of each kind of declaration, in the order of a page. */
const keywords = new Map([
  [Kind.Class, "class"],
  [Kind.Function, "function"],
  [Kind.Variable, "const"],
  [Kind.Interface, "interface"],
  [Kind.TypeAlias, "type"],
]);

const importName = (module) => (module.name === "index" ? "@ursula/sdk" : `@ursula/sdk/${module.name}`);
const fileName = (module) => `${module.name === "index" ? "sdk" : module.name}.md`;
const title = (item) => `${keywords.get(item.kind)} ${item.name}`;
const code = (text) => (text.includes("`") ? `\`\` ${text} \`\`` : `\`${text}\``);
const fence = (lines) => ["```ts", ...lines, "```"].join("\n");
const indent = (text) => text.replace(/\n(?=.)/g, "\n    ");

function link(item, from) {
  const file = item.parent === from ? "" : fileName(item.parent);
  return `[${code(item.name)}](${file}#${title(item).toLowerCase().replace(" ", "-")})`;
}

/** Turns the paths of Markdown files into links, except in code blocks and existing links. */
function linkPages(text) {
  return text.replace(/```[^]*?```|\[[^\]]*\]\([^)]*\)|`?\b((?:docs|edge)\/[\w/-]+\.md(?:#[\w-]+)?)`?/g, (match, page) =>
    page ? `[${page}](${posix.relative(directory, page)})` : match,
  );
}

function comment(item) {
  // A property such as `fetch?: typeof fetch` inherits the comment of the DOM's declaration.
  if (!item?.comment || item.comment.summary.some((part) => part.text.includes("[MDN Reference]"))) return "";
  const text = (parts) => parts.map((part) => (part.kind === "inline-tag" ? code(part.text) : part.text)).join("");
  const tags = item.comment.blockTags.map(({ tag, content }) => {
    const body = text(content);
    return `${tag[1].toUpperCase()}${tag.slice(2)}:${body.startsWith("```") ? "\n\n" : " "}${body}`;
  });
  // Python-Markdown needs an empty line before a list.
  const joined = [text(item.comment.summary), ...tags].filter(Boolean).join("\n\n");
  return linkPages(joined.replace(/^((?!- | ).+\n)(?=- )/gm, "$1\n"));
}

function typeParameters(parameters) {
  const each = (p) => `${p.name}${p.type ? ` extends ${p.type}` : ""}${p.default ? ` = ${p.default}` : ""}`;
  return parameters?.length ? `<${parameters.map(each).join(", ")}>` : "";
}

function signature(name, call) {
  const parameters = (call.parameters ?? []).map((p) => {
    const optional = p.flags.isOptional || p.defaultValue !== undefined;
    const initial = p.defaultValue && !["{}", "..."].includes(p.defaultValue) ? ` = ${p.defaultValue}` : "";
    return `${p.flags.isRest ? "..." : ""}${p.name}${optional && !initial ? "?" : ""}: ${p.type}${initial}`;
  });
  const start = `${name}${typeParameters(call.typeParameters)}(`;
  const end = call.kind === Kind.ConstructorSignature ? ")" : `): ${call.type}`;
  const line = start + parameters.join(", ") + end;
  const text = line.length <= width || !parameters.length ? line : [start, ...parameters.map((p) => `  ${p},`), end].join("\n");
  return text.replaceAll("__namedParameters", "options");
}

/** Calls the visitor for a declaration's types, and for those of its signatures and inline object types. */
function visitTypes(item, visitor) {
  const deep = makeRecursiveVisitor({ ...visitor, reflection: (type) => walk(type.declaration) });
  function walk(node) {
    for (const type of [node.type, node.default, ...(node.extendedTypes ?? [])]) type?.visit(deep);
    for (const part of [node.signatures, node.parameters, node.typeParameters, node.getSignature]) [part ?? []].flat().forEach(walk);
    if (node.kindOf(Kind.TypeLiteral)) node.children?.forEach(walk);
  }
  walk(item);
}

/** Links to the SDK's types that the declarations name, since code cannot contain links. */
function related(items, owner) {
  const found = new Set();
  for (const item of items) visitTypes(item, { reference: (type) => found.add(type.reflection) });
  const links = [...found].filter((item) => item && item !== owner && keywords.has(item.kind)).map((item) => link(item, owner.parent));
  return links.length ? `Types: ${links.join(", ")}.` : "";
}

/** Lists the commented fields of the inline object types in a type. */
function inlineFields(type) {
  const fields = [];
  type?.visit(makeRecursiveVisitor({ reflection: ({ declaration }) => fields.push(...(declaration.children ?? [])) }));
  return fields.filter((field) => field.comment).flatMap((field) => [bullet(field.name, comment(field)), ...inlineFields(field.type)]);
}

/** Returns a list item. Items need an empty line between them, or the site would join one of several paragraphs with the next. */
function bullet(head, text) {
  return `- ${code(head)}${text ? `: ${indent(text)}` : ""}`;
}

function property(item) {
  const { type } = item.getSignature ?? item;
  const readonly = item.flags.isReadonly || (item.getSignature && !item.setSignature);
  const head = `${readonly ? "readonly " : ""}${item.name}${item.flags.isOptional ? "?" : ""}: ${type}`;
  const text = comment(item) || comment(item.getSignature) || comment(type?.declaration?.signatures?.[0]);
  return [bullet(head.replaceAll("__namedParameters", "options"), text), ...inlineFields(type).map(indent)].join("\n\n    ");
}

function callable(name, item, owner) {
  const parameters = item.signatures.flatMap((call) => call.parameters ?? []);
  const notes = parameters.flatMap((p) => [...(p.comment ? [bullet(p.name, comment(p))] : []), ...inlineFields(p.type)]);
  return [
    fence(item.signatures.map((call) => signature(name, call))),
    ...new Set([item, ...item.signatures].map(comment)),
    [...new Set([...notes, ...item.signatures.flatMap((call) => inlineFields(call.type))])].join("\n\n"),
    related([item], owner),
  ];
}

function declaration(item, exported) {
  const blocks = [`## ${title(item)}`];
  if (!exported) blocks.push("The package does not export this type.");
  if (item.kindOf(Kind.Function)) return [...blocks, ...callable(`function ${item.name}`, item, item)];

  // A reader finds inherited members at the base type, which the code block names.
  const members = (item.children ?? []).filter((member) => !member.inheritedFrom && !member.name.startsWith("["));
  const properties = members.filter((member) => member.kindOf(Kind.Property | Kind.Accessor));
  const head = title(item) + typeParameters(item.typeParameters);
  if (item.type) {
    const line = `${head}${item.kindOf(Kind.Variable) ? ":" : " ="} ${item.type}`;
    const split = line.length > width && item.type.type === "union";
    blocks.push(fence(split ? [`${head} =`, ...item.type.types.map((type) => `  | ${type}`)] : [line]));
  } else if (item.extendedTypes || item.typeParameters?.length) {
    blocks.push(fence([head + (item.extendedTypes ? ` extends ${item.extendedTypes.join(", ")}` : "")]));
  }
  const indexes = (item.indexSignatures ?? []).map((s) => bullet(`[${s.parameters[0].name}: ${s.parameters[0].type}]: ${s.type}`, comment(s)));
  blocks.push(comment(item), [...inlineFields(item.type), ...properties.map(property), ...indexes].join("\n\n"), related([item, ...properties], item));
  for (const member of members) {
    if (member.kindOf(Kind.Constructor) && member.sources && isValue(item) && !item.name.endsWith("Error")) {
      blocks.push(`### new ${item.name}`, ...callable(`new ${item.name}`, member, item));
    } else if (member.kindOf(Kind.Method)) {
      const name = `${member.flags.isStatic ? "static " : ""}${member.name}${member.flags.isOptional ? "?" : ""}`;
      blocks.push(`### ${item.name}.${member.name}`, ...callable(name, member, item));
    }
  }
  return blocks;
}

/** Reports whether a class is exported as a value, so that users can construct it. */
function isValue(item) {
  const source = readFileSync(join(sdk, `src/${item.parent.name}.ts`), "utf8");
  return new RegExp(`export (class |{[^}]*(?<!type )\\b)${item.name}\\b`).test(source);
}

/** Returns the declarations of each module: its exports, and then the other types of the SDK that those name. */
function reachable(modules, exports) {
  const found = new Set(exports);
  for (const item of found) {
    for (const part of [item, ...(item.children ?? [])]) {
      if (part.kindOf(Kind.Constructor) && !isValue(item)) continue;
      visitTypes(part, { reference: ({ reflection }) => keywords.has(reflection?.kind) && found.add(reflection) });
    }
  }
  const kinds = [...keywords.keys()];
  const key = (item) => `${exports.has(item) ? Math.min(kinds.indexOf(item.kind), kinds.indexOf(Kind.Interface)) : kinds.length} ${item.name.toLowerCase()}`;
  const sorted = [...found].sort((a, b) => (key(a) < key(b) ? -1 : 1));
  return new Map(modules.map((module) => [module, sorted.filter((item) => item.parent === module)]));
}

async function generate() {
  const entries = Object.keys(JSON.parse(readFileSync(join(sdk, "package.json"), "utf8")).exports).map((path) => path.slice(2) || "index");
  const app = await Application.bootstrapWithPlugins(
    {
      entryPoints: entries.map((name) => join(sdk, `src/${name}.ts`)),
      tsconfig: join(sdk, "tsconfig.json"),
      plugin: [fileURLToPath(import.meta.resolve("typedoc-plugin-missing-exports"))],
      placeInternalsInOwningModule: true,
      excludeExternals: true,
      excludeInternal: true,
      excludePrivate: true,
      excludeProtected: true,
      skipErrorChecking: true,
      disableGit: true,
      sourceLinkTemplate: "unused",
      readme: "none",
      sort: ["source-order"],
      logLevel: "Error",
    },
    [new TSConfigReader()],
  );
  // The plugin adds the types that are not exported when resolving begins. This listener runs before it.
  const exports = new Set();
  const note = ({ project }) => project.children.flatMap((module) => module.children).forEach((item) => keywords.has(item.kind) && exports.add(item));
  app.converter.on("resolveBegin", note, Infinity);
  const project = await app.convert();
  if (!project || app.logger.hasErrors()) throw new Error("TypeDoc cannot read the SDK");

  const modules = entries.map((name) => project.getChildByName([name]));
  const pages = new Map();
  const index = [
    "# TypeScript API",
    notice,
    "The package `@ursula/sdk` has these entry points. Their pages are generated from the types and doc comments, which your editor shows too.",
  ];
  for (const [module, items] of reachable(modules, exports)) {
    if (!purposes[module.name]) throw new Error(`describe the entry point ${module.name} in purposes`);
    const purpose = linkPages(purposes[module.name]);
    const contents = (from) =>
      Object.entries({ Classes: Kind.Class, Functions: Kind.Function, Constants: Kind.Variable, Types: Kind.Interface | Kind.TypeAlias })
        .map(([label, kind]) => [label, items.filter((item) => exports.has(item) && item.kindOf(kind)).map((item) => link(item, from))])
        .filter(([label, links]) => links.length && (from || label !== "Types"))
        .map(([label, links]) => `- ${label}: ${links.join(", ")}`)
        .join("\n");
    index.push(`## ${importName(module)}`, purpose, `[All exports of ${code(importName(module))}](${fileName(module)}):`, contents());
    pages.set(fileName(module), [`# ${importName(module)}`, notice, purpose, contents(module), ...items.flatMap((item) => declaration(item, exports.has(item)))]);
  }
  pages.set("README.md", index);
  return new Map([...pages].map(([name, blocks]) => [name, `${blocks.filter(Boolean).join("\n\n")}\n`]));
}

const pages = await generate();
const target = join(root, directory);
mkdirSync(target, { recursive: true });
for (const name of new Set([...pages.keys(), ...readdirSync(target).filter((name) => name.endsWith(".md"))])) {
  const path = join(target, name);
  if (existsSync(path) && readFileSync(path, "utf8") === pages.get(name)) continue;
  if (process.argv.includes("--check")) {
    console.error(`${directory}/${name} differs from the code; run make docs`);
    process.exitCode = 1;
  } else if (pages.has(name)) {
    writeFileSync(path, pages.get(name));
  } else {
    rmSync(path);
  }
}
