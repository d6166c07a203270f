"""A leader is deposed while a statement of an open transaction runs: the client may begin again."""

from typing import Any

import pytest
from machines import Machines

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Run
from rayft.actors.raft.ready import Role, SoftState
from rayft.graph.engine import Transaction


def test_a_statement_whose_leader_is_deposed_can_be_retried(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Found by the nemesis, paused leaders: "terminated", which drivers take for a decision."""
    machines = Machines(1)
    machines.lead(1)
    begin, run = machines.begin(), Transaction.run

    def deposed(*arguments: Any) -> Any:
        machines.leader.machine.role_changed(SoftState(Role.FOLLOWER, 2, 2))
        return run(*arguments)

    monkeypatch.setattr(Transaction, "run", deposed)
    inside = "UNWIND range(1, 10) AS i CREATE (:A {i: i})"
    machines.submit(request := machines.request(Run, inside, transaction=begin.id))
    reply = machines.leader.take()[request.id]
    code = "Neo.TransientError.Transaction.LeaderSwitch"
    assert (reply.status, reply.head.decode()) == (Status.FAILED, code)
