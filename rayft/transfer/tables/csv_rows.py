"""Writes a query's rows as CSV that is safe in a spreadsheet, and that an import reads exactly.

Null is an empty cell, and text is quoted wherever a bare cell would mean something else. Most
results need no more than that. If an import could still misread a value, such as the text ``007``,
a list, or text with the guard against formulas, the header gets a last column with the types of the
others (``csv_types.py``). Only the last row settles that, so the rows first go to a temporary file.

A value's *form* is its JSON representation that keeps its type (``typed_form``). The *guard* is an
apostrophe before text that a spreadsheet would run as a formula.

``typed_csv_lines`` makes two passes. The first shows each batch to a ``_ColumnSurvey`` for each
column, and writes it to the temporary file as a *piece*. The second writes the header, and turns
the pieces into cells. A column of one plain type travels as an Arrow array, and any other as forms.
"""

import re
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import chain
from math import isfinite
from typing import Any, Final

import msgspec
import numpy as np

from rayft.actors.base.json_values import json_value
from rayft.bolt.columns import ColumnKind, WireColumn, column_batches
from rayft.frames.extras import arrow, compute
from rayft.graph.values import Node, Path, Relationship
from rayft.graph.values.arrow_texts import to_numpy
from rayft.graph.values.spreadsheets import FORMULA, guarded
from rayft.transfer.column_texts import (
    Array,
    encode_json,
    joined,
    json_texts,
    rewritten,
    scalar_texts,
    texts_of,
)
from rayft.transfer.driver_values import with_local_times
from rayft.transfer.export_cells import is_finite, typed_array, untyped_cells
from rayft.transfer.sources.spool_directory import spool_directory
from rayft.transfer.tables.cell_forms import PATTERNS, forms_of_text, is_named_as_text
from rayft.transfer.tables.csv_columns import seems_typed
from rayft.transfer.tables.csv_types import EMPTY_ROW, types_header
from rayft.transfer.tables.footers import TOTAL
from rayft.transfer.tables.type_guess import NULL_MARKS
from rayft.transfer.typed_lists import json_form
from rayft.transfer.typed_text import (
    JSON,
    TYPE_KEY,
    VALUE_KEY,
    is_temporal,
    text_of,
    type_of,
)

_BATCH_ROWS: Final = 2_000
_IN_MEMORY_BYTES_MAX: Final = 2**22
_ENTITIES: Final = (Node, Relationship, Path)
_PLAIN_TYPES: Final = {str: "string", int: "long", float: "double", bool: "boolean"}
_PLAIN: Final = frozenset({str, int, bool, type(None)})
_DELIMITER: Final = '[",;|\t\r\n]'  # what an import may take for the end of a cell
_has_delimiter: Final = re.compile(_DELIMITER).search
# For Arrow: the first or last character is neither visible ASCII nor a letter.
_MAYBE_PADDED: Final = r"^[^!-~\pL]|[^!-~\pL]$"


def csv_lines(
    columns: Sequence[str], rows: Iterable[Sequence[Any]], *, raw: bool = False
) -> Iterator[str]:
    """Yield the header and the rows as CSV lines, without their line ends.

    With ``raw``, lines come as the rows do, and have neither the guard nor the column of types.
    """
    if raw:
        for row in chain([columns], rows):
            yield ",".join(map(_raw_cell, row)) or '""'
        return
    yield from typed_csv_lines(columns, column_batches(rows, _BATCH_ROWS))


def typed_csv_lines(
    columns: Sequence[str], batches: Iterable[Sequence[WireColumn]]
) -> Iterator[str]:
    """The same as ``csv_lines`` without ``raw``, for rows that come in batches of columns."""
    surveys = list(map(_ColumnSurvey, columns))
    has_empty_rows = False
    batch_sizes = []
    with tempfile.SpooledTemporaryFile(_IN_MEMORY_BYTES_MAX, dir=spool_directory()) as spool:
        for batch in batches:
            pieces = list(map(_survey_and_pack, surveys, batch))
            has_empty_rows |= not np.any([one.present() for one in batch], axis=0).all()
            batch_sizes.append(spool.write(msgspec.msgpack.encode(pieces)))
        header = [_quoted(guarded(name)) for name in columns]
        needs_types = has_empty_rows or not all(survey.is_guessed_right for survey in surveys)
        needs_types |= any(map(seems_typed, columns))
        if needs_types:
            header.append(_quoted(types_header({one.name: one.type for one in surveys})))
        yield ",".join(header)
        spool.seek(0)
        for size in batch_sizes:
            pieces = msgspec.msgpack.decode(spool.read(size))
            for row in zip(*map(_piece_cells, surveys, pieces), strict=True):
                line = ",".join(row)
                yield f"{line},{'' if any(row) else EMPTY_ROW}" if needs_types else line


