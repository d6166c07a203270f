"""A table's mapping while it is being proposed, and how its key is chosen."""

from collections.abc import Container, Iterable
from dataclasses import dataclass, field, replace
from enum import IntEnum
from itertools import count
from typing import Final

import numpy as np

from rayft.transfer.mapping import names
from rayft.transfer.mapping.model import Reference, TableMapping
from rayft.transfer.mapping.names import NameMatch
from rayft.transfer.mapping.options import RELATIONSHIPS, NamedTable, flagged_columns
from rayft.transfer.mapping.profiles import TableProfile
from rayft.transfer.sources.catalog import Precedent
from rayft.transfer.tables.csv_columns import NATIVE
from rayft.transfer.tables.json_tables import JsonTable

_KEY_TYPES: Final = ("string", "long", "uuid", NATIVE)
_OWN_IDS: Final = (("id",), ("pk",))
# Names that may as well count the rows of one file, or refer to something else.
_WEAK_IDS: Final = (("no",), ("nr",), ("num",), ("number",), ("nummer",), ("#",), ("ref",), ("fk",))
KEY_NAMES: Final = (("sku",), ("isbn",), ("iata",), ("username",), ("login",), ("slug",))


class _IdRank(IntEnum):
    """The reasons why a column may be its table's id, the strongest first."""

    PLAIN_ID = 0  # id
    NAMES_TABLE = 1  # customer_id, in the table of customers
    OTHER_ID_WORD = 2  # code
    FIRST_COLUMN = 3  # any other name of an id, if it comes first and names no other table
    KNOWN_KEY_NAME = 4  # sku


