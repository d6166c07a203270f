"""The first rows of a result as HTML for a notebook: a table, and a picture of its nodes.

All text of the graph is escaped. The HTML has no script, and refers to nothing outside itself.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from html import escape
from typing import Any, Final

from rayft.actors.tools.data_frames.networkx_graphs import entities_in
from rayft.actors.tools.data_frames.picture import graph_picture
from rayft.graph.cypher.literals import short_text
from rayft.graph.values import Node, Relationship

__all__ = ["ROWS_MAX", "result_html"]

ROWS_MAX: Final = 300  # that are looked at for the picture
_TABLE_ROWS_MAX: Final = 25
_CELL_CHARS_MAX: Final = 200
_NODES_MAX: Final = 100
_RELATIONSHIPS_MAX: Final = 300
# Without these classes, Jupyter typesets text between two dollar signs as a formula.
_CLASSES: Final = "tex2jax_ignore mathjax_ignore"


def result_html(
    fields: Sequence[str], rows: Sequence[Sequence[Any]], read: int, stats: Mapping[str, Any]
) -> str:
    """Render a result as HTML.

    Args:
        rows: the next ones. More than ``ROWS_MAX`` mean that the result goes on.
        read: how many rows the program has read before these.
        stats: the counts of what the query has changed.
    """
    count = f"more than {ROWS_MAX}" if len(rows) > ROWS_MAX else len(rows)
    first = f"The first {_TABLE_ROWS_MAX} of " * (len(rows) > _TABLE_ROWS_MAX)
    remarks = [f"{first}{count} row{'s' * (count != 1)}"]
    remarks += [f"read before: {read:,}"] * bool(read)
    changes = ((name, number) for name, number in stats.items() if type(number) is int and number)
    remark = "; ".join(remarks + [f"{name.replace('-', ' ')}: {n:,}" for name, n in changes])
    table = _table(fields, rows[:_TABLE_ROWS_MAX]) if fields else ""
    return f'<div class="{_CLASSES}">{_picture(rows)}{table}<p>{escape(remark)}</p></div>'


def _table(fields: Sequence[str], rows: Sequence[Sequence[Any]]) -> str:
    head = "".join(f'<th style="text-align:left">{escape(name)}</th>' for name in fields)
    body = "".join(f"<tr>{''.join(map(_cell, row))}</tr>" for row in rows)
    return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"


def _cell(value: Any) -> str:
    text = "<i>null</i>" if value is None else escape(short_text(value, _CELL_CHARS_MAX))
    side = "right" if type(value) in (int, float) else "left"
    return f'<td style="text-align:{side}">{text}</td>'


def _picture(rows: Sequence[Sequence[Any]]) -> str:
    entities = entities_in(value for row in rows[:ROWS_MAX] for value in row)
    nodes = [one for one in entities if isinstance(one, Node)]
    if not nodes:
        return ""
    ids = {node.id for node in nodes[:_NODES_MAX]}
    relationships = [one for one in entities if isinstance(one, Relationship)]
    drawn = [one for one in relationships if {one.start, one.end} <= ids][:_RELATIONSHIPS_MAX]
    picture = graph_picture(nodes[:_NODES_MAX], drawn)
    if len(rows) > ROWS_MAX or len(ids) + len(drawn) < len(entities):
        picture += f"<p>A part of the result: {len(ids)} nodes, {len(drawn)} relationships</p>"
    return picture
