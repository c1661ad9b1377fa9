"""Write docs/reference/python-api.md. With --check, only fail if the page is stale.

The script parses the package instead of importing it. It therefore needs none of the
package's dependencies, and prints annotations as written.
"""

import ast
import functools
import posixpath
import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
PACKAGE = ROOT / "edge/python/src/ursula"
PAGE = "docs/reference/python-api.md"
WIDTH = 88

FIRST = ["Bucket", "Stream", "Writer", "Batch", "Head", "Steps", "Worker", "Job"]
"""The order of the first sections. Other names follow in the order of __all__."""

RETURNED = {"Steps": "_steps", "AsyncSteps": "_steps"}
"""Classes that the package returns but does not export, with their modules."""

ITERATORS = """\
The iterators that `Stream.read` and `Bucket.streams` return. Use them in a `for` or
`async for` loop. If a step raises an exception, the iterator skips nothing.
To end an iterator early, call `close()` on `Steps` or `aclose()` on `AsyncSteps`."""
"""The text for RETURNED, whose docstrings describe the implementation."""

CONSTRUCTED = {"Bucket", "Worker", "SessionStore", "Session"}
"""Classes that users construct. The package creates the instances of the others."""

INTERNAL = {"Batch.of", "Head.of"} | {
    f"Job.{name}"
    for name in ["record", "started", "took", "unread", "task", "called", "gone"]
}
"""Members that only the package uses, although they have no leading underscore."""

INTRODUCTION = """\
# Python API

<!-- Generated from edge/python/src by make docs. Do not edit. -->

This page lists the public names of the package `ursula`.
To get started, read the [Python guide](../use/python.md).

Most classes exist twice, for example `Bucket` for synchronous code and `AsyncBucket`
for asyncio. Each pair has one section, which shows the signatures for asyncio.
The synchronous class takes the same arguments. Call its methods without `await`, and
read `Stream` for `AsyncStream`, `httpx.Client` for `httpx.AsyncClient`, and so on."""

Function = ast.FunctionDef | ast.AsyncFunctionDef


@functools.cache
def parse(module: str) -> ast.Module:
    return ast.parse((PACKAGE / f"{module}.py").read_text(encoding="utf-8"))


def find(module: str, name: str) -> tuple[str, ast.AST | None]:
    """Return where a name is defined and its definition, following our imports."""
    for node in parse(module).body:
        if isinstance(node, ast.ClassDef | Function) and node.name == name:
            return module, node
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == name:
            return module, node.value
        if (
            isinstance(node, ast.ImportFrom)
            and node.level
            and node.module
            and any(alias.name == name for alias in node.names)
        ):
            return find(node.module, name)
    return module, None


def expression(module: str, node: ast.expr) -> str:
    """Return source text, with the package's constants and type aliases expanded."""

    def expand(match: re.Match[str]) -> str:
        _, value = find(module, match[0])
        known = isinstance(value, ast.Constant | ast.Subscript | ast.BinOp)
        return ast.unparse(value) if value and known else match[0]

    return re.sub(r"(?<![\w.'])\w+", expand, ast.unparse(node)).replace("'", '"')


def markdown(text: str | None) -> str:
    """Convert a docstring: mark identifiers and examples as code, and link pages."""

    def convert(match: re.Match[str]) -> str:
        if page := match["page"]:
            return f"[{page}]({posixpath.relpath(page, posixpath.dirname(PAGE))})"
        if match["name"]:
            return f"`{match[0]}`"
        return {"*": r"\*", "<": "&lt;"}.get(match[0], match[0].replace("``", "`"))

    token = (
        r"`*(?P<page>docs/[\w/-]+\.(?:md|yaml)(?:#[\w-]+)?)`*|`+[^`]+`+"
        r"|https?://\S+|[*<]"
        r"|(?P<name>\b(?:\w+\.)*(?:\w*_\w+|\w+(?=\(\))|Async[A-Z]\w+|[A-Z]\w+Error)"
        r"(?:\.\w+)*(?:\(\)|=\w+)?|\B--[a-z][a-z-]*)"
    )
    blocks: list[str] = []
    for block in (text or "").split("\n\n"):
        lines = block.splitlines()
        if lines and all(line.startswith("    ") for line in lines):
            code = "\n".join(line[4:] for line in lines)
            blocks.append(f"```python\n{code}\n```")
        elif block.startswith("```"):
            blocks.append(block)
        else:
            # Python-Markdown needs an empty line before a list.
            block = re.sub(r"(?m)^((?!- | ).+\n)(?=- )", r"\1\n", block)
            blocks.append(re.sub(token, convert, block))
    return "\n\n".join(blocks).replace("\n```\n\n```python\n", "\n\n")


def call(start: str, parameters: list[str], end: str = "") -> str:
    line = f"{start}({', '.join(parameters)}){end}"
    if len(line) > WIDTH:
        line = "\n".join([f"{start}(", *(f"    {p}," for p in parameters), f"){end}"])
    return f"```python\n{line}\n```"


def parameter(
    module: str, name: str, kind: ast.expr | None, default: ast.expr | None
) -> str:
    text = f"{name}: {expression(module, kind)}" if kind else name
    return f"{text} = {expression(module, default)}" if default else text


def parameters(module: str, function: Function) -> list[str]:
    args = function.args
    positional = args.posonlyargs + args.args
    defaults = [None] * (len(positional) - len(args.defaults)) + args.defaults
    pairs = list(zip(positional, defaults, strict=True))
    if args.vararg:
        pairs.append((ast.arg(f"*{args.vararg.arg}", args.vararg.annotation), None))
    elif args.kwonlyargs:
        pairs.append((ast.arg("*", None), None))
    pairs += zip(args.kwonlyargs, args.kw_defaults, strict=True)
    if args.kwarg:
        pairs.append((ast.arg(f"**{args.kwarg.arg}", args.kwarg.annotation), None))
    return [
        parameter(module, arg.arg, arg.annotation, default)
        for arg, default in pairs
        if arg.arg not in ("self", "cls")
    ]


