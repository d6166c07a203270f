"""The operator ``=~``, which matches a whole string against a regular expression."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.expressions.texts import for_each_text, is_coded
from rayft.graph.cypher.functions.lazy_kernels import kernels
from rayft.graph.cypher.runtime.evaluation import BinaryNode, Context, bool_vector, paced
from rayft.graph.values.arrow_texts import is_for_kernels
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import Chunk, Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.values import regex_matching
else:
    regex_matching = LazyModule("rayft.graph.values.regex_matching")


class RegexNode(BinaryNode):
    """``left =~ right``: null unless both are strings."""

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        texts = self.left.operand(chunk, context)
        patterns = self.right.operand(chunk, context)
        is_long = self.right.constant and is_for_kernels(texts)
        if is_long and (found := kernels.called("matches", context, [texts, patterns.slice(0, 1)])):
            return found
        if not is_coded(texts) or not self.right.constant:
            return self._matched(texts, patterns, chunk.length, context)
        pattern = patterns.slice(0, 1)
        return for_each_text(
            self, texts, lambda some: self._matched(some, pattern, len(some), context), context
        )

    def _matched(self, texts: Vector, patterns: Vector, length: int, context: Context) -> Vector:
        left = paced(boxed(texts, length), context)
        check = context.deadline_check
        if len(patterns) == 1 and length:
            (pattern,) = boxed(patterns)
            if not isinstance(pattern, str):
                return Vector.nulls(Kind.BOOL, length)
            matches = _strict_pattern(pattern).matches
            return bool_vector([matches(t, check) if isinstance(t, str) else None for t in left])
        right = boxed(patterns, length)
        pairs = zip(left, right, strict=True)
        return bool_vector([matches_regex(text, pattern, check) for text, pattern in pairs])


def matches_regex(text: Any, pattern: Any, deadline_check: Callable[[], None]) -> bool | None:
    """Evaluate ``text =~ pattern`` for two single values."""
    if isinstance(text, str) and isinstance(pattern, str):
        return _strict_pattern(pattern).matches(text, deadline_check)
    return None


def _strict_pattern(pattern: str) -> regex_matching.JavaPattern:
    """Compile a pattern. Like Neo4j, refuse a ``{`` that does not begin a quantifier."""
    compiled = regex_matching.compile_pattern(pattern)
    if compiled.has_stray_brace:
        reason = (
            "a { does not begin a valid quantifier such as {2,5}: write \\{ for a literal brace"
        )
        raise regex_matching.invalid_pattern(pattern, reason)
    return compiled
