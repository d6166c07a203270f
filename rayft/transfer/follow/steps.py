"""Runs the Cypher statements that rename or remove graph data after a migration in PostgreSQL.

``migration.py`` plans the steps. The stored ``AppliedMapping`` lists those that are left, and is
committed with their writes. So a large migration can take several transactions, and goes on at the
right step after a failure.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from rayft.client.errors import QueryError
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.transfer.follow.applied import AppliedMapping, Step
from rayft.transfer.follow.position import FencedGraph
from rayft.transfer.target_graph import pattern_of

_ENTITIES_A_STATEMENT: Final = 50_000


def run_steps(graph: FencedGraph, applied: AppliedMapping) -> AppliedMapping:
    """Store a mapping, carry out its steps, and return it without them."""
    with graph.writing(is_atomic=False):
        graph.store(applied=applied.encode())
        while applied.steps:
            statement = _statement(applied.steps[0])
            count = _ENTITIES_A_STATEMENT
            # Repeat the statement until it finds fewer entities than its limit.
            while count == _ENTITIES_A_STATEMENT:
                ((count,),) = graph.run(statement, {}, "step")
                graph.count_written(count)
            applied = replace(applied, steps=applied.steps[1:])
            graph.store(applied=applied.encode())
    return applied


def drop_constraints(graph: FencedGraph, names: Sequence[str]) -> None:
    for name in names:
        # The user may lack the privilege, or a closed schema may need the constraint.
        with suppress(QueryError):
            graph.run(f"DROP CONSTRAINT {quoted_name(name)} IF EXISTS", {})


def _statement(step: Step) -> str:
    """Return a statement that applies a step to a limited number of remaining entities."""
    own, name, new = map(quoted_name, (step.scope.name, step.name, step.new_name))
    variables = "a, x, b" if step.scope.ends else "x"
    condition = "true"
    match step.action:
        case "delete":
            change = "DELETE x" if step.scope.ends else "DETACH DELETE x"
        case "rename" if step.scope.ends:
            change = f"CREATE (a)-[y:{new}]->(b) SET y = properties(x) DELETE x"
        case "rename":
            change = f"SET x:{new} REMOVE x:{own}"
        case "remove label":
            condition = f"x:{name}"
            change = f"REMOVE x:{name}"
        case "remove property":
            condition = f"x.{name} IS NOT NULL"
            change = f"REMOVE x.{name}"
        case "rename property":
            condition = f"x.{name} IS NOT NULL"
            change = f"SET x.{new} = x.{name} REMOVE x.{name}"
    limit_clause = f"WITH {variables} LIMIT {_ENTITIES_A_STATEMENT}"
    return (
        f"MATCH {pattern_of(*step.scope)} WHERE {condition} {limit_clause} {change} RETURN count(*)"
    )


def describe_step(step: Step) -> str:
    match step.action:
        case "delete":
            return f"{step.scope} is removed"
        case "rename":
            return f"{step.scope} becomes :{step.new_name}"
        case "rename property":
            return f"{step.name!r} of {step.scope} becomes {step.new_name!r}"
        case _:
            return f"{step.scope} loses {step.name!r}"
