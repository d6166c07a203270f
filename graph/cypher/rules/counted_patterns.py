"""Reconstructs a pattern from the plan steps that match it, for ``count_matches.py``.

Each expansion becomes a ``Link``. A filter is attached to the link or node that it tests. Any other
step that depends on a single node, such as an OPTIONAL MATCH or a path from that node, goes into a
separate plan for the node. The pattern ends at the first step that fits none of these cases.

A link's ``role`` is "each" for an ordinary relationship, each of which gives a match. The roles
"some" and "none" stand for EXISTS and NOT EXISTS between two nodes of the pattern.
"""

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by, read_for
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.plan.walk import chain_of
from rayft.graph.cypher.planner.access_paths.conditions import ensured_by
from rayft.graph.cypher.planner.labels import labels_in
from rayft.graph.cypher.planner.logical.joins import equated
from rayft.graph.cypher.rules.reversed_patterns import turned
from rayft.graph.cypher.syntax import Binary, Expression, Variable
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.storage.base.nested_values import is_path

_LINKS_MAX = 16
# The kinds of step that can go into the separate plan for a node.
_OF_ONE_NODE = (p.Expand, p.Extend, p.Filter, p.Optional, p.RollUp, p.SemiApply, p.VariableExpand)


def only_narrows(step: p.Plan) -> bool:
    """Whether a step does nothing but drop columns."""
    if isinstance(step, p.Project):
        return all(value == Variable(name) for name, value in step.items)
    return isinstance(step, p.Prune)


