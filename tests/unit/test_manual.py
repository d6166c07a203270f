"""The manual, and all other text of the project, refers only to what exists.

That covers links between pages, and the names of files in pages, docstrings, comments and messages.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FOLDERS = ("actors", "benchmarks", "bolt", "compat", "docs", "examples", "graph", "rayft", "tests")


@cache
def files() -> list[str]:
    """The project's files, as paths from its root."""
    paths = [*ROOT.glob("*"), *(path for folder in FOLDERS for path in (ROOT / folder).rglob("*"))]
    skipped = {"__pycache__", "node_modules"}
    relative = (path.relative_to(ROOT) for path in paths if path.is_file())
    return sorted(path.as_posix() for path in relative if not skipped & set(path.parts))


def pages() -> list[str]:
    return [name for name in files() if name.endswith(".md")]


def headings(page: Path) -> set[str]:
    """The anchors that a link may name in a page, as GitHub derives them from the headings."""
    found = re.findall(r"^#+ (.+)$", page.read_text("utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", text.lower()).replace(" ", "-") for text in found}


def links(page: Path) -> Iterator[tuple[Path, str]]:
    """The file and the anchor of each link to the project in a page."""
    pattern = r"\]\((?!https?:)([^)#\s]*)(?:#([^)]*))?\)"
    for file, anchor in re.findall(pattern, page.read_text("utf-8")):
        yield (page.parent / file).resolve() if file else page, anchor


@pytest.mark.parametrize("name", pages())
def test_links_lead_somewhere(name: str) -> None:
    for target, anchor in links(ROOT / name):
        assert target.exists(), f"{name} links to {target}"
        assert not anchor or anchor in headings(target), f"{name} links to {target}#{anchor}"


def test_the_index_has_every_page() -> None:
    indexes = [ROOT / name for name in pages() if re.fullmatch(r"docs/(.*/)?README\.md", name)]
    listed = {target for index in indexes for target, _ in links(index)}
    manual = [name for name in pages() if name.startswith("docs/") and name != "docs/README.md"]
    assert [name for name in manual if (ROOT / name).resolve() not in listed] == []


def test_design_pages_name_files_that_exist() -> None:
    """A page may leave out the folder that a file is in."""
    for page in (name for name in pages() if name.endswith("DESIGN.md")):
        named = re.findall(r"`([\w./]+\.py)`", (ROOT / page).read_text("utf-8"))
        missing = [n for n in named if not any(f"/{path}".endswith(f"/{n}") for path in files())]
        assert not missing, f"{page} names {sorted(missing)}"
