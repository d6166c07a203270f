"""Infers the types of a table's columns from all of their cells.

A column gets a type if all its cells, apart from null markers, match that type's pattern. An
ambiguous value, such as 01/02/2024 or 52.000, follows the convention of the table's other columns.
If they give no hint, the user must decide.

A *convention* is a decimal separator, or an order of day and month. A *form* is a type with a
convention. A *native* cell is one whose type the file format has given.

If the graph has the column's property already, its type there takes precedence (``result_as``).

A form is written as the pair (type, convention), such as ``("double", ",")`` for 1,5. The guess
starts with all forms, and drops each one that some cell does not match.

For the cells ``1``, ``2.5`` and ``NA``, the first cell drops all forms but those of numbers, and
the second leaves ``("double", ".")``. ``NA`` is a *null mark*: a text that stands for a missing
value.
"""

import datetime
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from decimal import Decimal
from functools import cached_property
from typing import Any, Final

import numpy as np

from rayft.frames.extras import arrow, compute
from rayft.frames.text_cells import TextCells, null_mask
from rayft.frames.typed_cells import TypedCells, arrow_bits
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.vector import IntArray, Kind
from rayft.option_spelling import hint, option
from rayft.transfer.tables.cell_forms import (
    PATTERNS,
    TEXT_NAMES,
    WHOLE_NUMBER,
    Form,
    is_named_as_text,
    is_rounded,
)
from rayft.transfer.tables.csv_blocks import NULL_WORDS
from rayft.transfer.tables.csv_columns import NATIVE, ImportColumn
from rayft.transfer.tables.native_values import native_value, rounded_member
from rayft.transfer.tables.table import Table
from rayft.transfer.typed_text import WRITTEN_DATE

ZERO_DATES: Final = frozenset({"0000-00-00", "0000-00-00 00:00:00"})  # MySQL's zero dates
# The marks that databases write for a missing value. They are null in a text column, too.
DATABASE_NULLS: Final = ZERO_DATES | NULL_WORDS
# What a spreadsheet shows for a formula that has failed. Unless the user names it as a missing
# value, it is stored as text, and the other cells of its column keep their type.
_FORMULA_ERRORS: Final = frozenset({"#DIV/0!", "#VALUE!", "#REF!", "#NUM!", "#NAME?", "#NULL!"})
NULL_MARKS: Final = DATABASE_NULLS | {
    *_FORMULA_ERRORS,
    "",
    "null",
    "Null",
    "(null)",
    "None",
    "NA",
    "<NA>",
    "N/A",
    "n/a",
    "NaN",
    "nan",
    "NaT",
    "-",
}

_AMOUNT: Final = re.compile(r"[$€£¥] ?-?[\d.,]+|-?[\d.,]+ ?(?:[$€£¥%]|[A-Z]{3}|[kcm]?[gml])")
_DATE_NAME: Final = re.compile(r"(?<![a-z])(?i:date|born)|Date|(?i:birth|datum)")
_NUMBERS: Final = frozenset({int, float, Decimal})
_SEPARATED: Final = re.compile(r"(?s:.*\d[.,/-]\d.*)", re.ASCII)
_FRACTION: Final = re.compile(r"\d+\.[1-9]\d*")
_FLOAT_DIGITS: Final = 15  # a float keeps every number with so many digits
_GROUPING: Final = re.compile(r"[^\w.+-]")
_ANY_FORM: Final = re.compile("|".join(one.pattern for one in PATTERNS.values()), re.ASCII)
_YEAR_FIRST: Final = re.compile(r"\d{4}[-/.]\d\d[-/.]")
_INTEGER_DIGITS: Final = 18  # every number with so many digits fits into 64 bits
_SAMPLE_CELLS: Final = 1_000
_SAMPLE_CHARS: Final = 100
_DECIMALS: Final = frozenset(".,")
# The types in each family share a decimal separator or a date order.
_FAMILIES: Final = (("long", "double"), ("date", "localdatetime"))


@dataclass(frozen=True, slots=True)
class Guessed:
    """A column with its guessed type, and what the user should know or decide about it."""

    column: ImportColumn
    note: str = ""
    open_flag: str = ""  # the flag that the user must set: "decimal", "dates" or "century"
    example: str = ""  # a cell that can be read in two ways
    rounded: str = ""  # a number in the column that a float would round


def nulls_among_text(table: Table) -> frozenset[str]:
    """Return the texts that mean a missing value even in a column of text."""
    if not table.is_typed_in:
        return frozenset()
    return DATABASE_NULLS if table.is_text else ZERO_DATES


