"""Every public name, signature, command and flag of the last release is still there.

``COMMIT/surface.json`` was recorded from that release's wheel by ``surface.py``. Never change it.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.project.released.surface import surface

RECORDED = sorted(Path(__file__).parent.glob("*/surface.json"))
# What has changed on purpose, as the tests below name it. The changelog has each upgrade step.
CHANGED: set[str] = set()
POSITIONAL = ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")
KEYWORD = ("POSITIONAL_OR_KEYWORD", "KEYWORD_ONLY")

Facts = dict[str, Any]
Parameters = list[list[Any]]  # name, kind, and the default's repr or None


@pytest.fixture(scope="module")
def today() -> Facts:
    return surface()


def broken_calls(old: Parameters, new: Parameters) -> Iterator[str]:
    """The ways in which a call that fitted the old signature fails, or means something else."""
    by_keyword = {one[0]: one for one in new if one[1] in KEYWORD}
    by_position = dict(enumerate(one for one in new if one[1] in POSITIONAL))
    matched = []
    for place, (name, kind, default) in enumerate(old):
        found = [by_position.get(place)] if kind in POSITIONAL else []
        found += [by_keyword.get(name)] if kind in KEYWORD else []
        found = found or [next((one for one in new if one[1] == kind), None)]
        matched += found
        if found[0] is None or found[0] != found[-1]:
            yield f"{name} is gone, or has moved"
        elif default is not None and found[0][2] != default:
            yield f"{name} has another default"
    for one in new:
        if one not in matched and one[2] is None and not one[1].startswith("VAR_"):
            yield f"{one[0]} is required now"


def broken_uses(old: Facts, new: Facts | None) -> Iterator[str]:
    if new is None or new["kind"] != old["kind"]:
        yield f"is no {old['kind']} any more"
        return
    if old.get("settable") and not new["settable"]:
        yield "cannot be set"
    yield from (f"is no {base}" for base in old.get("bases", ()) if base not in new["bases"])
    yield from broken_calls(old.get("parameters", []), new.get("parameters", []))


@pytest.mark.parametrize("path", RECORDED, ids=lambda path: path.parent.name)
def test_python_names(path: Path, today: Facts) -> None:
    released = json.loads(path.read_text())["python"]
    assert "Database.query" in released
    assert {
        f"{name}: {problem}"
        for name, old in released.items()
        for problem in broken_uses(old, today["python"].get(name))
    } - CHANGED == set()


@pytest.mark.parametrize("path", RECORDED, ids=lambda path: path.parent.name)
def test_commands_and_flags(path: Path, today: Facts) -> None:
    released, now = json.loads(path.read_text())["commands"], today["commands"]
    assert "memgraph_ha restore --replace" in released
    assert sorted(released.keys() - now.keys() - CHANGED) == []
    for flag in released.keys() - CHANGED:
        old = released[flag]
        assert now[flag]["values"] == old["values"], flag
        assert set(now[flag]["accepts"]) >= set(old["accepts"]), flag
    for flag, new in now.items():
        command = " ".join(flag.split()[:2])
        if new["required"] and f"{command} --help" in released:
            assert released.get(flag, {}).get("required"), f"{flag} is required now"


@pytest.mark.parametrize(
    "new",
    [
        [],
        [["b", "POSITIONAL_OR_KEYWORD", "1"]],
        [["a", "KEYWORD_ONLY", "1"]],
        [["a", "POSITIONAL_OR_KEYWORD", "2"]],
        [["a", "POSITIONAL_OR_KEYWORD", "1"], ["b", "KEYWORD_ONLY", None]],
    ],
)
def test_a_broken_signature_is_noticed(new: Parameters) -> None:
    assert list(broken_calls([["a", "POSITIONAL_OR_KEYWORD", "1"]], new))
