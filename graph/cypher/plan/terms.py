"""Expresses the count of a pattern with inequalities as a signed sum of counts without any.

A product of adjacency matrices counts walks, in which nodes and relationships may repeat. To count
the matches in which two elements differ, count all matches, and subtract those in which the two are
the same (inclusion-exclusion)::

    (a)-[r]->(b)<-[s]-(c)              =  (a)-->(b)<--(c)  -  (a)-->(b), where c is a
    (a)-->(b)-->(c), NOT (a)-->(c)     =  (a)-->(b)-->(c)  -  (a)-->(b)-->(c)<--(a)

Each pattern in the sum is a *term*. Two links can be the same relationship if their ends coincide,
either in the same order or crosswise. A self-loop fits both cases, so a third term corrects the
double count.

A *link* is a relationship of the pattern. A *breach* is the violation of one condition: two nodes
are the same, two links are the same relationship, or a forbidden link exists. Each is a function
that takes a term, and yields the signed terms that count its matches with that violation.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from rayft.graph.cypher.plan.counting import CountedPattern, Link
from rayft.graph.cypher.syntax import Direction

# The maximum number of terms, since each term needs a pass over its relationships. A chain of six
# relationships of one type exceeds the limit.
_TERMS_MAX = 128


class Term(NamedTuple):
    """One term of the inclusion-exclusion sum: the pattern with some nodes and links merged.

    ``nodes`` and ``links`` map each position to the first one that it is merged with. ``present``
    holds the links with the role "none" that this term includes; the others are left out.
    """

    nodes: tuple[int, ...]
    links: tuple[int, ...]
    present: frozenset[int] = frozenset()


_Signed = Iterator[tuple[Term, int]]


def terms_of(pattern: CountedPattern, *, loops: bool = True) -> dict[Term, int] | None:
    """Map each inclusion-exclusion term to its coefficient, or return None if there are too many.

    The term for the unmodified pattern comes first. Pass ``loops=False`` if the pattern's types
    have no self-loops. Most terms of a cyclic pattern are then 0, and are left out.
    """
    node_positions = {name: place for place, name in enumerate(pattern.nodes)}
    links = pattern.links
    ends = [(node_positions[link.source], node_positions[link.target]) for link in links]
    link_positions = {link.relationship: number for number, link in enumerate(links)}
    breaches: list[Callable[[Term], _Signed]] = [
        partial(_same_node, node_positions[one], node_positions[other])
        for one, other in pattern.unequal
    ]
    for number, link in enumerate(links):
        others = [link_positions[name] for name in link.distinct_from]
        breaches += [partial(_same_link, links, ends, number, other) for other in others]
    forbidden = [number for number, link in enumerate(links) if link.role == "none"]
    breaches += [partial(_with_forbidden_link, links, ends, number) for number in forbidden]
    required_ends = [ends[number] for number in range(len(links)) if number not in forbidden]
    terms = {Term(tuple(range(len(node_positions))), tuple(range(len(links)))): 1}
    # Enforce one condition at a time, by subtracting from each term the matches that violate it.
    for breach in breaches:
        next_terms = defaultdict(int, terms)
        for term, coefficient in terms.items():
            for breached, sign in breach(term):
                nodes = breached.nodes
                # Without self-loops, a term that merges both ends of a link has no match.
                if loops or breached == term or all(nodes[a] != nodes[b] for a, b in required_ends):
                    next_terms[breached] -= sign * coefficient
        terms = {term: coefficient for term, coefficient in next_terms.items() if coefficient}
        if len(terms) > _TERMS_MAX:
            return None
    return terms


def common_types(links: Sequence[Link]) -> tuple[str, ...] | None:
    """The types that all of the links allow; None for any type."""
    named = [set(link.types) for link in links if link.types]
    return tuple(sorted(set.intersection(*named))) if named else None


def _merge_classes(firsts: tuple[int, ...], *pairs: tuple[int, int]) -> tuple[int, ...]:
    """Merge the classes of each pair of positions, as in union-find.

    ``firsts`` maps each position to the first one of its class. For example, merging the pair ``(1,
    2)`` turns ``(0, 1, 2)`` into ``(0, 1, 1)``.
    """
    for one, other in pairs:
        low, high = sorted((firsts[one], firsts[other]))
        firsts = tuple([low if first == high else first for first in firsts])
    return firsts


def _same_node(one: int, other: int, term: Term) -> _Signed:
    yield term._replace(nodes=_merge_classes(term.nodes, (one, other))), 1


def _with_forbidden_link(
    links: Sequence[Link], ends: Sequence[tuple[int, int]], number: int, term: Term
) -> _Signed:
    """Yield the term with the forbidden link ``number`` added, unless another link implies it."""

    def ways(number: int) -> set[tuple[int, ...]]:
        way = tuple(term.nodes[end] for end in ends[number])
        direction = links[number].direction
        if direction is Direction.BOTH:
            return {way, way[::-1]}
        return {way if direction is Direction.OUT else way[::-1]}

    absent = links[number]
    is_implied = not absent.tests and any(
        link.role != "none"
        and ways(other) <= ways(number)
        and common_types([link]) == common_types([link, absent])
        for other, link in enumerate(links)
    )
    yield term if is_implied else term._replace(present=term.present | {number}), 1


def _same_link(
    links: Sequence[Link], ends: Sequence[tuple[int, int]], one: int, other: int, term: Term
) -> _Signed:
    """Yield the signed terms in which the links ``one`` and ``other`` are one relationship."""
    if term.links[one] == term.links[other]:
        yield term, 1
        return
    united = _merge_classes(term.links, (one, other))
    members = [number for number, first in enumerate(united) if first == united[one]]
    if common_types([links[number] for number in members]) == ():
        return  # no relationship has a type that all of these links allow
    (a, b), (c, d) = ends[one], ends[other]
    # The ends coincide in the same order, or crosswise, or (for a self-loop) in both ways.
    straight = ((a, c), (b, d))
    crossed = ((a, d), (b, c))
    for pairs, sign in ((straight, 1), (crossed, 1), (straight + crossed, -1)):
        nodes = _merge_classes(term.nodes, *pairs)
        # The nodes at which the directed links start. For IN, that is the end with index 1.
        starts = {
            nodes[ends[number][links[number].direction is Direction.IN]]
            for number in members
            if links[number].direction is not Direction.BOTH
        }
        # A relationship that starts at both of its ends is a loop.
        yield (
            Term(_merge_classes(nodes, (a, b)) if len(starts) > 1 else nodes, united, term.present),
            sign,
        )
