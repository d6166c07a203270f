"""Equivalent forms of conditions, shared by the planner and the expression compilers."""

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.variables import free_variables


def as_membership(test: s.Quantifier) -> s.Binary | None:
    """Rewrite ``any(x IN l WHERE x.k = v)`` to ``v IN [x IN l | x.k]``; None for other tests.

    ``all(x IN l WHERE x.k <> v)``, the canonical form of ``none``, gives the same IN test. In that
    case, the caller must negate the result.
    """
    match test:
        case s.Quantifier("any", name, source, s.Binary("=", own, value)) | s.Quantifier(
            "all", name, source, s.Binary("<>", own, value)
        ):
            own, value = (value, own) if name in free_variables(value) else (own, value)
            if name in free_variables(value):
                return None
            if own == s.Variable(name):
                return s.Binary("IN", value, source)
            if isinstance(own, s.Property) and own.subject == s.Variable(name):
                return s.Binary("IN", value, s.ListComprehension(name, source, None, own))
    return None
