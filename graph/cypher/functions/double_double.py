"""Double-double arithmetic (Dekker 1971): a sum is held as a float plus its rounding error.

Only 64-bit floats are used, so all processors get the same result. In contrast, C's ``long double``
has 53, 64 or 113 bits of precision. The arithmetic functions accept floats or arrays of floats.
"""

from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.vector import IntArray

FloatArray = npt.NDArray[np.float64]
# Up to 2**63 values of a smaller magnitude can be summed without any intermediate overflow.
MAGNITUDE_MAX = 2.0**900


def add_to_groups(sums: FloatArray, errors: FloatArray, groups: IntArray, data: FloatArray) -> None:
    """Add values to the sums of their groups, and the rounding errors to ``errors``.

    Each value is rounded to a grid on which its group adds up exactly, and the remainders are
    added apart (Rump, Ogita, Oishi 2008, algorithm 3.2).
    """
    touched: IntArray | slice = slice(None)
    count = len(sums)
    if count > 2 * len(data):  # renumber densely, so that groups without data cost nothing
        numbers = np.empty(count, np.int64)
        rows = np.arange(len(data))
        # One row of each group wins this assignment, so ``touched`` gets each group once.
        numbers[groups] = rows
        touched = groups[numbers[groups] == rows]
        count = len(touched)
        numbers[touched] = rows[:count]
        groups = numbers[groups]

    def by_group(values: FloatArray) -> Any:
        return values.sum() if count == 1 else np.bincount(groups, values, count)

    rounded = np.abs(data)
    bounds = 4.0 * by_group(rounded)
    shift = bounds if count == 1 else bounds[groups]
    # Adding and subtracting a larger number drops the low bits, which rounds to the grid.
    np.add(data, shift, out=rounded)
    rounded -= shift
    sums[touched], lost = two_sum(sums[touched], by_group(rounded))
    errors[touched] += lost + by_group(np.subtract(data, rounded, out=rounded))


def quotient(total: Any, error: Any, divisor: Any) -> Any:
    """``(total + error) / divisor``, without rounding the sum first."""
    rough = (total + error) / divisor
    product, lost = two_product(rough, divisor)
    return rough + (total - product + error - lost) / divisor


def two_product(a: Any, b: Any) -> tuple[Any, Any]:
    """The rounded product, and its rounding error."""
    product = a * b
    (a_high, a_low), (b_high, b_low) = _split(a), _split(b)
    return product, a_high * b_high - product + a_high * b_low + a_low * b_high + a_low * b_low


def two_sum(a: Any, b: Any) -> tuple[Any, Any]:
    """The rounded sum, and its rounding error."""
    total = a + b
    b_rounded = total - a
    return total, (a - (total - b_rounded)) + (b - b_rounded)


def _split(a: Any) -> tuple[Any, Any]:
    """Two floats of at most 26 binary digits whose sum is ``a``."""
    scaled = a * (2.0**27 + 1.0)
    high = scaled - (scaled - a)
    return high, a - high
