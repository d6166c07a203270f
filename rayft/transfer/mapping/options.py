"""The options of an import that describe its tables.

A *convention* is a setting for one table, such as ``--convention orders=dmy``. The form of its
value shows which option it sets (``option_of``).
"""

import codecs
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from rayft.option_spelling import keyword_of, option
from rayft.transfer.questions import Choice, Question
from rayft.transfer.tables.csv_dialects import DIALECTS
from rayft.transfer.tables.part_names import table_name
from rayft.transfer.tables.table import Table
from rayft.transfer.typed_text import TextConventions

NODES: Final = "nodes"
RELATIONSHIPS: Final = "relationships"
_HEADER: Final = re.compile(r"header:([1-9]\d?)(?:-([1-9]\d?))?")  # its first and its last line
_DELIMITER: Final = "delimiter:"  # as a convention, it precedes the delimiter of one table
_OF_FILES: Final = ("encoding", "delimiter", "header")  # the conventions for opening a file
ID_TYPES: Final = ("string", "integer", "actual")


@dataclass(frozen=True, slots=True)
class NamedTable:
    """A table, with the kind and names that ``--nodes`` or ``--relationships`` gave it, if any."""

    table: Table
    kind: str = ""
    names: tuple[str, ...] = ()  # labels, or a type


