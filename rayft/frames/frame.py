"""``Frame``: one interface to the data frames of pandas, polars and Arrow, and to lists of dicts.

The handle's imports and ``write`` wrap the user's data with ``Frame.of``. A ``Frame`` has a reader
function for each column, which converts a range of rows to graph values on demand.

A missing value is ``None``. The frame's own library defines which values are missing: pandas counts
NaN among them, while polars and Arrow distinguish null from NaN. None of these libraries is
imported before a program has passed one of its frames.

For example, ``Frame.of([{"a": 1}, {"a": 2}]).cells("a", 0, 2)`` is ``[1, 2]``. Where it can, a
reader returns ``TypedCells``, a column in the engine's own arrays, instead of a list.
"""

import os
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import fields, is_dataclass
from decimal import Decimal
from functools import lru_cache, partial
from itertools import accumulate, chain
from typing import TYPE_CHECKING, Any, Final

import numpy as np
from msgspec import Struct

from rayft._lazy_modules import LazyModule
from rayft.actors.base.errors import RayftError
from rayft.frames.extras import arrow
from rayft.frames.typed_cells import TypedCells, pandas_vector
from rayft.graph.errors import GraphError
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.temporal.from_python import is_plain_utc
from rayft.graph.values.temporal.values import zone_name
from rayft.graph.values.vector import Vector

if TYPE_CHECKING:
    from rayft.frames import arrow_values
else:
    arrow_values = LazyModule("rayft.frames.arrow_values")


# Returns the values of one column for the rows from ``start`` up to ``stop``.
Reader = Callable[[int, int], Sequence[Any]]
Columns = list[tuple[str, Reader]]

_FRAME_CLASSES: Final = (
    "pandas.DataFrame",
    "polars.DataFrame",
    "polars.LazyFrame",
    "pyarrow.Table",
    "pyarrow.RecordBatch",
    "pyarrow.RecordBatchReader",
)
_SERIES_CLASSES: Final = ("polars.Series", "pyarrow.Array", "pyarrow.ChunkedArray")
_TEXT_CLASSES: Final = ("pandas.Interval", "pandas.Period")
_PLAIN: Final = frozenset({bool, int, float, str, bytes, type(None)})


class FrameError(RayftError, ValueError):
    """A frame, a file or a NetworkX graph cannot be imported. The message says what was written.

    If an import or a refresh of files needs answers, ``questions`` lists what it asks. Each
    question has a ``text`` and ``choices``. Each choice has a ``meaning``, and the ``arguments``
    that select it when you repeat the call.
    """

    questions: tuple[Any, ...] = ()


class Frame(Struct, frozen=True):
    """A data frame of any supported library, as one reader function per column.

    Most cells of pandas' ``object`` columns keep their Python types.
    """

    readers: dict[str, Reader]
    row_count: int

    @classmethod
    def of(cls, frame: Any) -> Frame:
        """Wrap a frame, computing a lazy one. Raises ``FrameError`` for any other object."""
        if _library_among(frame, ("ray.Dataset",)):
            return cls._of_blocks(frame.iter_batches(batch_size=None, batch_format="pyarrow"))
        library = _library_among(frame, _FRAME_CLASSES)
        if library == "pandas":
            columns = _pandas_columns(frame)
            count = len(frame)
        elif library == "polars":
            frame = frame.collect() if hasattr(frame, "collect") else frame
            columns = [(one.name, partial(_polars_values, one)) for one in frame.get_columns()]
            count = frame.height
        elif library or (hasattr(frame, "__arrow_c_stream__") and not _is_series(frame)):
            table = frame.read_all() if hasattr(frame, "read_all") else frame
            table = table if library else arrow.table(table)
            readers = (partial(_arrow_values, column) for column in table.columns)
            columns = list(zip(table.schema.names, readers, strict=True))
            count = table.num_rows
        elif isinstance(frame, list | tuple | Iterator):
            rows = [row if type(row) is dict else fields_as_map(row) for row in frame]
            columns = _dictionary_columns(rows)
            count = len(rows)
        else:
            raise FrameError(
                "a list of dictionaries, or a frame of pandas, polars or Arrow is needed, not "
                f"{type(frame).__name__}. Nothing was written."
            )
        names = [name for name, _ in columns]
        if twice := [name for name in names if names.count(name) > 1]:
            raise FrameError(
                f"several columns are called {twice[0]!r}; rename all but one. Nothing was written."
            )
        return cls(dict(columns), count)

    @classmethod
    def _of_blocks(cls, blocks: Iterable[Any]) -> Frame:
        """Combine the blocks of a Ray Dataset into one frame. The blocks' schemas may differ."""
        frames = [cls.of(block) for block in blocks if block.num_rows]
        starts = [0, *accumulate(frame.row_count for frame in frames)]
        names = dict.fromkeys(name for frame in frames for name in frame.readers)
        return cls({n: partial(_block_values, frames, starts, n) for n in names}, starts[-1])

    def with_columns(self, columns: Mapping[str, Sequence[Any]]) -> Frame:
        """Return a copy with ``columns`` added. They replace existing columns of the same names."""
        added = {name: partial(_listed_values, cells) for name, cells in columns.items()}
        return Frame({**self.readers, **added}, self.row_count)

    def cells(self, name: str, start: int, stop: int) -> Sequence[Any]:
        """Return a slice of a column, as ``TypedCells`` or a list. Raises ``ValueError``."""
        try:
            return self.readers[name](start, stop)
        except (GraphError, ValueError, OverflowError) as error:
            raise ValueError(f"column {name!r}: {error}") from None

    def rows(self, start: int, stop: int) -> list[dict[str, Any]]:
        """Return a range of rows as dictionaries. Raises ``ValueError``, which names the column."""
        names = list(self.readers)
        columns = [_row_cells(self.cells(name, start, stop)) for name in names]
        # Zipping with the row numbers gives the right number of rows even without any column.
        numbers = range(start, min(stop, self.row_count))
        rows = zip(numbers, *columns, strict=True)
        return [dict(zip(names, row[1:], strict=True)) for row in rows]


