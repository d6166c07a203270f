"""A table's mapping while it is being proposed, and how its key is chosen."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from rayft.actors.transfer.mapping import names
from rayft.actors.transfer.mapping.model import Reference, TableMapping
from rayft.actors.transfer.mapping.options import RELATIONSHIPS, NamedTable
from rayft.actors.transfer.mapping.profiles import Profile
from rayft.actors.transfer.tables.csv_columns import NATIVE

__all__ = ["Draft"]

_KEY_TYPES: Final = ("string", "long", "uuid", NATIVE)
_KEY_NAMES: Final = (("sku",), ("isbn",), ("iata",), ("username",), ("login",), ("slug",))


@dataclass(eq=False)
class Draft:
    """The undecided mapping of one table. ``kind`` is empty until nodes or edges is chosen."""

    named: NamedTable
    profile: Profile
    subject: names.Words
    kind: str = ""
    key: tuple[str, ...] = ()
    key_is_given: bool = False  # by a flag, a header or the database
    space: str | None = None
    ends: list[Reference] = field(default_factory=list)
    references: dict[str, Reference] = field(default_factory=dict)  # by their first column
    is_open: bool = False  # whether a question about it waits for an answer
    type_column: str = ""

    @property
    def labels(self) -> tuple[str, ...]:
        if self.named.names or self.profile.with_role("LABEL") or self.profile.with_role("ID"):
            return self.named.names
        return (names.label_of(self.subject),)

    @property
    def plain_columns(self) -> list[str]:
        """The columns that are properties, unless they turn out to be references."""
        return [name for name, column in self.profile.columns.items() if not column.role]

    @property
    def id_columns(self) -> list[str]:
        """The columns whose type allows them to identify something."""
        columns = self.profile.columns
        return [
            name
            for name in self.plain_columns
            if name not in self.profile.unstorable
            and (columns[name].type in _KEY_TYPES or self._has_whole_numbers(name))
        ]

    def _has_whole_numbers(self, name: str) -> bool:
        """Whether a float column holds only integers, as pandas writes those with gaps."""
        samples = self.profile.samples[name]
        return self.profile.columns[name].type == "double" and all(map(str.isdigit, samples))

    def own_ids(self, others: list[Draft]) -> list[str]:
        """The columns whose names say that they identify this table's rows, the clearest first."""
        ranked = []
        for place, name in enumerate(self.id_columns):
            own = names.likeness(name, self.subject)
            other = max((names.likeness(name, draft.subject) for draft in others), default=0)
            if any(draft._claim(name) > self._claim(name) for draft in others):
                other = max(other, 1)
            if not names.is_id_like(name):
                rank = 4 if names.words(name) in _KEY_NAMES and not other else None
            elif not names.stem(name):
                rank = 0 if names.words(name) in (("id",), ("pk",)) else 2
            elif own == 3 or (own == 1 and other <= 1 and place == 0):
                rank = 1
            else:
                rank = 3 if place == 0 and not other and not names.is_role(name) else None
            if rank is not None:
                ranked.append((rank, place, name))
        return [name for _, _, name in sorted(ranked)]

    def natural_key(self, others: list[Draft]) -> str:
        """The first column of a table without a key, if other tables may refer to it."""
        first = "".join(self.plain_columns[:1])
        if self.key or self.key_is_given or first not in self.id_columns:
            return ""
        is_foreign = any(
            names.likeness(first, other.subject) > 1 or other._claim(first) > self._claim(first)
            for other in others
        )
        is_text = not all(map(str.isdigit, self.profile.samples[first]))
        is_unique = self.profile.distinct_share(first) == 1
        return first if is_text and is_unique and not is_foreign else ""

    def _claim(self, column: str) -> tuple[bool, int, int, int]:
        """Rank this table as the owner of a column such as ``sku`` that several tables have."""
        header = [names.words(name) for name in self.profile.table.header]
        if names.words(column) not in header:
            return False, 0, 0, 0
        place = header.index(names.words(column))
        return True, -len(self.subject), -place, self.profile.table.row_count

    def mapping(self) -> TableMapping:
        profile = self.profile
        columns = dict(profile.columns)
        is_relationship = self.kind == RELATIONSHIPS
        references = () if is_relationship else _with_distinct_types(self.references)
        for reference in (*self.ends, *references):
            for name in reference.columns:
                column = columns[name]
                if not column.declared and self._has_whole_numbers(name):
                    column = replace(column, type="long")
                # Nodes without a key are found again by their properties, so they keep all.
                stays = not is_relationship and (name in self.key or not self.key)
                columns[name] = column if stays else replace(column, name="")
        for name, column in columns.items():
            is_empty = name in profile.unnamed and not profile.samples[name]
            if column.role not in ("", "ID") or name == self.type_column or is_empty:
                columns[name] = replace(column, name="")
        common = TableMapping(key=self.key, columns=columns, skip_footer=profile.has_footer)
        if not is_relationship:
            return replace(
                common,
                labels=self.labels,
                unique=not profile.is_neo4j,
                space=self.space,
                references=references,
                label_columns=profile.with_role("LABEL"),
            )
        type_column = self.type_column or "".join(profile.with_role("TYPE")[:1])
        kind = "".join(self.named.names[:1])
        if not (kind or type_column):
            kind = names.type_of_table(profile.table.name, self.subject)
        start, end = self.ends
        return replace(common, type=kind, type_column=type_column, start=start, end=end)


def _with_distinct_types(references: dict[str, Reference]) -> tuple[Reference, ...]:
    """Rename relationship types that two foreign keys share, lest they replace each other."""
    found: list[Reference] = []
    for column, reference in references.items():
        if any((one.type, one.label) == (reference.type, reference.label) for one in found):
            reference = replace(reference, type="_".join(("has", *names.words(column))).upper())
        found.append(reference)
    return tuple(found)
