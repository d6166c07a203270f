"""Splits a short variable-length pattern into fixed-length ones if only its count is needed.

The matches of ``(a)-[*1..2]->(b)`` are those of ``(a)-->(b)`` and those of ``(a)-->()-->(b)``.
Unlike the repetition, these can be counted without being listed (``rules/count_matches.py``).
The planner uses the split if it expects many paths (``planner/lengths.py``).

Among 100,000 accounts, the split makes ``MATCH (a:Account)-[:SENT*1..3]->(b) RETURN count(*)`` over
forty times as fast.
"""

from collections.abc import Sequence

from rayft.graph.cypher.algebra.aggregates import (
    aggregate_item,
    counted_variable,
    heeds_duplicates,
    takes_weights,
)
from rayft.graph.cypher.planner.logical.joins import whole_patterns
from rayft.graph.cypher.planner.logical.operators import (
    Grouping,
    LogicalOperator,
    MultiJoin,
    PatternJoin,
    Projecting,
    RecursiveJoin,
    Selection,
)
from rayft.graph.cypher.syntax.variables import Names, has_pattern, mentioned


def counted_by(reader: LogicalOperator) -> Names | None:
    """For a grouping that can use row counts in place of rows, return the variables that it reads.

    Return None for any other operator, and for a grouping whose aggregates all ignore duplicates.
    """
    if not isinstance(reader, Grouping) or reader.needs_all_rows:
        return None
    items = [aggregate_item(name, value) for name, value in reader.aggregates]
    if not all(map(takes_weights, items)) or not any(map(heeds_duplicates, items)):
        return None
    return mentioned((reader.keys, tuple(item for item in items if counted_variable(item) is None)))


def split_by_length(operators: Sequence[LogicalOperator]) -> list[list[LogicalOperator]]:
    """Copy the operators once for each length of their only variable-length pattern.

    Returns an empty list if they cannot be split in this way.
    """
    plan: list[LogicalOperator] = []
    for operator in operators:
        plan += operator.parts if isinstance(operator, MultiJoin) else [operator]
    recursive = [(at, each) for at, each in enumerate(plan) if isinstance(each, RecursiveJoin)]
    if len(recursive) != 1 or not all(map(_may_repeat, plan)):
        return []
    at, join = recursive[0]
    return [whole_patterns([*plan[:at], fixed, *plan[at + 1 :]]) for fixed in join.each_length()]


def _may_repeat(operator: LogicalOperator) -> bool:
    """Whether an operator is cheap and deterministic, and handles each row by itself."""
    is_inner_join = isinstance(operator, PatternJoin) and not operator.optional
    if not is_inner_join and not isinstance(operator, (Projecting, Selection)):
        return False
    return not operator.needs_all_rows and not has_pattern(operator)
