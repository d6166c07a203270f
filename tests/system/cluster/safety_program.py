"""A program that joins a database's Ray and spoils a server's memory; ``test_safety.py`` runs it.

    python safety_program.py RAY_ADDRESS DIRECTORY

It runs in a process of its own, so that Ray never lives inside the process of the tests. The last
line is ``ok`` if all went as it should.
"""

import queue
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import ray

import rayft
from rayft import Database
from rayft.actors.launch.ray_node import connect_ray
from rayft.graph.storage.digest import digest
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Vector

NODES = 500
SECONDS = 150.0


def eventually(probe: Callable[[], Any], what: str) -> Any:
    deadline = time.monotonic() + SECONDS
    while not (answer := probe()):
        assert time.monotonic() < deadline, f"not in time: {what}"
        time.sleep(0.1)
    return answer


def call(server_id: int, function: Callable[[Any], Any]) -> Any:
    """Run a function on the ``Assembly`` of the server's newest life, in its process."""
    names = [a["name"] for a in ray.util.list_named_actors(all_namespaces=True)]
    name = max(n for n in names if n.startswith(f"server-{server_id}-"))
    actor = ray.get_actor(name, namespace="rayft")
    answer = actor.__ray_call__.remote(lambda server: function(server._process._assembly))
    return ray.get(answer, timeout=30)


def compare_often(assembly: Any) -> None:
    assembly.machine.watch._entries = 10
    assembly.machine.watch._seconds = 0.5


def spoil(assembly: Any) -> bool:
    """Change one node's property past the log.

    False if the nodes are not there yet: a majority had them when the client heard of them.
    """
    done: queue.SimpleQueue[bool] = queue.SimpleQueue()

    def change() -> None:
        database = assembly.machine.replica.databases.named("neo4j")
        has_nodes = database.head.node_count >= NODES
        if has_nodes:
            write_set = WriteSet()
            write_set.set_node_property([7], "x", Vector.from_values([-1]))
            database.head.apply(write_set)
            database._view = None
        done.put(has_nodes)

    assembly.mailbox.machine.submit(change)
    return done.get(timeout=20)


def found(assembly: Any) -> tuple[int, str, str]:
    replica = assembly.machine.replica
    graph = replica.databases.named("neo4j").view()
    return replica.applied_index, digest(graph).hex(), assembly.machine.health


def folders(directory: Path) -> list[Path]:
    return sorted(directory.glob("server_*/diverged-*"))


def main(address: str, directory: Path) -> None:
    connect_ray(address)
    with rayft.connect(address) as db:
        db.query(f"UNWIND range(1, {NODES}) AS x CREATE (:N {{x: x}})")
        outcomes(db)
        leader = eventually(lambda: leader_of(db), "a leader")
        for server_id in (1, 2, 3):
            call(server_id, compare_often)
        for victim in (leader % 3 + 1, leader):
            diverge(db, victim, directory)
    print("ok", flush=True)


def outcomes(db: Database) -> None:
    before = db.bookmark
    db.query("CREATE (:Named)", transaction_id="one")
    again = db.query("CREATE (:Named)", transaction_id="one")
    assert again.all() == [] and again.summary["repeated"] is True
    with db.transaction(transaction_id="two") as tx:
        tx.query("CREATE (:Named)")
    assert db.query("MATCH (n:Named) RETURN count(n)").single()[0] == 2
    assert db.outcome("one")["outcome"] == db.outcome("two")["outcome"] == "committed"
    assert db.outcome("three", since=before)["outcome"] == "not committed"


def leader_of(db: Database) -> int:
    return next((s["leader"] for s in db.raft_info() if s["role"] == "LEADER"), 0)


def diverge(db: Database, victim: int, directory: Path) -> None:
    before = len(folders(directory))
    eventually(lambda: call(victim, spoil), f"server {victim} has the nodes")

    def set_aside() -> bool:
        db.query("CREATE (:More)")
        return len(folders(directory)) > before

    eventually(set_aside, f"server {victim} has noticed")

    def equal() -> bool:
        db.query("CREATE (:More)")
        time.sleep(0.5)
        try:
            states = [call(server_id, found) for server_id in (1, 2, 3)]
        except Exception:  # it is just being started again
            return False
        return len(set(states)) == 1 and not states[0][2]

    eventually(equal, f"server {victim} has the state of the others")
    total = db.query("MATCH (n:N) RETURN sum(n.x)").single()[0]
    assert total == NODES * (NODES + 1) // 2, total
    for server_id in (1, 2, 3):
        call(server_id, compare_often)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
