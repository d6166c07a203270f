"""Values and names as Cypher text that makes them again."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from neo4j.spatial import Point
from neo4j.time import Date, DateTime, Duration, Time

from rayft.graph.values import UUID
from rayft.graph.values.number_vectors import NumberVector
from rayft.graph.values.temporal.values import temporal_text

__all__ = [
    "CONTROLS",
    "cypher_name",
    "float_text",
    "literal",
    "point_text",
    "quoted_name",
    "temporal_function",
]

_PLAIN_NAME: Final = re.compile(r"[^\W\d]\w*", re.ASCII)
# Characters that control a terminal, or that no file in UTF-8 can hold.
CONTROLS: Final = {
    code: f"\\u{code:04x}"
    for code in (*range(32), *range(127, 160), 0x2028, 0x2029, *range(0xD800, 0xE000))
}
_ESCAPES: Final = {
    **CONTROLS,
    **str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "\t": "\\t"}),
}


def cypher_name(name: str) -> str:
    """A label, type or property key as Cypher wants it: in backquotes if it must be."""
    return name if _PLAIN_NAME.fullmatch(name) else quoted_name(name)


def quoted_name(name: str) -> str:
    """A label, type or property key in backquotes."""
    return f"`{name.replace('`', '``')}`"


def literal(value: Any) -> str:
    """An expression that has this value, which can be a property."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "TRUE" if value else "FALSE"
    if isinstance(value, int):
        return str(value)
    if isinstance(value, float):
        return float_text(value)
    if isinstance(value, str):
        return f'"{value.translate(_ESCAPES)}"'
    if isinstance(value, (Date, DateTime, Duration, Time)):
        return f'{temporal_function(value)}("{temporal_text(value)}")'
    if isinstance(value, Point):
        return point_text(value)
    if isinstance(value, (bytes, bytearray)):
        # Cypher has no literal for bytes. APOC's function makes them of a string.
        text = literal(value.decode("latin-1"))
        return f'apoc.util.compress({text}, {{compression: "NONE", charset: "ISO-8859-1"}})'
    if isinstance(value, NumberVector):
        numbers = value.numbers().tolist()
        texts = ", ".join(map(literal, numbers))
        return f"vector([{texts}], {len(numbers)}, {value.coordinate_type})"
    if isinstance(value, UUID):
        return f'uuid("{value}")'
    if isinstance(value, Mapping):
        pairs = [f"{cypher_name(key)}: {literal(member)}" for key, member in value.items()]
        return f"{{{', '.join(pairs)}}}"
    assert isinstance(value, Iterable), f"a {type(value).__name__} is no property"
    return f"[{', '.join(map(literal, value))}]"


def float_text(value: float) -> str:
    """A float as an expression; there are no literals for those that are not finite."""
    if math.isfinite(value):
        return repr(value)
    return "(0.0 / 0.0)" if math.isnan(value) else "(1.0 / 0.0)" if value > 0 else "(-1.0 / 0.0)"


def temporal_function(value: Any) -> str:
    """The name of the function that makes such a value, and of its type in CSV headers."""
    if isinstance(value, Duration):
        return "duration"
    if isinstance(value, Date):
        return "date"
    name = "datetime" if isinstance(value, DateTime) else "time"
    return name if value.tzinfo is not None else f"local{name}"


def point_text(value: Point) -> str:
    """Format a point as Cypher, such as ``point({x: 1.0, y: 2.0, srid: 7203})``."""
    names = ("x", "y", "z")[: len(value)]
    parts = [f"{name}: {float_text(float(x))}" for name, x in zip(names, value, strict=True)]
    return f"point({{{', '.join(parts)}, srid: {value.srid}}})"
