"""Describes a table's mapping for the user, with a preview of its first rows."""

from collections.abc import Iterator
from copy import copy
from typing import Any, Final

from rayft.graph.cypher.syntax.literals import shown
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import Reference, TableMapping

_ROWS_SHOWN: Final = 2  # at a terminal
_ROWS_READ: Final = 100  # some may be bad
_LINE_CHARS: Final = 160


def describe(mapped: MappedTable, *, shows_values: bool = True) -> Iterator[str]:
    """Yield the lines that describe one table's mapping, and with ``shows_values`` its first rows.

    Rows may hold secrets, so they are only for a person, and never for a log.
    """
    table = mapped.table
    mapping = mapped.mapping
    yield headline(mapped)
    for reference in mapping.references:
        left, right = ("<-", "-") if reference.reverse else ("-", "->")
        yield f"  {_pattern(mapping)}{left}[:{reference.type}]{right}{_nodes(reference)}"
    columns = list(map(mapping.column, mapping.own_columns(table.header)))
    if not columns:
        return
    yield "  " + ", ".join(f"{column.name}: {column.type}" for column in columns)
    if not shows_values:
        return
    for values in first_rows(mapped, _ROWS_SHOWN).values():
        text = shown(values)
        yield f"    {text}" if len(text) <= _LINE_CHARS else f"    {text[:_LINE_CHARS]}..."


def headline(mapped: MappedTable) -> str:
    """Say in one line how many rows a table has, what they become, and what their key is."""
    table = mapped.table
    mapping = mapped.mapping
    key = f"key {', '.join(mapping.key)}" if mapping.key else "no key"
    count = f"{'' if table.is_counted else 'about '}{table.row_count:,}"
    return f"{table.origin}: {count} rows as {_pattern(mapping)}, {key}"


def first_rows(mapped: MappedTable, rows_max: int) -> dict[int, dict[str, Any]]:
    """Return the properties that a table's first rows would get, by the rows' line numbers."""
    first = copy(mapped)
    first.rows_max = _ROWS_READ
    batch = next(iter(first.relationships() if mapped.mapping.ends else first.nodes()), None)
    if batch is None:
        return {}
    count = min(len(batch), rows_max)
    columns = {name: cells.slice(0, count).to_list() for name, cells in batch.properties.items()}
    rows = {}
    for row in range(count):
        values = {name: cells[row] for name, cells in columns.items() if cells[row] is not None}
        rows[batch.origin(row).line] = values
    return rows


def _pattern(mapping: TableMapping) -> str:
    """Return the Cypher pattern of the node or relationship that each row becomes."""
    if not mapping.ends:
        return f"({''.join(f':{label}' for label in mapping.labels)})"
    start, end = map(_nodes, mapping.ends)
    return f"{start}-[:{mapping.type or f'<{mapping.type_column}>'}]->{end}"


def _nodes(reference: Reference) -> str:
    if not reference.label:
        return f"({', '.join(reference.columns)})"
    each = "each of " if reference.many else ""
    pairs = ", ".join(
        f"{k}: {each}{c}" for k, c in zip(reference.key, reference.columns, strict=True)
    )
    pairs = ", ".join([pairs, *reference.properties])
    creation = ", created if missing" if reference.create else ""
    return f"(:{reference.label} {{{pairs}}}{creation})"
