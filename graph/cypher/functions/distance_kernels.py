"""Computes edit distances and similarities for two whole columns of strings at once.

These are the vectorized forms (*kernels*, see ``kernels.py``) of functions such as the Levenshtein
and Hamming distances. ``letters.py`` turns the strings into arrays. A kernel returns None
for columns that it does not handle.

Levenshtein distances come from RapidFuzz. For the other measures, the pairs of strings are grouped
by their *width*: the length of the longer string, rounded up to an odd number. The strings of a
group become a matrix with one row per character position and one column per string, so that one
NumPy operation compares a position in all pairs. ``ours`` and ``theirs`` are the matrices of the
first and second argument. ``is_ours`` and ``is_theirs`` mark their cells that are not padding.

For example, ``"ab"`` and ``"abc"`` have the width 3. As first arguments they are the two columns of
a matrix with three rows, in which the last cell of ``"ab"`` is padding. The table ``KERNELS`` at
the end names the entry points. ``library/apoc/texts.py`` has the plain definition of each measure.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np
import numpy.typing as npt

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.functions.letters import Letters, letters_of
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.values.arrays import pieces
from rayft.graph.values.vector import IntArray, Kind, Vector

if TYPE_CHECKING:
    import rapidfuzz
else:
    rapidfuzz = LazyModule("rapidfuzz")

Array = npt.NDArray[Any]

# This many pairs of letters are compared between two checks of the deadline.
_COMPARED_MAX = 1 << 22  # tuning only; tests vary it from 1 to 256
# A step takes one position of many strings, which pays for this many letters.
_LETTERS_PER_STEP_MIN = 40  # tuning only; tests vary it from 0 to 2


def _run_measure(measure: Any, kind: Kind, context: Context, node: object, *columns: Vector) -> Any:
    """Convert two columns to ``Letters``, and return their ``measure`` as a vector of ``kind``."""
    length = max(map(len, columns))
    sides = [
        letters_of(context, (node, position), column, length, as_words=measure is dice)
        for position, column in enumerate(columns)
    ]
    results = measure(context, *sides) if all(sides) else None
    return None if results is None else Vector(kind, results)


def levenshtein(context: Context, first: Letters, second: Letters) -> Array:
    distances = np.empty(len(first.lengths), np.int64)
    scorer = rapidfuzz.distance.Levenshtein.distance
    for rows in pieces(first.lengths * second.lengths // 16, _COMPARED_MAX):  # many in one step
        context.deadline_check()
        strings = [side.strings.data.take(side.places[rows]).tolist() for side in (first, second)]
        distances[rows] = rapidfuzz.process.cpdist(*strings, scorer=scorer, dtype=np.int64)
    return distances


def similarity(context: Context, first: Letters, second: Letters) -> Array:
    longer = np.maximum(first.lengths, second.lengths)
    divisors = np.maximum(longer, 1)
    kept_counts = divisors - levenshtein(context, first, second)
    return np.divide(kept_counts, divisors)


def fuzzy(context: Context, first: Letters, second: Letters) -> Array:
    """Test whether the edit distance is at most 0, 1 or 2.

    The limit is 0 if the first string has under 3 characters, 1 if it has under 5, and else 2.
    """
    return np.less_equal(levenshtein(context, first, second), np.digitize(first.lengths, [3, 5]))


def hamming(context: Context, first: Letters, second: Letters) -> Array | None:
    """Count the differing positions. Return None if any pair differs in length."""
    lengths_match = (first.lengths == second.lengths).all()
    counts = _count_by_width(context, _differences, first, second) if lengths_match else None
    return None if counts is None else counts[0].astype(np.int64)


def _differences(ours: Array, exists: Array, theirs: Array, _: Array) -> list[Array]:
    return [(ours != theirs) & exists]


def _count_by_width(
    context: Context, count: Callable[..., list[Array]], first: Letters, second: Letters
) -> Array | None:
    """Count, for each pair of strings, the cells that the function ``count`` marks.

    ``count`` gets the matrices of one width, and returns up to three boolean matrices. The result
    has one row of totals for each of those. It is None if there are too few strings of each width
    for the matrices to pay off.
    """
    widths = np.maximum(first.lengths, second.lengths) | 1
    distinct_widths = np.flatnonzero(np.bincount(widths))
    if distinct_widths.sum() * _LETTERS_PER_STEP_MIN > widths.sum():
        return None
    counts = np.zeros((3, len(widths)))
    for width in distinct_widths.tolist():
        rows_of_width = np.flatnonzero(widths == width)
        step = max(_COMPARED_MAX // width**2, 1)
        for rows in np.split(rows_of_width, range(step, len(rows_of_width), step)):
            context.deadline_check()
            marked = count(*_matrices(first, rows, width), *_matrices(second, rows, width))
            for total, cells in zip(counts, marked, strict=False):
                total[rows] = cells.view(np.uint8).sum(0, np.min_scalar_type(width))
    return counts


def dice(context: Context, first: Letters, second: Letters) -> Array | None:
    """Compute the Dice coefficient: twice the shared bigrams, divided by all bigrams of both.

    A bigram is a pair of adjacent characters within a word.
    """
    if (counts := _count_by_width(context, _shared_bigrams, first, second)) is None:
        return None
    return np.asarray(2 * counts[0] / np.maximum(counts[1] + counts[2], 1))


def _shared_bigrams(ours: Array, is_ours: Array, theirs: Array, is_theirs: Array) -> list[Array]:
    """Mark our bigrams that have a match of their own, and all bigrams within the words of both."""
    bits = 8 * max(ours.itemsize, theirs.itemsize)
    ours, is_ours = _bigrams(ours, is_ours, bits)
    theirs, is_theirs = _bigrams(theirs, is_theirs, bits)
    width = len(ours)
    theirs = np.tile(theirs * is_theirs, (2, 1))
    # A bigram that occurs twice in our string must occur twice in theirs to match both times. So
    # count the equal bigrams of theirs, and subtract the equal ones that come earlier in ours.
    surplus = np.zeros(ours.shape, np.min_scalar_type(-width - 1))
    for shift in range(1, width + 1):
        surplus += (ours == theirs[shift : shift + width]).view(np.int8)
        surplus[shift:] -= (ours[shift:] == ours[:-shift]).view(np.int8)
    return [(surplus > 0) & is_ours, is_ours, is_theirs]


def _bigrams(letters: Array, exists: Array, bits: int) -> tuple[Array, Array]:
    """Number the bigrams, and mark those within words. The number 0 is that of two blanks."""
    in_word = exists & (letters != ord(" "))
    numbers = (letters ^ ord(" ")).astype(f"u{bits // 4}")
    return numbers[:-1] * (1 << bits) | numbers[1:], in_word[:-1] & in_word[1:]


def jaro_winkler(context: Context, first: Letters, second: Letters) -> Array | None:
    """Compute the Jaro-Winkler distance, which is 1 minus the similarity."""
    if (counts := _count_by_width(context, _jaro_matches, first, second)) is None:
        return None
    count, swapped, prefix = counts
    with np.errstate(invalid="ignore"):
        jaro = (count / first.lengths + count / second.lengths + (count - swapped / 2) / count) / 3
    boosted = np.where(jaro < 0.7, jaro, jaro + 0.1 * prefix * (1 - jaro))
    return np.where(count > 0, 1 - boosted, first.lengths + second.lengths > 0)


def _matrices(texts: Letters, rows: IntArray, width: int) -> tuple[Array, Array]:
    """The letters of some strings, one row for each position, and which of those cells exist."""
    kind = texts.units.dtype
    count = len(texts.units) - width + 1
    # A sliding window without a copy: element i holds the ``width`` characters from position i.
    spans = np.ndarray(count, f"V{width * kind.itemsize}", texts.units, 0, kind.itemsize)
    starts = texts.starts.take(texts.places.take(rows))
    letters = spans[starts].view(kind).reshape(-1, width).T.copy()
    lengths = texts.lengths.take(rows).astype(np.int16)
    return letters, np.arange(width, dtype=np.int16)[:, None] < lengths


def _jaro_matches(ours: Array, is_ours: Array, theirs: Array, is_theirs: Array) -> list[Array]:
    """Mark Jaro's matches, those that are out of order, and the letters of the common prefix.

    Two equal letters match if their positions are close enough, that is, within a *window*. Each of
    their positions has a *weight*: 6, 4, 2 for three letters, and 0 for padding. So the maximum
    over a window finds its first candidate, and the lowest bit stays free to mark equal letters.
    """
    width = len(ours)
    reach = max(width // 2 - 1, 0)
    windows = [slice(max(position - reach, 0), position + reach + 1) for position in range(width)]
    weights = (
        np.arange(2 * width, 0, -2, dtype=np.min_scalar_type(2 * width + 1))[:, None] * is_theirs
    )
    # First pass: match each of our letters with the first equal, unmatched letter in its window.
    unmatched_weights = weights.copy()
    is_matched = np.empty_like(is_ours)
    candidates = []  # for each of our positions, which letters of its window are equal
    for position, window in enumerate(windows):
        candidates.append((theirs[window] == ours[position]).view(np.uint8))  # a view saves a cast
        first = (candidates[position] * unmatched_weights[window]).max(axis=0) * is_ours[position]
        unmatched_weights[window] *= (unmatched_weights[window] != first).view(np.uint8)
        is_matched[position] = first
    # Second pass: compare the nth matched letters of both strings, to find transpositions.
    matched_weights = weights - unmatched_weights
    in_order = np.empty_like(is_ours)
    last_weight = np.zeros_like(
        matched_weights[0]
    )  # the weight of their last match that has been compared
    for position, window in enumerate(windows):  # the nth matches of both are within reach, too
        # The subtraction wraps around, so that their next match becomes the greatest.
        step = ((matched_weights[window] - last_weight) | candidates[position]).max(
            axis=0
        ) * is_matched[position]
        in_order[position] = is_equal = step & 1
        last_weight += step - is_equal
    # The Winkler bonus counts a common prefix of at most four letters.
    same = (ours[:4] == theirs[:4]) & is_ours[:4] & is_theirs[:4]
    for position in range(1, len(same)):
        same[position] &= same[position - 1]
    return [is_matched, is_matched & ~in_order, same]


KERNELS: dict[str, Callable[..., Vector | None]] = {
    "levenshtein": partial(_run_measure, levenshtein, Kind.INT),
    "similarity": partial(_run_measure, similarity, Kind.FLOAT),
    "fuzzy": partial(_run_measure, fuzzy, Kind.BOOL),
    "hamming": partial(_run_measure, hamming, Kind.INT),
    "dice": partial(_run_measure, dice, Kind.FLOAT),
    "jaro_winkler": partial(_run_measure, jaro_winkler, Kind.FLOAT),
}
