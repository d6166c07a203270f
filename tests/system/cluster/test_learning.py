"""Models learn from the graph: on Ray while the leader is killed, and by PyTorch Geometric."""

import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest
from running import ROOT, eventually, frozen, new_place, started_cluster

import rayft
from tests.project.manual.examples import examples

pytestmark = pytest.mark.slow

# PyTorch Geometric 2.8.1 cannot be imported with torch 2.16, which lacks ``torch.jit.script``.
PACKAGES = ("torch==2.12.*", "torch_geometric==2.8.*")
# The example, its training once more without a fault, and its embeddings in a batch of Ray Data.
AIR_ROUTES = """
import runpy, sys, ray, rayft
ray.init("local", num_cpus=2, include_dashboard=False, object_store_memory=100 * 2**20)
example = runpy.run_path(sys.argv[1], run_name="__main__")
db = rayft.connect(database="air-routes")
with db.sampler("Airport", "ROUTE", features=["embedding", "region"]) as sampler:
    example["train"](sampler)
matrix = db.read_arrays("MATCH (a:Airport) RETURN a.embedding AS x").take_batch(400)["x"]
assert (matrix.shape, matrix.dtype, matrix.sum()) == ((400, 8), "float32", 1600), matrix
"""
HAS_LEARNED = """
whole = db.subgraph("Paper", features=["embedding", "topic"], edge_features={"weight": 1})
data = whole.to_torch_geometric("embedding", "topic", "weight")
assert data.validate() and data.edge_attr.shape == (data.num_edges, 1)
assert data.n_id.tolist() == whole.node_ids.tolist()
right = (model(data.x, data.edge_index).argmax(dim=1) == data.y).float().mean()
assert right > 0.9, right  # a paper's own embedding tells the topic of about three in four
"""


@pytest.mark.cluster
@pytest.mark.timeout(600)
def test_from_tables_to_predictions_while_the_leader_is_killed() -> None:
    with started_cluster() as cluster, new_place() as place:
        leader = cluster.wait_until_whole()
        address = f"RAYFT_ADDRESS=neo4j://{cluster.address(leader)}"
        python = ["env", address, "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER=0", sys.executable]
        program = place.run_program([*python, "-c", AIR_ROUTES, f"{ROOT}/examples/air_routes.py"])
        program.wait_for("epoch 1:", seconds=300)
        with cluster.without_restarts():
            with frozen(program.process.pid):
                assert cluster.kill(eventually(cluster.leader, "a server leads"))
                assert "epoch 19:" not in program.output
            assert program.wait(240) == 0, program.output
        losses = re.findall(r"epoch \d+: loss (\S+)", program.output)
        assert len(losses) == 40 and losses[:20] == losses[20:]
        assert "50 added, 0 changed, 30 removed" in program.output
        assert re.search(r"most like A0:( A\d+){3}\n", program.output)
        cluster.wait_until_whole()
        with rayft.connect(cluster.address(leader), database="air-routes") as db:
            right = "RETURN COUNT { (a {training: false}) WHERE a.predicted = a.region }"
            assert db.query(right).single()[0] > 160  # of 200
            assert not db.query("SHOW BRANCHES").all()


@pytest.mark.timeout(1_800)
def test_pytorch_geometric_learns_as_the_guide_shows(tmp_path: Path) -> None:
    if find_spec("torch_geometric") is None:
        install = ["uv", "pip", "install", "-q", f"--target={tmp_path}", *PACKAGES]
        subprocess.run([sys.executable, "-m", *install, f"--python={sys.executable}"], check=True)
    blocks = [one.code for one in examples("guides/learning.md", {})]
    start = f"import sys; sys.path.append({str(tmp_path)!r}); import torch; torch.manual_seed(1)"
    with rayft.open() as db, new_place() as place:
        python = ["env", f"RAYFT_ADDRESS={db.serve()}", "OMP_NUM_THREADS=1", sys.executable]
        program = place.run_program([*python, "-c", "\n".join([start, *blocks, HAS_LEARNED])])
        assert program.wait(600) == 0, program.output
