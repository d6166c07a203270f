"""The manual explains each operator that EXPLAIN can show, and no other."""

import re
from dataclasses import fields
from pathlib import Path

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.reports.explain import _name
from rayft.graph.cypher.syntax.clauses import LOAD_CSV

_PAGE = Path(__file__).parents[3] / "docs" / "reference" / "cypher" / "plans.md"


def _names(kind: type) -> set[str]:
    """The names of a kind of step with no flag set, and with any one field set."""
    plain = {field.name: "node" if field.name == "entity" else None for field in fields(kind)}
    changes = [{name: value} for name in plain.keys() - {"entity"} for value in ("end", LOAD_CSV)]
    return {_name(kind(**plain | change)) for change in changes}


def test_each_operator_has_a_line() -> None:
    kinds = {v for v in vars(p).values() if isinstance(v, type) and issubclass(v, p.Plan)}
    kinds -= {p.FallibleStep, p.PathMethod, p.Plan, p.Step}  # these are only bases
    kinds -= {p.PreviousStage, p.Prune, p.Stages}  # these are not shown
    cells = " ".join(re.findall(r"^\| (`.*?) \|", _PAGE.read_text(), re.MULTILINE))
    special = {"ProduceResults", "Recheck"}  # the root of a plan, and a kind of Filter
    assert set(re.findall(r"`(.*?)`", cells)) == special.union(*map(_names, kinds))
