"""The syntax tree nodes for label expressions, such as ``A|B&!C``.

``A|B&!C`` is a tree of terms. The same tree serves nodes, which have any number of labels, and
relationships, which have exactly one type. Plain lists (``:A:B``, ``:A&B`` of a node, ``:R|S`` of a
relationship) do not use these nodes: the pattern stores them as tuples of names.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from rayft.graph.cypher.syntax.expressions import Expression


@dataclass(frozen=True, slots=True)
class LabelTerm:
    """Base of all terms."""

    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class LabelName(LabelTerm):
    """One label or relationship type, by its name."""

    name: str


class AnyLabel(LabelTerm):
    """The wildcard ``%``, which matches any node that has a label, and every relationship."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class DynamicLabels(LabelTerm):
    """Labels that are computed at run time. ``names`` gives a string or a list of strings.

    ``every`` is true for ``$(names)`` and ``$all(names)``, and false for ``$any(names)``.
    """

    names: Expression
    every: bool = True


@dataclass(frozen=True, slots=True)
class NotLabel(LabelTerm):
    """The label expression ``!term``."""

    operand: LabelTerm


@dataclass(frozen=True, slots=True)
class LabelJunction(LabelTerm):
    """Two or more terms joined by ``&`` or ``|``; none of them is a junction of the same kind."""

    operator: str
    terms: tuple[LabelTerm, ...]
