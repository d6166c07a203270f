"""Lets consecutive rows in generated code reuse a value computed from a list that they all hold.

For example, if many rows hold the same ``list``, ``reduce(s = 0, x IN list | s + x)`` is computed
once. ``expressions.py`` creates one ``LastResult`` for each such expression.
"""

from operator import is_
from typing import Any

from rayft.graph.values.references import has_references


class LastResult:
    """Caches the ``value`` of an expression for as long as its operands are the same objects."""

    __slots__ = ("_has_no_entities", "_operands", "value")

    def __init__(self) -> None:
        self._operands: tuple[Any, ...] = (object(),)
        self._has_no_entities: bool | None = None
        self.value: Any = None

    def repeats(self, *operands: Any) -> bool:
        """Whether these were the last operands. If not, they replace those, without a value."""
        if all(map(is_, operands, self._operands)):
            return True
        self._operands = operands
        self._has_no_entities = self.value = None
        return False

    def holds_for(self, *operands: Any) -> bool:
        """Like ``repeats``, but false for operands with entities, which a write may change."""
        if not self.repeats(*operands):
            return False
        if self._has_no_entities is None:
            self._has_no_entities = not has_references(operands)
        return self._has_no_entities
