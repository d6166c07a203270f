"""Merges consecutive CREATE clauses into one step, so that they share one write set.

``CREATE (a:User) CREATE (a)-[:WROTE]->(b)``::

    Create (b), (a)-[anon:WROTE]->(b)      Create (a:User), (b), (a)-[anon:WROTE]->(b)
    Create (a:User)

The result is the same unless one clause reads what the other creates. Scripts that build a graph in
one statement have thousands of consecutive CREATE clauses. As separate steps, each would pass on
the variables of all earlier ones, so the time would grow with the square of their number.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from typing import cast

from rayft.graph.cypher.algebra.columns import bound_by
from rayft.graph.cypher.algebra.effects import has_state, reads_structure
from rayft.graph.cypher.plan import Create, Plan, Step
from rayft.graph.cypher.plan.walk import split_chain, stacked, with_children, with_inner_plans
from rayft.graph.cypher.syntax.variables import free_variables


def consecutive_creates(plan: Plan) -> Plan:
    """Merge the runs of ``Create`` steps in a plan, and in its inner plans."""
    first, chain = split_chain(plan)
    steps: list[Step] = []
    for is_create, run in groupby(chain, lambda step: isinstance(step, Create)):
        if is_create:
            steps += map(_merged, _independent_groups(cast("Iterator[Create]", run)))
        else:
            steps += [with_inner_plans(step, consecutive_creates) for step in run]
    return stacked(steps, with_children(first, consecutive_creates))


def _independent_groups(steps: Iterator[Create]) -> Iterator[list[Create]]:
    """Split consecutive steps into groups in which no step can see what an earlier one creates."""
    group: list[Create] = []
    created_names: set[str] = set()
    previous_reads_graph = False
    for step in steps:
        elements = (*step.nodes, *step.relationships)
        # A step that calls a function which reads the graph gets a group of its own.
        reads_graph = reads_structure(elements)
        if group and (
            reads_graph
            or previous_reads_graph
            or created_names & free_variables(elements)
            or has_state(elements)
        ):
            yield group
            group = []
            created_names = set()
        group.append(step)
        created_names |= bound_by(step)
        previous_reads_graph = reads_graph
    yield group


def _merged(group: Sequence[Create]) -> Create:
    nodes = tuple(node for step in group for node in step.nodes)
    relationships = tuple(each for step in group for each in step.relationships)
    return replace(group[-1], nodes=nodes, relationships=relationships)
