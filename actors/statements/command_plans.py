"""EXPLAIN and PROFILE of a command that a gateway answers: a plan with one step, the command."""

from __future__ import annotations

import re
from typing import Any

from rayft.actors.statements.selection import Table
from rayft.graph.cypher.plan_text import plan_text

__all__ = ["plan_summary"]

_WORD = re.compile(rb"[A-Za-z]+")


def plan_summary(query: bytes, table: Table, mode: str) -> dict[str, Any]:
    """What the summary of a result has more. ``query``: the bare text of the command."""
    fields, rows = table
    name = "".join(word.decode().capitalize() for word in _WORD.findall(query)[:2])
    arguments: dict[str, Any] = {"Details": ", ".join(fields)}
    step: dict[str, Any] = {"identifiers": fields, "args": arguments}
    if mode == "PROFILE":
        step["rows"] = arguments["Rows"] = len(rows)
    command = {**step, "operatorType": name, "children": []}
    plan = {**step, "operatorType": "ProduceResults", "children": [command]}
    plan["args"] = {**arguments, "string-representation": plan_text(plan)}
    return {"profile" if mode == "PROFILE" else "plan": plan}
