"""Memgraph's dialect: handles syntax whose semantics differ between Neo4j and Memgraph.

The parser rewrites such syntax to calls of ``functions/memgraph_dialect.py``. So later stages are
unaware of dialects, and a cached plan has the dialect of its engine. A statement with a Cypher
version prefix always has Neo4j's semantics, because Memgraph has no such prefix.

For example, in Memgraph's dialect ``round(-1.5)`` becomes ``@memgraph_round(-1.5)``, which gives
-2.0 instead of -1.0. The parser calls the public functions here as it builds each node.
"""

from dataclasses import replace
from typing import Final

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.trees import MEMGRAPH_NAMES

_DURATION: Final = MEMGRAPH_NAMES["duration"]
_FIELDS: Final = "@memgraph_fields"
_CLOCK: Final = ("hour", "minute", "second")
_TIME_OF_DAY: Final = frozenset({*_CLOCK, "millisecond", "microsecond"})
_DATETIME_FIELDS: Final = _TIME_OF_DAY | {"year", "month", "day", "timezone"}
_MEMGRAPH_LISTINGS: Final = {"indexes": "index info", "constraints": "constraint info"}


def memgraph_call(call: s.FunctionCall) -> s.FunctionCall:
    """Rewrite a function call to Memgraph's variant, unless Memgraph would refuse the call."""
    name = call.name
    count = len(call.arguments)
    # These functions have a variant for one argument, and ``timestamp`` also for none.
    if (
        name in MEMGRAPH_NAMES
        and not call.distinct
        and (count == 1 or (count == 0 and name == "timestamp"))
    ):
        return replace(call, name=MEMGRAPH_NAMES[name])
    if name in ("localtime", "localdatetime", "datetime") and count == 1:
        return replace(call, arguments=(_with_whole_clock(call.arguments[0]),))
    return call


def _with_whole_clock(fields: s.Expression) -> s.Expression:
    """Default a missing hour, minute or second in a time's map literal to 0, as Memgraph does."""
    if not isinstance(fields, s.MapLiteral):
        return fields
    given = {key for key, _ in fields.items}
    if not (given & _TIME_OF_DAY and given <= _DATETIME_FIELDS):
        return fields
    zeros = tuple((key, s.Literal(0)) for key in _CLOCK if key not in given)
    return replace(fields, items=fields.items + zeros)


def memgraph_property(read: s.Property) -> s.Property:
    """Rewrite ``x.microsecond`` to count within the millisecond, as Memgraph does.

    In Neo4j, that field counts within the second.
    """
    if read.key != "microsecond":
        return read
    return replace(read, subject=s.FunctionCall(_FIELDS, (read.subject,), position=read.position))


def as_target(target: s.Expression) -> s.Expression:
    """Undo the rewrite of ``memgraph_property`` in the target of a SET or REMOVE."""
    match target:
        case s.Property(s.FunctionCall(name, (subject,))) if name == _FIELDS:
            return replace(target, subject=as_target(subject))
        case s.Property(subject):
            return replace(target, subject=as_target(subject))
    return target


def ordered_operands(operands: list[s.Expression], operators: list[str]) -> list[s.Expression]:
    """Wrap the operands of a comparison of durations, so that ``<`` and ``>`` can order them.

    Memgraph orders durations, whereas Neo4j returns null. Only durations that are evident from the
    syntax are wrapped: a run-time check of every value would keep all comparisons from using
    indexes.
    """
    if set(operators) <= {"=", "<>"} or not any(map(_is_duration, operands)):
        return operands
    return [s.FunctionCall("@memgraph_span", (each,), position=each.position) for each in operands]


def _is_duration(expression: s.Expression) -> bool:
    match expression:
        case s.FunctionCall(name):
            return name == _DURATION
        case s.Unary("-", operand):
            return _is_duration(operand)
        case s.Binary("+" | "-", left, right):
            return _is_duration(left) and _is_duration(right)
    return False


def memgraph_show(command: s.ShowCommand) -> s.ShowCommand:
    """Give SHOW INDEXES and SHOW CONSTRAINTS the columns that Memgraph returns.

    A command that uses Neo4j's syntax (YIELD, WHERE or a type filter) keeps Neo4j's columns.
    """
    what = _MEMGRAPH_LISTINGS.get(command.what.partition(" (")[0])
    selects = command.types or command.yields or command.all_columns or command.where
    return command if what is None or selects else replace(command, what=what)
