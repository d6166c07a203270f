"""The fields of a mapping file, which ``mapping_file.py`` reads and writes."""

from typing import Annotated, Final, Literal

import msgspec

IGNORE: Final = "ignore"  # in place of a column's type


class _Strict(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """The base of a mapping file's entries, for which a misspelled field is an error."""


class ColumnEntry(_Strict):
    """A column's entry in a mapping file. By default, the property is named after the column."""

    type: str
    property: str | None = None  # empty: the column is not stored
    decimal: Literal["", ",", "."] = ""
    dates: Literal["", "dmy", "mdy"] = ""
    nulls: tuple[str, ...] = ()
    timezone: str = "Z"
    array_delimiter: str = ";"
    escaped: bool = False
    trim_members: bool = False
    keep_misfits: bool = False
    force_null: bool = False
    round: bool = False  # a number may differ from its cell
    century: Annotated[int, msgspec.Meta(ge=0, le=2999)] = 0


class ReferenceEntry(_Strict):
    columns: tuple[str, ...]
    label: str = ""
    key: tuple[str, ...] = ()
    space: str | None = None
    type: str = ""
    reverse: bool = False
    create: bool = False
    properties: tuple[str, ...] = ()
    many: bool = False
    joined: bool = False


class TableEntry(_Strict):
    """A table's entry in a mapping file, with the fields of its ``TableMapping``."""

    table: str
    files: tuple[str, ...] = ()  # paths or addresses; by default the document's source
    query: str = ""  # SQL whose result is the table
    delimiter: str = ""
    dialect: str = ""
    # The default decimal separator and date order, for columns that specify none.
    decimal: Literal["", ",", "."] = ""
    dates: Literal["", "dmy", "mdy"] = ""
    labels: tuple[str, ...] = ()
    type: str = ""
    key: tuple[str, ...] = ()
    unique: bool = True
    space: str | None = None
    joined: bool = False
    start: ReferenceEntry | None = None
    end: ReferenceEntry | None = None
    references: tuple[ReferenceEntry, ...] = ()
    label_columns: tuple[str, ...] = ()
    type_column: str = ""
    skip_footer: bool = False
    keep_blanks: bool = False
    columns: dict[str, str | ColumnEntry] = {}

    @property
    def all_references(self) -> list[ReferenceEntry]:
        """The ends of the table's relationships, or the foreign keys of its nodes."""
        return [*filter(None, [self.start, self.end]), *self.references]

    @property
    def used_columns(self) -> set[str]:
        """The columns that the entry needs even if they are not stored."""
        referring = (n for one in self.all_references for n in (*one.columns, *one.properties))
        return {*self.key, *referring, *self.label_columns, self.type_column} - {""}

    def property_of(self, name: str) -> str:
        """The property that a listed column becomes; empty if it is not stored."""
        column = self.columns.get(name, IGNORE)
        if isinstance(column, str):
            return "" if column == IGNORE else name
        return name if column.property is None else column.property

    def ignores(self, name: str) -> bool:
        """Whether the entry lists a column as one that it neither stores nor needs."""
        return name in self.columns and not self.property_of(name) and name not in self.used_columns


class MappingDocument(_Strict, kw_only=True):
    source: str = ""
    part: str = ""
    tables: list[TableEntry]
    delimiter: str = ""
    encoding: str = ""
    dialect: str = ""
    ignore_extra_columns: bool = False
    unnest: tuple[str, ...] = ()
    split: tuple[str, ...] = ()
    convention: tuple[str, ...] = ()  # the encodings and headers of single tables
    leave_out: tuple[str, ...] = ()
    # The source's tables when the file was saved. One that has no entry is left out on purpose.
    seen_tables: tuple[str, ...] = ()
