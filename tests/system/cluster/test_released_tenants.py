"""A server on a release's directory answers as the release did, also in branches and the past."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from running import ROOT, free_ports, new_place

import rayft
from tests.project.released.record import SEARCHES, answers
from tests.queries.regression.versions import LAST_RELEASE

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

# CI tries the newest of these archives, and ``make slow`` the earlier ones.
ARCHIVES = [
    pytest.param(path, marks=[] if path.parent.name == LAST_RELEASE else [pytest.mark.slow])
    for path in sorted(ROOT.glob("tests/project/released/*/tenants.tar.xz"))
]


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.parent.name)
def test_databases_branches_past_rights_and_backups(archive: Path) -> None:
    with new_place() as place:
        place.data.mkdir()
        subprocess.run(["tar", "-xf", archive], cwd=place.data, check=True)
        expected = json.loads((place.data / "answers.json").read_text())
        port = free_ports(2)
        (place.path / "members.json").write_text(json.dumps([[1, "127.0.0.1", port + 1]]))
        (place.path / "login").write_text("ada:analytical")
        flags = ["--coordination_config_file=members.json", f"--raft_config_file={ROOT}/raft.json"]
        flags += [f"--port={port}", "--auth_enabled", "--auth_administrator_file=login"]
        address = f"bolt://127.0.0.1:{port}"
        restore = ["env", "NEO4J_USERNAME=ada", "NEO4J_PASSWORD=analytical", sys.executable]
        restore += ["-m", "rayft", "restore", "data/backups", "--database=shop", "--as=backup"]
        for is_first_start in (True, False):
            server = place.run(*flags)
            server.wait_for("^ready: ")
            if is_first_start:
                restored = place.run_program([*restore, f"--address={address}"])
                assert restored.wait() == 0, restored.output
            with rayft.connect(address, auth=("ada", "analytical")) as db:
                # The starts share the branches and the past states between them.
                states = list(expected)
                for state in states[:4] if is_first_start else ["backup", "shop", *states[4:]]:
                    assert answers(db.use(state)) == expected[state], state
                for written in ("CREATE (:Passing)", "MATCH (n:Passing) DELETE n"):
                    db.use("shop").query(written)
            with rayft.connect(address, auth=("bob", "analytical"), database="shop") as db:
                seen = db.query("MATCH (n:Item) RETURN count(n.id), count(n.price)").single()
                assert list(seen) == [8994, 0]
            assert server.stop() == 0, server.output


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "archive",
    sorted(ROOT.glob("tests/project/released/*/groups.tar.xz")),
    ids=lambda path: path.parent.name,
)
def test_a_moved_database_and_its_search_indexes(archive):
    with new_place() as place:
        place.data.mkdir()
        subprocess.run(["tar", "-xf", archive], cwd=place.data, check=True)
        port = free_ports(2)
        (place.path / "members.json").write_text(json.dumps([[1, "127.0.0.1", port + 1]]))
        server = place.run("--coordination_config_file=members.json", f"--port={port}")
        server.wait_for("^ready: ")
        with rayft.connect(f"bolt://127.0.0.1:{port}", database="library") as db:
            for search in SEARCHES:
                assert sorted(row[0] for row in db.query(f"{search} RETURN b.id")) == [70, 72]
            assert db.query("SHOW DATABASE library YIELD group").single()[0] == 1
            db.query("CREATE (:Book)")
            assert db.query("MATCH (b:Book) RETURN count(b)").single()[0] == 10_000
        assert server.stop() == 0, server.output
