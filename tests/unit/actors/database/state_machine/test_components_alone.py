"""Components of the state machine, built without a server."""

from types import SimpleNamespace

import pytest

from rayft.actors.database.databases.catalog import NO_GROUPS
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.open_transactions import OpenTransactions
from rayft.actors.database.execution.query_log import QueryLog
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Begin, Statement
from rayft.actors.database.state_machine.own_writes import OwnWrites
from rayft.actors.upgrade.state import Upgrade
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError

DATABASE = Databases(print, Upgrade()).default


@pytest.fixture
def transactions() -> OpenTransactions:
    return OpenTransactions(lambda gateway, replies: None)


def test_replies_go_out_in_one_batch_for_each_gateway_and_end_their_transactions(transactions):
    batches = []
    responder = Responder(
        lambda gateway, replies: batches.append((gateway, [reply.id for reply in replies])),
        transactions,
        QueryLog(1.0, print, lambda request: "ada"),
        float,
        lambda: NO_GROUPS,
    )
    contexts = [
        RequestContext(gateway, Begin(id=number, autocommit=True), DATABASE, 0.0, 1.0)
        for number, gateway in enumerate((7, 8, 7), 1)
    ]
    for context in contexts:
        transactions.open(context)
    responder.reply_all([(context, context.reply(Status.DONE)) for context in contexts])
    assert batches == [(7, [1, 3]), (8, [2])]
    assert transactions.all() == []


def start_own_write(transactions: OpenTransactions, query: str):
    queued = []
    outcomes = []
    own_writes = OwnWrites(
        SimpleNamespace(leading_term=3),
        transactions,
        lambda context: Engine().prepare(context.statement.query),
        queued.append,
        DEFAULT_QUERIES,
        float,
    )
    own_writes.start(DATABASE, Begin(statement=Statement(query)), {}, outcomes.append)
    return own_writes, queued, outcomes


def test_a_leaders_own_write_ends_without_an_outcome_if_its_term_ends(transactions):
    own_writes, queued, outcomes = start_own_write(transactions, "CREATE ()")
    assert [context.request.term for context in queued] == [3]
    own_writes.lose()
    assert outcomes == [None]
    assert transactions.all() == []


def test_an_invalid_own_write_is_not_queued(transactions):
    _, queued, outcomes = start_own_write(transactions, "CREATE (")
    assert queued == transactions.all() == []
    assert list(map(type, outcomes)) == [GraphError]
