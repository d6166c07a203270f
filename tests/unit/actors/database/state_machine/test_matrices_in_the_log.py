"""Only the log of format 8 has write sets with 32-bit matrices."""

import numpy as np

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.databases.changes import AlterDatabase
from rayft.actors.database.past import past
from rayft.graph.storage.digest import digest
from rayft.graph.storage.write_set_codec import has_matrices
from tests.unit.actors.database.state_machine.forks.test_branches import Branches
from tests.unit.actors.database.state_machine.test_many_databases import values

WRITE = "UNWIND range(1, 300) AS i CREATE (:E {i: i, e: [n IN range(1, 8) | i * n / 2.0]})"
VECTOR = np.arange(1, 9, dtype=np.float32) / 2


def test_matrices_enter_the_log_and_stay_out_of_the_past(monkeypatch):
    journal, appended = [], past.appended
    monkeypatch.setattr(
        past, "appended", lambda *given: journal.extend(given[2]) or appended(*given)
    )
    bench = Branches()
    bench.change(AlterDatabase("one", past_seconds=10**6))
    bench.do("one", WRITE)
    assert any(VECTOR.tobytes() in entry.data for entry in bench.log)
    assert journal and not any(map(has_matrices, journal))
    replicas = [server.machine.replica for server in bench.servers.values()]
    assert len({digest(replica.databases.named("one").view()) for replica in replicas}) == 1
    then = f"one@{bookmark_of(len(bench.log))}"
    bench.do("one", "MATCH (n:E) DELETE n")
    assert values(bench.query(then, "MATCH (n:E {i: 1}) RETURN n.e")) == [VECTOR.tolist()]