class CountedPatternBuilder:
    """Builds a pattern from plan steps, which ``take`` adds one at a time.

    ``anchor`` is the node that the input rows provide, if any. ``owners`` maps each column to the
    node on which it depends. ``parts`` maps each node to the steps that depend on that node alone.

    ``labels`` has pairs of a node and a required label, and ``unequal`` pairs of nodes that must
    differ. Each private method that takes a step or predicate returns whether it has added it.
    """

    def __init__(self) -> None:
        self.anchor: str | None = None
        self.links: list[p.Link] = []
        self.labels: list[tuple[str, str]] = []
        self.unequal: list[tuple[str, str]] = []
        self.owners: dict[str, str] = {}
        self.parts: dict[str, list[p.Step]] = {}

    @property
    def columns(self) -> set[str]:
        return {*self.owners, *(link.relationship for link in self.links)}

    def pattern(self) -> p.CountedPattern | None:
        """Return the pattern with its links in traversal order; None if empty or disconnected."""
        if not self.links:
            return None
        reached = {self.anchor or self.links[0].source}
        remaining = [*self.links]
        links = []
        while ready := [link for link in remaining if _can_follow(link, reached)]:
            remaining.remove(link := ready[0])
            link = link if link.source in reached else turned(link)
            reached.add(link.target)
            links.append(link)
        if remaining or reached != {*self.owners.values()}:
            return None
        return p.CountedPattern(tuple(links), tuple(self.labels), tuple(self.unequal))

    def take(self, step: p.Plan) -> bool:
        """Try to add the next step. After a result of False, no more steps may be added."""
        if only_narrows(step):
            return True
        if len(self.links) >= _LINKS_MAX or not self.columns.isdisjoint(bound_by(step)):
            return False
        if isinstance(step, p.RelationshipScan):
            return self._scan(step)
        if isinstance(step, p.IndexSeek):
            return self._seek(step)
        if isinstance(step, p.Expand) and self._expand(step):
            return True
        if isinstance(step, p.Filter) and self._filter(step.predicate):
            return True
        return self._of_one_node(step) or self._of_two_nodes(step)

    def _is_node(self, name: str | None) -> bool:
        """Whether a column is a node of the pattern. Those are the columns that own themselves."""
        return name is not None and self.owners.get(name) == name

    def _scan(self, step: p.RelationshipScan) -> bool:
        """Begin the pattern with a relationship scan, which must be the first step of its plan."""
        is_first = all(isinstance(each, (p.Argument, p.Prune)) for each in chain_of(step.input))
        if self.owners or not is_first or step.source == step.target:
            return False
        self.owners = {step.source: step.source, step.target: step.target}
        self.links = [p.Link(step.source, step.variable, step.target, step.types, step.direction)]
        return True

    def _seek(self, step: p.IndexSeek) -> bool:
        """Add an index lookup of a node to the pattern, as a label and filters on that node."""
        name = step.variable
        if step.entity != "node" or free_variables(step.values) or any(map(is_path, step.keys)):
            return False
        self.owners[name] = name
        self.labels.append((name, step.label))
        self.parts[name] = [p.Filter(step, test, rows=step.rows) for test in ensured_by(step)]
        return True

    def _expand(self, step: p.Expand) -> bool:
        """Add an expansion as a link. Only the first link may start at a node of the input rows."""
        bound_ends = {step.source, *([step.target] if step.into and step.target else [])}
        input_nodes = [name for name in bound_ends if not self._is_node(name)]
        if step.names is not None or not self.columns.isdisjoint(input_nodes):
            return False
        if not {link.relationship for link in self.links}.issuperset(step.distinct_from):
            return False
        if input_nodes:
            if len(input_nodes) > 1 or self.links:
                return False
            self.anchor = self.owners[input_nodes[0]] = input_nodes[0]
        link = self._link(step)
        self.owners[link.target] = link.target
        self.links.append(link)
        return True

    def _link(self, step: p.Expand) -> p.Link:
        """Convert an expansion to a link, with hidden names for the columns that it omits."""
        unnamed = f"{p.HIDDEN}link{len(self.links)}"
        relationship = step.relationship or unnamed
        target = step.target or f"{unnamed}end"
        types = step.types
        others = step.distinct_from
        return p.Link(step.source, relationship, target, types, step.direction, others)

    def _filter(self, test: Expression) -> bool:
        """Add a predicate as labels, as an inequality of two nodes, or as a test of one link."""
        names = free_variables(test)
        if (labels := _labels(test)) and all(map(self._is_node, names)):
            self.labels += labels
            return True
        if (ends := _unequal(test)) and all(map(self._is_node, ends)):
            self.unequal.append((ends[0], ends[-1]))
            return True
        for number, link in enumerate(self.links):
            link_variables = {link.source, link.relationship, link.target}
            # A predicate on a single node is left to ``_of_one_node``.
            tests_link = names <= link_variables and (len(names) > 1 or link.relationship in names)
            if link.role == "each" and tests_link:
                if test not in link.tests:  # skip a recheck, which repeats an earlier predicate
                    self.links[number] = replace(link, tests=(*link.tests, test))
                return True
        return False

    def _of_one_node(self, step: p.Plan) -> bool:
        """Add a step to the separate plan of a node, if all that it reads depends on that node."""
        if not isinstance(step, _OF_ONE_NODE) or not self.owners:
            return False
        owners = {self.owners.get(name) for name in read_for(step, bound_by(step))}
        owner = owners.pop() if owners else next(iter(self.owners))
        # Refuse a step that depends on a second node, or on a column from outside the pattern.
        if owners or owner is None:
            return False
        self.parts.setdefault(owner, []).append(step)
        self.owners |= dict.fromkeys(bound_by(step), owner)
        return True

    def _of_two_nodes(self, step: p.Plan) -> bool:
        """Absorb a [NOT] EXISTS test for one relationship between two nodes of the pattern."""
        if not isinstance(step, p.SemiApply):
            return False
        inner, after = below_run(step.inner, p.Filter, p.Prune)
        if not isinstance(inner, p.Expand) or not inner.into:
            return False
        first, before = below_run(inner.input, p.Filter, p.Prune)
        is_between = self._is_node(inner.source) and self._is_node(inner.target)
        if not isinstance(first, p.Argument) or not is_between:
            return False
        # The labels that the pattern requires anyway are not tested again.
        tests = tuple(test for each in (*before, *after) for test in ensured_by(each))
        tests = tuple(test for test in tests if not set() < {*_labels(test)} <= {*self.labels})
        link = replace(self._link(inner), tests=tests)
        link_variables = {link.source, link.relationship, link.target}
        if link.relationship in self.columns or not free_variables(link.tests) <= link_variables:
            return False
        self.links.append(replace(link, role="none" if step.negated else "some"))
        return True


def _can_follow(link: p.Link, reached: set[str]) -> bool:
    """Whether a link can come next. An EXISTS link needs both of its ends, and any other one."""
    ends = link.source in reached, link.target in reached
    return any(ends) if link.role == "each" else all(ends)


def _unequal(test: Expression) -> list[str]:
    """Return the variables of ``a <> b`` or ``id(a) <> id(b)``, or [] for other predicates."""
    if isinstance(test, Binary) and test.operator == "<>":
        return [*equated(replace(test, operator="="))]
    return []


def _labels(test: Expression) -> list[tuple[str, str]]:
    """Return the (variable, label) pairs that a predicate such as ``n:A:B`` requires."""
    return [(name, label) for name in free_variables(test) for label in labels_in([test], name)]
