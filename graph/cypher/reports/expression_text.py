"""Expressions of a plan as Cypher text, for people to read.

A hidden column is called ``anon_7``, as in Neo4j's plans. Parentheses are added only around
operands that are operations themselves.
"""

import re
from collections.abc import Callable, Iterable
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.plan import HIDDEN
from rayft.graph.cypher.syntax.literals import cypher_name, shown
from rayft.graph.cypher.syntax.variables import written_name

_NUMBERED = re.compile(r"[a-z]+(\d+)")
_OPERATIONS = (s.Arithmetic, s.Binary, s.Comparison, s.IsNull, s.IsTyped, s.IsNormalized)


def expression_text(expression: s.Expression | None) -> str:
    """An expression as Cypher; the empty string for none."""
    if expression is None:
        return ""
    method = _TEXTS.get(type(expression))
    return type(expression).__name__ if method is None else method(expression)


def column_text(name: str | None) -> str:
    """Format a column name as a Cypher variable. None gives the empty string."""
    if not name:
        return ""
    name = written_name(name)
    if not name.startswith(HIDDEN):
        return cypher_name(name)
    numbered = _NUMBERED.fullmatch(name, 1)
    return "anon_" + (numbered[1] if numbered else "_".join(re.findall(r"\w+", name)))


def labels_text(labels: Iterable[str]) -> str:
    return "".join(f":{cypher_name(label)}" for label in labels)


def listed(expressions: Iterable[s.Expression]) -> str:
    return ", ".join(map(expression_text, expressions))


def label_term_text(term: s.LabelTerm) -> str:
    if isinstance(term, s.LabelName):
        return cypher_name(term.name)
    if isinstance(term, s.NotLabel):
        return "!" + label_term_text(term.operand)
    if isinstance(term, s.LabelJunction):
        return "(" + term.operator.join(map(label_term_text, term.terms)) + ")"
    if isinstance(term, s.DynamicLabels):
        return f"${'all' if term.every else 'any'}({expression_text(term.names)})"
    return "%"


def _parameter(e: s.Parameter) -> str:
    """Format a parameter. ``explain.py`` later replaces one like ``$ 0`` by its literal."""
    return "$" + (e.name if e.name.strip().isdigit() else cypher_name(e.name))


def _call(e: s.FunctionCall) -> str:
    return f"{e.name.removeprefix(HIDDEN)}({'DISTINCT ' * e.distinct}{listed(e.arguments)})"


def _case(e: s.Case) -> str:
    parts = ["CASE"]
    if e.subject is not None:
        parts.append(expression_text(e.subject))
    for condition, value in e.branches:
        parts.append(f"WHEN {expression_text(condition).strip()} THEN {expression_text(value)}")
    if e.otherwise is not None:
        parts.append(f"ELSE {expression_text(e.otherwise)}")
    return " ".join([*parts, "END"])


def _iteration(variable: str, source: s.Expression, predicate: s.Expression | None = None) -> str:
    where = "" if predicate is None else f" WHERE {expression_text(predicate)}"
    return f"{column_text(variable)} IN {expression_text(source)}{where}"


def _comprehension(e: s.ListComprehension) -> str:
    projection = "" if e.projection is None else f" | {expression_text(e.projection)}"
    return f"[{_iteration(e.variable, e.source, e.predicate)}{projection}]"


def _reduce(e: s.Reduce) -> str:
    start = f"{column_text(e.accumulator)} = {expression_text(e.initial)}"
    return f"reduce({start}, {_iteration(e.variable, e.source)} | {expression_text(e.body)})"


def _entries(items: Iterable[tuple[str, s.Expression | None]]) -> str:
    """The entries of a map or of a map projection."""
    entries = (
        f"{cypher_name(key)}: {expression_text(value)}"
        if value is not None
        else "." + (key if key == "*" else cypher_name(key))
        for key, value in items
    )
    return "{" + ", ".join(entries) + "}"


def _binary(e: s.Binary) -> str:
    sides = [_operand(e.left), _operand(e.right)]
    # Under AND or OR, only a different logical operator needs parentheses.
    if e.operator in ("AND", "OR"):
        for place, side in enumerate((e.left, e.right)):
            other = side.operator if isinstance(side, s.Binary) else None
            if other == e.operator or other not in ("AND", "OR", "XOR"):
                sides[place] = expression_text(side)
    return f" {e.operator.replace('_', ' ')} ".join(sides)


def _chain(e: s.Arithmetic | s.Comparison) -> str:
    text = _operand(e.operands[0])
    for operator, operand in zip(e.operators, e.operands[1:], strict=True):
        text += f" {operator} {_operand(operand)}"
    return text


def _operand(e: s.Expression) -> str:
    text = expression_text(e)
    return f"({text})" if isinstance(e, (*_OPERATIONS, s.Unary)) else text


def _is(e: s.IsNull | s.IsTyped | s.IsNormalized, what: str) -> str:
    return f"{_operand(e.operand)} IS {'NOT ' * e.negated}{what}"


_TEXTS: dict[type, Callable[[Any], str]] = {
    s.Literal: lambda e: "null" if e.value is None else shown(e.value),
    s.Parameter: _parameter,
    s.Variable: lambda e: column_text(e.name),
    s.Property: lambda e: f"{_operand(e.subject)}.{cypher_name(e.key)}",
    s.Index: lambda e: f"{_operand(e.subject)}[{expression_text(e.index)}]",
    s.Slice: lambda e: (
        f"{_operand(e.subject)}[{expression_text(e.start)}..{expression_text(e.stop)}]"
    ),
    s.ListLiteral: lambda e: f"[{listed(e.items)}]",
    s.MapLiteral: lambda e: _entries(e.items),
    s.MapProjection: lambda e: f"{_operand(e.subject)} {_entries(e.items)}",
    s.Unary: lambda e: f"{e.operator}{' ' * e.operator.isalpha()}{_operand(e.operand)}",
    s.Binary: _binary,
    s.Arithmetic: _chain,
    s.Comparison: _chain,
    s.IsNull: lambda e: _is(e, "NULL"),
    s.IsTyped: lambda e: _is(e, f":: {e.type}"),
    s.IsNormalized: lambda e: _is(e, f"{e.form} NORMALIZED"),
    s.HasLabels: lambda e: _operand(e.subject) + labels_text(e.labels),
    s.MatchesLabels: lambda e: f"{_operand(e.subject)}:{label_term_text(e.test)}",
    s.FunctionCall: _call,
    s.CountStar: lambda e: "count(*)",
    s.Case: _case,
    s.Fallback: lambda e: f"(TRY {_operand(e.value)} ELSE {str(e.otherwise).lower()})",
    s.CaseSubject: lambda e: "",
    s.ListComprehension: _comprehension,
    s.Quantifier: lambda e: f"{e.quantifier}({_iteration(e.variable, e.source, e.predicate)})",
    s.Reduce: _reduce,
}
