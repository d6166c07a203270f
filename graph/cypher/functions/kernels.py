"""Fast forms of scalar functions, which compute a whole column with Arrow or NumPy.

Such a form is called a *kernel*. A function's declaration names it, as ``toLower`` does by
``kernel="lower"``, and the evaluator tries ``called("lower", ...)`` for a long column. A kernel
answers only for inputs on which it is known to equal the function's plain definition. For any other
input, and for one that would raise an error, it returns None, and the plain function runs row by
row.

The tables at the end list the kernels:

* One in ``KERNELS`` gets the context, the first argument as a column without nulls, and the other
  arguments as constants that are not null, as in ``left(n.name, 3)``.
* One in ``OF_COLUMNS`` also gets the call's node in the syntax tree, and all arguments as columns,
  as in ``left(n.name, n.count)``. A constant is then a column of one row.

The other public functions do the same for operators on strings, such as ``+``, ``<`` and IN.
"""

import hashlib
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import numpy as np
import pyarrow as pa
from pyarrow import compute

from rayft.graph.cypher.expressions.basic import has_nulls
from rayft.graph.cypher.functions import (
    distance_kernels,
    list_kernels,
    substring_kernels,
    temporal_kernels,
)
from rayft.graph.cypher.functions.strings import BLANKS
from rayft.graph.cypher.runtime.evaluation import Context, counted_lists
from rayft.graph.cypher.runtime.value_arithmetic import float_text
from rayft.graph.values import arrow_texts
from rayft.graph.values.arrays import pieces
from rayft.graph.values.arrow_texts import (
    TEXT_BYTES_MAX,
    Array,
    byte_lengths,
    from_numbers,
    from_strings,
    is_ascii,
    scalar,
    taken,
    text_array,
    text_bytes,
    to_numpy,
    to_vector,
    where_present,
)
from rayft.graph.values.nested.list_operations import COPIED_ELEMENTS_MAX
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.references import boxed
from rayft.graph.values.regex_subset import in_re2
from rayft.graph.values.temporal.vector import TemporalType
from rayft.graph.values.vector import Kind, Vector

Kernel = Callable[..., Vector | None]

# A regular expression takes this many bytes between two checks of the deadline.
_MATCHED_BYTES = 256 * 1024  # tuning only; tests vary it from 1 to 64
# These positions are beyond the end of every string, and Arrow's arithmetic on them is safe.
_POSITION_MAX = 2**20
_DIGITS_MAX = 60
_COMPARISONS = {
    "=": "equal",
    "<>": "not_equal",
    "<": "less",
    "<=": "less_equal",
    ">": "greater",
    ">=": "greater_equal",
}


def called(
    name: str,
    context: Context,
    arguments: Sequence[Vector],
    *,
    handles_nulls: bool = False,
    node: object = None,
) -> Vector | None:
    """Run the kernel ``name``, or return None if it does not apply to these arguments.

    ``node`` is the function call in the syntax tree. ``handles_nulls`` says that the function need
    not give null for a null argument.
    """
    is_distance = name in distance_kernels.KERNELS
    if handles_nulls and not is_distance and any(map(has_nulls, arguments)):
        return None
    context.deadline_check()
    # A distance, or a call with a column among its later arguments, needs ``OF_COLUMNS``.
    if is_distance or any(len(each) > 1 for each in arguments[1:]):
        kinds = [each.kind for each in arguments]
        expected_kinds = [Kind.STRING] * (3 if name == "replace" else 2)
        if name in substring_kernels.CUTS:
            expected_kinds[1:] = [Kind.INT] * len(kinds[1:])
        if name not in OF_COLUMNS or kinds != expected_kinds:
            return None
        return where_present(arguments, partial(OF_COLUMNS[name], context, node))
    constants = [boxed(each.slice(0, 1))[0] for each in arguments[1:]]
    if not all(map(_is_int_or_text, constants)):
        return None
    if name in _STRING_KERNELS and arguments[0].kind is not Kind.STRING:
        return None
    return where_present(arguments[:1], lambda column: KERNELS[name](context, column, *constants))


def _is_int_or_text(constant: Any) -> bool:
    return from_strings([constant]) is not None if type(constant) is str else type(constant) is int


def _string_kernel(operation: Callable[..., Array | None], *types: type) -> Kernel:
    """Make a kernel from an operation on an array of strings, and on constants of ``types``."""

    def kernel(context: Context, column: Vector, *constants: Any) -> Vector | None:
        if tuple(map(type, constants)) != types[: len(constants)]:
            return None
        if any(type(each) is int and not 0 <= each <= _POSITION_MAX for each in constants):
            return None
        if (texts := text_array(column)) is None:
            return None
        return _checked_vector(operation(texts, *constants), context)

    return kernel