class TypeGuess:
    """Guesses the type of one column: call ``see`` with all its cells, then ``result``.

    ``nulls`` are the marks of missing values that the user has named, if any. In a column that
    ``is_quantity``, 2.5 and 2.50 are the same number.
    """

    def __init__(
        self, table: Table, nulls: frozenset[str] | None, *, is_quantity: bool = False
    ) -> None:
        self._is_quantity = is_quantity
        self._table = table
        self._given_nulls = nulls
        # In JSON and databases, numbers are already typed, so text is only tested for dates.
        self._tested_forms = [form for form in PATTERNS if table.is_typed_in or "date" in form[0]]
        self._forms = list(self._tested_forms)  # those that all cells so far have
        self._null_marks: set[str] = set()
        self._native_types: set[type] = set()
        # Repeated texts count once for each block, and counting stops above _SAMPLE_CELLS.
        self._text_count = 0
        self._sample: list[str] = []  # the first text cells, truncated
        self._first_with_separator = ""  # the first cell with a separator between digits
        self._has_fraction = False  # whether a text cell is a number that is not whole
        self._has_repeats = False  # whether a text occurs twice in one of the sampled blocks
        self._first_value: Any = None  # the first cell that has a value
        # For each rejected form, the line and the text of the first cell that lacks it.
        self._first_mismatches: dict[Form, tuple[int, str]] = {}
        # For each decimal separator, a number that a float would round; for "", a typed one.
        self._rounded: dict[str, str] = {}
        self._rounded_member = ""  # an integer beside floats in a list, which a float would round
        self.unstorable = ""  # the error if a cell cannot be stored as a property

    def see(self, lines: IntArray, cells: Sequence[Any]) -> None:
        """Update the guess with the next block of the column's cells."""
        filled = np.flatnonzero(~null_mask(cells))
        if not len(filled):
            return
        if self._first_value is None:
            self._first_value = cells[filled.item(0)]
        if type(cells) is TypedCells and cells.vector.kind is not Kind.STRING:
            self._native_types.add(type(cells[filled.item(0)]))
            if cells.vector.kind is Kind.INT:
                large = filled[np.abs(cells.vector.data[filled]) > 2**53][:_SAMPLE_CELLS]
                self._see_natives(lines[large], list(cells.take(large)))
            return
        if (texts := TextCells.of(cells)) is None:
            self._see_natives(lines, cells)
            texts = TextCells.picked(cells)
        if not self._table.is_declared:  # declared text columns stay text
            self._see_texts(lines, texts)

    def _see_texts(self, lines: IntArray, cells: TextCells) -> None:
        """Sample a block's text cells, and reject each form that one of them does not have."""
        is_mark = cells.among(NULL_MARKS if self._given_nulls is None else self._given_nulls)
        self._null_marks.update(
            map(str, cells.take(is_mark).distinct()[0]) if is_mark.any() else ()
        )
        has_value = ~(is_mark | cells.nulls)
        if not has_value.any() or (not self._forms and self._text_count > _SAMPLE_CELLS):
            return
        texts = cells.take(has_value)
        sample = texts[:0]
        if self._text_count <= _SAMPLE_CELLS:
            distinct, _ = texts.distinct()
            sample = distinct[: _SAMPLE_CELLS - self._text_count]
            self._sample += [cell[:_SAMPLE_CHARS] for cell in sample]
            self._text_count += len(distinct)
            self._has_repeats |= len(distinct) < len(texts)
        first = texts[0]
        # Two shortcuts avoid matching every cell against every form. Plain integers fit all forms
        # of numbers.
        are_digits = texts.are_numerals(_INTEGER_DIGITS)  # plain integers have no separator
        # If the cells begin with a year and differ only in their digits, the first one speaks for
        # all.
        are_alike = _YEAR_FIRST.match(first) and texts.have_one_shape()
        for form in list(self._forms):
            if are_digits and form[0] in ("long", "double"):
                continue
            row = 0  # the first row that lacks the form
            if PATTERNS[form].fullmatch(first):
                if are_alike or (fits := texts.matching(PATTERNS[form])).all():
                    longest = int(texts.lengths.max())
                    are_digits = form == ("long", "") and longest <= _INTEGER_DIGITS
                    continue
                row = int(fits.argmin())
            self._forms.remove(form)
            self._first_mismatches[form] = (
                lines[has_value].item(row),
                texts[row] if row else first,
            )
        # Collect what ``result`` needs for its questions and notes.
        if not (self._first_with_separator or are_digits):
            searched = texts if self._forms else sample
            self._first_with_separator = next(
                iter(searched.take(searched.matching(_SEPARATED))[:1]), ""
            )
        for convention in (convention for kind, convention in self._forms if kind == "double"):
            if not (self._has_fraction or are_digits):
                self._has_fraction = not texts.matching(WHOLE_NUMBER).all()
            if convention not in self._rounded and (found := _first_rounded(texts, convention)):
                self._rounded[convention] = found

    def _see_natives(self, lines: IntArray, cells: Sequence[Any]) -> None:
        """Record the types of a block's native cells, and any that cannot be stored exactly."""
        kinds = set(map(type, cells))
        self._native_types |= kinds - {str, type(None)}
        if kinds & {int, Decimal} and "" not in self._rounded:
            numbers = (cell for cell in cells if type(cell) in (int, Decimal))
            if found := next((str(one) for one in numbers if _is_rounded_number(one)), ""):
                self._rounded[""] = found
        if list in kinds and not self._rounded_member:
            self._rounded_member = next(filter(None, map(rounded_member, cells)), "")
        if self.unstorable or kinds.isdisjoint((list, dict, tuple)):
            return
        for line, cell in zip(lines.tolist(), cells, strict=True):
            try:
                native_value([] if rounded_member(cell) else cell, self._table.allows_nested)
            except ValueError as error:
                self.unstorable = f"in row {line}: {error}"
                return

    @cached_property
    def _match_counts(self) -> dict[Form, int]:
        """The number of sampled cells that have each form."""
        texts = list(filter(_ANY_FORM.fullmatch, self._sample))
        return {
            form: sum(map(bool, map(PATTERNS[form].fullmatch, texts)))
            for form in self._tested_forms
        }

    @property
    def has_dates(self) -> bool:
        """Whether the file format has supplied typed dates or date-times for this column."""
        others = self._native_types - {bool, int, float, list}
        return any(issubclass(one, datetime.date | driver.Date | driver.DateTime) for one in others)

    @property
    def conventions(self) -> set[str]:
        """The decimal separators or date orders that fit all cells; empty if none is needed."""
        conventions = {own for _, own in self._forms}
        return set() if "" in conventions or not self._text_count else conventions

    def result(self, column: ImportColumn, settled: set[str]) -> Guessed:
        """Decide the column's type.

        ``settled`` has the decimal separators and date orders that other columns show
        unambiguously.
        """
        if self._rounded_member:
            return Guessed(replace(column, type="double[]"), rounded=self._rounded_member)
        if column.name in self._table.padded_columns:
            return Guessed(self._typed_column(column, "", ""))
        if with_short_years := self._with_short_years(column):
            return with_short_years
        convention = self._choose_convention(self.conventions, column, settled)
        if convention is None:
            return self._undecided(column, self.conventions)
        kind = self._common_type(next((kind for kind, own in self._forms if own == convention), ""))
        # Ids, versions and codes stay text, although they look like floats or Booleans.
        if kind == "double" and self._has_fraction:
            column = replace(column, is_id=column.is_id or self._are_unique_only_as_text())
            kind = "" if column.is_id or is_named_as_text(column.name, kind) else kind
        elif kind == "boolean" and is_named_as_text(column.name, kind):
            kind = ""
        typed = self._typed_column(column, kind, convention)
        rounded = self._rounded.get(convention) or self._rounded.get("", "")
        if kind != "double" and Decimal not in self._native_types:
            rounded = ""
        return Guessed(typed, self._note(typed, bool(kind)), rounded=rounded)

    def _are_unique_only_as_text(self) -> bool:
        """Whether all cells differ, but two are the same number, as sections 1.1 and 1.10 are."""
        if self._is_quantity:
            return False
        texts = set(filter(_FRACTION.fullmatch, self._sample))
        return not self._has_repeats and len({text.rstrip("0") for text in texts}) < len(texts)

    def _with_short_years(self, column: ImportColumn) -> Guessed | None:
        """Read dates such as 11/8/16, if the user has given their order. They might be versions."""
        order = column.reading.dates
        is_text = self._sample and not self._native_types
        if not (order and is_text) or TEXT_NAMES["double"].search(column.name):
            return None
        dates = list(map(WRITTEN_DATE.fullmatch, self._sample))
        # Group 4 of a match is the year, and group 5 is the time.
        if not all(one and len(one[4]) == 2 for one in dates):
            return None
        if not column.reading.century:
            text = replace(column, type=self._text_type)
            return Guessed(text, open_flag="century", example=self._sample[0])
        kind = "localdatetime" if any(one and one[5] for one in dates) else "date"
        return Guessed(self._typed_column(column, kind, order))

    def result_as(self, kind: str, column: ImportColumn, settled: set[str]) -> Guessed:
        """Give the column the type ``kind``, which its property has in the graph."""
        if column.name in self._table.padded_columns and kind in ("long", "double"):
            note = (
                f"{column.name!r} has the type {kind} in the graph, so it loses the leading zeros "
                "of its format" + hint(f"; {option('column')} changes the column's type")
            )
            return Guessed(replace(self._typed_column(column, kind, ""), keeps_misfits=True), note)
        guessed = self.result(column, settled)
        column = replace(column, is_id=guessed.column.is_id)
        needs_century = guessed.open_flag == "century" and "date" in kind
        if needs_century or (guessed.column.type == kind and not guessed.open_flag):
            return guessed
        # Cells that the file has typed keep their type, except for a workbook's dates at midnight.
        has_only_native_cells = (
            self._native_types and not self._text_count and guessed.column.type == NATIVE
        )
        if has_only_native_cells and (kind, self._native_types) != (
            "localdatetime",
            {datetime.date},
        ):
            return guessed
        if kind == "string":
            if self._native_types and self._text_count:
                return guessed  # the file format already distinguishes text from other types
            return Guessed(replace(self._typed_column(column, "", ""), type=kind))
        # Text cells are read as the graph's type where they fit, and keep their own type elsewhere.
        conventions = self._likely_conventions(kind)
        convention = self._choose_convention(conventions, column, settled)
        if convention is None:
            return self._undecided(column, conventions)
        with_graph_type = replace(self._typed_column(column, kind, convention), keeps_misfits=True)
        is_mixed = self._native_types and self._text_count and guessed.column.type == NATIVE
        # If a typed file mixes "7" and 7, the first import kept both types. Do the same now.
        if is_mixed and self._may_change_text(with_graph_type):
            return guessed
        if (kind, convention) not in self._first_mismatches:
            return Guessed(with_graph_type, guessed.note if is_mixed else "")
        line, cell = self._first_mismatches[kind, convention]
        return Guessed(
            with_graph_type,
            f"{column.name!r} has the type {kind} in the graph, unlike {cell[:40]!r} in line "
            f"{line}. Cells that do not fit keep their own type"
            + hint(f"; {option('column')} changes the column's"),
        )

    def _may_change_text(self, column: ImportColumn) -> bool:
        """Whether reading the cells as ``column`` may turn a text into another value or null."""
        if self._text_count > _SAMPLE_CELLS or (self._null_marks and self._given_nulls is None):
            return True
        return any(type(column.value(text)) is not str for text in self._sample)

    def _likely_conventions(self, kind: str) -> set[str]:
        """The decimal separators or date orders that fit most cells; empty if none is needed."""
        family = next((one for one in _FAMILIES if kind in one), ())
        counts = {form: count for form, count in self._match_counts.items() if form[0] in family}
        most = max(counts.values(), default=0)
        best = [form for form in counts if form in self._forms]
        best = best or [form for form, count in counts.items() if count == most]
        conventions = {own for _, own in best}
        return set() if "" in conventions else conventions

    def _choose_convention(
        self, conventions: set[str], column: ImportColumn, settled: set[str]
    ) -> str | None:
        """Choose one of the possible conventions. Returns None if the user must decide."""
        if len(conventions) <= 1:
            return "".join(conventions)
        # The user's option comes first, then the other columns, and then the default of a point.
        if given := column.reading.decimal if conventions & _DECIMALS else column.reading.dates:
            return given
        if len(settled & conventions) == 1:
            return min(settled & conventions)
        has_point = "." in self._first_with_separator and not self._table.decimal_is_unknown
        return "." if has_point or not self._first_with_separator else None

    def _undecided(self, column: ImportColumn, conventions: set[str]) -> Guessed:
        """Return the column as text, with the option that would choose among the conventions."""
        flag = "decimal" if conventions & _DECIMALS else "dates"
        text = replace(column, type=self._text_type)
        return Guessed(text, open_flag=flag, example=self._first_with_separator)

    def _typed_column(self, column: ImportColumn, kind: str, convention: str) -> ImportColumn:
        """Copy ``column`` with the type ``kind`` (text if empty), convention and null markers."""
        errors = self._null_marks & _FORMULA_ERRORS if self._given_nulls is None else set()
        nulls = self._null_marks - errors
        # In a column of text, a mark such as "NA" may be a value. Only the marks of databases
        # count.
        if self._given_nulls is None and not (
            kind or (self._native_types and not self._text_count)
        ):
            nulls = nulls & nulls_among_text(self._table)
        reading = replace(column.reading, nulls=frozenset(nulls))
        if convention in _DECIMALS:
            reading = replace(reading, decimal=convention)
        elif convention:
            reading = replace(reading, dates=convention)
        typed = replace(column, type=kind or self._text_type, reading=reading)
        return replace(typed, keeps_misfits=bool(kind and errors))

    @property
    def _text_type(self) -> str:
        """The type of a column for which no other type was found."""
        return (
            "string"
            if self._table.is_text or (self._text_count and not self._native_types)
            else NATIVE
        )

    def _common_type(self, of_texts: str) -> str:
        """Return the type that fits both text and native cells, or "" if each keeps its own."""
        native_types = self._native_types
        of_texts = of_texts if self._text_count else ""
        if not native_types or (self._text_count and not of_texts):
            return of_texts
        if native_types <= _NUMBERS and of_texts in ("", "long", "double"):
            if native_types == {int} and of_texts != "double":
                return "long"
            return "double" if float in native_types or of_texts else ""
        if native_types == {datetime.date, datetime.datetime} and not of_texts:
            return "localdatetime"  # a workbook gives midnight as a date
        return of_texts if (native_types, of_texts) == ({datetime.date}, "date") else ""

    def _note(self, column: ImportColumn, is_typed: bool) -> str:
        """Return what may surprise the user about the column's type or nulls, or ""."""
        name = column.name
        nulls = column.reading.nulls
        if not is_typed and self._text_count:
            if self._native_types:
                return f"{name!r} mixes text with other values; each keeps its type"
            form = max(self._match_counts, key=lambda one: self._match_counts[one])
            if (
                2 * self._match_counts[form] >= min(self._text_count, _SAMPLE_CELLS)
                and form in self._first_mismatches
            ):
                line, cell = self._first_mismatches[form]
                return f"{name!r} stays text, because line {line} has {cell[:40]!r} there"
            if re.fullmatch("[\uff0c-\uff19]+", str(self._first_value)):
                return f"{name!r} stays text, because it has full-width digits: {self._first_value}"
            if _AMOUNT.fullmatch(str(self._first_value)):
                return f"{name!r} stays text, because its numbers have a unit: {self._first_value}"
        if column.type == "long" and _DATE_NAME.search(name) and len(str(self._first_value)) == 5:
            return f"{name!r} stays a number; if {self._first_value} is a day, format it as a date"
        if self._given_nulls is not None:
            return ""
        kept = self._null_marks - nulls - {""}
        if kept and self._table.is_typed_in:
            advice = hint(f"; {option('null')} makes it a missing value")
            return f"{name!r} has {_listed(kept)}, which stays text{advice}"
        if nulls - {""}:
            where = " without quotes" if self._table.is_text and column.type == "string" else ""
            listed = _listed(nulls - {""})
            advice = hint(f"; {option('null')} overrides this")
            return f"in {name!r}, {listed}{where} is a missing value{advice}"
        return ""


