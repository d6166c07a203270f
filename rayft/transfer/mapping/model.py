"""The mapping of a table: which nodes or relationships its rows become.

Flags, the headers of ``neo4j-admin``, the proposal and a mapping file all produce a
``TableMapping``, and nothing else decides what is imported. Columns are named as the table's header
names them.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from rayft.transfer.entities import FileProblem
from rayft.transfer.entity_batches import GRAPH_IDS
from rayft.transfer.tables.csv_columns import NATIVE, ImportColumn


@dataclass(frozen=True, slots=True)
class Reference:
    """Columns whose values identify a node: a foreign key, or an end of a relationship.

    The node is looked for among those of the same import, and then in the graph.
    """

    columns: tuple[str, ...]
    label: str = ""  # the nodes' label; without one, they are found only by their id space
    key: tuple[str, ...] = ()  # the nodes' key properties, one for each column
    space: str | None = None  # the id space, if the nodes' table has one
    type: str = ""  # the type of the relationship that a foreign key becomes
    reverse: bool = False  # whether that relationship points at the row's own node
    create: bool = False  # whether a node that does not exist is created
    properties: tuple[str, ...] = ()  # columns stored on the created node, not the row's own
    many: bool = False  # whether the column holds lists, of which each member names a node
    joined: bool = False  # as in ``TableMapping``


class Link(NamedTuple):
    """The relationships of one type between two labels, which a table's mapping makes."""

    type: str
    labels: tuple[str, str]
    ends: tuple[Reference | None, Reference | None]  # None: the row's own node

    def __str__(self) -> str:
        return f"(:{self.labels[0]})-[:{self.type}]->(:{self.labels[1]})"


@dataclass(frozen=True, slots=True)
class TableMapping:
    """How a table's rows are imported: as relationships if it has ends, otherwise as nodes."""

    labels: tuple[str, ...] = ()
    type: str = ""
    # The columns that match a row to its node or relationship. A row without a key matches an
    # entity with the same properties.
    key: tuple[str, ...] = ()
    unique: bool = True  # whether the key of nodes gets a uniqueness constraint
    space: str | None = None  # an id space as in neo4j-admin, which several labels may share
    start: Reference | None = None
    end: Reference | None = None
    references: tuple[Reference, ...] = ()  # foreign keys of nodes
    label_columns: tuple[str, ...] = ()
    type_column: str = ""
    skip_footer: bool = False  # whether to skip a footer row, such as one with totals
    # By default, an unlisted column becomes a property of the same name, unless it identifies an
    # end node or holds labels or types. An ``ImportColumn`` with an empty name is not stored.
    columns: Mapping[str, ImportColumn] = field(default_factory=dict)
    joined: bool = False  # whether a key of several columns is, in its id space, their joined text

    @property
    def ends(self) -> tuple[Reference, ...]:
        """The references to the start and end node; empty if the table holds nodes."""
        return (self.start, self.end) if self.start and self.end else ()

    @property
    def key_properties(self) -> tuple[str, ...]:
        """The names of the key's properties; empty if any key column is not stored."""
        names = tuple(self.column(name).name for name in self.key)
        return names if all(names) else ()

    def links(self) -> Iterator[Link]:
        if self.start and self.end:
            yield Link(self.type, (self.start.label, self.end.label), (self.start, self.end))
        own = "".join(self.labels[:1])
        for one in self.references:
            if one.reverse:
                yield Link(one.type, (one.label, own), (one, None))
            else:
                yield Link(one.type, (own, one.label), (None, one))

    def own_columns(self, header: Sequence[str]) -> list[str]:
        """The columns that become properties of the rows' own nodes or relationships."""
        moved = {name for one in (*self.ends, *self.references) for name in one.properties}
        return [name for name in header if self.column(name).name and name not in moved]

    def column(self, name: str) -> ImportColumn:
        """The ``ImportColumn`` that says how the column with the header ``name`` is imported."""
        if name in self.columns:
            return self.columns[name]
        ends = [column for end in self.ends for column in end.columns]
        is_property = name not in (*ends, *self.label_columns, self.type_column)
        return ImportColumn(name if is_property else "", type=NATIVE)

    def validate(self, table: str, header: Sequence[str]) -> None:
        """Raise ``FileProblem`` unless the mapping is complete and fits a table's header."""
        references = (*self.ends, *self.references)
        named = [*self.key, *self.label_columns, *self.columns, *filter(None, [self.type_column])]
        named += [name for one in references for name in one.properties]
        for name in (*named, *(column for one in references for column in one.columns)):
            if name not in header:
                raise FileProblem(
                    f"{table} has no column {name!r}; its columns are {', '.join(header)}"
                )
        properties = [self.column(name).name for name in self.own_columns(header)]
        twice = [name for name in properties if properties.count(name) > 1]
        problems = {
            f"several columns become the property {''.join(twice[:1])!r}": bool(twice),
            "relationships need both a start and an end": not self.ends
            and bool(self.start or self.end or self.type or self.type_column),
            "relationships need a type": bool(self.ends) and not (self.type or self.type_column),
            "a table of relationships cannot have labels or references": bool(self.ends)
            and bool(self.labels or self.label_columns or self.references),
            "a reference with properties needs the option create": any(
                one.properties and not one.create for one in references
            ),
            "a reference with the option many needs one column, and no properties": any(
                one.many and (len(one.columns) != 1 or one.properties) for one in references
            ),
            "each reference needs a type": not all(one.type for one in self.references),
            "a reference needs a label, and as many key properties as columns": any(
                (one.space is None or one.label or one.create)
                and one.space != GRAPH_IDS
                and (not one.label or len(one.key) != len(one.columns))
                for one in references
            ),
        }
        for problem, found in problems.items():
            if found:
                raise FileProblem(f"{table}: {problem}")


def key_space(space: str | None, label: str, key: Sequence[str]) -> str:
    """Return ``space``, or if it is None, a default id space name such as ``Person(id)``."""
    return f"{label}({', '.join(key)})" if space is None else space
