"""Lets MkDocs build the manual from pages that are written to be read in the repository.

Pages link to one another across the whole repository, so all of them are copied into one folder,
with the files that they link to. The navigation follows the tables of ``docs/README.md``.
"""

import re
import shutil
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
INDEX = ROOT / "docs/README.md"
LINK = re.compile(r"\[([^\]]*)\]\((?!https?:)([^)#\s]+)[^)]*\)")
CODE = re.compile(r"`[^`\n]*`")


def on_config(config: Any) -> None:
    folder = Path(config.docs_dir)
    shutil.rmtree(folder)
    for path in _linked_files():
        copy = folder / path.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, copy)
    config.nav = [{"Home": "README.md"}, *_navigation()]
    config.mdx_configs["toc"]["slugify"] = _anchor


def on_page_markdown(markdown: str, page: Any, **_: Any) -> str:
    """Adapt GitHub's Markdown, in which a table's cell escapes ``|`` even within code."""
    if page.file.name == "DESIGN":
        page.meta["search"] = {"boost": 0.1}  # most readers look for the manual, not the internals
    lines = []
    for line in markdown.splitlines():
        if line.startswith("|"):
            line = CODE.sub(lambda code: code[0].replace("\\|", "|"), line)
        lines.append(line)
    return "\n".join(lines)


def _anchor(heading: str, _separator: str) -> str:
    """The anchor that GitHub gives a heading."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def _links(page: Path, text: str) -> list[tuple[str, Path]]:
    return [(title, (page.parent / file).resolve()) for title, file in LINK.findall(text)]


def _linked_files() -> list[Path]:
    """The README, and all files that can be reached from it."""
    found = [ROOT / "README.md"]
    for path in found:
        links = _links(path, path.read_text("utf-8")) if path.suffix == ".md" else []
        for _, target in links:
            if target.is_file() and target not in found:
                found.append(target)
    return found


def _entries(page: Path, row: str) -> list[dict[str, Any]]:
    """The pages in the first cell of a table's row. A further index becomes a section."""
    entries: list[dict[str, Any]] = []
    for title, target in _links(page, row.split("|")[1]):
        entry: Any = target.relative_to(ROOT).as_posix()
        if target.name == "README.md" and target.is_relative_to(INDEX.parent):
            rows = [line for line in target.read_text("utf-8").splitlines() if line[:3] == "| ["]
            entry = [{"Overview": entry}, *(each for r in rows for each in _entries(target, r))]
        entries.append({title: entry})
    return entries


def _navigation() -> list[dict[str, Any]]:
    tabs: list[dict[str, Any]] = [
        {"Contents": "docs/README.md"},
        {"Tutorial": "docs/tutorial.md"},
    ]
    for part in INDEX.read_text("utf-8").split("\n## ")[1:]:
        title, _, text = part.partition("\n")
        tables = {}
        for table in (block for block in text.strip().split("\n\n") if block.startswith("|")):
            head, _, *rows = table.strip().splitlines()
            heading = head.split("|")[1].strip().capitalize()
            tables[heading] = [entry for row in rows for entry in _entries(INDEX, row)]
        if tables and not any(tables.values()):
            continue  # no row begins with a page, as in the index of tasks
        if not tables:
            tabs.append({title: _links(INDEX, text)[0][1].relative_to(ROOT).as_posix()})
        elif len(tables) == 1:
            tabs.append({title: tables.popitem()[1]})
        else:
            tabs.append({title: [{heading: pages} for heading, pages in tables.items()]})
    return tabs
