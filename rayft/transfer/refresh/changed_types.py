"""Finds the properties whose type a refresh changes, as from long to string, for its summary."""

from collections.abc import Iterator
from typing import Final

from rayft.client.job_handle import JobHandle
from rayft.graph.values.vector import Kind
from rayft.transfer.refresh.difference import Difference, RefreshRows
from rayft.transfer.refresh.stored import read_pages
from rayft.transfer.typed_text import type_of

_EMPTY_LIST: Final = "[]"  # its type fits that of any list


def find_changed_types(database: JobHandle, difference: Difference) -> None:
    """Fill in ``retyped`` of each label and type, by reading the values that are overwritten."""
    for changes in (*difference.labels.values(), *difference.types.values()):
        for rows in changes.rows:
            for name in rows.differs.keys() - changes.retyped.keys():
                if types := next(_type_changes(database, rows, name), None):
                    changes.retyped[name] = types


def _type_changes(database: JobHandle, rows: RefreshRows, name: str) -> Iterator[tuple[str, str]]:
    """Yield the old and the new type of each value of the property ``name`` that changes it."""
    is_overwritten = rows.differs[name]
    new_column = rows.properties[name].take(is_overwritten)
    pages = read_pages(database, rows.ids[is_overwritten], [name], of_nodes=not rows.ends)
    for page, (old_column,) in pages:
        if old_column.kind is new_column.kind and new_column.kind is not Kind.OBJECT:
            continue  # both hold values of one and the same type
        new_values = new_column.slice(page.start, page.stop).to_list()
        for old, new in zip(old_column.to_list(), new_values, strict=True):
            if old is not None and new is not None:
                types = type_of(old), type_of(new)
                if types[0] != types[1] and _EMPTY_LIST not in types:
                    yield types
