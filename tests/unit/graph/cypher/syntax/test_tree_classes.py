"""Syntax trees and plans hold no ``msgspec.Struct``, which walks and rewrites would skip."""

from dataclasses import dataclass, is_dataclass
from typing import get_args, get_type_hints

from msgspec import Struct

from rayft.graph.cypher import plan, syntax
from rayft.graph.cypher.syntax.labels import LabelTerm
from rayft.graph.cypher.syntax.statements import Statement

# The syntax modules import these names for type checkers only.
FORWARD_REFERENCES = {
    "LabelTerm": LabelTerm,
    "PathPattern": syntax.PathPattern,
    "Query": syntax.Query,
}


def reachable_classes(*roots):
    """Return the classes that a tree can hold, by the annotations and subclasses of its nodes."""
    classes = set()
    pending = list(roots)
    while pending:
        annotation = pending.pop()
        pending.extend(get_args(annotation))
        if not isinstance(annotation, type) or annotation in classes:
            continue
        classes.add(annotation)
        if is_dataclass(annotation) or issubclass(annotation, tuple):
            pending.extend(get_type_hints(annotation, localns=FORWARD_REFERENCES).values())
        if is_dataclass(annotation) or annotation.__module__.startswith("rayft."):
            pending.extend(annotation.__subclasses__())
    return classes


def structs_among(classes):
    return {kind for kind in classes if issubclass(kind, Struct)}


def test_no_struct_can_stand_in_a_statement_or_a_plan():
    classes = reachable_classes(Statement, plan.Plan)
    assert {syntax.InTransactions, syntax.SortItem, plan.UpdateItem, plan.PathFold} <= classes
    assert structs_among(classes) == set()


def test_a_struct_is_noticed_deep_in_the_field_of_a_subclass():
    class Item(Struct):
        value: syntax.Expression

    @dataclass
    class Base:
        pass

    @dataclass
    class Derived(Base):
        items: tuple[tuple[str, Item | None], ...]

    assert structs_among(reachable_classes(Base)) == {Item}
