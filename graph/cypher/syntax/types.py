"""Types of values, as ``x IS :: INTEGER`` and type constraints name them."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class TypeName:
    """One type by its name in Neo4j's manual, whatever synonym was written.

    ``ANY`` is every value, ``PROPERTY VALUE`` what can be stored, ``NOTHING`` no value at all.
    ``element`` is what a ``LIST`` holds. With ``not_null``, null is none of its values. A
    ``VECTOR`` may have ``coordinates`` (``rayft.graph.values.number_vectors``) and a ``dimension``.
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
    """A type, or several of which a value may have any: ``INTEGER | STRING``."""

    alternatives: tuple[TypeName, ...]

    def __str__(self) -> str:
        return " | ".join(map(str, self.alternatives))