def _row_cells(cells: Sequence[Any]) -> Sequence[Any]:
    """Return the cells of a column, with a NumPy array for each embedding."""
    if not isinstance(cells, TypedCells) or not isinstance(cells.vector, FloatLists):
        return cells
    rows = iter(cells.vector.matrix)
    return [None if is_null else next(rows) for is_null in cells.vector.null_mask().tolist()]


def is_frame(value: Any) -> bool:
    """Whether a value is a frame of pandas, polars or Arrow."""
    return bool(_library_among(value, _FRAME_CLASSES))


def _is_series(value: Any) -> bool:
    return bool(_library_among(value, ("pandas.Series", *_SERIES_CLASSES)))


def series_values(value: Any) -> list[Any] | None:
    """Return the values of a polars Series or an Arrow array, and ``None`` for anything else."""
    library = _library_among(value, _SERIES_CLASSES)
    read = _polars_values if library == "polars" else _arrow_values
    return list(read(value, 0, len(value))) if library else None


def cell_value(cell: Any) -> Any:
    """Convert a decimal to a number, and paths and pandas' intervals and periods to text."""
    if isinstance(cell, os.PathLike):
        return os.fsdecode(cell)
    if isinstance(cell, Decimal):
        return arrow_values.decimal_value(cell)
    return str(cell) if _library_among(cell, _TEXT_CLASSES) else cell


def fields_as_map(value: Any) -> Any:
    """Convert an instance of a dataclass to a dictionary. Other values are returned unchanged.

    Rayft's own dataclasses, such as nodes and vectors, are values of their own types.
    """
    names = _field_names(value.__class__)
    return value if names is None else {name: getattr(value, name) for name in names}


@lru_cache(maxsize=256)
def _field_names(kind: type) -> tuple[str, ...] | None:
    if not is_dataclass(kind) or kind.__module__.partition(".")[0] in ("rayft", "neo4j"):
        return None
    return None if issubclass(kind, Mapping) else tuple(field.name for field in fields(kind))


def _library_among(value: Any, classes: tuple[str, ...]) -> str:
    """Return the library's name if ``value`` is an instance of one of ``classes``, else ""."""
    return _library_of_class(value.__class__, classes)


@lru_cache(maxsize=256)
def _library_of_class(kind: type, classes: tuple[str, ...]) -> str:
    for base in kind.__mro__:
        library = base.__module__.partition(".")[0]
        if f"{library}.{base.__name__}" in classes:
            return library
    return ""


def _listed_values(cells: Sequence[Any], start: int, stop: int) -> Sequence[Any]:
    if type(cells) is TypedCells:
        return TypedCells(cells.vector.slice(start, stop))
    return cells[start:stop] if isinstance(cells, TypedCells) else list(cells[start:stop])


def _block_values(
    frames: list[Frame], starts: list[int], name: str, start: int, stop: int
) -> Sequence[Any]:
    """Read a column's rows across several frames. ``starts`` has each frame's first row."""
    parts: list[Sequence[Any]] = []
    for number in range(bisect_right(starts, start) - 1, bisect_left(starts, stop, hi=len(frames))):
        frame = frames[number]
        offset = starts[number]
        first = max(start - offset, 0)
        last = min(stop - offset, frame.row_count)
        read = frame.readers.get(name)
        parts.append(read(first, last) if read else [None] * (last - first))
    vectors = [part.vector for part in parts if isinstance(part, TypedCells)]
    if len(vectors) == len(parts) and len({vector.kind for vector in vectors}) == 1:
        return TypedCells(Vector.concat(vectors))
    return list(chain(*parts))


