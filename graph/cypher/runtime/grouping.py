"""Assigns dense group numbers to rows by their key columns, consistently across chunks.

Each key column has a *coder*, which gives equivalent values (``semantics.group_key``: null = null,
NaN = NaN, 1 = 1.0, true is not 1) one small code, counted in order of first appearance. Several key
columns are combined by assigning a code to each pair of codes. So every step works on whole
vectors. Ids, numbers and stored strings are handled as integers (``integer_codes.py``), and other
strings need one dictionary lookup in C per row.

Used for GROUP BY (implicit in Cypher's projections), DISTINCT, UNION and aggregates over DISTINCT.

For the keys ``["b", "a", "b"]``, ``Grouper.assign`` returns the groups ``[0, 1, 0]``. A next chunk
``["a", "c"]`` gets ``[1, 2]``. Start reading at ``Grouper``, and then at ``_Coder.assign``, which
chooses a table by the type of the column.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise, repeat
from struct import Struct
from typing import Any

import numpy as np

from rayft.graph.cypher.runtime.evaluation import EvaluationBudget
from rayft.graph.cypher.runtime.integer_codes import Codes, Counter, IntegerCodes
from rayft.graph.values.arrow_texts import ArrowTexts
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.list_tables import ListTable
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import StructVector
from rayft.graph.values.references import (
    ELEMENTS_MAX,
    NodeRef,
    RelationshipRef,
    boxed,
    concat_values,
)
from rayft.graph.values.semantics import NAN_KEY, group_key
from rayft.graph.values.temporal.vector import TemporalType, TemporalVector
from rayft.graph.values.temporal.vector_fields import is_ordinary, order_keys
from rayft.graph.values.text_vector import TextVector, distinct_codes
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

# Up to this many rows, a dictionary is the faster way to remove duplicates.
_FIRST_ROWS = 512  # tuning only; tests vary it from 0 to 16
# The approximate bytes per group key: in tables of integers, and in a dictionary.
_CODED_KEY_BYTES = 56
_KEY_BYTES = 120
# A (group, code) pair is encoded as ``group * width + code``. The width grows with the number of
# codes while it is at most ``_NARROW_WIDTH``, or while groups times width is at most
# ``_SMALL_CELLS``. After that it is ``_FULL_WIDTH``, which is enough for any code.
_NARROW_WIDTH = 8  # tuning only; tests vary it from 1 to 4
_SMALL_CELLS = 1 << 22  # tuning only; tests vary it from 1 to 64
_FULL_WIDTH = 1 << 31
# The number of strings decoded in one batch. Other threads can run between batches.
_DECODED_AT_ONCE = 16_384  # tuning only; tests vary it from 1 to 16

_pack_float = Struct("=d").pack
_unpack_bits = Struct("=q").unpack
_NO_CODES: IntArray = np.zeros(0, dtype=np.int64)


def first_rows(groups: IntArray, before: int, after: int) -> IntArray:
    """The first row of each group in ``range(before, after)``. Each must occur in ``groups``."""
    count = after - before
    if len(groups) <= 8:
        listed = groups.tolist()
        return np.array([listed.index(group) for group in range(before, after)], dtype=np.int64)
    looked_at = 16 * count  # most often, all new groups are among the first rows
    while True:
        fresh = np.flatnonzero(groups[:looked_at] >= before)[::-1]
        first = np.full(count, -1, dtype=np.int64)
        # ``fresh`` is descending, and the last assignment wins, so each group gets its first row.
        first[groups[fresh] - before] = fresh
        if looked_at >= len(groups) or first.min() >= 0:
            return first
        looked_at = len(groups)


class _PairCodes:
    """Assigns a dense code to each pair of (group by the earlier keys, code of the next key).

    A pair is first encoded as ``group * width + code``, which is a small integer if there are few
    groups or few codes. While there is only one group, the next key's codes are used unchanged.
    """

    __slots__ = ("_counter", "_pairs", "_width")

    def __init__(self) -> None:
        self._counter = Counter()
        self._pairs = IntegerCodes(self._counter)
        self._width = 0

    def assign(
        self, groups: IntArray, group_count: int, codes: IntArray, code_count: int
    ) -> tuple[IntArray, int]:
        """The code of each row's pair, and the number of pairs so far."""
        if group_count <= 1:
            self._counter.count = code_count
            return codes, code_count
        if code_count > self._width:
            before = self._width
            width = max(code_count, 2 * self._width)
            if width > _NARROW_WIDTH and width * group_count > _SMALL_CELLS:
                width = _FULL_WIDTH
            self._width = width
            # The width has changed, so encode the known pairs anew. If there was only one group so
            # far, its pairs were never entered, and each keeps its code.
            if before:
                self._pairs.renumber(lambda pair: pair // before * width + pair % before)
            elif self._counter.count:
                of_first_group = np.arange(self._counter.count)
                self._pairs.restore(of_first_group, of_first_group)
        return self._pairs.assign(groups * self._width + codes), self._counter.count


class _Texts:
    """Numbers the strings of one dictionary in order of appearance, without decoding them."""

    __slots__ = ("_codes", "_counter", "_dictionary")

    def __init__(self, first: TextVector) -> None:
        self._dictionary = first.dictionary
        self._counter = Counter()
        self._codes = IntegerCodes(self._counter)

    @property
    def count(self) -> int:
        return self._counter.count

    @property
    def is_distinct(self) -> bool:
        return self._dictionary.is_distinct

    def takes(self, vector: Vector) -> bool:
        return isinstance(vector, TextVector) and vector.dictionary == self._dictionary

    def assign(self, vector: Any) -> IntArray:
        return self._codes.assign(vector.codes)

    def values(self) -> Iterator[Vector]:
        """Yield the distinct values seen so far in batches, ordered by their numbers."""
        codes, numbers = self._codes.entries()
        ordered = np.empty_like(codes)
        ordered[numbers] = codes
        for start in range(0, len(codes), _DECODED_AT_ONCE):
            yield TextVector(ordered[start : start + _DECODED_AT_ONCE], self._dictionary)


class _Composites:
    """Base class for numbering distinct lists, maps or temporal values by their components.

    All values must have the same layout as the vector ``model``.
    """

    __slots__ = ("_met", "count", "model")

    is_distinct = True

    def __init__(self, first: Vector) -> None:
        self.model: Any = first
        self.count = 0
        # The first occurrence of each distinct value, in the order of their numbers.
        self._met: list[Vector] = []

    def takes(self, vector: Vector) -> bool:
        """Whether ``vector`` has the layout of ``model``, so that this object can number it."""
        raise NotImplementedError

    def _numbers(self, vector: Any) -> tuple[IntArray, int]:
        """Return the number assigned to each value, and the count of distinct values so far."""
        raise NotImplementedError

    def assign(self, vector: Vector) -> IntArray:
        before = self.count
        numbers, self.count = self._numbers(vector)
        if self.count > before:
            self._met.append(vector.take(first_rows(numbers, before, self.count)))
        return numbers

    def values(self) -> Iterator[Vector]:
        """Yield the distinct values seen so far in batches, ordered by their numbers."""
        return iter(self._met)


class _Temporals(_Composites):
    """Numbers distinct temporal values by their sort keys. All share a type and a zone list."""

    __slots__ = ("_grouper", "_key_count")

    def __init__(self, first: TemporalVector) -> None:
        super().__init__(first)
        self._key_count = 1 if first.type is TemporalType.DATE else len(order_keys(first))
        self._grouper = Grouper(self._key_count, keeps_keys=False)

    def takes(self, vector: Vector) -> bool:
        form = self.model.type, self.model.zones
        return isinstance(vector, TemporalVector) and (vector.type, vector.zones) == form

    def _numbers(self, vector: TemporalVector) -> tuple[IntArray, int]:
        keys = [Vector(Kind.INT, key, vector.present) for key in order_keys(vector)]
        return self._grouper.assign(keys[: self._key_count], len(vector))


class _Structs(_Composites):
    """Numbers distinct maps, lists or paths of one shape, by grouping on their fields."""

    __slots__ = ("_grouper",)

    def __init__(self, first: StructVector) -> None:
        super().__init__(first)
        self._grouper = Grouper(1 + len(first.fields), keeps_keys=False)

    def takes(self, vector: Vector) -> bool:
        return bool(self.model.has_shape_of(vector))

    def _numbers(self, vector: StructVector) -> tuple[IntArray, int]:
        nulls = Vector(Kind.INT, vector.null_mask().astype(np.int64))
        fields = map(vector.field, range(len(vector.fields)))
        return self._grouper.assign([nulls, *fields], len(vector))


class _ListCodes(_Composites):
    """Numbers distinct lists. A list's hash key is the codes of its elements, packed as bytes.

    A list that several rows or consecutive chunks share is read only once.
    """

    __slots__ = ("_contents", "_elements", "_known", "_order", "_seen", "_table")

    def __init__(self, first: ListVector) -> None:
        super().__init__(first)
        self._elements = _Coder()
        self._contents = Codes(Counter())
        self._seen = Counter()
        self._order = IntegerCodes(self._seen)  # renumbers the lists in order of appearance
        self._table: ListTable | None = None
        # For each list in ``_table``: its code plus 1, or 0 if not yet read.
        self._known = _NO_CODES

    def takes(self, vector: Vector) -> bool:
        return isinstance(vector, ListVector)

    def _numbers(self, vector: ListVector) -> tuple[IntArray, int]:
        table = vector.table
        present = ~vector.null_mask()
        if table is not self._table:
            self._table, self._known = table, np.zeros(len(table.sizes), np.int64)
        missing = vector.numbers[(self._known.take(vector.numbers) == 0) & present]
        if len(missing):
            new = ListVector(distinct_codes(missing)[0], table)
            codes = []
            for _, elements in new.pieces(repeat(_DECODED_AT_ONCE)):
                table.check()
                codes.append(self._elements.assign(elements).astype(np.int32).tobytes())
            content = b"".join(codes)
            ends = pairwise([0, *(4 * new.sizes.cumsum()).tolist()])
            self._known[new.numbers] = 1 + self._contents.assign([content[a:b] for a, b in ends])
        return self._order.assign(self._known.take(vector.numbers) * present), self._seen.count


class _Coder:
    """Assigns a dense integer code to each distinct value of one key column.

    ``_source`` numbers the strings of one dictionary, or dates, lists or maps of one shape, without
    creating Python objects. Its numbers serve as the codes while the column has had no other
    values, and equal values get equal numbers. Otherwise each new value is decoded and entered in
    ``others``, and ``_decoded`` maps the source's number to the code.
    """

    __slots__ = ("_counter", "_decoded", "_integers", "_source", "others")

    def __init__(self) -> None:
        self._counter = Counter()
        # One table for each kind. A float that is not a whole number is keyed by its bits.
        self._integers: dict[Kind, IntegerCodes] = {}
        self.others = Codes(self._counter)
        self._source: _Texts | _Composites | None = None
        self._decoded: IntArray | None = _NO_CODES

    @property
    def count(self) -> int:
        return self._counter.count

    def assign(self, vector: Vector) -> IntArray:
        """The code of each element."""
        if not len(vector):
            return _NO_CODES
        if isinstance(vector, TextVector):
            return self._by_source(vector, _Texts)
        if (
            type(vector) is Vector
            and vector.kind is Kind.OBJECT
            and isinstance(self._source, _Composites)
            and len(vector) < NESTED_ROWS_MIN
        ):
            vector = self._source.model.adopted(vector) or vector
        if isinstance(vector, StructVector):
            return self._by_source(vector, _Structs)
        if isinstance(vector, ListVector) and vector.sizes.max() <= ELEMENTS_MAX:
            return self._by_source(vector, _ListCodes)
        if isinstance(vector, TemporalVector) and is_ordinary(vector):
            return self._by_source(vector, _Temporals)
        if self._decoded is None:
            self._decode_source()
        kind = vector.kind
        if isinstance(vector, ArrowTexts) and (encoded := vector.dictionary_encoded()):
            return self.others.assign(encoded[0]).take(encoded[1])
        if kind is Kind.STRING:
            return self.others.assign(vector.data.tolist())
        if kind is Kind.INT or kind is Kind.NODE or kind is Kind.RELATIONSHIP:
            return self._typed(self._of(kind), vector)
        if kind is Kind.BOOL and len(vector) > 8:
            return self._booleans(vector)
        if kind is Kind.FLOAT and len(vector) > 8:
            return self._floats(vector)
        return self._objects(boxed(vector))

    def first_values(self, vector: Vector) -> Vector | None:
        """Assign codes for the first chunk, and return its distinct values.

        Returns None unless the values are integers without nulls, or strings without a dictionary.
        """
        is_integer = vector.kind is Kind.INT and vector.valid is None
        if not is_integer and (vector.kind is not Kind.STRING or type(vector) is not Vector):
            return None
        values = dict.fromkeys(vector.data.tolist())
        distinct = Vector(vector.kind, np.fromiter(values, vector.data.dtype, len(values)))
        if is_integer:
            self._of(Kind.INT).restore(distinct.data, np.arange(len(values)))
        else:
            self.others.update(zip(values, range(len(values)), strict=True))
        self._counter.count = len(values)
        return distinct

    def _of(self, kind: Kind) -> IntegerCodes:
        """The table of codes for the integers of one kind, which is created on first use."""
        codes = self._integers.get(kind)
        if codes is None:
            codes = self._integers[kind] = IntegerCodes(self._counter)
        return codes

    def _by_source(self, vector: Vector, new_source: Any) -> IntArray:
        """Assign codes through ``_source``. The class ``new_source`` replaces one that is unfit."""
        source = self._source
        if source is None or not source.takes(vector) or self._was_distinct():
            if self._decoded is None:
                self._decode_source()
            source = self._source = new_source(vector)
            self._decoded = None if source.is_distinct and not self.count else _NO_CODES
        before = source.count
        numbers = source.assign(vector)
        if self._decoded is None:
            self._counter.count = source.count
            return numbers
        if (after := source.count) > before:
            if after > len(self._decoded):
                self._decoded = np.concatenate((self._decoded, np.empty(after, dtype=np.int64)))
            new = vector.take(first_rows(numbers, before, after))
            values = new.data.tolist()
            is_text = new.kind is Kind.STRING
            self._decoded[before:after] = (self.others.assign if is_text else self._objects)(values)
        return self._decoded.take(numbers)

    def _was_distinct(self) -> bool:
        """Whether the source's numbers serve as codes, but are no longer unique for each value.

        A compaction of the string dictionary can cause this.
        """
        return self._decoded is None and self._source is not None and not self._source.is_distinct

    def _decode_source(self) -> None:
        """Decode the source's values into ``others``, before values of another form arrive."""
        assert self._source is not None
        numbers = iter(range(self.count))
        for values in self._source.values():
            self.others.update(zip(map(group_key, values.data.tolist()), numbers, strict=False))
        self._source = None
        self._decoded = _NO_CODES

    def _objects(self, values: list[Any]) -> IntArray:
        """Assign codes to Python values. An object that several rows share is looked up once."""
        known = dict(zip(map(id, values), values, strict=True))
        codes = {identity: self._code(value) for identity, value in known.items()}
        return np.fromiter(map(codes.__getitem__, map(id, values)), np.int64, len(values))

    def _booleans(self, vector: Vector) -> IntArray:
        """Assign codes to booleans. False, true and null are numbered 0, 1 and 2 on the way."""
        numbers = vector.data.astype(np.int64)
        if vector.valid is not None:
            numbers[~vector.valid] = 2
        rows = sorted({int((numbers == number).argmax()) for number in range(3)})
        codes = np.empty(3, dtype=np.int64)
        codes[numbers[rows]] = self._objects(vector.take(np.array(rows)).to_list())
        return codes.take(numbers)

    def _floats(self, vector: Vector) -> IntArray:
        """Assign codes to floats.

        A whole number is entered as an integer, so that 1.0 and 1 get the same code. Other numbers
        are entered by their bits. NaN and null each have one entry in ``others``.
        """
        data = vector.data
        present: BoolArray = np.ones(len(data), np.bool_) if vector.valid is None else vector.valid
        is_whole = (np.abs(data) < 2.0**63) & (np.floor(data) == data) & present
        nan = np.isnan(data) & present
        is_other_number = present & ~is_whole & ~nan
        codes = np.empty(len(data), dtype=np.int64)
        before = self.count
        parts = (
            (is_whole, self._of(Kind.INT), data[is_whole].astype(np.int64)),
            (is_other_number, self._of(Kind.FLOAT), data[is_other_number].view(np.int64)),
        )
        special_keys = [
            (rows, key) for rows, key in ((nan, NAN_KEY), (~present, None)) if rows.any()
        ]
        for rows, table, values in parts:
            codes[rows] = table.assign(values)
        for rows, key in special_keys:
            codes[rows] = self.others[key]
        if self.count - before < 2 or is_whole.all() or is_other_number.all():
            return codes
        # New codes were assigned table by table. Renumber them in order of first appearance.
        first = first_rows(codes, before, self.count)
        is_first = np.zeros(len(data), np.bool_)
        is_first[first], is_new = True, codes >= before
        codes[is_new] = is_first.cumsum().take(first).take(codes[is_new] - before) + (before - 1)
        for rows, table, values in parts:
            table.recode(values[is_first[rows]], codes[rows & is_first])
        self.others.update((key, codes.item(rows.argmax())) for rows, key in special_keys)
        return codes

    def _typed(self, codes: IntegerCodes, vector: Vector) -> IntArray:
        """Assign codes to integers or entity ids from the table ``codes``, and one to null."""
        valid = vector.valid
        if valid is None or valid.all():
            return codes.assign(vector.data)
        first_null = int(valid.argmin())
        if None not in self.others:  # the values before the first null get their codes first
            codes.assign(vector.data[:first_null])
        found = np.full(len(valid), self.others[None], dtype=np.int64)
        rows = np.flatnonzero(valid)
        found[rows] = codes.assign(vector.data.take(rows))
        return found

    def _code(self, value: Any) -> int:
        """The code of one Python value, from the same table as in a column of its type."""
        cls = type(value)
        if cls is int:
            return self._of(Kind.INT).code(value)
        if cls is NodeRef:
            return self._of(Kind.NODE).code(value.id)
        if cls is RelationshipRef:
            return self._of(Kind.RELATIONSHIP).code(value.id)
        if cls is float and value.is_integer() and abs(value) < 2.0**63:
            return self._of(Kind.INT).code(int(value))
        if cls is float and value == value:
            return self._of(Kind.FLOAT).code(_unpack_bits(_pack_float(value))[0])
        return self.others[group_key(value)]


class Grouper:
    """Assigns a group number to each row by its keys. ``keeps_keys`` also stores the keys."""

    def __init__(
        self, key_count: int, budget: EvaluationBudget | None = None, *, keeps_keys: bool = True
    ) -> None:
        self._coders = [_Coder() for _ in range(key_count)]
        # Stage ``i`` combines the groups by keys 0 to ``i`` with key ``i + 1``.
        self._stages = [_PairCodes() for _ in range(key_count - 1)]
        self._pieces: list[list[Vector]] = [[] for _ in range(key_count)]
        self._keeps_keys = keeps_keys
        self._budget = budget
        self.size_bytes = 0  # an estimate, which is charged if there is a budget
        self.group_count = 0 if key_count else 1

    def assign(self, keys: Sequence[Vector], length: int) -> tuple[IntArray, int]:
        """Return the group number of each row, and the number of groups so far.

        Groups are numbered from 0. Without keys all rows are group 0.

        Raises:
            LimitError: the groups use up the budget.
        """
        assert len(keys) == len(self._coders), "as many keys as announced"
        if not keys:
            return np.zeros(length, dtype=np.int64), 1
        if not length:
            return _NO_CODES, self.group_count
        groups = self._coders[0].assign(keys[0])
        count = self._coders[0].count
        for coder, stage, key in zip(self._coders[1:], self._stages, keys[1:], strict=True):
            codes = coder.assign(key)
            groups, count = stage.assign(groups, count, codes, coder.count)
        before = self.group_count
        self.group_count = count
        if self.group_count > before:
            self._remember(keys, groups, before)
        return groups, self.group_count

    def first_values(self, keys: Sequence[Vector]) -> Vector | None:
        """Return the distinct values of a small first chunk that has a single key column.

        This is a fast path for DISTINCT. Returns None if it does not apply.
        """
        if len(keys) != 1 or self.group_count or len(keys[0]) > _FIRST_ROWS:
            return None
        values = self._coders[0].first_values(keys[0])
        if values is not None:
            self.group_count = len(values)
            self._charge(self.group_count * _KEY_BYTES)
        return values

    def new_rows(self, keys: Sequence[Vector], length: int) -> IntArray:
        """Return the ascending positions of the rows that start a new group, for DISTINCT."""
        before = self.group_count
        groups, after = self.assign(keys, length)
        return _NO_CODES if after == before else first_rows(groups, before, after)

    def _remember(self, keys: Sequence[Vector], groups: IntArray, before: int) -> None:
        """Charge the memory of the groups from number ``before`` on, and store their keys."""
        size = sum([_CODED_KEY_BYTES if _is_coded(key) else _KEY_BYTES for key in keys])
        self._charge((self.group_count - before) * size)
        if not self._keeps_keys:
            return
        rows = first_rows(groups, before, self.group_count)
        assert rows.min() >= 0, "every new group has a row"
        for pieces, key in zip(self._pieces, keys, strict=True):
            pieces.append(key.take(rows))

    def _charge(self, size_bytes: int) -> None:
        if self._budget is not None:
            self._budget.charge(size_bytes)
        self.size_bytes += size_bytes

    def close(self) -> None:
        """Release the grouper's memory from the budget, after its last use."""
        if self._budget is not None:
            self._budget.release(self.size_bytes)
        self.size_bytes = 0

    def pieces(self, key: int) -> Sequence[Vector]:
        """The values of key column ``key``, one per group, as a sequence of vectors."""
        return self._pieces[key]

    def key_columns(self) -> list[Vector]:
        """Return one vector per key column, holding the first value seen in each group."""
        return [concat_values(pieces) for pieces in self._pieces]


class RowGrouper(Grouper):
    """A grouper that puts each row in its own group, regardless of its keys."""

    def assign(self, keys: Sequence[Vector], length: int) -> tuple[IntArray, int]:
        for pieces, key in zip(self._pieces, keys, strict=True):
            pieces.append(key)
        self.group_count += length
        return np.arange(self.group_count - length, self.group_count), self.group_count


def _is_coded(key: Vector) -> bool:
    return key.typed or (isinstance(key, TextVector) and key.dictionary.is_distinct)


def value_counts(values: Vector) -> list[int]:
    """Count the occurrences of each distinct non-null value. Stored strings are not decoded."""
    if isinstance(values, TextVector) and values.dictionary.is_distinct:
        codes = values.codes
    else:
        codes = values.data if values.typed else Grouper(1).assign([values], len(values))[0]
    return [*np.unique(codes[~values.null_mask()], return_counts=True)[1].tolist()]
