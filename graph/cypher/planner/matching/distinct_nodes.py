"""Turns a predicate that forbids a path to visit a node twice into the path mode ACYCLIC.

The usual test is ``all(n IN nodes(p) WHERE single(m IN nodes(p) WHERE m = n))``.
As a predicate, this needs every path. As a mode, it ends a path at the first repeated node, and the
methods of ``rules/paths/`` apply.
"""

from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.planner.access_paths.conditions import readings
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of


def with_acyclic_modes(
    patterns: tuple[s.PathPattern, ...], where: s.Expression | None
) -> tuple[tuple[s.PathPattern, ...], s.Expression | None]:
    """Return the patterns and the predicate of a MATCH, with such tests replaced by the mode."""
    rewritten = []
    for path in patterns:
        if where is not None and _may_become_acyclic(path):
            tests = [*conjuncts(where)]
            others = [test for test in tests if not _forbids_repeats(test, str(path.variable))]
            if len(others) < len(tests):
                rewritten.append(replace(path, mode=s.PathMode.ACYCLIC))
                where = all_of(others)
                continue
        rewritten.append(path)
    return tuple(rewritten), where


def _may_become_acyclic(path: s.PathPattern) -> bool:
    """Whether a path has a variable length, and its predicate comes before any selection."""
    if path.variable is None or path.selector or path.shortest or path.mode is s.PathMode.WALK:
        return False
    steps = path.relationships
    is_search = any(isinstance(step, s.RelationshipPattern) and step.search for step in steps)
    return not is_search and any(step.hops is not None for step in steps)


def _forbids_repeats(test: s.Expression, path: str) -> bool:
    """Whether ``test`` is a known way to say that the path ``path`` has no node twice."""
    nodes = call("nodes", s.Variable(path))
    match test:
        case s.Quantifier("all", name, source, each) if source == nodes:
            return _occurs_once(each, s.Variable(name), nodes)
        case s.Unary("NOT", s.FunctionCall("apoc.coll.containsduplicates", (source,))):
            return source == nodes
    # The remaining form is ``size(coll.distinct(nodes(p))) = size(nodes(p))``.
    length = call("length", s.Variable(path))
    sizes = call("size", nodes), s.Binary("+", length, s.Literal(1))
    sets = [call("size", call(name, nodes)) for name in ("apoc.coll.toset", "coll.distinct")]
    return any(
        left in sets and how == "=" and right in sizes for left, how, right in readings(test)
    )


def _occurs_once(test: s.Expression, node: s.Variable, nodes: s.Expression) -> bool:
    """Whether ``test`` says that ``node``, which is one of the ``nodes``, equals no other."""
    match test:
        case s.Quantifier("single", name, source, same):
            return source == nodes and _compares(same, s.Variable(name), node)
        case s.Unary("NOT", negated):
            comparisons = [each for each in readings(negated) if each[1] in (">", "<>")]
        case _:
            comparisons = [each for each in readings(test) if each[1] in ("=", "<=")]
    # The remaining form is ``size([m IN nodes(p) WHERE m = n]) = 1``.
    for count, _, number in comparisons:
        match count:
            case s.FunctionCall("size", (s.ListComprehension(name, source, kept, None),)):
                is_same = kept is not None and _compares(kept, s.Variable(name), node)
                return is_same and source == nodes and number == s.Literal(1)
    return False


def _compares(test: s.Expression, first: s.Variable, second: s.Variable) -> bool:
    """Whether ``test`` says that two different variables hold the same node."""
    pairs = [(first, second), *[(call(f, first), call(f, second)) for f in ("elementid", "id")]]
    return first != second and any(how == "=" and (a, b) in pairs for a, how, b in readings(test))
