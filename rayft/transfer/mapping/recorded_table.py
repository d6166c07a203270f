"""What a database remembers about one table of a source, and how two such records compare."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec

from rayft.transfer.mapping import names
from rayft.transfer.mapping.model import Reference

Key = tuple[str, tuple[str, ...]]  # a label, and the properties that identify its nodes


class RecordedLink(NamedTuple):
    """The relationships of one type that a table gives, with the keys of their start and end."""

    type: str
    ends: tuple[Key, Key]


class RecordedTable(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One table of a source, as of its last load. It is stored as JSON, so only add fields."""

    source: str = ""  # empty for the loads that name no source
    name: str = ""  # empty for a data frame
    labels: tuple[str, ...] = ()
    type: str = ""
    key: tuple[str, ...] = ()  # columns
    key_properties: tuple[str, ...] = ()
    properties: tuple[str, ...] = ()  # all that the rows give to their own entities
    header: tuple[str, ...] = ()
    ends: tuple[Reference, ...] = ()
    references: tuple[Reference, ...] = ()
    answers: tuple[tuple[str, str], ...] = ()  # flags and their values (``remembered.py``)
    has_guessed_key: bool = False
    is_matched_by_key: bool = True  # as in ``Table``
    has_guessed_name: bool = False  # whether the label or type comes from the table's name
    sql_table: str = ""  # for a table of a SQL server, its name with the schema
    # Whether it was first loaded without a record, so that the graph may have relationships at its
    # nodes whose tables are not recorded.
    is_adopted: bool = False

    @property
    def node_key(self) -> Key | None:
        """The first label and the key of the table's nodes; None if they lack either."""
        if self.labels and self.key_properties:
            return self.labels[0], self.key_properties
        return None

    @property
    def links(self) -> list[RecordedLink]:
        """The relationships that the rows are, or that their foreign keys give."""
        found = []
        if self.ends:
            start, end = self.ends
            found.append(RecordedLink(self.type, ((start.label, start.key), (end.label, end.key))))
        own = "".join(self.labels[:1]), self.key_properties
        for reference in self.references:
            other = reference.label, reference.key
            ends = (other, own) if reference.reverse else (own, other)
            found.append(RecordedLink(reference.type, ends))
        return found

    @property
    def patterns(self) -> tuple[str, ...]:
        """What the rows become, for people: first their own entities, then their foreign keys."""
        return tuple(self._patterns())

    def _patterns(self) -> Iterator[str]:
        if not self.ends:
            yield _node_pattern((":".join(self.labels), self.key_properties))
        for link in self.links:
            start, end = map(_node_pattern, link.ends)
            yield f"{start}-[:{link.type}]->{end}"

    def has_same_entities(self, other: RecordedTable) -> bool:
        """Whether two tables have the same label and key, or the same type and ends."""
        if self.ends or other.ends:
            return bool(self.ends and other.ends) and self.links[0] == other.links[0]
        return (self.labels[:1], self.key_properties) == (other.labels[:1], other.key_properties)

    def resembles(self, other: RecordedTable) -> bool:
        """Whether two tables have the same entities, and one has all properties of the other."""
        ours = set(self.properties)
        theirs = set(other.properties)
        return self.has_same_entities(other) and (ours <= theirs or theirs <= ours)

    def describes(self, name: str, header: Sequence[str]) -> bool:
        """Whether this is the record of a file's table. Numbers in the name may have changed."""
        if not self.name or (name != self.name and _subject(name) != _subject(self.name)):
            return False
        shared_count = len(set(header).intersection(self.header))
        return 2 * shared_count >= min(len(header), len(self.header))

    def replaces(self, old: RecordedTable, *, takes: bool = False) -> bool:
        """Whether ``old`` is an earlier record of this table. See ``remember`` for ``takes``."""
        if old.is_adopted and not old.header:
            return self.has_same_entities(old)
        if old.source != self.source:
            return False
        if takes and self.has_same_entities(old) and not self.resembles(old):
            return True
        if self.sql_table or old.sql_table:
            return self.sql_table == old.sql_table
        if not (self.name or old.name):
            return self.resembles(old)
        has_same_name = (self.labels[:1], self.type) == (old.labels[:1], old.type)
        return has_same_name and old.describes(self.name, self.header)


def _subject(name: str) -> names.Words:
    return names.subjects([name])[0]


def _node_pattern(key: Key) -> str:
    label, properties = key
    shown = f":{label}" if label else ""
    if properties:
        shown += f" {{{', '.join(properties)}}}"
    return f"({shown})"
