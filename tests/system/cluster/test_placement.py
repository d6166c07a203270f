"""An actor that is pinned to a node starts, although another node does not answer."""

import sys

import pytest

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

# Half of the requests would go to the silent node, if Ray chose one at random.
PROGRAM = """
import os, signal
os.environ.update(RAY_USAGE_STATS_ENABLED="0", RAY_health_check_failure_threshold="1000")
import ray
from ray.cluster_utils import Cluster
from rayft.actors.platform.placement import on_node

@ray.remote
class Actor:
    def answer(self):
        return 1

small = {"num_cpus": 1, "object_store_memory": 80 * 2**20}
cluster = Cluster(initialize_head=True, head_node_args={**small, "include_dashboard": False})
silent = cluster.add_node(**small).all_processes["raylet"][0].process
ray.init(address=cluster.address)
silent.send_signal(signal.SIGSTOP)
try:
    here = on_node(ray.get_runtime_context().get_node_id())
    actors = [Actor.options(**here).remote() for _ in range(6)]
    print("answers:", sum(ray.get([actor.answer.remote() for actor in actors], timeout=90)))
finally:
    silent.send_signal(signal.SIGCONT)
    ray.shutdown()
    cluster.shutdown()
"""


def test_actors_start_beside_a_silent_node(place):
    command = place.run_program([sys.executable, "-c", PROGRAM])
    assert command.wait(240) == 0, command.output
    assert "answers: 6" in command.output
