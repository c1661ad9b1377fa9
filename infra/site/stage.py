"""Prepares the manual for Zensical. Run it in the repository's root: stage.py DIRECTORY

It copies README.md, and every file that links lead to from there, into DIRECTORY/pages. Links may
leave docs/, so the site keeps the repository's layout. A linked source file becomes a page with its
text, and a linked directory becomes a list of its files. A link to a missing file is an error;
Zensical checks the anchors.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).parent
HOME = Path("README.md")
INDEX = Path("docs/README.md")
ASSETS = [
    Path("control/console/assets/icon.svg"),
    HERE / "node_modules/mermaid/dist/mermaid.min.js",
    HERE / "site.css",
]
# Files that a browser gets unchanged.
DOWNLOADS = re.compile(r"\.(png|svg|gif)$|/openapi\.yaml$")
# Matches code too, so that links inside it are left alone.
LINK = re.compile(
    r"^ *```.*?^ *```|`[^`\n]*`|\]\((?P<path>[^)#:\s]+)(?=[)#])",
    re.DOTALL | re.MULTILINE,
)
UNSEARCHED = "---\nsearch:\n  exclude: true\n---\n"

type Navigation = list[dict[str, str | Navigation]]


def resolve(page: Path, link: str) -> Path:
    """Returns the file or directory to which a page links."""
    target = Path(os.path.normpath(page.parent / link))
    if not target.exists() or target.parts[:1] == ("..",):
        sys.exit(f"{page} links to {link}, which is not in the repository")
    return target / "README.md" if (target / "README.md").exists() else target


def page_of(source: Path) -> Path:
    """Returns the path that a file or directory has among the site's pages."""
    # Zensical ignores hidden directories, such as .ci.
    page = Path(*(part.removeprefix(".") for part in source.parts))
    if source.is_dir():
        return page / "README.md"
    if source.suffix == ".md" or DOWNLOADS.search(str(source)):
        return page
    # With its dot, the page of an index.html would replace that of its directory.
    return page.with_name(source.name.replace(".", "-") + ".md")


def markdown(source: Path) -> str:
    if source.is_dir():
        files = subprocess.check_output(["git", "ls-files"], cwd=source, text=True)
        items = "".join(f"- [{name}]({name})\n" for name in files.splitlines())
        return f"{UNSEARCHED}# {source}\n\n{items}"
    return source.read_text()


def stage(source: Path, pages: Path) -> list[Path]:
    """Writes the page of a file or directory, and returns what the page links to."""
    page, linked = page_of(source), []

    def relink(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        linked.append(resolve(page, match["path"]))
        return "](" + os.path.relpath(page_of(linked[-1]), page.parent)

    (pages / page).parent.mkdir(parents=True, exist_ok=True)
    if page.suffix != ".md":
        shutil.copyfile(source, pages / page)
    elif source.suffix == ".md" or source.is_dir():
        searched = source.is_dir() or source == HOME or source.parts[0] == "docs"
        text = LINK.sub(relink, markdown(source))
        (pages / page).write_text(text if searched else UNSEARCHED + text)
    else:
        code = f"````{source.suffix[1:]}\n{source.read_text()}\n````\n"
        (pages / page).write_text(f"{UNSEARCHED}# {source}\n\n{code}")
    return linked


def navigation() -> Navigation:
    """Returns the headings of the index, each with the first link of each item in its list."""
    home: Navigation = [{"Overview": str(HOME)}, {"All pages": str(INDEX)}]
    levels: list[Navigation] = [[{"Home": home}]]
    for line in INDEX.read_text().splitlines():
        if heading := re.fullmatch(r"#(#+) (.*)", line):
            section: Navigation = []
            del levels[len(heading[1]) :]
            levels[-1].append({heading[2]: section})
            levels.append(section)
        elif item := re.match(r"- \[(.*?)\]\((.*?)\)", line):
            levels[-1].append({item[1]: str(page_of(resolve(INDEX, item[2])))})
    return levels[0]


def main(directory: Path) -> None:
    pages = directory / "pages"
    staged, pending = set(), [HOME]
    while pending:
        if (source := pending.pop()) not in staged:
            staged.add(source)
            pending += stage(source, pages)
    (pages / "assets").mkdir()
    for asset in ASSETS:
        shutil.copy(asset, pages / "assets")
    settings = (HERE / "mkdocs.yml").read_text()
    (directory / "mkdocs.yml").write_text(
        f"{settings}nav: {json.dumps(navigation())}\n"
    )


if __name__ == "__main__":
    main(Path(sys.argv[1]))
