"""How long the first of a crowd of writes wait for the others."""

from __future__ import annotations

import pytest
from machines import Machines

from rayft.actors import limits
from tests.make_request import Autocommit


@pytest.mark.parametrize(
    ("round_seconds", "wait"),
    [(0.002, 0.002), (5.0, 0.010)],
    ids=["no longer than a batch takes", "never longer than the limit"],
)
def test_stragglers_wait(
    round_seconds: float, wait: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "GATHER_SECONDS_MAX", 0.010)
    machines = Machines()
    leader = machines.lead(1)
    machines.submit(*(machines.request(Autocommit, "CREATE (:A)") for _ in range(10)))
    assert leader.machine.turn() == 0.0
    (proposal,) = leader.proposals()
    machines.append(*proposal.payloads)
    machines.now += round_seconds
    machines.feed()

    machines.submit(machines.request(Autocommit, "CREATE (:A)"))
    assert leader.machine.turn() == pytest.approx(wait)
    assert not leader.proposals()
    machines.now += wait + 1e-6
    assert leader.machine.turn() == 0.0
    assert len(leader.proposals()) == 1
