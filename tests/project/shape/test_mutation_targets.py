"""Each mutation of the slow tests still finds the code that it breaks.

A mutation puts a known bug into the product, to check that a simulation notices it. CI does not run
those simulations, so a rename would otherwise leave a mutation broken until the next slow run.
"""

import importlib
import inspect
from pathlib import Path

import pytest

from tests.queries.differential.test_restricted_decisions import FAULTS
from tests.servers.life import mutations as life
from tests.servers.simulation import mutations as simulation

RAFT_TESTS = Path(__file__).resolve().parents[2] / "unit/actors/raft"
PATCHES = {name: one.patch for name, one in (life.MUTATIONS | simulation.MUTATIONS).items()}


def test_each_replaced_piece_of_source_occurs_once() -> None:
    stale = [
        (name, piece)
        for owner, name, piece, _ in FAULTS
        if not hasattr(owner, name) or inspect.getsource(getattr(owner, name)).count(piece) != 1
    ]
    assert stale == []


@pytest.mark.parametrize("name", PATCHES)
def test_a_patch_of_the_servers_finds_its_attributes(name: str, monkeypatch) -> None:
    PATCHES[name](monkeypatch)  # ``setattr`` raises for a name that does not exist


def test_each_patch_of_raft_finds_its_attributes(monkeypatch) -> None:
    monkeypatch.syspath_prepend(RAFT_TESTS)  # those tests import their neighbours by plain names
    raft = importlib.import_module("test_raft_mutations")
    stale = []
    for mutation in raft.MUTATIONS + raft.MEMBER_MUTATIONS:
        with pytest.MonkeyPatch.context() as patch:
            try:
                mutation(patch)
            except AttributeError as error:
                stale.append(f"{mutation.__name__}: {error}")
    assert stale == []
