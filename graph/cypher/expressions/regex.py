"""``=~``: whole-string match of a regular expression; see ``regex`` for the language."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from rayft.graph.cypher.expressions.regex_matching import compile_pattern
from rayft.graph.cypher.runtime.evaluation import BinaryNode, Context, bool_vector
from rayft.graph.cypher.runtime.references import boxed
from rayft.graph.values.vector import Chunk, Kind, Vector

__all__ = ["RegexNode", "matches_regex"]


class RegexNode(BinaryNode):
    """``left =~ right``: null unless both are strings."""

    __slots__ = ()

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        left = boxed(self.left.operand(chunk, context), chunk.length)
        patterns = self.right.operand(chunk, context)
        check = context.deadline_check
        if len(patterns) == 1 and chunk.length:
            (pattern,) = boxed(patterns)
            if not isinstance(pattern, str):
                return Vector.nulls(Kind.BOOL, chunk.length)
            matches = compile_pattern(pattern).matches
            return bool_vector([matches(t, check) if isinstance(t, str) else None for t in left])
        right = boxed(patterns, chunk.length)
        pairs = zip(left, right, strict=True)
        return bool_vector([matches_regex(text, pattern, check) for text, pattern in pairs])


def matches_regex(text: Any, pattern: Any, deadline_check: Callable[[], None]) -> bool | None:
    """``text =~ pattern`` of two single values."""
    if isinstance(text, str) and isinstance(pattern, str):
        return compile_pattern(pattern).matches(text, deadline_check)
    return None