def _survey_and_pack(survey: _ColumnSurvey, column: WireColumn) -> Sequence[Any]:
    """Show a column to its survey, and return it as (type, Arrow's stream) or (None, forms)."""
    kind, array = typed_array(column) or ("", None)
    if array is None or array.null_count == len(array) or not is_finite(array):
        is_entity = column.kind is ColumnKind.ENTITY
        forms = _forms(untyped_cells(column) if is_entity else column.values())
        survey.see(forms)
        return None, forms
    kind = JSON if kind.endswith("[]") else kind
    survey.see_array(kind, array)
    batch = arrow.record_batch([array], names=[kind])
    stream = arrow.BufferOutputStream()
    with arrow.ipc.new_stream(stream, batch.schema) as writer:
        writer.write_batch(batch)
    return kind, memoryview(stream.getvalue())


def _piece_cells(survey: _ColumnSurvey, piece: Sequence[Any]) -> Iterable[str]:
    """The cells for a result of ``_survey_and_pack``, once the survey is complete."""
    kind, data = piece
    if kind is None:
        return map(_json_cell if survey.type == JSON else _plain_cell, data)
    array = arrow.ipc.open_stream(data).read_next_batch()[0]
    cells: list[str] = to_numpy(_array_cells(survey, kind, array)).tolist()
    return cells


def _array_cells(survey: _ColumnSurvey, kind: str, array: Array) -> Array:
    """The CSV cells for an Arrow array whose values have the type ``kind``."""
    if survey.type == JSON:
        texts = json_texts(array)
        if kind not in (JSON, *_PLAIN_TYPES.values()):
            texts = joined(f'{{"{TYPE_KEY}": "{kind}", "{VALUE_KEY}": ', texts, "}")
        return _quoted_texts(texts, _quoted)
    if arrow.types.is_string(array.type):
        return _quoted_texts(scalar_texts(array), _plain_cell)
    return scalar_texts(array).fill_null("")


def _quoted_texts(texts: Array, write: Callable[[str], str]) -> Array:
    """Quote texts with a delimiter. ``write`` gets those that may need more than that."""
    quoted = joined('"', compute.replace_substring(texts, '"', '""'), '"')
    cells = compute.if_else(compute.match_substring_regex(texts, _DELIMITER), quoted, texts)
    special = compute.match_substring_regex(texts, f"{FORMULA}|{_MAYBE_PADDED}")
    special = compute.or_(special, compute.is_in(texts, texts_of(list(NULL_MARKS))))
    return rewritten(cells, special, texts, write).fill_null("")


