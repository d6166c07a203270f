"""Types of values, as ``x IS :: INTEGER`` and type constraints name them."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class TypeName:
    """A single value type, under its canonical name from Neo4j's manual.

    ``ANY`` includes every value, ``PROPERTY VALUE`` every storable value, and ``NOTHING`` no value.
    ``element`` is the element type of a ``LIST``, and ``not_null`` excludes null. A ``VECTOR`` may
    have ``coordinates`` (``rayft.graph.values.number_vectors``) and a ``dimension``.
    """

    name: str
    element: ValueType | None = None
    not_null: bool = False
    coordinates: str | None = None
    dimension: int | None = None

    def __str__(self) -> str:
        text = self.name if self.element is None else f"{self.name}<{self.element}>"
        if self.coordinates is not None:
            text += f"<{self.coordinates} NOT NULL>"
        if self.dimension is not None:
            text += f"({self.dimension})"
        return f"{text} NOT NULL" if self.not_null else text


@dataclass(frozen=True, slots=True)
class ValueType:
    """A union of one or more types, such as ``INTEGER | STRING``."""

    alternatives: tuple[TypeName, ...]

    def __str__(self) -> str:
        return " | ".join(map(str, self.alternatives))