@dataclass(eq=False)
class MappingDraft:
    """The mapping of one table while it is being proposed. ``kind`` is empty until decided."""

    named: NamedTable
    profile: TableProfile
    subject: names.Words
    graph_labels: Container[str] = ()  # the labels that the graph has
    kind: str = ""
    key: tuple[str, ...] = ()
    key_is_given: bool = False  # whether a flag, a header or the database specified the key
    key_is_recalled: bool = False  # whether it is the key that the graph has for the table
    key_is_nested: bool = False  # whether ``--unnest`` has guessed it for the rows within
    space: str | None = None
    joined: bool = False
    ends: list[Reference] = field(default_factory=list)
    references: dict[str, Reference] = field(default_factory=dict)  # keyed by their first column
    is_open: bool = False  # whether the user must still answer a question about this table
    doubts: set[str] = field(default_factory=set)  # the columns that may be references, but are not
    has_own_id: bool = False  # whether one of those rather identifies the rows
    type_column: str = ""
    # The label and the relationship type that an earlier import has given the table.
    label: str = ""
    type: str = ""
    kept: set[str] = field(default_factory=set)  # the foreign key columns that are also stored
    precedent: Precedent | None = None
    # The words that keep its label or type apart from an earlier table's, as in ``:Class2``.
    words_apart: names.Words = ()

    @property
    def _naming_words(self) -> names.Words:
        """The words from which the table's label or type is made."""
        return self.words_apart or self.subject

    def keep_apart(self, taken: Container[str]) -> None:
        """Make the label or type of the table's whole name, with a number if that is taken."""
        name = self.profile.table.name
        for number in count(1):
            words = names.words(name) + ((str(number),) if number > 1 else ())
            if self.label_for(words) not in taken and names.type_of_table(name, words) not in taken:
                self.words_apart = words
                return

    @property
    def was_relationships(self) -> bool:
        """Whether the graph has the table's rows as relationships, and is to keep them so."""
        return self.precedent.kind == RELATIONSHIPS if self.precedent else bool(self.type)

    @property
    def labels(self) -> tuple[str, ...]:
        may_lack_labels = self.profile.with_role("ID") and not self.profile.is_gremlin
        if self.named.names or self.profile.with_role("LABEL") or may_lack_labels:
            return self.named.names
        return (self.label or self.label_for(self._naming_words),)

    @property
    def first_label(self) -> str:
        """The label by which the table's nodes are found, or "" if its rows give their own."""
        return self.labels[0] if self.labels else ""

    @property
    def full_name(self) -> str:
        """The text from which the words of the subject come."""
        table = self.profile.table
        return "".join(self.named.names[:1]) or f"{table.source_table} {table.name}"

    def label_for(self, subject: names.Words) -> str:
        """The label that the table's rows get with this subject."""
        return names.label_for(self.full_name, subject, self.graph_labels)

    @property
    def plain_columns(self) -> list[str]:
        """The columns that are properties, unless they turn out to be references."""
        columns = self.profile.columns
        numbers = self.profile.row_numbers
        return [name for name, column in columns.items() if not column.role and name not in numbers]

    @property
    def parent_column(self) -> str:
        """The column by which nested objects name the row that they were in, or ""."""
        table = self.profile.table
        return table.nesting.column if isinstance(table, JsonTable) and table.nesting else ""

    @property
    def id_columns(self) -> list[str]:
        """The columns whose type is suitable for a key or a foreign key."""
        columns = self.profile.columns
        return [
            name
            for name in self.plain_columns
            if name not in self.profile.unstorable
            and (columns[name].type in _KEY_TYPES or self._has_whole_numbers(name))
        ]

    def flagged(self, texts: Iterable[str]) -> dict[str, str]:
        """Return the columns of this table that a flag's values name, each with its setting."""
        return flagged_columns(self.profile.table, texts)

    def has_lists(self, name: str) -> bool:
        """Whether a column's cells are lists, whose members may be ids."""
        return name in self.profile.members or self.profile.columns[name].type.endswith("[]")

    def _has_whole_numbers(self, name: str) -> bool:
        """Whether a float column holds only integers, as pandas writes integers with nulls."""
        samples = self.profile.samples[name]
        return self.profile.columns[name].type == "double" and all(map(str.isdigit, samples))

    def own_ids(self, others: list[MappingDraft]) -> list[str]:
        """The columns whose names suggest that they identify this table's rows, the best first."""
        ranked = []
        for place, name in enumerate(self.id_columns):
            own = names.likeness(name, self.subject)
            other = max(
                (names.likeness(name, draft.subject) for draft in others), default=NameMatch.NONE
            )
            if any(draft._claim(name) > self._claim(name) for draft in others):
                other = max(other, NameMatch.PARTIAL)
            if not names.is_id_like(name):
                rank = (
                    _IdRank.KNOWN_KEY_NAME if names.words(name) in KEY_NAMES and not other else None
                )
            elif not names.stem(name):
                rank = _IdRank.PLAIN_ID if names.words(name) in _OWN_IDS else _IdRank.OTHER_ID_WORD
            elif own == NameMatch.EXACT or (
                own == NameMatch.PARTIAL and other <= own and place == 0
            ):
                rank = _IdRank.NAMES_TABLE
            else:
                rank = (
                    _IdRank.FIRST_COLUMN
                    if place == 0 and not other and not names.is_role(name)
                    else None
                )
            if rank is not None and name != self.parent_column:
                ranked.append((rank, place, name))
        return [name for _, _, name in sorted(ranked)]

    def is_own_id(self, name: str) -> bool:
        """Whether a column's name says that it identifies this table's rows, and nothing else."""
        if not names.is_id_like(name):
            return False
        if not names.stem(name):
            return names.words(name) not in _WEAK_IDS
        match = names.likeness(name, self.subject)
        if match == NameMatch.PARTIAL:
            # ``cust_id`` names the rows of customers, but not those of customer_payments.
            return not names.likeness(name, self.subject[:-1])
        return match == NameMatch.EXACT

    def natural_key(self, others: list[MappingDraft]) -> str:
        """Return the first column if it can serve as the key of a keyless table, or else "".

        Its values must be unique text, and it must not look like a reference to another table.
        """
        first = "".join(self.plain_columns[:1])
        if self.key or self.key_is_given or first not in self.id_columns:
            return ""
        is_foreign = any(
            names.likeness(first, other.subject) >= NameMatch.SUFFIX
            or other._claim(first) > self._claim(first)
            for other in others
        )
        is_text = not all(map(str.isdigit, self.profile.samples[first]))
        is_unique = self.profile.distinct_share(first) == 1
        return first if is_text and is_unique and not is_foreign else ""

    def _claim(self, column: str) -> tuple[int, ...]:
        """Score how likely a column that several tables have, like ``sku``, is this table's key.

        The scores are tuples, for comparison between tables.
        """
        own = self.column_like(column)
        table = self.profile.table
        if not own or self.profile.is_neo4j:
            return ()
        place = self.plain_columns.index(own)
        # If the column is unique in two tables, the larger table owns it. The other one is a
        # one-to-one extension, which cannot have more rows.
        is_unique = self.profile.distinct_share(own) > 0.9
        count = table.row_count if is_unique and not place else 0
        return is_unique, count, -len(self.subject), -place, table.row_count

    def column_like(self, column: str) -> str:
        """This table's column whose name has the same words as ``column``; empty if none."""
        wanted = names.words(column)
        return next((name for name in self.plain_columns if names.words(name) == wanted), "")

    def composite_key_in(self, other: MappingDraft) -> tuple[str, ...]:
        """This table's composite key, if ``other`` refers to it with columns of the same names.

        The key consists of a foreign key and a sequence number, such as (order_id, line_no).
        """
        key: tuple[str, ...] = ()
        for name in self.id_columns:
            if other.column_like(name) and (not key or self.profile.distinct_share(*key) < 1):
                key += (name,)
        numbers = [n for n in key if n not in self.references and names.may_number_rows(n)]
        if not numbers or self.references.keys().isdisjoint(key) or self.key not in ((), key):
            return ()
        theirs = tuple(map(other.column_like, key))
        values = other.profile.values(*theirs)
        if self.profile.distinct_share(*key) < 1 or not len(values):
            return ()
        # If the columns are unique in both tables, the name of the sequence column decides which
        # table owns the key.
        own, foreign = (names.likeness(numbers[0], draft.subject) for draft in (self, other))
        is_owner = own > foreign or bool(other.key) or other.profile.distinct_share(*theirs) < 0.9
        is_contained = np.isin(values, self.profile.values(*key)).mean() >= 0.9
        return key if is_owner and own >= foreign and is_contained else ()

    def numbering(self) -> tuple[str, ...]:
        """Find a composite key made of a foreign key and a counter, like (order_id, line_no).

        Returns an empty tuple if there is none.
        """
        referring = {name for one in self.references.values() for name in one.columns}
        numbers = [n for n in self.id_columns if names.may_number_rows(n) and n not in referring]
        keys = ((*one.columns, number) for one in self.references.values() for number in numbers)
        return next((key for key in keys if self.profile.distinct_share(*key) == 1), ())

    def mapping(self) -> TableMapping:
        """Build the final mapping. A column whose name is set to "" is not stored."""
        profile = self.profile
        columns = dict(profile.columns)
        is_relationship = self.kind == RELATIONSHIPS
        references = () if is_relationship else _with_distinct_types(self.references)
        for reference in (*self.ends, *references):
            for name in reference.columns:
                column = columns[name]
                if not column.declared and self._has_whole_numbers(name):
                    column = replace(column, type="long")
                # A node without a key is matched by its properties, so it keeps its foreign key
                # columns as properties.
                has_key = self.key and profile.table.is_matched_by_key
                stays = not is_relationship and (name in self.key or not has_key or reference.many)
                columns[name] = column if stays or name in self.kept else replace(column, name="")
        for name, column in columns.items():
            if column.role not in ("", "ID") or name == self.type_column:
                columns[name] = replace(column, name="")
        common = TableMapping(key=self.key, columns=columns, skip_footer=profile.has_footer)
        if not is_relationship:
            return replace(
                common,
                labels=self.labels,
                unique=not profile.is_neo4j,
                space=self.space,
                joined=self.joined,
                references=references,
                label_columns=profile.with_role("LABEL"),
            )
        type_column = self.type_column or "".join(profile.with_role("TYPE")[:1])
        kind = "".join(self.named.names[:1])
        start, end = self.ends
        if not (kind or type_column):
            of_list = names.list_type(end.columns[0], names.words(end.label)) if end.many else ""
            of_name = names.type_of_table(profile.table.name, self._naming_words)
            kind = self.type or of_list or of_name
        return replace(common, type=kind, type_column=type_column, start=start, end=end)


def _with_distinct_types(references: dict[str, Reference]) -> tuple[Reference, ...]:
    """Give distinct relationship types to foreign keys with the same type and target label.

    Otherwise their relationships would replace each other.
    """
    found: list[Reference] = []
    for column, reference in references.items():
        if any((one.type, one.label) == (reference.type, reference.label) for one in found):
            reference = replace(reference, type="_".join(("has", *names.words(column))).upper())
        found.append(reference)
    return tuple(found)
