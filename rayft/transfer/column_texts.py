"""Writes whole columns of Arrow as text, for the lines of CSV and JSON Lines.

Arrow's kernels join, and write integers, Booleans and the strings that need no escape. The other
cells go through the function that defines the format, so both ways give the same text.
"""

import json
from collections.abc import Callable, Iterable
from typing import Any, Final

from rayft.actors.base.json_values import json_value
from rayft.frames.extras import arrow, compute
from rayft.graph.values.arrow_texts import text_buffers
from rayft.transfer.typed_text import text_of

Array = Any  # a ``pyarrow.Array``

_TEXT: Final = "large_string"  # by its name, since commands are imported without pyarrow
_ESCAPED_IN_JSON: Final = r'["\\\x00-\x1f]'
encode_json: Final = json.JSONEncoder(ensure_ascii=False).encode


def texts_of(texts: Iterable[str | None]) -> Array:
    return arrow.array(texts, _TEXT)


def joined(*parts: Array | str) -> Array:
    """Concatenate the parts in each row. A row is null if one of its parts is."""
    arguments = [arrow.scalar(part, _TEXT) if isinstance(part, str) else part for part in parts]
    return compute.binary_join_element_wise(*arguments, arrow.scalar("", _TEXT))


def where(rows: Array, texts: Array | str) -> Array:
    """The texts in the rows of a mask, and null in the others."""
    kept = arrow.scalar(texts, _TEXT) if isinstance(texts, str) else texts
    return compute.if_else(rows, kept, arrow.scalar(None, _TEXT))


def whole_text(texts: Array) -> str:
    """Concatenate all rows, of which none is null."""
    return text_buffers(texts)[1].tobytes().decode()


def joined_members(lists: Array, write: Callable[[Array], Array], delimiter: str) -> Array:
    """Join the texts that ``write`` gives the members of each list."""
    members = write(lists.values)
    texts = arrow.ListArray.from_arrays(lists.offsets, members, mask=lists.is_null())
    return compute.binary_join(texts, arrow.scalar(delimiter, _TEXT))


def rewritten(texts: Array, rows: Array, values: Array, write: Callable[[Any], str]) -> Array:
    """Replace the texts in the rows of a mask by what ``write`` makes of their values."""
    rows = rows.fill_null(False)
    if not rows.true_count:
        return texts
    others = texts_of(list(map(write, values.filter(rows).to_pylist())))
    return compute.replace_with_mask(texts, rows, others)


def scalar_texts(values: Array) -> Array:
    """Apply ``text_of`` to Booleans, numbers or strings. Nulls stay."""
    if not arrow.types.is_floating(values.type):
        return values.cast(_TEXT)
    # Arrow has its own rules for exponents, and for floats without a fraction.
    numbers = values.to_numpy(zero_copy_only=False).tolist()
    texts = arrow.array(list(map(repr, numbers)), _TEXT, mask=values.is_null().to_numpy(False))
    return rewritten(texts, compute.invert(compute.is_finite(values)), values, text_of)


def json_texts(values: Array) -> Array:
    """Write Booleans, numbers, strings or lists of them as JSON. Nulls stay."""
    if arrow.types.is_list(values.type):
        members = joined_members(values, lambda one: json_texts(one).fill_null("null"), ", ")
        return joined("[", members, "]")
    texts = scalar_texts(values)
    if arrow.types.is_floating(values.type):
        return rewritten(texts, compute.invert(compute.is_finite(values)), values, json_text)
    if arrow.types.is_string(values.type) or arrow.types.is_large_string(values.type):
        special = compute.match_substring_regex(texts, _ESCAPED_IN_JSON)
        return rewritten(joined('"', texts, '"'), special, values, encode_json)
    return texts


def json_text(value: Any) -> str:
    return encode_json(json_value(value))
