"""A statement is bound once, and anew after each change that could decide otherwise."""

import pytest
from msgspec import structs

from rayft.actors.database.auth.users import NOBODY, User, Users
from rayft.actors.database.databases.directory import FIRST
from rayft.actors.database.execution import binding
from rayft.actors.database.execution.binding import Binder
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.rpc.requests import Request, TokenUser
from rayft.graph.errors import GraphError

HASH = "$scrypt$ln=1,r=1,p=1$AAAA$AAAA"
ADA, BOB = Request(login=10), Request(login=11)
WRITE = "CREATE (:A {n: 1})"


def users(ada="editor", **fields):
    return Users([User("ada", HASH, 10, (ada,), **fields), User("bob", HASH, 11, ("reader",))])


@pytest.fixture
def binder():
    binder = Binder(Runtime(run_reads=lambda task: task(), clock=lambda: 0.0), QuerySettings())
    binder.guard.set_users(users(), 100)
    return binder


def bind(binder, request, text=WRITE, record=FIRST):
    return binder.bind(binder.context(request, record), binder.engine(record).prepare(text))


def test_texts_that_differ_in_literals_share_a_binding(binder):
    bound = bind(binder, ADA)
    assert bind(binder, ADA, "CREATE (:A {n: 2})") is bound
    assert bound.writes and "1" not in bound.query


@pytest.mark.parametrize(
    "other",
    [
        BOB,
        Request(impersonated="bob"),
        Request(login=NOBODY, token_user=TokenUser("tom", ("reader",))),
    ],
)
def test_a_binding_serves_no_other_user(binder, other):
    for allowed in ADA, Request(), Request(login=NOBODY, token_user=TokenUser("tom", ("admin",))):
        bind(binder, allowed)
    with pytest.raises(GraphError, match="Writing to the graph needs"):
        bind(binder, other)


@pytest.mark.parametrize(
    "later", [users("reader"), users(suspended=True), users(change_required=True)]
)
def test_a_lost_right_holds_from_the_next_statement(binder, later):
    bind(binder, ADA)
    binder.guard.set_users(later, 101)
    with pytest.raises(GraphError, match="Nothing was done"):
        bind(binder, ADA)


def test_an_altered_database_and_new_functions_are_bound_anew(binder):
    records = FIRST, structs.replace(FIRST, nested_properties=True)
    assert [binder.context(ADA, one).limits.nested_properties for one in records] == [False, True]
    bound = bind(binder, ADA)
    binder.set_functions({})
    assert bind(binder, ADA) is not bound


@pytest.mark.parametrize("limit", ["BINDINGS_MAX", "SHAPES_MAX"])
def test_the_cache_is_bounded(binder, monkeypatch, limit):
    monkeypatch.setattr(binding, limit, 3)
    for number in range(10):
        bind(binder, ADA, f"RETURN 1 AS a{number}")
    assert len(binder._bindings) <= 4


def test_explain_shares_no_binding_with_its_statement(binder):
    assert not bind(binder, BOB, "EXPLAIN " + WRITE).writes
    with pytest.raises(GraphError, match="Writing to the graph needs"):
        bind(binder, BOB)
