"""What a scenario is: steps for any driver, and what must come of each.

A scenario is data. It says nothing of languages: runners (``runners/``) interpret its steps and
write down what they saw, and the comparison is made here, once for all of them. So a new scenario
is written once, and a new driver costs one runner.

The functions below make steps. Each takes what is expected by name; a step that names no error must
not fail, and what is not named is not looked at::

    run("UNWIND $xs AS x RETURN x", {"xs": [1, 2]}, rows=[[1], [2]])
    run("RETURN 1 / 0", error="Neo.ClientError.Statement.ArithmeticError")

Expected values are Python's and the driver's own (``neo4j.time``, ``neo4j.spatial``). For what the
database alone can make there are ``A_NODE``, ``a_relationship``, ``a_path`` and ``ANYTHING``.

Errors of the database are named by their code, those of a driver by their class without
"Exception", which all official drivers but Go's share: ``ServiceUnavailable``.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from tests.system.conformance.runners.wire import encode

__all__ = [
    "ANYTHING",
    "UNIQUE",
    "Node",
    "Path",
    "Relationship",
    "Scenario",
    "Step",
    "differences",
]

# In any text of a scenario: another number each time it is played.
UNIQUE = "{unique}"


class _Anything:
    def __repr__(self) -> str:
        return "ANYTHING"


ANYTHING = _Anything()


@dataclass(frozen=True)
class Node:
    """A node with exactly these labels and properties, whatever its id."""

    labels: tuple[str, ...] = ()
    properties: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True)
class Relationship:
    type: str
    properties: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True)
class Path:
    """Nodes and relationships in turn; ``back`` names the steps that go against their direction."""

    entities: tuple[Node | Relationship, ...]
    back: tuple[int, ...] = ()


@dataclass(frozen=True)
class Step:
    """One call of a driver, as its runner gets it, and what is expected of it."""

    call: Mapping[str, Any]
    expected: Mapping[str, Any]


@dataclass(frozen=True)
class Scenario:
    """The steps that a driver takes, and what must come of each.

    needs: what a driver must be able to do, beside running queries: see ``columns.py``.
    since: the first version of Bolt that has what this is about.
    scheme: of the URL. auth: user and password instead of the suite's own; () for none.
    """

    name: str
    steps: tuple[Step, ...]
    needs: frozenset[str] = frozenset()
    since: tuple[int, int] = (1, 0)
    scheme: str = "bolt"
    auth: tuple[str, ...] | None = None
    options: Mapping[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        derived = {_NEEDS[word] for step in self.steps for word in _words(step) if word in _NEEDS}
        if self.scheme.startswith("neo4j"):
            derived.add("routing")
        object.__setattr__(self, "needs", self.needs | derived)


# Words of steps that not every driver knows.
_NEEDS = {
    "managed": "managed transactions",
    "database": "databases",
    "after": "bookmarks",
    "bookmarks": "bookmarks",
    "access": "access modes",
    "timeout_ms": "transaction settings",
    "metadata": "transaction settings",
    "auth": "session users",
    "impersonate": "session users",
}


def _words(step: Step) -> set[str]:
    return {str(step.call["do"]), *step.call}


# --- Comparison -----------------------------------------------------------------------------------


def differences(
    scenario: Scenario, observed: Sequence[Mapping[str, Any]], *, has_codes: bool = True
) -> list[str]:
    """What did not come as expected, a line each. Some drivers' errors have no codes."""
    found = []
    for number, (step, seen) in enumerate(zip(scenario.steps, observed, strict=True), 1):
        call = {key: value for key, value in step.call.items() if key != "do"}
        place = f"step {number}, {step.call['do']} {call}"
        if "error" in seen and "error" not in step.expected:
            found.append(f"{place}: failed with {seen['error']}: {seen.get('message')}")
            continue
        for key, expected in step.expected.items():
            value = seen.get(key)
            if (key, value) == ("error", "") and not has_codes:
                continue
            if not _same(expected, value, raw=key not in ("rows", "sum")):
                found.append(f"{place}: {key} is {value!r}, expected {expected!r}")
    return found


def _same(expected: Any, seen: Any, raw: bool = False) -> bool:
    """``raw``: ``seen`` is plain JSON; otherwise values as ``wire.py`` writes them."""
    match expected:
        case _Anything():
            return seen is not None
        case Node() | Relationship() | Path():
            return _same_entity(expected, seen)
        case list() | tuple() if type(expected) in (list, tuple):  # a Point is a tuple, too
            return (
                isinstance(seen, list)
                and len(seen) == len(expected)
                and all(_same(e, s, raw) for e, s in zip(expected, seen, strict=True))
            )
        case dict():
            if not raw:
                seen = seen.get("map") if isinstance(seen, dict) else None
            return (
                isinstance(seen, dict)
                and seen.keys() == expected.keys()
                and all(_same(value, seen[key], raw) for key, value in expected.items())
            )
    return bool(seen == (expected if raw else encode(expected)))


def _same_entity(expected: Node | Relationship | Path, seen: Any) -> bool:
    if not isinstance(seen, dict):
        return False
    if isinstance(expected, Node):
        _, labels, properties = seen.get("node", (0, None, None))
        return labels == sorted(expected.labels) and _same(
            dict(expected.properties), {"map": properties}
        )
    if isinstance(expected, Relationship):
        _, kind, _, _, properties = seen.get("relationship", (0, None, 0, 0, None))
        return bool(kind == expected.type) and _same(dict(expected.properties), {"map": properties})
    entities = seen.get("path", [])
    return _same(expected.entities, entities) and _joined(entities, expected.back)


def _joined(entities: list[Any], back: tuple[int, ...]) -> bool:
    """Each relationship of a path names the nodes beside it, in its own direction."""
    for at in range(1, len(entities), 2):
        before, after = (entities[i]["node"][0] for i in (at - 1, at + 1))
        ends = entities[at]["relationship"][2:4]
        if ends != ([after, before] if at // 2 in back else [before, after]):
            return False
    return True