@dataclass(frozen=True, slots=True)
class MappingOptions:
    """The flags that shape a mapping. A ``COLUMN`` may be written ``TABLE.COLUMN``."""

    delimiter: str = ""  # detected from the file if empty
    encoding: str = ""
    dialect: str = ""  # a name from ``tables/csv_dialects.py``
    ignore_extra_columns: bool = False
    array_delimiter: str = ";"
    decimal: str = ""
    dates: str = ""
    century: str = ""  # the first of the hundred years that a year of two digits may mean
    null: tuple[str, ...] = ()  # the markers of missing values; detected if none are given
    id: tuple[str, ...] = ()  # COLUMN, or several with commas
    start: tuple[str, ...] = ()  # COLUMN or COLUMN=LABEL[.PROPERTY]
    end: tuple[str, ...] = ()
    column: tuple[str, ...] = ()  # COLUMN=HEADER
    reference: tuple[str, ...] = ()  # COLUMN=LABEL[.PROPERTY] or COLUMN=none
    kind: tuple[str, ...] = ()  # TABLE=nodes, TABLE=relationships or TABLE=skip
    table: tuple[str, ...] = ()  # the sheets or tables to take from a file that has several
    create_nodes: bool = False
    extract: tuple[str, ...] = ()  # COLUMN or COLUMN=LABEL
    # For files with the headers of neo4j-admin:
    id_type: str = ""
    trim_strings: bool = False
    keep_column: tuple[str, ...] = ()  # COLUMN, or * for all foreign keys
    unnest: tuple[str, ...] = ()  # COLUMN with lists of JSON objects, or the path of such a list
    split: tuple[str, ...] = ()  # COLUMN with the type of each JSON object
    type_column: tuple[str, ...] = ()  # COLUMN with the type of each relationship
    leave_out: tuple[str, ...] = ()  # the name of an omission, or * for all
    convention: tuple[str, ...] = ()  # TABLE=VALUE, such as its header, encoding or order of dates
    part: str = ""  # the name of the rows' source, such as a system or a day
    same_as: tuple[str, ...] = ()  # TABLE=EARLIER_TABLE or TABLE=none

    @property
    def reading(self) -> TextConventions:
        return TextConventions(
            self.array_delimiter,
            self.dates,
            self.decimal,
            nulls=frozenset(self.null),
            century=int(self.century or 0),
        )

    def for_table(self, table: Table) -> MappingOptions:
        """These options, with those that ``--convention`` gives a table."""
        names = table.name.lower(), table.family.lower()
        pairs = (text.rpartition("=") for text in self.convention)
        own: dict[str, Any] = {
            option_of(value): value for name, _, value in pairs if name.lower() in names
        }
        own.pop("header", None)
        own.pop("delimiter", None)
        return replace(self, **own)

    def _convention(self, wanted: str, *tables: str) -> str:
        """The last value that ``--convention`` gives an option for one of some tables."""
        names = {table.lower() for table in tables}
        pairs = (text.rpartition("=") for text in reversed(self.convention))
        own = (value for name, _, value in pairs if name.lower() in names)
        return next((value for value in own if option_of(value) == wanted), "")

    def encoding_of(self, path: Path) -> str:
        return self._convention("encoding", table_name(path)) or self.encoding

    def delimiter_of(self, path: Path) -> str:
        own = self._convention("delimiter", table_name(path))
        return own.removeprefix(_DELIMITER) or self.delimiter

    def header_lines(self, *tables: str) -> range:
        """The lines that ``--convention`` names as the header of one of some tables, if any."""
        found = _HEADER.fullmatch(self._convention("header", *tables))
        return range(int(found[1]), int(found[2] or found[1]) + 1) if found else range(0)

    def of_files(self, saved: MappingOptions | None = None) -> MappingOptions:
        """Keep only the options for parsing files, taking any that are unset from ``saved``."""
        other = saved or MappingOptions()
        conventions = dict.fromkeys((*other.convention, *self.convention))
        return MappingOptions(
            self.delimiter or other.delimiter,
            self.encoding or other.encoding,
            self.dialect or other.dialect,
            self.ignore_extra_columns or other.ignore_extra_columns,
            unnest=tuple(dict.fromkeys((*other.unnest, *self.unnest))),
            split=tuple(dict.fromkeys((*other.split, *self.split))),
            convention=tuple(
                c for c in conventions if option_of(c.rpartition("=")[2]) in _OF_FILES
            ),
            leave_out=tuple(dict.fromkeys((*other.leave_out, *self.leave_out))),
            part=self.part or other.part,
        )

    def checked(self) -> MappingOptions:
        """Validate the options, and resolve delimiters such as TAB. Raises ``ValueError``."""
        forms = {"column": "NAME=HEADER", "reference": "COLUMN=LABEL", "same-as": "TABLE=TABLE"}
        for name, form in forms.items():
            for text in getattr(self, keyword_of(name)):
                if "=" not in text:
                    raise ValueError(f"{option(name)} takes {form}, not {text!r}")
        choices = {"dialect": DIALECTS, "decimal": ",.", "dates": ("dmy", "mdy")}
        for name, allowed in choices.items():
            if getattr(self, name) not in ("", *allowed):
                raise ValueError(f"{option(name)} takes {' or '.join(allowed)}")
        for name, _, value in (text.rpartition("=") for text in self.convention):
            if not (name and option_of(value)):
                raise ValueError(
                    f"{option('convention')} takes TABLE=VALUE. The value is a decimal separator, "
                    "dmy, mdy, a century, an encoding, a delimiter as in delimiter:;, or the lines "
                    "of a header, as in header:3 or header:1-2"
                )
        if self.century and option_of(self.century) != "century":
            raise ValueError(f"{option('century')} takes a year, such as 2000")
        if self.id_type.lower() not in ("", *ID_TYPES):
            raise ValueError(f"{option('id-type')} takes {' or '.join(ID_TYPES)}")
        marks: dict[str, Any] = {"id_type": self.id_type.lower()}
        for name in ("delimiter", "array_delimiter"):
            marks[name] = "\t" if getattr(self, name) in ("\\t", "TAB") else getattr(self, name)
            if re.fullmatch(r"U\+[\dA-Fa-f]{4}", marks[name]):
                marks[name] = chr(int(marks[name][2:], 16))
            if len(marks[name]) > 1:
                raise ValueError(f"{option(name.replace('_', '-'))} takes one character")
        return replace(self, **marks)

    def kind_of(self, table: Table) -> str:
        """The kind that ``--kind`` gives a table; empty if the flag does not name it."""
        return _value_for(table, self.kind)

    def earlier_name_of(self, table: Table) -> str:
        """The earlier table that ``--same-as`` names for a table, "none", or else ""."""
        return _value_for(table, self.same_as)

    def key_of(self, table: Table) -> tuple[str, ...] | None:
        """The columns that ``--id`` names as a table's key; None if the flag does not name it."""
        found = None
        # The last match wins, so the values that name this table are sorted to the end.
        for text in sorted(self.id, key=lambda text: text.startswith(f"{table.name}.")):
            names = [text] if column_in(table, text) else text.split(",")
            key = tuple(column_in(table, name) for name in names)
            if all(key) or text.lower() == f"{table.name}.none".lower():
                found = tuple(filter(None, key))
        return found

    def typed_columns(self, table: Table) -> set[str]:
        """The columns of a table whose type ``--column`` names."""
        return {
            name for name, header in flagged_columns(table, self.column).items() if ":" in header
        }

    def answered(self, choice: Choice) -> MappingOptions:
        """Return a copy of these options, with those of a choice's options that describe tables."""
        options = self
        for flag, value in choice.flags:
            name = keyword_of(flag)
            if hasattr(options, name):
                old = getattr(options, name)
                new: Any = (*old, value) if isinstance(old, tuple) else value
                options = replace(options, **{name: new})
        return options


