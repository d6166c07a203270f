"""Makes further tables of the objects in JSON, as ``--unnest`` and ``--split`` ask.

Both happen before any mapping is proposed or read, so the new tables are like all others.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.entity_batches import id_text
from rayft.transfer.mapping import names
from rayft.transfer.mapping.options import MappingOptions, NamedTable, column_among
from rayft.transfer.tables.json_tables import JsonTable, Nesting, flat, is_rows
from rayft.transfer.tables.table import Table

TYPES_MAX: Final = 200  # the most tables that one is split into; each reads all its rows

_Rows = Iterator[tuple[int, Any]]


def flag_value(table: JsonTable, column: str) -> str:
    """Name a column for either flag. The name of a file is left out, because it may change."""
    return f"{table.family}.{column}" if table.family == table.part else column


def reshaped(
    tables: Sequence[NamedTable], options: MappingOptions
) -> tuple[list[NamedTable], list[tuple[str, str]]]:
    """Apply the flags. Returns the tables, and each flag and value that names nothing in them."""
    found = list(tables)
    # A list within a list can only be named when the outer one is a table.
    waiting = list(dict.fromkeys(options.unnest))
    while ready := [t for t in waiting if any(_list_in(one, t) for one in found)]:
        # A tree comes first, so that the other flags apply to all its levels.
        trees = (t for t in ready for one in found if _is_tree(one.table, _list_in(one, t)))
        text = next(trees, ready[0])
        waiting.remove(text)
        found = [new for one in found for new in _unnested(one, text, found)]
    unused = [("unnest", text) for text in waiting]
    for text in dict.fromkeys(options.split):
        new = [new for one in found for new in _split(one, text, found)]
        if new == found:
            unused.append(("split", text))
        found = new
    return found, unused


def _list_in(named: NamedTable, text: str) -> str:
    """Return the column with lists of objects that the flag's value ``text`` names, if any."""
    table = named.table
    lists = table.object_lists if isinstance(table, JsonTable) else ()
    return column_among(table.name, lists, text)


def _free_name(name: str, parent: JsonTable, tables: Sequence[NamedTable]) -> str:
    """Prefix ``name`` with the parent's name until no table of the same files has it."""
    taken = {one.table.name.lower() for one in tables if one.table.paths == parent.paths}
    while name.lower() in taken:
        name = f"{parent.name}_{name}"
    return name


def _unnested(named: NamedTable, text: str, tables: Sequence[NamedTable]) -> Iterator[NamedTable]:
    """Yield the tables that replace ``named`` after ``--unnest text``, or else itself."""
    parent = named.table
    column = _list_in(named, text)
    if not (column and isinstance(parent, JsonTable)):
        yield named
        return
    name = _free_name(column.rpartition(".")[2], parent, tables)
    if tree := not parent.is_aside and _flattened_tree(parent, column):
        yield replace(named, table=tree)
        return
    key = _parent_key(parent) if parent.row_count > 1 else ""
    child = parent.derived(name, flag_value(parent, column), partial(_members, parent, column, key))
    if key:
        child.nesting = Nesting(f"{parent.name}_{key}", parent.name, key)
    elif parent.row_count > 1:
        text = f"nothing would say to which row of {parent.name} a row belongs: those have no id"
        child.omissions[f"{name}:parents"] = text
    if any(row for _, row in _without(parent, column)):
        rest = parent.derived(parent.name, "", partial(_without, parent, column))
        rest.primary_key = (key,) if key else rest.primary_key
        yield replace(named, table=rest)
    yield NamedTable(child)


def _is_tree(table: Table, column: str) -> bool:
    """Whether a column's lists hold objects of the table's own kind."""
    if not isinstance(table, JsonTable) or table.nesting or column not in table.object_lists:
        return False
    members = (row for _, row in _members(table, column, "") if isinstance(row, dict))
    is_named_alike = names.words(column) == names.words(table.name)
    return is_named_alike or any(is_rows(flat(row).get(column)) for row in members)


def _flattened_tree(table: JsonTable, column: str) -> JsonTable | None:
    """One table for all levels of a tree, if its objects have ids."""
    if not _is_tree(table, column):
        return None
    unlinked = table.derived(table.name, "", partial(_descendants, table, column, None))
    if not (key := _parent_key(unlinked)):
        return None
    link = f"parent_{key}"
    while link in unlinked.header:
        link = f"{table.name}_{link}"
    nesting = Nesting(link, table.name, key)
    tree = table.derived(table.name, "", partial(_descendants, table, column, nesting))
    tree.is_derived = True
    tree.primary_key = (key,)
    tree.nesting = nesting
    return tree


