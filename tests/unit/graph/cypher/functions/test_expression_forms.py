"""A function's form for whole columns agrees with its form for single values.

Generated code calls only the latter, so a difference would show as soon as a statement runs often.
"""

from math import inf, nan
from typing import Any

import pytest

from rayft.graph.cypher.functions.registry import find_function, known_names
from rayft.graph.errors import GraphError
from rayft.graph.values.references import boxed, tighten
from tests.unit.graph.cypher.expression_support import context

_VALUES = (
    0,
    1,
    -1,
    7,
    2**53 + 1,
    2**63 - 1,
    -(2**63),
    0.0,
    -0.0,
    0.4,
    -0.4,
    0.5,
    -0.5,
    2.5,
    -2.5,
    0.49999999999999994,
    1e300,
    -1e300,
    inf,
    -inf,
    nan,
    "",
    " aß\u2003",
    "İ",
)
_FUNCTIONS = [f for f in map(find_function, sorted(known_names())) if f and f.vector]


def _shown(value: Any) -> str:
    """NumPy and the C library may round the last digit of a float differently."""
    return f"{value:.14e}" if type(value) is float else repr(value)


@pytest.mark.parametrize("function", _FUNCTIONS, ids=lambda function: function.name)
def test_both_forms_agree(function: Any) -> None:
    leading = (context(),) if function.needs_context else ()
    different = []
    for value in _VALUES:
        arguments = [value] * max(function.min_args, 1)
        try:
            column = function.vector(context(), [tighten([each]) for each in arguments], 1)
        except GraphError:
            with pytest.raises(GraphError):
                function.implementation(*leading, *arguments)
            continue
        if column is not None:
            single = function.implementation(*leading, *arguments)
            if _shown(boxed(column)[0]) != _shown(single):
                different.append((value, boxed(column)[0], single))
    assert not different