def _value_for(table: Table, texts: Sequence[str]) -> str:
    """The last value that some texts of the form ``TABLE=VALUE`` give a table, or ""."""
    pairs = (text.rpartition("=") for text in reversed(texts))
    return next((value for name, _, value in pairs if name.lower() == table.name.lower()), "")


def option_of(convention: str) -> str:
    """The option that a value of ``--convention`` sets; empty if there is none."""
    if lines := _HEADER.fullmatch(convention):
        return "header" if int(lines[1]) <= int(lines[2] or lines[1]) else ""
    if convention[:-1] == _DELIMITER:
        return "delimiter"
    for name, form in {"decimal": "[,.]", "dates": "dmy|mdy", "century": r"[12]\d{3}"}.items():
        if re.fullmatch(form, convention):
            return name
    try:
        return codecs.lookup(convention).name and "encoding"
    except LookupError:
        return ""


def header_choice(meaning: str, table: Table, lines: range) -> Choice:
    """The answer which says that ``lines`` are a table's header, and all later ones its rows."""
    span = "-".join(map(str, dict.fromkeys((lines[0], lines[-1]))))
    return Choice(meaning, (("convention", f"{table.name}=header:{span}"),))


def for_one_table(question: Question, path: Path) -> Question:
    """Limit the answers about a file's encoding or delimiter to that file's table."""
    choices = []
    for choice in question.choices:
        ((flag, value),) = choice.flags
        convention = f"{_DELIMITER}{value}" if flag == "delimiter" else value
        choices.append(
            Choice(choice.meaning, (("convention", f"{table_name(path)}={convention}"),))
        )
    return replace(question, choices=tuple(choices))


def column_in(table: Table, text: str) -> str:
    """Resolve ``COLUMN`` or ``TABLE.COLUMN`` to a column of ``table``, or "" if none matches."""
    found = column_among(table.name, table.header, text)
    if found or table.family == table.name:
        return found
    return column_among(table.family, table.header, text)


def flagged_columns(table: Table, texts: Iterable[str]) -> dict[str, str]:
    """Map those columns of a table that flags name as ``COLUMN=VALUE`` to their values."""
    pairs = (text.partition("=") for text in texts)
    found = ((column_in(table, name), value) for name, _, value in pairs)
    return {column: value for column, value in found if column}


def column_among(table: str, columns: Sequence[str], text: str) -> str:
    """Like ``column_in``, for a table of which only the name and some columns are known."""
    names: Sequence[str] = [text]
    if text.lower().startswith(f"{table.lower()}."):
        names = [text[len(table) + 1 :], text]
    for name in names:
        found = [header for header in columns if header.lower() == name.lower()]
        found = found or [h for h in columns if h.partition(":")[0].lower() == name.lower()]
        if found and name:
            return name if name in found else found[0]
    return ""