def _checked_vector(array: Array | None, context: Context) -> Vector | None:
    """Convert an Arrow array to a vector, after checking that its memory fits the budget."""
    if array is None:
        return None
    context.budget.expect(array.nbytes)
    return to_vector(array)


def _fits(texts: Array, factor: int) -> bool:
    """Whether the strings may grow by this factor."""
    return len(text_bytes(texts)) * factor <= 4 * arrow_texts.KERNEL_BYTES_MAX


def _lengths(texts: Array) -> Array:
    return from_numbers(byte_lengths(texts)) if is_ascii(texts) else compute.utf8_length(texts)


def _length(context: Context, column: Vector) -> Vector | None:
    """Measure strings in Arrow. Return None for Python strings, which store their lengths."""
    return None if type(column) is Vector else _string_kernel(_lengths)(context, column)


def _sliced(texts: Array, start: int, stop: int = _POSITION_MAX) -> Array:
    if is_ascii(texts):
        return compute.binary_slice(texts.view(pa.large_binary()), start, stop).view(texts.type)
    return compute.utf8_slice_codeunits(texts, start, stop)


def _substring(texts: Array, start: int, length: int = _POSITION_MAX) -> Array:
    return _sliced(texts, start, start + length)


def _right(texts: Array, length: int) -> Array | None:
    return _sliced(texts, -length) if length else None


def _reverse(texts: Array) -> Array:
    if is_ascii(texts):
        return compute.binary_reverse(texts.view(pa.large_binary())).view(texts.type)
    return compute.utf8_reverse(texts)


def _trimmed(trim: Callable[..., Array], texts: Array, characters: str = BLANKS) -> Array | None:
    return trim(texts, characters) if characters else None


