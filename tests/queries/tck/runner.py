"""Runs one scenario on a database."""

import re
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from rayft.graph.cypher.runtime.procedure import Procedure
from tests.queries.tck.databases import COMPILE_TIME, Database, Observation, Problem, Skipped, Table
from tests.queries.tck.features import Scenario, Step
from tests.queries.tck.values import Canonical, parse_value, plain

__all__ = ["Failed", "run_scenario"]

# Kinds of the TCK's procedure signatures, as the analysis calls them.
_KINDS = {"STRING": "string", "INTEGER": "integer", "FLOAT": "float", "BOOLEAN": "boolean"}


class Failed(Exception):
    """The scenario did not do what it should; the message says what."""


@dataclass
class _World:
    """The state of one scenario."""

    database: Database
    graphs: Path
    observed: bool  # whether a step asks for side effects
    parameters: dict[str, Any] = field(default_factory=dict)
    before: Observation = field(default_factory=dict)
    result: Table | None = None
    error: Problem | None = None


def run_scenario(scenario: Scenario, graphs: Path, database: Database) -> None:
    """Raises Failed (or whatever the database should not have raised)."""
    database.reset()
    observed = any("side effects" in step.text for step in scenario.steps)
    world = _World(database, graphs, observed)
    for step in scenario.steps:
        _run_step(world, step)


def _run_step(world: _World, step: Step) -> None:
    text = step.text
    if text in ("an empty graph", "any graph"):
        return
    if text.startswith("the ") and text.endswith(" graph"):
        _load(world, text.split()[1])
    elif text == "having executed:":
        assert step.document is not None
        world.database.run(step.document)
    elif text == "parameters are:":
        world.parameters = {key: plain(parse_value(value)) for key, value in step.table}
    elif text.startswith("there exists a procedure"):
        _register(world, step)
    elif text in ("executing query:", "executing control query:"):
        _execute(world, step.document or "")
    elif text.startswith("the result should be"):
        _compare(world, step)
    elif text == "no side effects":
        _side_effects(world, {})
    elif text == "the side effects should be:":
        _side_effects(world, {name: int(count) for name, count in step.table})
    elif " should be raised at " in text:
        _check_error(world, text)
    else:
        raise Failed(f"unknown step: {text}")


def _load(world: _World, name: str) -> None:
    script = (world.graphs / name / f"{name}.cypher").read_text(encoding="utf-8")
    for statement in script.split(";"):
        if statement.strip():
            world.database.run(statement)


def _register(world: _World, step: Step) -> None:
    match = re.fullmatch(
        r"there exists a procedure ([\w.]+)\((.*)\) :: \((.*)\) ?:", step.text.strip()
    )
    if match is None:
        raise Failed(f"cannot read the procedure: {step.text}")
    name, inputs, outputs = match.group(1), _fields(match.group(2)), _fields(match.group(3))
    header = step.table[0] if step.table else ()
    rows = [
        dict(zip(header, [plain(parse_value(c)) for c in row], strict=True))
        for row in step.table[1:]
    ]

    def run(root: Any, arguments: tuple[Any, ...]) -> list[tuple[Any, ...]]:
        wanted = dict(zip([name for name, _ in inputs], arguments, strict=True))
        return [
            tuple(row[column] for column, _ in outputs)
            for row in rows
            if all(row[key] == value for key, value in wanted.items())
        ]

    world.database.register(Procedure(name, inputs, outputs, run))


def _fields(text: str) -> tuple[tuple[str, str], ...]:
    found = []
    for part in text.split(","):
        if part.strip():
            name, kind = part.split("::")
            found.append((name.strip(), _KINDS.get(kind.strip().rstrip("?"), "any")))
    return tuple(found)


def _execute(world: _World, text: str) -> None:
    if world.observed:
        world.before = world.database.observe()
    world.result, world.error = None, None
    try:
        world.result = world.database.run(text, world.parameters)
    except Problem as problem:
        world.error = problem


def _compare(world: _World, step: Step) -> None:
    if world.error is not None:
        raise Failed(f"{world.error.code}: {world.error.message}") from world.error
    assert world.result is not None
    names, rows = world.result.names, world.result.rows
    if "should be empty" in step.text:
        if rows:
            raise Failed(f"expected no rows, got {len(rows)}: {rows[:3]}")
        return
    header = step.table[0]
    if sorted(header) != sorted(names):
        raise Failed(f"expected columns {header}, got {names}")
    places = [names.index(name) for name in header]
    found = [tuple(row[place] for place in places) for row in rows]
    expected = [tuple(parse_value(cell) for cell in row) for row in step.table[1:]]
    blind = world.database.blind
    if blind is not None and any(blind.search(cell) for row in step.table[1:] for cell in row):
        raise Skipped("the driver knows time zone offsets in whole minutes only")
    if "ignoring element order for lists" in step.text:
        found = [tuple(_unordered(v) for v in row) for row in found]
        expected = [tuple(_unordered(v) for v in row) for row in expected]
    ordered = "in order" in step.text
    if (found != expected) if ordered else (Counter(found) != Counter(expected)):
        raise Failed(f"expected {expected}\n      got {found}")


def _unordered(value: Canonical) -> Canonical:
    if value[0] == "list":
        return ("list", tuple(sorted((_unordered(item) for item in value[1]), key=repr)))
    return value


def _side_effects(world: _World, expected: dict[str, int]) -> None:
    after = world.database.observe()
    found: dict[str, int] = {}
    for name, now in after.items():
        before = world.before[name]
        for sign, change in (("+", now - before), ("-", before - now)):
            if change.total():
                found[sign + name] = change.total()
    if found != {name: count for name, count in expected.items() if count}:
        raise Failed(f"expected side effects {expected}, got {found}")


def _check_error(world: _World, text: str) -> None:
    match = re.fullmatch(r"an? (\w+) should be raised at ([\w ]+): (\S+)", text)
    assert match is not None, text
    kind, phase, detail = match.groups()
    error = world.error
    if error is None:
        raise Failed(f"expected {kind} ({detail}), got {world.result}")
    code = error.code.rsplit(".", 1)[-1]
    shown = f"{code} at {error.phase}: {error.message}"
    # What a text shows to be wrong is refused before it runs, as in Neo4j.
    early = kind == "Error" and error.phase == COMPILE_TIME
    if phase not in ("any time", error.phase) and not early and kind != "ParameterMissing":
        raise Failed(f"expected {kind} at {phase} ({detail}), got {shown}")
    accepted = {kind, *_ALSO.get(kind, ())}
    if code not in accepted and kind != "Error":
        raise Failed(f"expected {kind} ({detail}), got {shown}")
    if error.phase == COMPILE_TIME and detail not in ("*", error.detail):
        raise Failed(f"expected {detail}, got {error.detail}: {error.message}")


# Names under which Neo4j's codes know the same kind of error.
_ALSO = {
    "ConstraintVerificationFailed": ("ConstraintValidationFailed",),
    "ProcedureError": ("ProcedureNotFound",),
    "TypeError": ("SyntaxError",),
}
