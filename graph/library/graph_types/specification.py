"""Formats constraints as a graph type, as Neo4j's SHOW CURRENT GRAPH TYPE does.

A graph type is stored as constraints, called *rules* here. The *dependent* rules of one label or
relationship type form its *element type*, such as ``(:`Person` => {`name` :: STRING NOT NULL})``.
All other rules are listed after the element types, as CONSTRAINT entries. ``identified`` holds the
(entity, label) pairs that have an element type.
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Sequence
from typing import Final

from rayft.graph.cypher.parser.graph_script import CHARS_MAX
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import (
    EXISTS,
    IMPLIED,
    KEY,
    NODE,
    SOURCE,
    TARGET,
    TYPE,
    UNIQUE,
    ConstraintInfo,
)

# The type of a property that is declared, but neither required nor restricted.
ANY_VALUE: Final = "PROPERTY VALUE"

_Subjects = Container[tuple[str, str]]


def specification(rules: Sequence[ConstraintInfo]) -> str:
    """Format constraints as the ``{ ... }`` body of ALTER CURRENT GRAPH TYPE SET."""
    identified = {(rule.entity, rule.label) for rule in rules if rule.is_dependent}

    def order(rule: ConstraintInfo) -> tuple[str, bool, str, tuple[str, ...], str]:
        is_other = (rule.entity, rule.label) not in identified
        return rule.entity, is_other, rule.label, rule.properties, rule.kind

    others = sorted((rule for rule in rules if not rule.is_dependent), key=order)
    lines = [*element_types(rules), *(_constraint(rule, identified) for rule in others)]
    return "{\n  " + ",\n  ".join(lines) + "\n}" if lines else "{}"


def graph_type_statements(root: GraphReads) -> list[str]:
    """The statements that recreate a graph type. They run after all CREATE CONSTRAINTs."""
    batches: list[list[str]] = []
    size = CHARS_MAX
    for text in element_types(root.constraints()):
        if size + len(text) > CHARS_MAX:
            batches.append([])
            size = 0
        batches[-1].append(text)
        size += len(text)
    actions = [f"ADD {{{', '.join(batch)}}}" for batch in batches]
    actions += ["CLOSE"] if root.schema.is_closed else []
    return [f"ALTER CURRENT GRAPH TYPE {action}" for action in actions]


def element_types(rules: Iterable[ConstraintInfo]) -> list[str]:
    """Format each element type: node types first, then relationship types, sorted by name."""
    groups = defaultdict(list)
    for rule in rules:
        if rule.is_dependent:
            groups[rule.entity, rule.label].append(rule)
    return [_element_type(groups[subject], groups) for subject in sorted(groups)]


def _element_type(rules: list[ConstraintInfo], identified: _Subjects) -> str:
    """Format the dependent rules of one label or relationship type."""
    text = f":{quoted_name(rules[0].label)} =>"
    if implied := sorted(rule.type for rule in rules if rule.kind == IMPLIED):
        text += f" :{'&'.join(map(quoted_name, implied))}"
    ends = {r.kind: _reference(NODE, r.type, identified) for r in rules if r.enforced_label}
    by_key: dict[str, dict[str, str]] = defaultdict(dict)
    for rule in rules:
        for key in rule.properties:
            by_key[key][rule.kind] = rule.type
    if by_key or not ends:
        properties = [f"{quoted_name(key)} :: {_type(by_key[key])}" for key in sorted(by_key)]
        text += f" {{{', '.join(properties)}}}"
    if rules[0].entity == NODE:
        return f"({text})"
    return f"({ends.get(SOURCE, '')})-[{text}]->({ends.get(TARGET, '')})"


def _type(types_by_kind: dict[str, str]) -> str:
    """Format the type of a property, given the allowed types by the kind of each of its rules."""
    if EXISTS not in types_by_kind:
        return types_by_kind.get(TYPE, ANY_VALUE)
    return " | ".join(f"{name} NOT NULL" for name in types_by_kind.get(TYPE, "ANY").split(" | "))


def _reference(entity: str, name: str, identified: _Subjects) -> str:
    """Format a label or type. An arrow after it says that it has an element type."""
    return f":{quoted_name(name)}" + (" =>" if (entity, name) in identified else "")


def _constraint(rule: ConstraintInfo, identified: _Subjects) -> str:
    alias = "`n`" if rule.entity == NODE else "`r`"
    owner = alias + _reference(rule.entity, rule.label, identified)
    pattern = f"({owner})" if rule.entity == NODE else f"()-[{owner}]->()"
    keys = ", ".join(f"{alias}.{quoted_name(key)}" for key in rule.properties)
    return f"CONSTRAINT {quoted_name(rule.name)} FOR {pattern} REQUIRE ({keys}) {requirement(rule)}"


def requirement(rule: ConstraintInfo) -> str:
    """The end of a constraint's REQUIRE clause, such as ``IS UNIQUE``."""
    words = {UNIQUE: "IS UNIQUE", KEY: "IS KEY", EXISTS: "IS NOT NULL", TYPE: f"IS :: {rule.type}"}
    return words[rule.kind]
