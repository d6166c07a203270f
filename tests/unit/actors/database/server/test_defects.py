"""Defects of the engine: they cost the query that meets them, and neither the server nor others."""

from typing import Any

import pytest
from machines import Machines

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Commit
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root


def test_one_at_a_commit_leaves_nothing_of_that_transaction(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    machines = Machines(2)
    machines.lead(1)
    opened = [machines.begin() for _ in range(3)]
    for number, transaction in enumerate(opened):
        query = f"CREATE (:N {{number: {number}}})"
        assert machines.run(transaction, query).status is not Status.FAILED
    sound = Root.apply

    def apply(root: Root, write_set: Any, **how: Any) -> Any:
        counters = sound(root, write_set, **how)
        if any(step.properties["number"] == 1 for step in write_set.steps):
            raise ZeroDivisionError("half-way")
        return counters

    commits = [machines.request(Commit, transaction=transaction.id) for transaction in opened]
    monkeypatch.setattr(Root, "apply", apply)
    machines.submit(*commits)
    machines.settle()
    replies = machines.leader.take()
    assert [replies[c.id].status for c in commits] == [Status.DONE, Status.FAILED, Status.DONE]
    assert replies[commits[1].id].head == b"Neo.DatabaseError.General.UnknownError"
    views = [server.machine.replica.database.view() for server in machines.servers.values()]
    assert [view.node_count for view in views] == [2, 2]
    assert digest(views[0]) == digest(views[1])