def _first_rounded(texts: TextCells, separator: str) -> str:
    """Return the first number that a float would round, or "" if there is none."""
    is_long = texts.lengths > _FLOAT_DIGITS
    # ``buffers[1]`` has the bytes of all texts. Setting the bit 32 turns "E" into "e".
    if (texts.buffers[1] | 32 == ord("e")).any():  # 1e999 is short, but out of range
        is_long |= texts.matching(re.compile(r".*[eE][+-]?\d{3,}"))
    if not is_long.any():
        return ""
    texts = texts.take(is_long)
    with suppress(arrow.ArrowInvalid):  # most long numbers are the shortest texts of floats
        if separator == ".":
            shortest = texts.array.cast(arrow.float64()).cast(texts.array.type)
            texts = texts.take(arrow_bits(compute.not_equal(shortest, texts.array)))
    for text in texts:
        plain = text if separator == "." else text.replace(".", "").replace(",", ".")
        if is_rounded(_GROUPING.sub("", plain)):
            return str(text)
    return ""


def _is_rounded_number(number: int | Decimal) -> bool:
    """Whether a float would round a typed cell. Readers have converted the other decimals."""
    return isinstance(number, Decimal) or (abs(number) > 2**53 and is_rounded(str(number)))


def _listed(marks: set[str] | frozenset[str]) -> str:
    return " and ".join(sorted(marks))
