"""A gateway fetches a distant result in few requests, and its client cannot tell."""

import pytest
from reader_cluster import ReaderCluster, rows_of

from rayft.actors.base import limits
from rayft.actors.base.pace import Pace
from rayft.actors.database.gateway.session.read_ahead import ReadAhead
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Pull
from rayft.bolt.records import decode_messages, encode_records

pytestmark = pytest.mark.extended(needs="whole servers")

# The last row takes several chunks, and has zeros that look like the end of a message.
VALUES = [*range(2_000), "\0" * 70_000]


class Cursor:
    """The server's side, with at most ``reply_rows`` in a reply."""

    def __init__(self, reply_rows=10_000):
        self.left, self.reply_rows, self.requests = list(VALUES), reply_rows, []

    def answer(self, pull):
        self.requests.append(pull)
        count = min(len(self.left), self.reply_rows, *([pull.rows] if pull.rows > 0 else []))
        values, self.left = self.left[:count], self.left[count:]
        status = Status.MORE if count == pull.rows else Status.PARTIAL
        body = encode_records([values], count, DIALECTS[0])
        if not self.left:
            return Reply(1, Status.DONE, rows=count, body=body, tail=b"summary")
        return Reply(1, status, rows=count, body=body)


def fetch(ahead, cursor, rows):
    if ahead.held is None:
        ahead.hold(cursor.answer(ahead.request(7, rows)), 0.04)
    return ahead.take(rows)


@pytest.mark.parametrize("reply_rows", [10_000, 77])
@pytest.mark.parametrize("page", [1, 10, 667, 2_001, -1])
def test_the_client_gets_the_pages_that_it_asks_for(page, reply_rows):
    ahead, cursor, pages, status = ReadAhead(holds_rows=True), Cursor(reply_rows), [], None
    while status is not Status.DONE:
        rows, status = [], Status.PARTIAL
        while status is Status.PARTIAL:
            reply = fetch(ahead, cursor, page - len(rows) if page > 0 else page)
            found = [one.values[0] for one in decode_messages(reply.body, DIALECTS[0])]
            assert len(found) == reply.rows and bool(reply.tail) == (reply.status is Status.DONE)
            rows, status = rows + found, reply.status
        pages.append(rows)
    size = page if page > 0 else len(VALUES)
    assert pages == [VALUES[start : start + size] for start in range(0, len(VALUES), size)]
    assert len(cursor.requests) <= 16 + len(VALUES) // reply_rows


def test_rows_in_columns_are_not_read_ahead_but_their_replies_grow():
    ahead, cursor = ReadAhead(holds_rows=False), Cursor()
    for _ in range(9):
        fetch(ahead, cursor, 10)
    assert {pull.rows for pull in cursor.requests} == {10}
    assert cursor.requests[-1].bytes_max == limits.LARGE_REPLY_BYTES_MAX


def test_nearby_replies_are_large_only_while_they_are_taken_quickly():
    ahead = ReadAhead(holds_rows=False)
    for _ in range(9):
        ahead.record_nearby(0.01)
    assert ahead.request(7, -1).bytes_max > limits.REPLY_BYTES_MAX
    ahead.record_nearby(1.0)
    assert ahead.request(7, -1).bytes_max == limits.REPLY_BYTES_MAX


def test_open_results_share_the_bytes():
    results = [ReadAhead(holds_rows=True) for _ in range(16)]
    for _ in range(9):
        fetch(results[0], cursor := Cursor(1), -1)
    assert cursor.requests[0].bytes_max <= limits.READ_AHEAD_BYTES_MAX // 16


@pytest.mark.parametrize(("pages", "has_summary"), [(2, False), (4, True)])
def test_a_discard_needs_the_server_only_while_that_has_rows(pages, has_summary):
    ahead, cursor = ReadAhead(holds_rows=True), Cursor()
    for _ in range(pages):
        fetch(ahead, cursor, 300)
    reply = ahead.discard()
    assert reply == (Reply(1, Status.DONE, tail=b"summary") if has_summary else None)
    assert ahead.held is None


def test_a_transaction_is_not_idle_while_its_client_reads_held_rows(monkeypatch):
    monkeypatch.setattr(limits, "TRANSACTION_IDLE_SECONDS_MAX", 2.0)
    monkeypatch.setattr(Pace, "note", lambda pace, _: setattr(pace, "scale", 64))
    cluster = ReaderCluster(2, readers=0)
    follower = next(one for one in cluster.servers.values() if one is not cluster.leader())
    transaction = cluster.begin(follower)
    transaction.run("CREATE ()")
    result = transaction.send("UNWIND range(0, 7) AS i RETURN i", rows=1).result()
    for i in range(1, 8):
        reply = transaction.start(transaction.steps.fetch(result, 1, has_records=True)).result()
        assert rows_of(reply) == [[i]]
        cluster.pass_time(1.0)
    assert reply.status is Status.DONE and sum(type(one) is Pull for one in cluster.asked) == 2
    assert transaction.commit()
