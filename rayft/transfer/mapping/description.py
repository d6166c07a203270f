"""Describes a table's mapping for the user, with a preview of its first rows."""

from collections.abc import Iterator
from copy import copy
from itertools import islice
from typing import Final

from rayft.graph.cypher.syntax.literals import shown
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import Reference

_ROWS_SHOWN: Final = 2
_ROWS_READ: Final = 100  # some may be bad
_LINE_CHARS: Final = 160


def describe(mapped: MappedTable, *, shows_values: bool = True) -> Iterator[str]:
    """Yield the lines that describe one table's mapping, and with ``shows_values`` its first rows.

    Rows may hold secrets, so they are only for a person, and never for a log.
    """
    table, mapping = mapped.table, mapped.mapping
    own = f"({''.join(f':{label}' for label in mapping.labels)})"
    if mapping.ends:
        start, end = map(_nodes, mapping.ends)
        own = f"{start}-[:{mapping.type or f'<{mapping.type_column}>'}]->{end}"
    key = f"key {', '.join(mapping.key)}" if mapping.key else "no key"
    count = f"{'' if table.is_counted else 'about '}{table.row_count:,}"
    yield f"{table.origin}: {count} rows as {own}, {key}"
    for reference in mapping.references:
        left, right = ("<-", "-") if reference.reverse else ("-", "->")
        yield f"  {own}{left}[:{reference.type}]{right}{_nodes(reference)}"
    columns = list(map(mapping.column, mapping.own_columns(table.header)))
    if not columns:
        return
    yield "  " + ", ".join(f"{column.name}: {column.type}" for column in columns)
    if not shows_values:
        return
    first = copy(mapped)
    first.rows_max = _ROWS_READ
    for batch in islice(first.relationships() if mapping.ends else first.nodes(), 1):
        values = {n: v.slice(0, _ROWS_SHOWN).to_list() for n, v in batch.properties.items()}
        for row in range(min(len(batch), _ROWS_SHOWN)):
            text = shown({n: cells[row] for n, cells in values.items() if cells[row] is not None})
            yield f"    {text[:_LINE_CHARS]}{'...' * (len(text) > _LINE_CHARS)}"


def _nodes(reference: Reference) -> str:
    if not reference.label:
        return f"({', '.join(reference.columns)})"
    each = "each of " * reference.many
    pairs = ", ".join(
        f"{k}: {each}{c}" for k, c in zip(reference.key, reference.columns, strict=True)
    )
    pairs = ", ".join([pairs, *reference.properties])
    return f"(:{reference.label} {{{pairs}}}{', created if missing' * reference.create})"
