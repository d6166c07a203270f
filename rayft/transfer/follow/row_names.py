"""Gives each source row a name that is the same in a snapshot, in the stream and in the graph.

Dead letters are stored under these names. So when the stream changes a row that an earlier refresh
could not apply, the subscriber finds its dead letter. Messages show the names, too.

A row's *name* is a tuple with the texts of its identifying columns, such as ``("7", "2")`` for the
row with the key ``order_id = 7, line = 2``. None stands for null.
"""

import hashlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

from rayft.transfer.entity_batches import KEY_SEPARATOR, id_text
from rayft.transfer.follow.source_tables import Member
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.tables.table import Table

RowName = tuple[str | None, ...]

_TEXT_CHARS_MAX: Final = 100  # a longer value is named by its start and a hash


class RowNames:
    """Names the rows of one table.

    A name is the text of the row's key, or else of the mapped columns of its replica identity.
    """

    def __init__(self, mapped: MappedTable, members: Sequence[Member]) -> None:
        self.mapped = mapped
        mapping = mapped.mapping
        ends = [name for end in mapping.ends for name in end.columns]
        self.has_key = bool(mapping.key_properties and not mapping.ends)
        own = {*ends, *mapping.own_columns(mapped.table.header)}
        own = own.intersection(*(member.identity for member in members))
        self.columns = mapping.key if self.has_key else tuple(sorted(own))
        # Whether the name changes with any value, so that it stands for one state of a row.
        self.is_whole_row = not self.has_key and any(one.has_full_identity for one in members)
        # Messages show only keys, because other values may be secret.
        self._shown = {*mapping.key, *ends} if self.is_whole_row else {*self.columns}

    def of_table(self, table: Table) -> dict[int, RowName]:
        """Return the name of each row of ``table``, by its line (its row number, from 1)."""
        names: dict[int, RowName] = {}
        for block in table.blocks():
            columns = []
            for name in self.columns:
                column = self.mapped.mapping.column(name)
                cells = column.cleaned(block.columns[table.header.index(name)])
                vector, wrong = column.vector(cells, table.allows_nested)
                values = enumerate(vector.to_list())
                # ``wrong`` has the rows whose cell does not convert. Their raw cell is used.
                columns.append([_text(cells[n] if n in wrong else value) for n, value in values])
            lines = block.lines.tolist()
            names |= {line: tuple(texts) for line, *texts in zip(lines, *columns, strict=True)}
        return names

    def of_relationship(self, keys: Sequence[str], properties: Mapping[str, Any]) -> RowName:
        """Name the row of a relationship, from the keys of its ends and its properties."""
        mapping = self.mapped.mapping
        values = dict[str, Any]()
        for end, key in zip(mapping.ends, keys, strict=True):
            values |= zip(end.columns, key.split(KEY_SEPARATOR, len(end.columns) - 1), strict=True)
        stored = (values.get(n, properties.get(mapping.column(n).name)) for n in self.columns)
        return tuple(map(_text, stored))

    def shown(self, name: RowName) -> str:
        """Format a row's name for a message, as in ``orders (id = 7)``."""
        pairs = [pair for pair in zip(self.columns, name, strict=True) if pair[0] in self._shown]
        key = ", ".join(f"{column} = {'null' if text is None else text}" for column, text in pairs)
        return f"{self.mapped.table.name} ({key or 'a row without a key'})"


def shown_key(columns: Sequence[str], key: str) -> str:
    """Format a key whose parts are joined by ``KEY_SEPARATOR``, as in ``a = 1, b = 2``."""
    parts = key.split(KEY_SEPARATOR, len(columns) - 1)
    return ", ".join(f"{name} = {_text(part)}" for name, part in zip(columns, parts, strict=True))


def _text(value: Any) -> str | None:
    if value is None:
        return None
    if len(text := id_text(value)) <= _TEXT_CHARS_MAX:
        return text
    digest = hashlib.sha256(text.encode(errors="replace")).hexdigest()[:32]
    return f"{text[:40]}...{digest}"
