"""Adapts the mappings of an import to the database's graph type, before the first write.

Columns get the declared types, and nodes their implied labels. A mapping is refused if the servers
would refuse each of its rows: for a reversed relationship, or a name that a closed schema lacks.
Without this check, creating the constraint for a table's key would add a misspelled label to the
schema.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from rayft.client.job_handle import JobHandle
from rayft.graph.storage.base.names import similar_names
from rayft.graph.storage.schema import NODE, RELATIONSHIP, TARGET
from rayft.transfer.constraints import all_constraints
from rayft.transfer.entities import FileProblem
from rayft.transfer.importer import SHOWN_MAX
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.tables.csv_columns import ImportColumn
from rayft.transfer.tables.declared_columns import with_declared_type
from rayft.transfer.target_graph import rows_if_allowed

COLUMN_TYPES: Final = {
    "BOOLEAN": "boolean",
    "DATE": "date",
    "DURATION": "duration",
    "FLOAT": "double",
    "INTEGER": "long",
    "LOCAL DATETIME": "localdatetime",
    "LOCAL TIME": "localtime",
    "POINT": "point",
    "STRING": "string",
    "UUID": "uuid",
    "ZONED DATETIME": "datetime",
    "ZONED TIME": "time",
}
_LIST_TYPES: Final = {f"LIST<{name} NOT NULL>": f"{own}[]" for name, own in COLUMN_TYPES.items()}
_STATE: Final = "SHOW CURRENT GRAPH TYPE YIELD * RETURN createStatements <> [], closed"


def fitted_to_graph_type(
    database: JobHandle | None, tables: Sequence[MappedTable]
) -> list[MappedTable]:
    """Return the tables with adapted mappings. Raises ``FileProblem`` if one cannot fit."""
    if not tables or (schema := _declared_schema(database)) is None:
        return list(tables)
    fitted = [
        one.with_mapping(schema.adapted(one), schema.implied, schema.undeclared_fallbacks(one))
        for one in tables
    ]
    problems = [f"  {one.table.origin}: {text}" for one in fitted for text in schema.problems(one)]
    if problems:
        remedy = (
            "Correct the mapping, or use ALTER CURRENT GRAPH TYPE. The type IGNORE leaves a column "
            "out. No rows were written"
        )
        shown = list(dict.fromkeys(problems))[:SHOWN_MAX]
        raise FileProblem("\n".join(["the input does not fit the graph type:", *shown, remedy]))
    return fitted


def without_undeclared(
    database: JobHandle, tables: Sequence[MappedTable], named: Sequence[str]
) -> list[MappedTable]:
    """Leave out the tables and columns that a SQL source has gained since the schema was closed.

    This is for proposed mappings. A table in ``named`` stays. The tables list the omissions.
    """
    has_sql = any(one.table.source_table for one in tables)
    if not has_sql or (schema := _declared_schema(database)) is None or not schema.is_closed:
        return list(tables)
    found = []
    for one in tables:
        table, wanted = one.table, {name.lower() for name in named}
        mapping = schema.declared_part(one) if table.source_table else one.mapping
        if mapping is not None:
            found.append(one.with_mapping(mapping, {}))
        elif wanted & {table.name.lower(), table.source_table.lower()}:
            found.append(one)
        else:
            table.omissions[table.name] = "the closed schema does not declare this table"
    return found


def _declared_schema(database: JobHandle | None) -> _DeclaredSchema | None:
    rows = rows_if_allowed(database, _STATE) if database else []
    return _DeclaredSchema(database, rows[0][1]) if database and rows and rows[0][0] else None


class _DeclaredSchema:
    """A graph type as SHOW CONSTRAINTS lists it."""

    def __init__(self, database: JobHandle, is_closed: bool) -> None:
        self.is_closed = is_closed
        self.implied: dict[str, list[str]] = {}
        self._ends: dict[str, list[str]] = defaultdict(lambda: ["", ""])
        # ``_types[entity][label or type][property]`` is the declared type, or empty if there is
        # none.
        self._types: dict[str, dict[str, dict[str, str]]] = {NODE: {}, RELATIONSHIP: {}}
        for one in all_constraints(database):
            types = self._types[one.entity].setdefault(one.label, {})
            types.update({key: one.type or types.get(key, "") for key in one.properties})
            if label := one.enforced_label:
                self._types[NODE].setdefault(label, {})
                if one.entity == NODE:
                    self.implied.setdefault(one.label, []).append(label)
                else:
                    self._ends[one.label][one.kind == TARGET] = label

    def _with_implied(self, labels: Sequence[str]) -> tuple[str, ...]:
        implied = (name for label in labels for name in sorted(self.implied.get(label, ())))
        return tuple(dict.fromkeys([*labels, *implied]))

    def _properties(self, entity: str, names: Sequence[str]) -> dict[str, str]:
        found: dict[str, str] = {}
        for name in self._with_implied(names) if entity == NODE else names:
            for key, declared in self._types[entity].get(name, {}).items():
                found[key] = found.get(key) or declared
        return found

    def adapted(self, table: MappedTable) -> TableMapping:
        mapping, declared = table.mapping, dict[str, str]()
        for entity, names, keys in _destinations(table):
            types = self._properties(entity, names)
            declared |= {column: types[key] for column, key in keys.items() if types.get(key)}
        columns = {name: _typed(mapping.column(name), one) for name, one in declared.items()}
        labels = self._with_implied(mapping.labels)
        return replace(mapping, labels=labels, columns={**mapping.columns, **columns})

    def undeclared_fallbacks(self, table: MappedTable) -> set[str]:
        """The properties in which a closed schema lets no node keep a dangling foreign key."""
        mapping = table.mapping
        if not self.is_closed:
            return set()
        keys = {key for one in mapping.references for key in table.fallback_properties(one)}
        return keys - self._properties(NODE, mapping.labels).keys()

    def declared_part(self, table: MappedTable) -> TableMapping | None:
        """Drop a mapping's undeclared columns and references. None: its rows are undeclared."""
        mapping = table.mapping
        types = self._types[RELATIONSHIP]
        entity, names, keys = list(_destinations(table))[-1]
        if not all(name in self._types[entity] for name in names):
            return None
        known = self._properties(entity, names)
        # A name that a flag has given is refused instead, because it may be misspelled.
        new = [n for n, key in keys.items() if key == n and not (key in known or n in mapping.key)]
        references = tuple(one for one in mapping.references if one.type in types)
        left_out = {name: repr(name) for name in new}
        left_out |= {r.columns[0]: f":{r.type}" for r in mapping.references if r not in references}
        for name, what in left_out.items():
            text = f"the closed schema does not declare {what}"
            table.table.omissions[f"{table.table.name}.{name}"] = text
        columns = {name: replace(mapping.column(name), name="") for name in new}
        return replace(mapping, references=references, columns={**mapping.columns, **columns})

    def problems(self, table: MappedTable) -> Iterator[str]:
        mapping = table.mapping
        for name, (start, end), _ in mapping.links():
            if start and end and start != end and self._ends[name] == [end, start]:
                yield f":{name} must lead from :{end} to :{start}, and not the other way"
        if not self.is_closed:
            return
        # A graph type that was inferred from the data lacks the source's empty tables and columns.
        if table.table.source_table and not table.table.row_count:
            return
        has_values = table.table.has_values
        new = [one for one in mapping.references if one.type not in self._types[RELATIONSHIP]]
        types = [one.type for one in new if all(map(has_values, one.columns))]
        yield from _undeclared("type", types, self._types[RELATIONSHIP])
        has_fixed_names = not (mapping.label_columns or mapping.type_column)
        for entity, names, keys in _destinations(table):
            noun = "label" if entity == NODE else "type"
            yield from (unknown := list(_undeclared(noun, names, self._types[entity])))
            if names and has_fixed_names and not unknown:
                known = self._properties(entity, names)
                used = [key for name, key in keys.items() if key not in known and has_values(name)]
                yield from _undeclared(f"property of :{names[0]}", used, known)