def _replace(texts: Array, old: str, new: str) -> Array | None:
    if not old or not _fits(texts, 1 + len(new.encode()) // len(old)):
        return None
    return compute.replace_substring(texts, old, new)


def _padded(pad: Callable[..., Array], texts: Array, width: int, fill: str = " ") -> Array | None:
    if len(fill) != 1 or width > TEXT_BYTES_MAX // 4:
        return None
    return pad(texts, width, fill) if width * len(texts) <= arrow_texts.KERNEL_BYTES_MAX else None


def _index_of(texts: Array, part: str) -> Array | None:
    return compute.find_substring(texts, part) if part and is_ascii(texts) else None  # in bytes


def _parse_numbers(kind: Any, texts: Array) -> Array | None:
    """Parse numbers that have only digits, a minus sign and a point."""
    data = text_bytes(texts)
    # The only other character in this range is the slash, which Arrow refuses.
    is_numeral = len(data) and data.min() >= ord("-") and data.max() <= ord("9")
    if not is_numeral or byte_lengths(texts).max() > _DIGITS_MAX:
        return None
    try:
        return texts.cast(kind)
    except pa.ArrowInvalid:
        return None


def _float_kernel(name: str) -> Kernel:
    """Make a kernel from a function that Arrow and Python both take from the C library."""

    def kernel(context: Context, column: Vector) -> Vector | None:
        if column.kind not in (Kind.INT, Kind.FLOAT):
            return None
        numbers = from_numbers(column.data.astype(np.float64, copy=False))
        results = to_vector(compute.call_function(name, [numbers]))
        return results if results is not None and np.isfinite(results.data).all() else None

    return kernel


def _digests(algorithm: str, context: Context, column: Vector) -> Vector | None:
    """Hash each list of strings."""
    joined = list_kernels.joined(context, column, "")
    if joined is None or (texts := text_array(joined)) is None:
        return None
    hashed: Callable[[bytes], Any] = partial(hashlib.new, algorithm, usedforsecurity=False)
    digests = [hashed(data).hexdigest() for data in to_numpy(texts.view(pa.large_binary()))]
    return _checked_vector(from_strings(digests), context)


def _to_string(context: Context, column: Vector) -> Vector | None:
    if column.kind is Kind.STRING:
        return column
    if column.kind is Kind.OBJECT:
        return temporal_kernels.iso_texts(context, column)
    return _checked_vector(number_texts(column), context)


def number_texts(column: Vector) -> Array | None:
    """Write numbers as ``toString`` does."""
    if column.kind not in (Kind.INT, Kind.FLOAT):
        return None
    if column.kind is Kind.INT:
        return from_numbers(column.data).cast(pa.large_string())
    magnitudes = np.abs(column.data)
    # Arrow writes whole, tiny and huge floats in another way than Cypher. Those are written one by
    # one.
    is_irregular = ~((magnitudes >= 1e-3) & (magnitudes < 1e7)) | (
        magnitudes == np.floor(magnitudes)
    )
    texts = from_numbers(column.data).cast(pa.large_string())
    if not is_irregular.any():
        return texts
    written = from_strings(list(map(float_text, column.data[is_irregular].tolist())))
    # Append the rewritten texts to the array, and point their rows to them.
    places = np.where(
        is_irregular, len(is_irregular) + is_irregular.cumsum() - 1, np.arange(len(is_irregular))
    )
    return written and taken(pa.concat_arrays([texts, written]), places)


def _split(context: Context, column: Vector, delimiter: Any) -> Vector | None:
    if type(delimiter) is not str or not delimiter or (texts := text_array(column)) is None:
        return None
    if len(text_bytes(texts)) > 8 * COPIED_ELEMENTS_MAX * len(delimiter):
        return None
    lists = compute.split_pattern(texts, delimiter)
    if (parts := _checked_vector(lists.values, context)) is None:
        return None
    sizes = np.diff(to_numpy(lists.offsets)).astype(np.int64)
    return counted_lists(ListVector.of_elements(sizes, parts), context)


def _in_pieces(operation: Callable[[Array], Array], texts: Array, context: Context) -> Array:
    """Apply an operation to batches of the strings, and check the deadline before each."""
    results = []
    for rows in pieces(byte_lengths(texts), _MATCHED_BYTES):
        context.deadline_check()
        results.append(operation(texts[rows]))
    return pa.concat_arrays(results)


def _texts_and_re2_pattern(
    column: Vector, pattern: Any, *, is_whole: bool
) -> tuple[Array, str] | None:
    """Return the strings in Arrow and the pattern in RE2's syntax, or None if RE2 is unsuitable."""
    translated = in_re2(pattern, is_whole=is_whole) if type(pattern) is str else None
    if translated is None or (texts := text_array(column)) is None:
        return None
    # Without (?u), Java ignores the case of ASCII letters only.
    return None if translated.ignores_case and not is_ascii(texts) else (texts, translated.text)


def _matches(context: Context, column: Vector, pattern: Any) -> Vector | None:
    if (prepared := _texts_and_re2_pattern(column, pattern, is_whole=True)) is None:
        return None
    match = partial(compute.match_substring_regex, pattern=prepared[1])
    return to_vector(_in_pieces(match, prepared[0], context))


def _regex_replace(context: Context, column: Vector, pattern: Any, new: Any) -> Vector | None:
    if type(new) is not str or "$" in new or "\\" in new:
        return None
    prepared = _texts_and_re2_pattern(column, pattern, is_whole=False)
    if prepared is None or not _fits(prepared[0], 1 + len(new.encode())):
        return None
    replace = partial(compute.replace_substring_regex, pattern=prepared[1], replacement=new)
    return _checked_vector(_in_pieces(replace, prepared[0], context), context)


def joined_texts(context: Context, left: Vector, right: Vector) -> Vector | None:
    """Evaluate ``left + right`` for strings, or a string and a number. One may be a constant."""
    sides: list[Array] = [number_texts(side) or text_array(side) for side in (left, right)]
    if any(side is None for side in sides):
        return None
    length = max(map(len, sides))
    if sum([side.nbytes * length // len(side) for side in sides]) > arrow_texts.KERNEL_BYTES_MAX:
        return None
    operands = [side if len(side) == length else side[0] for side in sides]
    return _checked_vector(compute.binary_join_element_wise(*operands, scalar("")), context)


def compared_texts(operator: str, left: Vector, right: Vector) -> Vector | None:
    """Compare strings. The order of UTF-8 is that of code points, as in Python."""
    sides: list[Array] = [text_array(left), text_array(right)]
    if any(side is None for side in sides):
        return None
    length = max(map(len, sides))
    operands = [side if len(side) == length else side[0] for side in sides]
    return to_vector(compute.call_function(_COMPARISONS[operator], operands))


def text_order(column: Vector, one: Vector) -> Vector | None:
    """Compare each string with ``one``: -1 if it is less, 0 if equal, and 1 if greater."""
    if (texts := text_array(column)) is None or (bound := text_array(one)) is None:
        return None
    is_greater = to_numpy(compute.greater(texts, bound[0]))
    is_less = ~is_greater & ~to_numpy(compute.equal(texts, bound[0]))
    return Vector(Kind.INT, np.subtract(is_greater, is_less, dtype=np.int64))


def among_texts(members: list[str], column: Vector) -> Vector | None:
    """Test whether each string is one of ``members``."""
    if (wanted := from_strings(members)) is None or (texts := text_array(column)) is None:
        return None
    return to_vector(compute.is_in(texts, wanted))


def distinct_texts(column: Vector) -> Vector | None:
    present = column.take(~column.null_mask())
    texts = text_array(present) if len(present) else None
    return None if texts is None else to_vector(texts.dictionary_encode().dictionary)


def text_places(members: Vector, column: Vector) -> Vector | None:
    """Find the position of each string among ``members``, or -1."""
    if (wanted := text_array(members)) is None or (texts := text_array(column)) is None:
        return None
    places = compute.index_in(texts, wanted)
    return to_vector(compute.coalesce(places, from_numbers(np.array([-1], np.int32))[0]))


def text_ranks(column: Vector) -> Vector | None:
    """Number strings in ascending order, from 1 on. Equal strings get the same number."""
    if (texts := text_array(column)) is None:
        return None
    return to_vector(compute.rank(texts, tiebreaker="dense").cast(pa.int64()))


def extreme_text(column: Vector, is_greatest: bool) -> Vector | None:
    """The first or the last of strings without nulls, as a vector of one row."""
    if (texts := text_array(column)) is None:
        return None
    return Vector.constant(compute.min_max(texts)[int(is_greatest)].as_py(), 1)


_STRING_KERNELS: dict[str, Kernel] = {
    "lower": _string_kernel(partial(arrow_texts.in_case, case=str.lower)),
    "upper": _string_kernel(partial(arrow_texts.in_case, case=str.upper)),
    "length": _length,
    "trim": _string_kernel(partial(_trimmed, compute.utf8_trim)),
    "btrim": _string_kernel(partial(_trimmed, compute.utf8_trim), str),
    "ltrim": _string_kernel(partial(_trimmed, compute.utf8_ltrim), str),
    "rtrim": _string_kernel(partial(_trimmed, compute.utf8_rtrim), str),
    "substring": _string_kernel(_substring, int, int),
    "left": _string_kernel(lambda texts, length: _sliced(texts, 0, length), int),
    "right": _string_kernel(_right, int),
    "reverse": _string_kernel(_reverse),
    "replace": _string_kernel(_replace, str, str),
    "left_pad": _string_kernel(partial(_padded, compute.utf8_lpad), int, str),
    "right_pad": _string_kernel(partial(_padded, compute.utf8_rpad), int, str),
    "index_of": _string_kernel(_index_of, str),
    "starts_with": _string_kernel(compute.starts_with, str),
    "ends_with": _string_kernel(compute.ends_with, str),
    "contains": _string_kernel(compute.match_substring, str),
    "to_integer": _string_kernel(partial(_parse_numbers, pa.int64())),
    "to_float": _string_kernel(partial(_parse_numbers, pa.float64())),
    "parse_date": partial(temporal_kernels.parsed, TemporalType.DATE),
    "parse_datetime": partial(temporal_kernels.parsed, TemporalType.ZONED_DATETIME),
    "parse_localdatetime": partial(temporal_kernels.parsed, TemporalType.LOCAL_DATETIME),
}
OF_COLUMNS: dict[str, Kernel] = {
    **distance_kernels.KERNELS,
    **substring_kernels.SEARCHES,
    **substring_kernels.CUTS,
}
KERNELS: dict[str, Kernel] = {
    **_STRING_KERNELS,
    "to_string": _to_string,
    "split": _split,
    "matches": _matches,
    "regex_replace": _regex_replace,
    **{name: partial(_digests, name) for name in ("md5", "sha1", "sha256", "sha384", "sha512")},
    **{name: _float_kernel(name) for name in ("ln", "log10", "exp", "sin", "cos", "tan")},
    "format_temporal": temporal_kernels.formatted,
    "join": list_kernels.joined,
    "sum": list_kernels.sums,
    "average": list_kernels.averages,
    "greatest": partial(list_kernels.extremes, np.maximum),
    "least": partial(list_kernels.extremes, np.minimum),
    "sort": list_kernels.ordered,
    "distinct": list_kernels.without_repeats,
}
