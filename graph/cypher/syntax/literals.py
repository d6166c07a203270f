"""Values and names as text in the notation of Cypher.

``_Notation`` formats lists, maps, nodes, relationships and paths. The four public formats differ in
how they write scalar values:

    literal      makes the value again                date("2026-01-31")   (0.0 / 0.0)   "a"
    shown        is for people, as in cypher-shell    2026-01-31           NaN           "a"
    short_text   is for a notebook, and is cut off    2026-01-31           NaN           a
    scalar_text  is for a cell of a file              2026-01-31           NaN           a

Values may be the engine's or the driver's.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import count, starmap, takewhile
from typing import Any, Final

from rayft.graph.values import UUID, Node, Path, Relationship
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.number_vectors import NumberVector, is_driver_vector, vector_type
from rayft.graph.values.temporal.values import restatable, temporal_text

_SCALARS: Final = frozenset((type(None), bool, int, float, str))
_PLAIN_NAME: Final = re.compile(r"[^\W\d]\w*", re.ASCII)
# Escape sequences for control characters and line separators, which would affect a terminal, and
# for surrogates, which UTF-8 cannot encode.
CONTROLS: Final = {
    code: f"\\u{code:04x}"
    for code in (*range(32), *range(127, 160), 0x2028, 0x2029, *range(0xD800, 0xE000))
}
_ESCAPES: Final = {
    **CONTROLS,
    **str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "\t": "\\t"}),
}


def cypher_name(name: str) -> str:
    """A label, type or property key in Cypher's syntax, with backquotes only if necessary."""
    return name if _PLAIN_NAME.fullmatch(name) else quoted_name(name)


def quoted_name(name: str) -> str:
    """A label, type or property key in backquotes, within which ``\\u`` begins an escape."""
    return "`" + name.replace("`", "``").replace("\\u", "\\u005Cu") + "`"


@dataclass(frozen=True, slots=True)
class _Notation:
    """An output format for nested values. ``scalar`` formats the values at the leaves."""

    scalar: Callable[[Any], str]
    taken: Callable[[Any], Iterable[Any]] = iter  # selects the list or map items to write

    def text(self, value: Any) -> str:
        if type(value) in _SCALARS:
            return self.scalar(value)
        if isinstance(value, (list, tuple)) and not isinstance(
            value, (driver.Point, driver.Duration)
        ):
            return f"[{', '.join(map(self.text, self.taken(value)))}]"
        if isinstance(value, dict):
            return self._map(value)
        if isinstance(value, Node):
            return f"({self._entity(value.labels, value)})"
        if isinstance(value, Relationship):
            return f"[{self._entity((value.type,), value)}]"
        if isinstance(value, Path):
            steps = zip(value.relationships, value.nodes[1:], strict=True)
            return self.text(value.nodes[0]) + "".join(starmap(self._step, self.taken(steps)))
        return self._map(value) if isinstance(value, Mapping) else self.scalar(value)

    def _map(self, value: Any) -> str:
        pairs = [f"{cypher_name(key)}: {self.text(v)}" for key, v in self.taken(value.items())]
        return f"{{{', '.join(pairs)}}}"

    def _entity(self, names: Iterable[str], entity: Any) -> str:
        text = "".join([f":{cypher_name(name)}" for name in names])
        return f"{text} {self._map(entity)}".lstrip() if entity.keys() else text

    def _step(self, step: Any, node: Any) -> str:
        is_forward = step.end == node.id
        return ("-{}->{}" if is_forward else "<-{}-{}").format(self.text(step), self.text(node))


def scalar_text(value: Any) -> str:
    """Format a scalar value as plain text. Strings are not quoted."""
    if isinstance(value, str):
        return value
    if isinstance(value, float) and not math.isfinite(value):
        return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    if type(value) in (int, float):
        return str(value)
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, driver.TEMPORALS):
        return temporal_text(value)
    if isinstance(value, driver.Point):
        axes = [f"{axis}: {literal(float(x))}" for axis, x in zip("xyz", value, strict=False)]
        return f"point({{{', '.join(axes)}, srid: {value.srid}}})"
    return value.hex() if isinstance(value, (bytes, bytearray)) else str(value)


def shown(value: Any) -> str:
    """Format a value for people, with strings quoted and control characters escaped."""
    text = _SHOWN.text(value)
    return text if text.isprintable() else text.translate(CONTROLS)


def _shown(value: Any) -> str:
    if isinstance(value, str):
        return f'"{value.translate(_ESCAPES)}"'
    if type(value) is int or (type(value) is float and math.isfinite(value)):
        return str(value)
    if value is None or isinstance(value, bool):
        return "NULL" if value is None else "TRUE" if value else "FALSE"
    if isinstance(value, (bytes, bytearray)):
        return f"0x{value.hex()}"
    if isinstance(value, NumberVector) or is_driver_vector(value):
        return _vector_text(value, _shown)
    return scalar_text(value)


def short_text(value: Any, chars_max: int) -> str:
    """Format a value in at most ``chars_max`` characters, without traversing all of a large one."""
    members = count()  # each item takes at least one character, so ``chars_max`` items suffice
    notation = _Notation(
        _short, lambda items: takewhile(lambda _: next(members) < chars_max, items)
    )
    text = value if isinstance(value, str) else notation.text(value)
    return text if len(text) <= chars_max else f"{text[: chars_max - 1]}…"


def _short(value: Any) -> str:
    if isinstance(value, NumberVector):
        return json.dumps(value.to_native())
    is_text = value is None or isinstance(value, str)
    return json.dumps(value, ensure_ascii=False) if is_text else scalar_text(value)


def literal(value: Any) -> str:
    """The text of a Cypher expression that evaluates to this property value."""
    return _LITERAL.text(value)


def _literal(value: Any) -> str:
    if value is None or isinstance(value, (int, str)):
        return "null" if value is None else _shown(value)
    if isinstance(value, float):
        if math.isfinite(value):
            return str(value)
        return f"({'0' if math.isnan(value) else '1' if value > 0 else '-1'}.0 / 0.0)"
    if isinstance(value, driver.TEMPORALS):
        return f'{temporal_function(value)}("{temporal_text(restatable(value))}")'
    if isinstance(value, (bytes, bytearray)):
        # Cypher has no literal for bytes, so use an APOC function that converts a string to bytes.
        text = literal(value.decode("latin-1"))
        return f'apoc.util.compress({text}, {{compression: "NONE", charset: "ISO-8859-1"}})'
    if isinstance(value, NumberVector):
        return _vector_text(value, _literal)
    return f'uuid("{value}")' if isinstance(value, UUID) else _shown(value)


_SHOWN: Final = _Notation(_shown)
_LITERAL: Final = _Notation(_literal)


def _vector_text(value: Any, scalar: Callable[[Any], str]) -> str:
    numbers = value.to_native()
    return f"vector([{', '.join(map(scalar, numbers))}], {len(numbers)}, {vector_type(value)})"


def temporal_function(value: Any) -> str:
    """Return the Cypher function that constructs a temporal value, which is also its CSV type."""
    if isinstance(value, driver.Duration):
        return "duration"
    if isinstance(value, driver.Date):
        return "date"
    name = "datetime" if isinstance(value, driver.DateTime) else "time"
    return name if value.tzinfo is not None else f"local{name}"
