"""A transaction that outlasts its deadline between two requests is told so."""

from machines import GATEWAY, Machines

from rayft.actors.database.rpc.requests import Commit
from rayft.bolt.status import TRANSACTION_TIMED_OUT


def test_a_transaction_that_was_left_open_for_too_long() -> None:
    """Its driver must not run it again, as it would after a change of leaders."""
    machines = Machines(1)
    machines.lead(1)
    used, unused = machines.begin(), machines.begin()
    transactions = machines.leader.executor.transactions
    transactions.sweep(transactions.find(GATEWAY, used.id).deadline + 1)
    assert machines.run(used, "RETURN 1").head == TRANSACTION_TIMED_OUT.encode()
    commit = machines.request(Commit, transaction=unused.id)
    machines.submit(commit)
    machines.settle()
    assert machines.leader.take()[commit.id].head == TRANSACTION_TIMED_OUT.encode()
