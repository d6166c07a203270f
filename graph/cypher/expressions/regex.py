"""``=~``: whole-string match of a regular expression; see ``regex`` for the language."""

from __future__ import annotations

from rayft.graph.cypher.expressions.regex_matching import compile_pattern
from rayft.graph.cypher.runtime.evaluation import BinaryNode, Context, bool_vector
from rayft.graph.cypher.runtime.references import boxed
from rayft.graph.values.vector import Chunk, Kind, Vector

__all__ = ["RegexNode"]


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
        return bool_vector(
            [
                compile_pattern(pattern).matches(text, check)
                if isinstance(text, str) and isinstance(pattern, str)
                else None
                for text, pattern in zip(left, right, strict=True)
            ]
        )
