"""Estimates how unlikely it is that a column's values fit a key by chance, in bits.

The key itself shows what chance would give. If the *neighbours* of the values fit too, such as 18
for 17 or ``CB`` for ``CA``, then any similar value would have fitted, and the fit says nothing.
"""

import math
import string
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress
from typing import Final

import numpy as np

from rayft.frames.text_cells import in_utf8
from rayft.frames.text_hashes import text_hashes
from rayft.graph.values.vector import IntArray
from rayft.transfer.mapping.targets import Target

_SURPRISE_MAX: Final = 14  # values are not independent, so more of them do not give certainty
# People choose the same codes for different things, such as CA for a state and a country. So a key
# loses this much evidence, times the fraction of all similar codes that it has.
_CROWDED: Final = 24
_PROBED_VALUES: Final = 40
# The evidence of text as such, of one letter before a counter as in C001, and of a longer prefix.
_TEXT: Final = 2
_LETTER_PREFIX: Final = 6
_PREFIX: Final = 10
_FEW_MAX: Final = 2  # the most evidence of single letters, or of one or two numbers
_LARGE: Final = 2_200  # smaller numbers, which include years, are in many unrelated columns
_MAGNITUDE: Final = 1  # the evidence that larger ones have the size of the ids
_SPREAD_MIN: Final = -2
_SPREAD_MAX: Final = 4
_DENSITY_MIN: Final = 0.8  # a counter has lost few of its numbers
_ALPHABETS: Final = (string.digits, string.ascii_lowercase, string.ascii_uppercase)


def surprise(samples: Sequence[str], target: Target) -> float:
    """Return how unlikely it is, in bits, that the sampled values match the target by chance."""
    texts = list(compress(samples, target.has(_hashes(samples)))) or samples
    texts = texts[:_PROBED_VALUES]
    are_numbers = 2 * sum(text.removeprefix("-").isdecimal() for text in texts) > len(texts)
    if not target.columns:  # the neighbours would have to be looked up in the graph
        if are_numbers:
            return 0
        return _TEXT if max(map(len, texts)) < 3 else _LETTER_PREFIX + _TEXT
    found = target.has(_hashes(_neighbours(texts)))
    hits = np.count_nonzero(found)
    # Laplace's rule of succession keeps the estimate above 0 and below 1.
    chance_of_a_fit = (hits + 1) / (len(found) + 2)
    bits = max(len(texts) * -math.log2(chance_of_a_fit) - _CROWDED * hits / max(len(found), 1), 0)
    if are_numbers:
        if all(len(text) < 5 and int(text) < _LARGE for text in texts if text.isdecimal()):
            return 0
        # One or two numbers may be round ones, or stand for "unknown".
        return min(_MAGNITUDE + bits, _FEW_MAX if len(texts) < 3 else _SURPRISE_MAX)
    if max(map(len, texts)) == 1:
        return min(bits, _FEW_MAX)
    prefix = min(len(text.rstrip(string.digits)) for text in texts if not text.isdecimal())
    if all(text[-1:].isdecimal() for text in texts):
        bits = max(bits, (_LETTER_PREFIX if prefix == 1 else _PREFIX) - _TEXT)
    return min(_TEXT + bits, _SURPRISE_MAX)


def _neighbours(texts: Sequence[str]) -> Iterator[str]:
    """Yield the texts that differ from one of ``texts`` in the last place that is not always 0."""
    zeros = min(len(text) - len(text.rstrip("0")) for text in texts)
    for text in filter(None, texts):
        place = max(len(text) - zeros - 1, 0)
        alphabet = next((one for one in _ALPHABETS if text[place] in one), string.ascii_lowercase)
        others = alphabet.replace(text[place], "")
        yield from (text[:place] + other + text[place + 1 :] for other in others)


def _hashes(texts: Iterable[str]) -> IntArray:
    """Hash texts, so that they can be compared with the hashes of a table's cells."""
    return text_hashes(*in_utf8(list(texts)))


def _numbers(target: Target) -> list[int]:
    """Return the numbers at the end of the target's sampled ids, if all have the same prefix."""
    texts = [text for table, name in target.columns for text in table.samples[name]]
    prefixes = {text.rstrip(string.digits) for text in texts}
    digits = [text.removeprefix(prefix) for prefix in list(prefixes)[:1] for text in texts]
    if len(prefixes) != 1 or not all(0 < len(text) < 20 for text in digits):
        return []
    return list(map(int, digits))


def is_counter(target: Target) -> bool:
    """Whether a target's ids are numbers that fill at least 1% of their range, such as F001."""
    numbers = _numbers(target)
    return bool(numbers) and 100 * target.row_count() >= max(numbers) - min(numbers)


def _reach(values: IntArray, target: Target) -> tuple[int, int]:
    """Return how many of the target's ids are among the values, and the row of the last one.

    Both are 0 unless the target is a counter in ascending order.
    """
    numbers = _numbers(target)
    if not is_counter(target) or numbers != sorted(numbers):
        return 0, 0
    cells = np.concatenate([table.cells(name) for table, name in target.columns])
    places = np.flatnonzero(np.isin(cells, values))
    return len(places), int(places.max(initial=-1)) + 1


def counts_from_start(values: IntArray, target: Target) -> bool:
    """Whether the values count up with few gaps, from 1 or from the target's first id."""
    count, reach = _reach(values, target)
    numbers = _numbers(target)
    if count and numbers[-1] - numbers[0] <= 2 * len(numbers) and count >= _DENSITY_MIN * reach:
        return True
    first = _hashes(map(str, range(1, min(len(values), 1_000) + 1)))
    return bool(np.isin(first, values).mean() >= _DENSITY_MIN)


def names_earlier_rows(cells: IntArray, keys: IntArray) -> bool:
    """Whether every cell that matches a key of its own table refers to an earlier row."""
    order = np.argsort(keys, kind="stable")
    rows = order[np.searchsorted(keys, cells, sorter=order).clip(max=len(keys) - 1)]
    return bool((rows < np.arange(len(cells)))[keys[rows] == cells].all())


def spread(values: IntArray, row_count: int, target: Target, *, is_named: bool) -> float:
    """The evidence from how far the values of ``row_count`` rows reach into a counter.

    References tend to reach its end. Unrelated numbers, such as ratings, end anywhere, and most
    often early. An early end is excused only if the column ``is_named`` after the target in full.
    """
    count, reach = _reach(values, target)
    if not count or count < 0.95 * len(values) - 1:
        return 0
    size = max(target.row_count(), reach)
    # Compare two explanations of why the last matched id is in row ``reach``: it is the largest of
    # ``draws`` uniform picks among all rows, or an unrelated number, which is likelier small.
    draws = min(row_count, 3 * count)
    if_reference = (reach / size) ** draws - ((reach - 1) / size) ** draws
    if_unrelated = 1 / (reach * (math.log(size) + 1))
    bits = math.log2(max(if_reference / if_unrelated, 2**_SPREAD_MIN))
    # References may favour the oldest rows, and a few rows say little.
    least = math.log2(reach / size) if row_count >= 2 * count or not is_named else 0
    return min(max(bits, least), _SPREAD_MAX)