def function_blocks(module: str, function: Function) -> list[str]:
    keyword = "async def" if isinstance(function, ast.AsyncFunctionDef) else "def"
    result = expression(module, function.returns) if function.returns else "None"
    end = " -> " + result
    return [
        call(f"{keyword} {function.name}", parameters(module, function), end),
        markdown(ast.get_docstring(function)),
    ]


def is_property(function: Function) -> bool:
    return any(ast.unparse(d).endswith("property") for d in function.decorator_list)


def attributes(module: str, cls: ast.ClassDef) -> Iterator[tuple[str, str, str]]:
    """Yield the name, type and docstring of each field, property and attribute."""
    for node, after in zip(cls.body, [*cls.body[1:], None], strict=True):
        if isinstance(node, ast.AnnAssign):
            doc = after.value if isinstance(after, ast.Expr) else None
            text = str(doc.value) if isinstance(doc, ast.Constant) else ""
            yield ast.unparse(node.target), expression(module, node.annotation), text
        elif isinstance(node, Function) and is_property(node) and node.returns:
            text = ast.get_docstring(node) or ""
            yield node.name, expression(module, node.returns), text
    for node in cls.body:
        if isinstance(node, Function) and node.name == "__init__":
            for part in ast.walk(node):
                if isinstance(part, ast.Attribute) and isinstance(part.ctx, ast.Store):
                    yield part.attr, "", ""


def class_blocks(
    module: str, cls: ast.ClassDef, twin: ast.ClassDef | None
) -> Iterator[str]:
    """Yield the text of a class. twin is its counterpart for synchronous code."""
    name = (twin or cls).name
    methods = {node.name: node for node in cls.body if isinstance(node, Function)}

    def is_public(member: str) -> bool:
        return not member.startswith("_") and f"{name}.{member}" not in INTERNAL

    constructor = methods.get("__init__")
    fields = [node for node in cls.body if isinstance(node, ast.AnnAssign)]
    if name in CONSTRUCTED and constructor:
        yield call(cls.name, parameters(module, constructor))
    elif name in CONSTRUCTED:  # a dataclass
        listed = [
            parameter(module, ast.unparse(f.target), f.annotation, f.value)
            for f in fields
        ]
        yield call(cls.name, ["*" if "KW_ONLY" in p else p for p in listed])
    yield markdown(ast.get_docstring(cls))
    if name in CONSTRUCTED and constructor:
        yield markdown(ast.get_docstring(constructor))
    if twin:
        yield f"**`{twin.name}`:** {markdown(ast.get_docstring(twin))}"
    if "__aenter__" in methods:
        yield "Instances are context managers, for `async with` or `with`."

    items: dict[str, str] = {}
    for member, kind, doc in attributes(module, cls):
        in_signature = name in CONSTRUCTED and not constructor and not doc
        if is_public(member) and not in_signature:
            head = f"- `{member}: {kind}`" if kind else f"- `{member}`"
            text = markdown(" ".join(doc.split()))
            items.setdefault(member, f"{head}: {text}" if text else head)
    yield "\n".join(items.values())

    for member, method in methods.items():
        if is_public(member) and not is_property(method):
            renamed = twin and member == "aclose"
            yield f"### {name}.{'close' if renamed else member}"
            yield from function_blocks(module, method)
            if renamed:
                yield f"In `{name}`, this method is called `close`."


def sections(module: str) -> Iterator[tuple[str, list[str]]]:
    """Yield the heading and the text for each public name of a module."""
    _, listed = find(module, "__all__")
    assert isinstance(listed, ast.List)
    found = {name: find(module, name) for name in ast.literal_eval(listed)}
    prefix = f"ursula.{module}."
    if module == "__init__":
        prefix = ""
        found |= {name: find(home, name) for name, home in RETURNED.items()}
    for name in [n for n in FIRST if n in found] + [n for n in found if n not in FIRST]:
        home, node = found[name]
        if name.startswith("Async") and name.removeprefix("Async") in found:
            continue
        if isinstance(node, Function):
            yield prefix + name, function_blocks(home, node)
            continue
        assert isinstance(node, ast.ClassDef), name
        other_home, other = found.get(f"Async{name}", ("", None))
        if name in RETURNED:
            yield f"{name} and Async{name}", [ITERATORS]
        elif isinstance(other, ast.ClassDef):
            yield f"{name} and Async{name}", [*class_blocks(other_home, other, node)]
        else:
            about = markdown(ast.get_docstring(parse(module))) if prefix else ""
            yield prefix + name, [about, *class_blocks(home, node, None)]


def generate() -> str:
    modules = ["__init__", *sorted(path.stem for path in PACKAGE.glob("[!_]*.py"))]
    contents, blocks = [], []
    for module in modules:
        for heading, text in sections(module):
            anchor = heading.lower().replace(" ", "-").replace(".", "")
            contents.append(f"- [{heading}](#{anchor})")
            blocks += [f"## {heading}", *text]
    parts = [INTRODUCTION, "\n".join(contents), *blocks]
    return "\n\n".join(part for part in parts if part) + "\n"


def main() -> None:
    page, text = ROOT / PAGE, generate()
    if "--check" not in sys.argv:
        page.write_text(text, encoding="utf-8")
    elif not page.exists() or page.read_text(encoding="utf-8") != text:
        sys.exit(f"{PAGE} differs from the code; run make docs")


if __name__ == "__main__":
    main()
