"""Renders a result's first rows as text, or for a notebook as HTML with a graph picture.

All text of the graph is escaped, and the HTML refers to nothing outside itself.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from html import escape
from typing import Any, Final

from rayft.client.display.notebook import NO_FORMULAS
from rayft.client.display.picture import graph_picture
from rayft.client.display.summaries import changes, note_html, note_line, notes, plan_text
from rayft.client.display.tables import Row, table_lines
from rayft.client.display.warned import is_below_cell
from rayft.frames.networkx_graphs import entities_in
from rayft.graph.cypher.syntax.literals import CONTROLS, short_text

_TABLE_ROWS_MAX: Final = 25
_CELL_CHARS_MAX: Final = 200
# A query plan is often wider than the notebook's cell, so it scrolls instead of wrapping.
_PLAN_STYLE: Final = "white-space:pre;overflow-x:auto;line-height:1.25;margin:4px 0"


@dataclass(frozen=True, slots=True)
class Preview:
    """The parts of a result that can be displayed without consuming its rows."""

    fields: Sequence[str]
    rows: Sequence[Row]  # the next unread rows
    unread: int  # the number of rows received but not yet read
    is_counted: bool  # whether all rows have arrived, so that ``unread`` is exact
    read: int  # the number of rows that the program has already read
    summary: Mapping[str, Any]
    remark: str  # why rows or the plan are missing

    @property
    def has_table(self) -> bool:
        """Whether the statement can return rows, which EXPLAIN cannot."""
        return bool(self.fields) and "plan" not in self.summary

    @property
    def notes(self) -> list[str]:
        return [*map(note_line, notes(self.summary)), *filter(None, [self.remark])]

    @property
    def counts(self) -> str:
        """The footer line, with the row count and the statement's update counters."""
        if "plan" in self.summary:
            return ""
        count = f"{self.unread:,}{'' if self.is_counted else '+'} row{'s' * (self.unread != 1)}"
        if self.unread > _TABLE_ROWS_MAX:
            count = f"the first {_TABLE_ROWS_MAX} of {count}"
        parts = [count] if self.has_table else []
        if self.read:
            parts.append(f"{self.read:,} read before")
        return ", ".join(parts + changes(self.summary)) or "done"


def result_text(result: Preview) -> str:
    """Format a result as text in the shell's style, with long values truncated."""
    width = shutil.get_terminal_size((0, 0)).columns
    rows = result.rows[:_TABLE_ROWS_MAX]
    table = table_lines(result.fields, rows, width, _cell_text) if result.has_table else ()
    return "\n".join(
        filter(None, [*table, plan_text(result.summary), *result.notes, result.counts])
    )


def _cell_text(value: Any) -> str:
    # Format the value inside a list, so that a string gets quotes and "1" differs from 1.
    return short_text([value], _CELL_CHARS_MAX)[1:].removesuffix("]").translate(CONTROLS)


def result_html(result: Preview) -> str:
    """Render a result as HTML. If it has a graph picture, the table is collapsed below that."""
    entities = entities_in(value for row in result.rows for value in row)
    picture = graph_picture(entities, is_part=result.unread > len(result.rows))
    table = table_html(result.fields, result.rows[:_TABLE_ROWS_MAX]) if result.has_table else ""
    counts = f"<p>{escape(result.counts)}</p>" if result.counts else ""
    if picture:
        table = f"<details><summary>Table: {result.counts}</summary>{table}</details>"
        counts = ""
    plan = plan_text(result.summary)
    parts = [
        *(note_html(line) for line in result.notes if not is_below_cell(line)),
        picture,
        table,
        plan and f'<pre style="{_PLAN_STYLE}">{escape(plan)}</pre>',
        counts,
    ]
    return f"<div {NO_FORMULAS}>{''.join(parts)}</div>"


def table_html(fields: Sequence[str], rows: Sequence[Row], chars_max: int = _CELL_CHARS_MAX) -> str:
    """Return an HTML table, with numeric columns and their headings right-aligned."""
    sides = [
        "right" if any(type(row[place]) in (int, float) for row in rows) else "left"
        for place in range(len(fields))
    ]

    def cells(tag: str, values: Row) -> str:
        texts = ("<i>null</i>" if v is None else escape(short_text(v, chars_max)) for v in values)
        pairs = zip(sides, texts, strict=True)
        return "".join(f'<{tag} style="text-align:{side}">{text}</{tag}>' for side, text in pairs)

    body = "".join(f"<tr>{cells('td', row)}</tr>" for row in rows)
    return f"<table><thead><tr>{cells('th', fields)}</tr></thead><tbody>{body}</tbody></table>"
