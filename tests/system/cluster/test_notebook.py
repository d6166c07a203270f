"""``rayft.open`` in a real Jupyter kernel: cells that run again, the stop button, and a restart."""

import re
import threading
from pathlib import Path
from typing import Any

import pytest
from running import eventually

import rayft

pytestmark = pytest.mark.slow

SECONDS_MAX = 120
FIRST_CELL = "import rayft; db = rayft.open('graph'); address = db.serve(); db"
SLOW_DELETE = """
MATCH (n) WHERE size([i IN range(1, 3000) WHERE toString(i) = n.name]) = 0 DETACH DELETE n
"""


def test_a_notebook(tmp_path: Path) -> None:
    rows = "".join(f"{i},Person {i}\n" for i in range(30_000))
    (tmp_path / "people.csv").write_text(f"id,name\n{rows}")
    manager = pytest.importorskip("jupyter_client.manager", reason="needs ipykernel")
    kernel, client = manager.start_new_kernel(startup_timeout=SECONDS_MAX, cwd=str(tmp_path))

    def cell(code: str) -> str:
        """Run a cell, and return all that it shows."""
        shown: list[Any] = []
        client.execute_interactive(
            code, timeout=SECONDS_MAX, output_hook=shown.append, stop_on_error=False
        )
        return str([one["content"] for one in shown if one["msg_type"] != "execute_input"])

    def press_stop(address: str) -> None:
        running = "SHOW TRANSACTIONS WHERE currentQuery CONTAINS $word"
        with rayft.connect(address) as other:
            eventually(lambda: other.query(running, word="DETACH").all(), "the statement runs")
        kernel.interrupt_kernel()

    try:
        assert "0 nodes, 0 relationships" in cell(FIRST_CELL)
        cell("from rayft.client.bulk import progress; progress.FIRST_SECONDS = 0")
        shown = cell("db.import_files('people.csv')")
        assert "<progress value=" in shown and "30,000 rows as (:Person)" in shown
        assert "Person 7" in cell("await db.aquery('MATCH (p:Person {id: 7}) RETURN p.name')")
        assert "tx = db.transaction()" in cell("db.query('BEGIN')")
        for code in ("tx = db.transaction()", "await tx.aquery('CREATE ()')", "tx.rollback()"):
            assert "Error" not in cell(code)
        assert "db.independent()" in cell("with db.transaction(): db.query('CREATE ()')")
        shown = cell(FIRST_CELL)
        assert "30,000 nodes" in shown
        threading.Thread(target=press_stop, args=re.findall(r"bolt://[\d.:]+", shown)[:1]).start()
        assert "Nothing of it was done" in cell(f"db.query({SLOW_DELETE!r})")
        kernel.restart_kernel(now=True)
        client.wait_for_ready(SECONDS_MAX)
        assert "30,000 nodes" in cell(FIRST_CELL)
    finally:
        client.stop_channels()
        kernel.shutdown_kernel(now=True)