class _ColumnSurvey:
    """Finds the type of a column, and whether an import would guess it and keep all values."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._types: set[str] = set()
        self._has_words = False  # whether some text can be nothing but text
        # Whether an import might misread the name or a value. A name that looks like a number or a
        # date would not be recognized as a header.
        self._is_misleading = guarded(name.strip()) != name or bool(forms_of_text(name))

    @property
    def type(self) -> str:
        """The type of all values seen so far; JSON if they have several types."""
        return JSON if len(self._types) > 1 else min(self._types, default="string")

    @property
    def is_guessed_right(self) -> bool:
        """Whether an import would read the column back unchanged without being told its type."""
        if self._is_misleading or self.type == JSON:
            return False
        if self._types == {"string"}:
            return self._has_words
        return not is_named_as_text(self.name, self.type)

    def see(self, forms: Sequence[Any]) -> None:
        """Record the next batch of the column's values, given as results of ``typed_form``."""
        filled = [form for form in forms if form is not None]
        kinds = {_PLAIN_TYPES.get(kind) for kind in set(map(type, filled))}
        types = set(map(form_type, filled)) if None in kinds else set(filter(None, kinds))
        self._types |= types
        if len(types) == 1 and not self._is_misleading:
            self._is_misleading = self._misleads(filled, min(types))

    def see_array(self, kind: str, array: Array) -> None:
        """The same as ``see``, for values of one type that ``typed_array`` has given."""
        self._types.add(kind)
        if self._is_misleading or kind in (JSON, "double", "boolean"):
            return
        values = to_numpy(array.drop_null()).tolist()
        misleads = self._misleads if kind in ("string", "long") else _is_unusual
        self._is_misleading = misleads(values, kind)

    def _misleads(self, forms: Sequence[Any], kind: str) -> bool:
        """Whether an import without the column of types might misread one of these values."""
        if kind == "string":
            self._has_words = self._has_words or any(map(_can_only_be_text, forms))
            # An import might drop an empty text, a repetition of the header, or a footer's "Total".
            is_changed = "" in forms or list(map(guarded, forms)) != forms
            return is_changed or self.name in forms or any(map(TOTAL.fullmatch, forms))
        if kind == "long":
            # Not every integer with 19 digits is recognized as one.
            return bool(max(map(abs, forms)) >= 10**18)
        texts = (form[VALUE_KEY] for form in forms if type(form) is dict and kind != JSON)
        return _is_unusual(texts, kind)


def _is_unusual(texts: Iterable[str], kind: str) -> bool:
    """Whether an import would not recognize one of the texts as a value of this type."""
    pattern = PATTERNS.get((kind, ""))
    return any(pattern is None or not pattern.fullmatch(text) for text in texts)


def _can_only_be_text(text: str) -> bool:
    return text.strip() not in NULL_MARKS and not forms_of_text(text.strip())


def _forms(values: Sequence[Any]) -> Sequence[Any]:
    kinds = set(map(type, values))
    is_plain = kinds <= _PLAIN or (kinds == {float} and isfinite(sum(values)))
    return values if is_plain else list(map(typed_form, values))


def typed_form(value: Any) -> Any:
    """Convert a value to JSON that keeps its type. Nodes and their like become text."""
    if type(value) in _PLAIN or (type(value) is float and isfinite(value)):
        return value
    if is_temporal(value):
        return {TYPE_KEY: type_of(value), VALUE_KEY: text_of(with_local_times(value))}
    if type(value) is list and _PLAIN.issuperset(map(type, value)):
        return value
    value = with_local_times(value)
    if not _has_entities(value):
        with suppress(TypeError):  # a type that only the driver knows
            return json_form(value)
    return encode_json(json_value(value))


def _has_entities(value: Any) -> bool:
    if isinstance(value, _ENTITIES):
        return True
    if isinstance(value, Mapping):
        return any(map(_has_entities, value.values()))
    return type(value) is list and any(map(_has_entities, value))


def form_type(form: Any) -> str:
    """Return the name of the column type for a result of ``typed_form``."""
    if type(form) is dict and form.keys() == {TYPE_KEY, VALUE_KEY} and type(form[VALUE_KEY]) is str:
        return str(form[TYPE_KEY])
    return _PLAIN_TYPES.get(type(form), JSON)


def _plain_cell(form: Any) -> str:
    """The CSV cell for a form, in a column whose values all have one type."""
    if type(form) is str:
        return _quoted(guarded(form))
    if type(form) is dict:
        text: str = form[VALUE_KEY]
        is_bare = form[TYPE_KEY] == "double" or ("date" in form[TYPE_KEY] and text[0].isdigit())
        return text if is_bare else _quoted(guarded(text))
    if type(form) is bool:
        return text_of(form)
    return "" if form is None else repr(form)


def _json_cell(form: Any) -> str:
    return "" if form is None else _quoted(encode_json(form))


def _raw_cell(value: Any) -> str:
    plain = json_value(value)
    if type(plain) is str:
        return plain if type(value) is float else _quoted(plain)
    return repr(plain) if type(plain) in (int, float) else _json_cell(plain)


def _quoted(text: str) -> str:
    if text in NULL_MARKS or _has_delimiter(text) or text != text.strip():
        return '"' + text.replace('"', '""') + '"'
    return text
