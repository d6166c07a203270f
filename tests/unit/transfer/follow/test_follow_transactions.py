"""Folds the stream's messages into whole transactions, with one change for each row."""

from types import SimpleNamespace

import pytest

from rayft.transfer.follow.net_changes import NetChanges
from rayft.transfer.follow.pgoutput import (
    Begin,
    Commit,
    Keepalive,
    RowChange,
    Truncate,
)
from rayft.transfer.follow.transactions import TransactionGatherer

TABLE = 7


def change(old, new, **values):
    return RowChange(TABLE, old and {"id": old}, new and {"id": new, **values})


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([change(None, "1"), change("1", None)], []),
        ([change("1", "2"), change("2", "3")], [change("1", "3")]),
        ([change("1", "2"), change("2", None)], [change("1", None)]),
        ([change("1", "2"), change(None, "1")], [change("1", "2"), change(None, "1")]),
        (
            [change("1", "0"), change("2", "1"), change("0", "2")],
            [change("1", "2"), change("2", "1")],
        ),
        # An update does not repeat a large value.
        ([change(None, "1", large="x"), change("1", "2")], [change(None, "2", large="x")]),
        ([change(None, "1"), change(None, "1"), change("1", None)], [change(None, "1")]),
        ([change("1", "2"), Truncate((TABLE,)), change(None, "2")], [change(None, "2")]),
    ],
)
def test_each_row_gets_one_net_change(changes, expected):
    net = NetChanges({TABLE: ["id"]})
    for one in changes:
        net.add(one)
    assert [RowChange(TABLE, one.old, one.new) for one in net.of(TABLE)] == expected


def test_a_batch_has_neither_the_rows_nor_the_position_of_an_open_transaction():
    applier = SimpleNamespace(
        members={TABLE: None}, new_changes=lambda: NetChanges({TABLE: ["id"]})
    )
    gatherer = TransactionGatherer(applier, 10)

    def batch_after(*messages):
        for message in messages:
            gatherer.add(message, 1)
        batch = gatherer.take()
        return batch.position, [one.new["id"] for one in batch.changes.of(TABLE)]

    first = Begin(0), change(None, "1"), Commit(20)
    assert batch_after(*first, Begin(0), change(None, "2"), Keepalive(30, False)) == (20, ["1"])
    assert batch_after(change(None, "3"), Commit(40)) == (40, ["2", "3"])
    assert batch_after(Keepalive(50, False), Keepalive(5, False)) == (50, [])
