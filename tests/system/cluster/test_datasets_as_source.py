"""Real Datasets of Ray Data are imported, refreshed and written, with the right counts."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

PROGRAM = """
import numpy as np, pyarrow as pa, pytest, ray, rayft

ray.init("local", num_cpus=1, include_dashboard=False, object_store_memory=100 * 2**20)

def items(count):
    embed = lambda batch: {**batch, "vector": np.ones((len(batch["id"]), 2), np.float32)}
    return ray.data.range(count, override_num_blocks=3).map_batches(embed)

with rayft.open() as opened, rayft.connect(opened.serve()) as db:
    assert db.import_nodes(items(30), "Item", key="id").nodes_created == 30
    done = db.refresh_nodes(items(20), "Item", key="id")
    assert (done.added, done.changed, done.removed, done.unchanged) == (0, 0, 10, 20), done
    assert db.query("MATCH (n {id: 3}) RETURN n.vector").single()[0] == [1.0, 1.0]
    edges = ray.data.from_arrow([pa.table({"a": [n], "b": [n + 1]}) for n in range(2)])
    assert db.refresh_relationships(edges, "R", start=("Item", "a"), end=("Item", "b")).added == 2
    done = db.write(items(20), "MATCH (n:Item {id: row.id}) SET n.x = coalesce(row.di, 1)")
    assert (done.rows, done.nodes_created, done.properties_set) == (20, 0, 20), done
    assert len(done.warnings) == 1 and "no column 'di'" in done.warnings[0], done
    with pytest.raises(rayft.FrameError, match="no column 'c'.*Nothing was written"):
        db.write(edges, "MATCH (n:Item) SET n.x = row.c")
    with pytest.raises(rayft.FrameError, match="no column 'c'"):
        db.write(items(20), "MATCH (n:Item {id: row.id}) SET n.x = row.c")
    assert db.query("MATCH (n) RETURN count(n.x), count(n)").single().values() == [20, 20]
    done = db.write(edges, "MATCH (n:Itme) SET n.x = row.a")
    assert "no label `Itme`" in done.warnings[0], done
"""


@pytest.mark.cluster
def test_datasets_are_imported_refreshed_and_written(tmp_path: Path) -> None:
    # Without this file, Ray asks the metadata services of clouds where it runs.
    (tmp_path / "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n")
    on_loopback = {"RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0", "RAY_USAGE_STATS_ENABLED": "0"}
    variables = {**os.environ, **on_loopback, "HOME": str(tmp_path)}
    command = [sys.executable, "-c", PROGRAM]
    subprocess.run(command, cwd=tmp_path, env=variables, check=True, timeout=300)