def _descendants(table: JsonTable, column: str, nesting: Nesting | None) -> _Rows:
    """Yield each row, and then the objects below it at any depth, which name their parents."""
    for number, top in table.rows():
        waiting: list[tuple[Any, dict[str, Any]]] = [(top, {})]
        while waiting:
            row, link = waiting.pop()
            if not isinstance(row, dict):
                yield number, row
                continue
            yield number, {**_without_list(row, column), **link}
            cells = flat(row)
            if is_rows(cells.get(column)):
                link = {nesting.column: cells[nesting.key]} if nesting else {}
                waiting += [(member, link) for member in reversed(cells[column])]


def _parent_key(table: JsonTable) -> str:
    """The column by which nested rows name their row: a unique id, or else a unique text."""
    ids = [name for name in table.header if names.is_id_like(name)]
    ids.sort(key=lambda name: bool(names.stem(name)))
    for name in dict.fromkeys((*table.primary_key, *ids, *table.header[:3])):
        cells = [flat(row).get(name) for _, row in table.rows() if isinstance(row, dict)]
        kinds = {str, int} if name in ids else {str}
        if kinds.issuperset(map(type, cells)) and len({*map(id_text, cells)}) == len(cells):
            return name
    return ""


def _members(parent: JsonTable, column: str, key: str) -> _Rows:
    """Yield the objects in a column's lists, each with the key of the row that it is in."""
    rows = (flat(row) for _, row in parent.rows() if isinstance(row, dict))
    link = f"{parent.name}_{key}"
    members = (
        _linked(member, link, row[key], parent) if key and isinstance(member, dict) else member
        for row in rows
        if is_rows(row.get(column))
        for member in row[column]
    )
    return enumerate(members, 1)


def _linked(member: dict[str, Any], link: str, key: Any, parent: Table) -> dict[str, Any]:
    if member.get(link) not in (None, key, str(key)):
        raise FileProblem(
            f"{option('unnest')}: an object in the row {key!r} of {parent.origin} has another "
            f"{link!r}, which is the name for the id of its row. Rename that member"
        )
    return {**member, link: key}


def _without(table: JsonTable, column: str) -> _Rows:
    for number, row in table.rows():
        yield number, _without_list(row, column) if isinstance(row, dict) else row


def _without_list(row: dict[str, Any], path: str) -> dict[str, Any]:
    """Copy an object without its list of objects at a dotted path, such as ``order.items``."""
    kept = {}
    for name, value in row.items():
        if name == path and (value in (None, []) or is_rows(value)):
            continue
        if isinstance(value, dict) and value and path.startswith(f"{name}."):
            if rest := _without_list(value, path.removeprefix(f"{name}.")):
                kept[name] = rest
        else:
            kept[name] = value
    return kept


def _split(named: NamedTable, text: str, tables: Sequence[NamedTable]) -> Iterator[NamedTable]:
    """Yield a table for each value of the column that ``--split text`` names, or else ``named``."""
    whole = named.table
    column = column_among(whole.name, whole.header, text)
    if not (column and isinstance(whole, JsonTable)) or whole.split_by:
        yield named
        return
    kinds = dict.fromkeys(_kind(row, column) for _, row in whole.rows())
    if len(kinds) > TYPES_MAX:
        raise FileProblem(
            f"{option('split')}: {column!r} of {whole.origin} has over {TYPES_MAX} values. Name "
            "the column that holds the type of each object"
        )
    # A row that is no object has no columns, and is reported with the first table.
    if all(_kind(row, column) for _, row in whole.rows() if isinstance(row, dict) and row):
        kinds.pop("", None)
    for place, kind in enumerate(kinds):
        name = _free_name(kind, whole, tables) if kind else whole.name
        takes_rest = place == 0 and "" not in kinds
        wanted = (kind, "") if takes_rest else (kind,)
        path = f"{flag_value(whole, column)}={kind}"
        table = whole.derived(name, path, partial(_of_kinds, whole, column, wanted))
        table.part = whole.part
        table.family = whole.family
        table.split_by = column
        if whole.nesting and whole.nesting.column in table.header:
            table.nesting = whole.nesting
        table.primary_key = tuple(name for name in whole.primary_key if name in table.header)
        table.notes = [*whole.notes] if place == 0 else []
        yield NamedTable(table, named.kind)


def _kind(row: Any, column: str) -> str:
    """Return the row's value in the column to split by; empty unless it is a text or an integer."""
    if not isinstance(row, dict):
        return ""
    cell = row[column] if column in row else flat(row).get(column)
    return id_text(cell) if isinstance(cell, str | int) else ""


def _of_kinds(table: JsonTable, column: str, kinds: tuple[str, ...]) -> _Rows:
    return ((number, row) for number, row in table.rows() if _kind(row, column) in kinds)
