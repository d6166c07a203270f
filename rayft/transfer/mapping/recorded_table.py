"""What a database remembers about one table of a source, and how two such records compare.

A file's name and columns relate it to a record in one of two ways:

* The record *describes* the file if their names differ only in numbers or spelling. That is a
  guess. It may shape the mapping of ``class2.csv`` after ``class1.csv``, but changes no data.
* The record is an *earlier version* of the file if their names differ only in a date or in a
  browser's " (1)", or if the user has said so with ``--same-as``. Then the file updates that data.
  For a sheet, or another table within a file, the same must hold for the name of that file.

Unrelated files have equal names, too, such as ``data.csv`` in two folders. So a file that has
replaced a column is the same table only if it was loaded from the same *location* before.
"""

import hashlib
import os
import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from rayft.transfer.mapping import names
from rayft.transfer.mapping.model import Reference
from rayft.transfer.tables.table import Table

Key = tuple[str, tuple[str, ...]]  # a label, and the properties that identify its nodes

NO_TABLE: Final = "none"  # as the value of ``--same-as``, it says that a table is a new one
_YEAR: Final = r"(?:19|20)\d\d"
_MONTH: Final = r"(?:0[1-9]|1[0-2])"
_DAY_OF_MONTH: Final = r"(?:0[1-9]|[12]\d|3[01])"
_DAY: Final = (
    rf"{_YEAR}[-_./ ]?{_MONTH}[-_./ ]?{_DAY_OF_MONTH}"
    rf"|{_DAY_OF_MONTH}[-_.]{_DAY_OF_MONTH}[-_.]{_YEAR}"
)
_TIME: Final = r"[-_ T]?[0-2]\d[-_.:]?[0-5]\d(?:[-_.:]?[0-5]\d(?:\.\d{3,9})?)?Z?"
_DATE: Final = re.compile(rf"(?<!\d)(?:{_DAY})(?:{_TIME})?(?!\d)")
# What a name gains when a table is exported on another day, or is downloaded a second time.
_VERSION_MARK: Final = re.compile(rf"{_DATE.pattern}| \(\d{{1,3}}\)$")
_DIGEST_BYTES: Final = 12


class FileVersion(msgspec.Struct, frozen=True, array_like=True):
    """The content that a table's files had at one load (``file_versions.py``)."""

    size: int  # in bytes
    digest: str
    row_count: int
    table_name: str = ""  # with the date, if the file's name had one


class RecordedLink(NamedTuple):
    """The relationships of one type that a table gives, with the keys of their start and end."""

    type: str
    ends: tuple[Key, Key]


class RecordedTable(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One table of a source, as of its last load. It is stored as JSON, so only add fields."""

    source: str = ""  # empty for the loads that name no source
    name: str = ""  # empty for a data frame
    container: str = ""  # as in ``Table``
    part: str = ""  # as in ``Table``
    identity: str = ""  # from ``new_identity``; it stays through all changes of name and columns
    locations: tuple[str, ...] = ()  # from ``location_of``, for the latest loads; the newest last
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
    versions: tuple[FileVersion, ...] = ()  # the newest last; empty if no later load needs them

    def answers_to(self, flag: str) -> list[str]:
        """The recorded values of one flag."""
        return [value for name, value in self.answers if name == flag]

    @property
    def is_of_file(self) -> bool:
        """Whether the table is from a file, and not a data frame or a table of a SQL server."""
        return bool(self.name and self.header) and not self.sql_table

    @property
    def is_apart(self) -> bool:
        """Whether the user has said that this is another table than those with similar names."""
        return NO_TABLE in self.answers_to("same-as")

    @property
    def former_names(self) -> list[str]:
        """The earlier tables of which the user has said that they are this one."""
        return [name for name in self.answers_to("same-as") if name != NO_TABLE]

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
        """Whether a file's table has a similar name, and at least half of the same columns."""
        own_subjects = map(subject_of, (self.name, *self.former_names))
        return bool(self.name) and subject_of(name) in own_subjects and self._shares_half(header)

    def _shares_half(self, header: Sequence[str]) -> bool:
        shared_count = len(set(header).intersection(self.header))
        return 2 * shared_count >= min(len(header), len(self.header))

    def is_earlier_version_of(self, table: Table) -> bool:
        """Whether a file's table is known to be this one.

        Once the user has said that two names mean the same table, all similar names do.
        """
        has_similar_name = bool(self.former_names) and self.describes(table.name, table.header)
        if not (has_similar_name or (self.has_name_of(table) and self._shares_half(table.header))):
            return False
        return self.has_columns_of(table) or self.has_location_of(table)

    def has_name_of(self, table: Table) -> bool:
        """Whether a table has this name apart from its version, and so has its containing file."""
        is_same_name = _without_version(table.name) == _without_version(self.name)
        if not (table.container and self.container):
            return is_same_name
        # The only list of a JSON document is named after the file, and one of several is not.
        return self.has_container_of(table) and (is_same_name or table.part == self.part)

    def has_container_of(self, table: Table) -> bool:
        """Whether a table is within a file of the same name, apart from its version."""
        is_same_name = _without_version(table.container) == _without_version(self.container)
        return is_same_name and bool(self.container)

    def has_location_of(self, table: Table) -> bool:
        return location_of(table) in self.locations

    def has_columns_of(self, table: Table) -> bool:
        """Whether a table has at most gained columns, or at most lost some."""
        return {*self.header} <= {*table.header} or not self.gained_columns(table)

    def gained_columns(self, table: Table) -> list[str]:
        """A table's columns that this record lacks, except its ``optional_fields``."""
        gained = (name for name in table.header if name not in self.header)
        return [name for name in gained if name not in table.optional_fields]

    def has_same_label_or_type(self, other: RecordedTable) -> bool:
        return (self.labels[:1], self.type) == (other.labels[:1], other.type)

    def replaces(self, old: RecordedTable, *, takes: bool = False) -> bool:
        """Whether ``old`` is an earlier record of this table. See ``remember`` for ``takes``."""
        if old.is_adopted and not old.header:
            return self.has_same_entities(old)
        if old.source != self.source:
            return False
        if takes and self.has_same_entities(old):
            return True
        if self.sql_table or old.sql_table:
            return self.sql_table == old.sql_table
        if not (self.name or old.name):
            return self.resembles(old)
        if not self.has_same_label_or_type(old):
            return False
        if not self.has_guessed_name:  # the user has said which entities both tables give
            return old.describes(self.name, self.header)
        return old.identity == self.identity


def subject_of(name: str) -> names.Words:
    """The words of a table's name, in the singular and without numbers."""
    return names.subjects([_VERSION_MARK.sub("", name) or name])[0]


def location_of(table: Table) -> str:
    """A digest of a table's location without its dates. Other users may read a record."""
    return _digest(_DATE.sub("", table.location))


def new_identity(table: Table) -> str:
    """The identity that a table gets at its first load."""
    name_parts = _without_version(table.container), _without_version(table.name)
    return _digest(repr((name_parts, sorted(table.header))))


def _digest(text: str) -> str:
    return hashlib.blake2b(os.fsencode(text), digest_size=_DIGEST_BYTES).hexdigest()


def _without_version(name: str) -> names.Words:
    return names.spelled(_VERSION_MARK.sub("", name))


def _node_pattern(key: Key) -> str:
    label, properties = key
    shown = f":{label}" if label else ""
    if properties:
        shown += f" {{{', '.join(properties)}}}"
    return f"({shown})"
