"""The example at the top of each rule is what the rule does.

An example is a statement in double backquotes, two colons, and two columns: the plan before the
rule and after it. A line has an operator and its details as EXPLAIN shows them, or the beginning of
that and three dots. All hidden names are ``anon``. Inner plans are indented, and ``Argument`` is
left out, as is ``Prune`` unless the example has one.
"""

import re
from functools import cache
from importlib import import_module
from pathlib import Path
from textwrap import dedent

import pytest

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import planner
from rayft.graph.cypher.binder.clauses import bind
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.planner.logical.building import pipeline_of
from rayft.graph.cypher.planner.logical.joins import whole_patterns
from rayft.graph.cypher.planner.logical.optimizer import optimized
from rayft.graph.cypher.reports import explain
from rayft.graph.cypher.rules import ends, rewrite, separate_aggregates, stages
from rayft.graph.engine import Engine
from tests.unit.graph.engine_support import Graph

_LIMITS = ("top", "limit_early", "top_below_joins")  # in the order of their examples in one file
_MODULES = {
    "path_methods": "paths.methods",
    "by_value": "values",
    **dict.fromkeys(_LIMITS, "top"),
}
_EXAMPLE = re.compile(r"^``((?s:[^`])+)``::\n\n((?:    .*(?:\n|$))+)", re.MULTILINE)


@cache
def _graph():
    return Graph(
        "CREATE INDEX FOR (p:Post) ON (p.at)",
        "UNWIND range(1, 40) AS i CREATE (u:User {id: i})"
        " FOREACH (at IN range(1, 20) | CREATE (u)-[:WROTE]->(:Post {at: at}))",
        "MATCH (a:User), (b:User) WHERE a <> b CREATE (a)-[:KNOWS]->(b)",
    )


def _lines(plan, literals, prunes, depth=0):
    if prunes or not isinstance(plan, p.Prune):
        shown = explain._operator(plan, literals)
        line = f"{shown['operatorType']} {shown['args'].get('Details', '')}".rstrip()
        line = re.sub(r"anon_\w+", "anon", line)
        yield from [] if isinstance(plan, (p.Argument, p.PreviousStage)) else ["  " * depth + line]
    children = p.children(plan)
    below = [child for child in children if child is getattr(plan, "input", None)]
    for child in (*[child for child in children if not below or child is not below[0]], *below):
        yield from _lines(child, literals, prunes, depth + (not below or child is not below[0]))


def plans(rule, text, monkeypatch, prunes=False):
    """The lines of a statement's plan before a rule and after it."""
    seen, apply = [], rewrite.RULES[rule]

    def spy(plan, given):
        seen.extend((plan, apply(plan, given)))
        return seen[-1]

    root = _graph().root
    with monkeypatch.context() as patch:
        patch.setitem(rewrite.RULES, rule, spy)
        patch.setattr(separate_aggregates, "_ROWS_MIN", 0)
        patch.setattr(ends, "_WALKS_MIN", 100)
        if rule == "stages":
            patch.setattr(stages, "_UNCUT_DEPTH_MAX", 2)
            patch.setattr(stages, "_STAGE_STEPS", 2)
        prepared = Engine().prepare(text)
        prepared.shape.executable(root)
    return [[*_lines(plan, prepared.literals, prunes)] for plan in seen]


def _columns(table):
    rows = [row[4:] for row in table.splitlines()]
    cut = re.search(r"(?<=   )\S", rows[0]).start()
    sides = [row[:cut].rstrip() for row in rows], [row[cut:].rstrip() for row in rows]
    return [[line for line in side if line] for side in sides]


def _abridged(lines, written):
    """The lines, cut where the written ones are."""
    cuts = [line[:-3] if line.endswith("...") else None for line in written] + [None] * len(lines)
    pairs = zip(lines, cuts, strict=False)
    return [f"{cut}..." if cut and line.startswith(cut) else line for line, cut in pairs]


@pytest.mark.parametrize("rule", rewrite.RULES)
def test_a_rule_does_what_its_example_shows(rule, monkeypatch):
    module = import_module(f"rayft.graph.cypher.rules.{_MODULES.get(rule, rule)}")
    examples = _EXAMPLE.findall(module.__doc__)
    if rule in _LIMITS:
        examples = [examples[_LIMITS.index(rule)]]
    assert examples
    for text, table in examples:
        written = _columns(table)
        found = plans(rule, text, monkeypatch, "Prune" in table)
        assert [*map(_abridged, found, written)] == written
        assert written[0] != written[1]


def test_the_planners_design_shows_the_stages_of_its_statement(monkeypatch):
    page = Path(planner.__file__).with_name("DESIGN.md").read_text()
    blocks = [dedent(block).splitlines() for block in re.findall(r"(?:^    .*\n)+", page, re.M)]
    text, _, logical, rewritten, physical, final = blocks
    first, *_, last = rewrite.RULES
    assert plans(first, " ".join(text), monkeypatch)[0] == physical
    assert plans(last, " ".join(text), monkeypatch)[1] == final
    query = bind(parse(" ".join(text)).parts[0], {})
    built = pipeline_of(query.clauses, (), (), str).operators
    better = whole_patterns(optimized(built, frozenset("n"), query.types))
    for operators, lines in ((built, logical), (better, rewritten)):
        assert [type(each).__name__ for each in operators] == [line.split()[0] for line in lines]
