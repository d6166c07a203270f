"""Static analysis of label expressions.

The planner needs to know the labels that a node must have (to scan the rarest), the labels of which
it must have one (to scan their union), and the types that a relationship may have (to expand only
those). The results are conservative: they never exclude an entity that matches.
"""

from collections.abc import Iterable, Iterator

from rayft.graph.cypher import syntax as s


def joined(operator: str, terms: Iterable[s.LabelTerm], position: int = -1) -> s.LabelTerm:
    """Join terms by ``&`` or ``|``, flattening nested junctions and removing duplicates."""
    found: dict[s.LabelTerm, None] = {}
    for term in terms:
        if isinstance(term, s.LabelJunction) and term.operator == operator:
            found.update(dict.fromkeys(term.terms))
        else:
            found[term] = None
    if len(found) == 1:
        return next(iter(found))
    return s.LabelJunction(operator, tuple(found), position=position)


def names_of(term: s.LabelTerm, operator: str) -> tuple[str, ...] | None:
    """Return the names of a term that only joins plain names with ``operator``; else None."""
    terms = (
        term.terms if isinstance(term, s.LabelJunction) and term.operator == operator else (term,)
    )
    names = tuple(each.name for each in terms if isinstance(each, s.LabelName))
    return names if len(names) == len(terms) else None


def mentioned(term: s.LabelTerm) -> Iterator[tuple[str, int]]:
    """Yield each name in the term with its offset in the query text, from left to right."""
    if isinstance(term, s.LabelName):
        yield term.name, term.position
    elif isinstance(term, s.NotLabel):
        yield from mentioned(term.operand)
    elif isinstance(term, s.LabelJunction):
        for each in term.terms:
            yield from mentioned(each)


def dynamic_terms(term: s.LabelTerm) -> Iterator[s.DynamicLabels]:
    """Yield the dynamic labels in the term, such as ``$(names)``, from left to right."""
    if isinstance(term, s.DynamicLabels):
        yield term
    elif isinstance(term, s.NotLabel):
        yield from dynamic_terms(term.operand)
    elif isinstance(term, s.LabelJunction):
        for each in term.terms:
            yield from dynamic_terms(each)


def assigned(term: s.LabelTerm) -> tuple[tuple[str, ...], tuple[s.Expression, ...]] | None:
    """The static and dynamic labels that a term gives a new node; ``None`` if it is ambiguous.

    ``A&$(names)`` is definite. ``A|B``, ``!A``, ``%`` and ``$any(names)`` are ambiguous.
    """
    names: list[str] = []
    dynamic: list[s.Expression] = []
    for each in conjuncts_of(term):
        if isinstance(each, s.LabelName):
            names.append(each.name)
        elif isinstance(each, s.DynamicLabels) and each.every:
            dynamic.append(each.names)
        else:
            return None
    return tuple(names), tuple(dynamic)


def conjuncts_of(term: s.LabelTerm) -> tuple[s.LabelTerm, ...]:
    """Split a label expression at its top-level ``&``."""
    return term.terms if isinstance(term, s.LabelJunction) and term.operator == "&" else (term,)


def alternatives(term: s.LabelTerm) -> tuple[tuple[str, ...], ...] | None:
    """Return sets of labels, such that every matching node has all labels of at least one set.

    ``A|B&!C`` gives ``(A,), (B,)``. The result is None if some alternative requires no particular
    label. The sets are equivalent to the term if each alternative is just names joined by ``&``.
    """
    terms = term.terms if isinstance(term, s.LabelJunction) and term.operator == "|" else (term,)
    found: dict[tuple[str, ...], None] = {}
    for each in terms:
        needed = tuple(c.name for c in conjuncts_of(each) if isinstance(c, s.LabelName))
        if not needed:
            return None
        found[needed] = None
    return tuple(found)


def allowed_types(term: s.LabelTerm) -> tuple[tuple[str, ...] | None, bool]:
    """Return the relationship types that may satisfy the term, and whether that set is exact.

    None stands for all types. An empty tuple means that no relationship can match.
    """
    if isinstance(term, s.LabelName):
        return (term.name,), True
    if isinstance(term, s.AnyLabel):
        return None, True
    if isinstance(term, (s.NotLabel, s.DynamicLabels)):
        return None, False
    assert isinstance(term, s.LabelJunction)
    parts = [allowed_types(each) for each in term.terms]
    exact = all(part[1] for part in parts)
    known = [types for types, _ in parts if types is not None]
    if term.operator == "|":
        if len(known) < len(parts):
            return None, exact
        return tuple(dict.fromkeys(name for types in known for name in types)), exact
    if not known:
        return None, exact
    common = set(known[0]).intersection(*known[1:])
    return tuple(name for name in known[0] if name in common), exact


def has_one_type(term: s.LabelTerm) -> bool:
    """Whether a single type can satisfy the term: true for ``A|B``, and false for ``A&B``."""
    names = {name for name, _ in mentioned(term)}
    return any(_holds(term, name) for name in (*names, None))


def _holds(term: s.LabelTerm, type: str | None) -> bool:
    """Whether a type satisfies the term. ``None`` stands for any type that it does not name."""
    if isinstance(term, s.LabelName):
        return term.name == type
    if isinstance(term, s.NotLabel):
        return not _holds(term.operand, type)
    if isinstance(term, s.LabelJunction):
        return (any if term.operator == "|" else all)(_holds(each, type) for each in term.terms)
    return True  # the wildcard % and dynamic names may match any type