def _dictionary_columns(rows: list[Any]) -> Columns:
    """Build one column for each key in the dictionaries. A row without that key gets None."""
    keys: dict[Any, Any] = {}
    for number, row in enumerate(rows):
        if not isinstance(row, Mapping):
            raise FrameError(
                f"row {number} is of type {type(row).__name__}, and each row must be a dictionary. "
                "Nothing was written."
            )
        keys.update(row)
    return [(_column_name(key), partial(_dictionary_values, rows, key)) for key in keys]


def _dictionary_values(rows: list[Any], key: Any, start: int, stop: int) -> list[Any]:
    values = [row.get(key) for row in rows[start:stop]]
    return values if _PLAIN.issuperset(map(type, values)) else list(map(cell_value, values))


def _arrow_values(column: Any, start: int, stop: int) -> Sequence[Any]:
    return arrow_values.array_cells(column.slice(start, stop - start))


def _polars_values(series: Any, start: int, stop: int) -> Sequence[Any]:
    part = series.slice(start, stop - start)
    if str(part.dtype) in ("Object", "Int128", "UInt128"):  # Arrow has no such types
        return [cell_value(cell) for cell in part.to_list()]
    if part.dtype.is_nested():  # polars 1 exports a slice of an Array with nulls wrongly
        part = part.gather(np.arange(len(part)))
    return arrow_values.array_cells(part.to_arrow())


def _pandas_columns(frame: Any) -> Columns:
    """Return a frame's index levels and columns, without levels that repeat a column."""
    data_columns = [(_column_name(name), series) for name, series in frame.items()]
    columns = dict(data_columns)  # set_index(drop=False) leaves a copy of the index among them
    levels = [
        (name, series)
        for name, series in _index_levels(frame.index)
        if not (name in columns and _are_equal(series, columns[name]))
    ]
    return [(name, partial(_pandas_values, series)) for name, series in (*levels, *data_columns)]


def _are_equal(series: Any, other: Any) -> bool:
    with suppress(TypeError, ValueError):  # as after frame.index = to_datetime(frame["day"])
        other = other.astype(series.dtype)
    first, second = (one.astype(object).reset_index(drop=True) for one in (series, other))
    return bool(first.equals(second))


def _index_levels(index: Any) -> Iterator[tuple[str, Any]]:
    """Yield the index levels that are not row numbers, named as ``reset_index`` names them."""
    for number, name in enumerate(index.names):
        level = index.get_level_values(number)
        if name is not None:
            yield _column_name(name), level.to_series()
        elif len(level) and level.dtype.kind not in "iu":
            yield "index" if index.nlevels == 1 else f"level_{number}", level.to_series()


def _column_name(name: Any) -> str:
    """Return a column's name as text. Levels such as ``("price", "max")`` are joined by "_"."""
    return "_".join(filter(None, map(str, name))) if isinstance(name, tuple) else str(name)


def _pandas_values(series: Any, start: int, stop: int) -> Sequence[Any]:
    part = series.iloc[start:stop]
    if (vector := pandas_vector(part)) is not None:
        return TypedCells(vector)
    dtype = part.dtype
    if dtype.name == "category":
        # Convert each category that occurs once. The code -1 is a missing value.
        codes = part.cat.codes.tolist()
        used = list(set(codes) - {-1})
        categories = _pandas_values(dtype.categories.take(used).to_series(), 0, len(used))
        return list(map(dict(zip(used, categories, strict=True)).get, codes))
    if hasattr(dtype, "pyarrow_dtype"):
        values = arrow_values.array_values(part.array.__arrow_array__())
    # NumPy's kinds "m" and "M" are durations and date-times.
    elif dtype.kind in "mM" and hasattr(part.array, "asi8"):
        return _pandas_times(part)
    else:
        values = part.tolist()
    for row in np.flatnonzero(part.isna().to_numpy(dtype=bool)).tolist():
        values[row] = None
    return values if _PLAIN.issuperset(map(type, values)) else list(map(cell_value, values))


def _pandas_times(series: Any) -> list[Any]:
    """Convert a column of durations or date-times from the integers that pandas stores."""
    array = series.array
    pairs = zip(array.asi8.tolist(), array.isna().tolist(), strict=True)
    counts = [None if is_missing else count for count, is_missing in pairs]
    if series.dtype.kind == "m":
        return arrow_values.durations(counts, array.unit)
    zone = array.tz
    name = "UTC" if is_plain_utc(zone) else zone_name(zone)
    if zone is None or is_plain_utc(zone) or name not in (None, "UTC"):
        return arrow_values.moments(counts, array.unit, name or "")
    # The zone has no usable name, so pandas' own objects are converted later.
    return list(series.tolist())