def _destinations(table: MappedTable) -> Iterator[tuple[str, Sequence[str], dict[str, str]]]:
    """Yield (NODE or RELATIONSHIP, labels or type, {column: property}) for each entity in a row."""
    mapping = table.mapping
    for one in (*mapping.ends, *mapping.references):
        if one.label and one.space is None and not one.many:
            keys = dict(zip(one.columns, one.key, strict=True))
            yield NODE, [one.label], keys | {n: mapping.column(n).name for n in one.properties}
    keys = {name: mapping.column(name).name for name in mapping.own_columns(table.table.header)}
    if mapping.ends:
        yield RELATIONSHIP, [mapping.type] if mapping.type else [], keys
    else:
        yield NODE, mapping.labels, keys


def _typed(column: ImportColumn, declared: str) -> ImportColumn:
    """Give a column the declared type, unless that is a union or a vector."""
    wanted = COLUMN_TYPES.get(declared) or _LIST_TYPES.get(declared)
    return with_declared_type(column, wanted) if wanted else column


def _undeclared(noun: str, names: Iterable[str], known: Collection[str]) -> Iterator[str]:
    for name in names:
        if name not in known:
            hint = "".join(f". Did you mean {one!r}?" for one in similar_names(name, known)[:1])
            yield f"{name!r} is not a declared {noun}{hint}"
