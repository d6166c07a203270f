"""Each outcome of transactions that meet is Neo4j's, or that of a serial order."""

import json
from itertools import permutations

import pytest
from interleavings import COMMIT, FAILED, RECORDED, draw, play
from test_refreshing import WAITS, Bench

from rayft.actors.database.execution.isolation import recording
from rayft.actors.database.rpc.requests import Commit, Rollback
from rayft.graph.cypher.codegen import policy

pytestmark = pytest.mark.extended(needs="generated cases")


class Rayft(Bench):
    def __init__(self, way, has_connections=False):
        super().__init__(way, serializable=False)
        self.has_connections = has_connections
        self.begun = {}

    def start(self, client, query):
        if client not in self.begun:
            self.begun[client] = self.open(connection=self.has_connections * (client + 1))
        if query != COMMIT:
            return self.send(self.begun[client], query)
        self.submit(request := self.request(Commit, transaction=self.begun.pop(client).id))
        return request

    def outcome(self, client, request):
        rows = self.answer(request)
        if isinstance(rows, list) or rows == WAITS:
            return rows
        assert self.replies[request.id].head.startswith(b"Neo.TransientError."), rows
        if client in self.begun:
            self.end(self.begun.pop(client), Rollback)
        return FAILED


@pytest.mark.sampled(1)
@pytest.mark.parametrize("way", [policy.ALWAYS, policy.NEVER], ids=["generated", "operators"])
def test_randomized_interleavings(way, monkeypatch):
    # One way also defers all moves, and takes the clients' next transactions for retries.
    database = Rayft(way, has_connections=way is policy.NEVER)
    if database.has_connections:
        monkeypatch.setattr(recording, "REPLAYS_FREE", -1_000)
    lines = RECORDED.read_text().splitlines()
    failures = 0
    for seed, line in enumerate(lines):
        case = draw(seed)
        outcome = play(case, database)
        serial = (play(case.in_order(order), database) for order in permutations(outcome[0]))
        assert outcome in json.loads(line) or outcome in serial, case
        failures += len(case.programs) - len(outcome[0])
    assert failures < len(lines) / 5, "failing is no way to pass"
