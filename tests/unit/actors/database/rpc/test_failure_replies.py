"""The diagnostics of a failure travel from a server to a client."""

import pytest

from rayft.actors.database.execution.failures import failure
from rayft.actors.database.gateway.session.failures import RequestFailed, failure_of
from rayft.actors.database.rpc.codec import decode_replies, encode_replies
from rayft.actors.database.rpc.requests import RaftInfo
from rayft.graph import gql
from rayft.graph.engine import Engine
from rayft.graph.errors import CypherError, GraphError


def through_a_gateway(reply):
    return failure_of(RequestFailed.from_reply(decode_replies(encode_replies([reply]))[0]))


def test_the_cause_and_the_position_arrive():
    with pytest.raises(CypherError) as raised:
        Engine().prepare("MATCH (n)\nRETURN 'open")
    reply = failure(RaftInfo(id=1), raised.value)
    assert through_a_gateway(reply).diagnostics == ("", "42I19", (2, 8, 17))


def test_they_are_not_read_from_the_message():
    error = GraphError("Type mismatch (line 1, column 1 (offset: 0))", code=CypherError.code)
    assert through_a_gateway(failure(RaftInfo(id=1), error)).diagnostics == gql.DEFAULT
