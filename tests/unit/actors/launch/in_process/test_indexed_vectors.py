"""What vector indexes leave behind in ``rayft.open``."""

import subprocess
import sys

import pytest

import rayft

pytestmark = pytest.mark.extended(needs="subprocesses")

# Release 0.6.0 aborts at the end of this program, while a thread builds its HNSW graph.
PROGRAM = """
import numpy, rayft
db = rayft.open()
options = "{indexConfig: {`vector.hnsw.ef_construction`: 1000}}"
db.query(f"CREATE VECTOR INDEX near FOR (n:A) ON n.e OPTIONS {options}")
vectors = numpy.random.default_rng(0).random((10_000, 64))
db.query("UNWIND $vectors AS e CREATE (:A {e: e})", {"vectors": vectors})
for vector in vectors[:50]:
    db.query("CALL db.index.vector.queryNodes('near', 1, $e)", {"e": vector}).single()
db.query("MATCH (n:A) SET n:B")
db.query("CREATE VECTOR INDEX unfinished FOR (n:B) ON n.e")
"""


@pytest.mark.slow
def test_a_program_with_many_indexed_vectors_ends_quietly_without_close():
    command = [sys.executable, "-c", PROGRAM]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_a_start_removes_the_hnsw_files_of_earlier_releases(tmp_path):
    rayft.open(tmp_path).close()
    folder = next(tmp_path.rglob("identity.json")).parent / "neighbours"
    (folder / "7").mkdir(parents=True)
    for name in ("0123456789abcdef-3.graph", "7/0123456789abcdef-3.vectors", "notes.txt"):
        (folder / name).touch()
    rayft.open(tmp_path).close()
    assert [path.name for path in folder.iterdir()] == ["notes.txt"]
