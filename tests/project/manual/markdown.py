"""Pieces of Markdown that the generated pages share."""

import re
from collections.abc import Iterable, Sequence


def prose(text: str) -> str:
    """Text of a docstring or a help text on one line, with nothing that Markdown would swallow."""
    parts = re.split(r"`+([^`]+)`+", " ".join(text.split()))
    parts[::2] = [_plain(part) for part in parts[::2]]
    parts[1::2] = [f"`{part}`" for part in parts[1::2]]
    return "".join(parts)


def _plain(text: str) -> str:
    escaped = re.sub(r"([*<\\])", r"\\\1", text)
    return re.sub(r"(?<![\w-])--[a-z][\w-]*", r"`\g<0>`", escaped)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table with this header; a bar within a cell stays in its cell."""

    def line(cells: Sequence[str]) -> str:
        return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"

    return "\n".join([line(header), "|" + "---|" * len(header), *map(line, rows)])


def block(text: str, language: str = "text") -> str:
    """A fenced block, whose lines stay as they are."""
    return f"```{language}\n{text.rstrip()}\n```"
