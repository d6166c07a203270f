"""An index with a new analyzer enters no log that a server of the last release reads."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import neo4j
import pytest
from bolt_groups import BoltGroups
from neo4j.exceptions import TransientError

from rayft.actors.cli.backup_commands import backup, restore
from rayft.actors.database.moves.protocol import Fetch, MoveStage
from rayft.actors.database.state_machine.moving.export import Export
from rayft.graph.errors import GraphError

pytestmark = pytest.mark.extended(needs="whole servers")

CREATE = """
CREATE FULLTEXT INDEX names FOR (s:S) ON EACH [s.name]
OPTIONS {indexConfig: {`fulltext.analyzer`: 'code'}}
"""
SEARCH = "CALL db.index.fulltext.queryNodes('names', $text) YIELD node RETURN node.name"
EARLIER = 10
REFUSAL = "'code' cannot be written yet"


def run(cluster: BoltGroups, query: str, **parameters: str) -> list[object]:
    address = f"bolt://{cluster.address(1)}"
    with neo4j.GraphDatabase.driver(address) as driver, driver.session() as session:
        return session.run(query, parameters).value()


def test_it_is_neither_created_nor_restored_nor_moved(tmp_path: Path, capsys) -> None:
    file = str(tmp_path / "names.backup")
    with BoltGroups(1) as cluster:
        run(cluster, CREATE)
        run(cluster, "CREATE (:S {name: 'JSONDecoder'}), (:S {name: 'JSONEncoder'})")
        for text in ("decoder", '"json decoder"', "jsondecoder", "JSON_dec*", "decodr~1"):
            assert run(cluster, SEARCH, text=text) == ["JSONDecoder"]
        assert backup([file, f"--address={cluster.address(1)}"]) == 0
        replica = cluster.groups[0].servers[1].machine.replica
        export = Export(Fetch(SimpleNamespace(id=1), 0, 0, target_format=EARLIER))
        cluster.do(lambda: export.go_on(replica, replica.database, MoveStage.FROZEN))
        with pytest.raises(GraphError, match=REFUSAL):
            export.next_piece(MoveStage.FROZEN)
    with BoltGroups(1, newest_format=EARLIER) as cluster:
        with pytest.raises(TransientError, match=REFUSAL):
            run(cluster, CREATE)
        assert restore([file, f"--address={cluster.address(1)}"]) == 1
        assert REFUSAL in capsys.readouterr().err
        run(cluster, CREATE.replace("code", "english"))
