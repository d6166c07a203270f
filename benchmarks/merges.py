"""What the diff and the merge of a branch cost: ``python benchmarks/merges.py [nodes]``.

The engine alone, on a million nodes and five million relationships. The parent and the branch each
make the same number of changes, spread over the whole graph: half set a property, and half add a
relationship. Figures are milliseconds of processor time.
"""

import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import numpy as np

from rayft.graph.branches.diff import diff
from rayft.graph.branches.merge import merge
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import IntArray, Kind, Vector

NODES = 1_000_000
DEGREE = 5


def graph(count: int) -> Root:
    root, step, ids = Root.empty(), WriteSet(), np.arange(count)
    names = Vector.from_values([f"name {number}" for number in range(count)])
    step.create_nodes(ids, ("Person",), {"id": Vector(Kind.INT, ids), "name": names})
    for hop in range(DEGREE):
        step.create_relationships(ids + hop * count, "KNOWS", ids, (ids * 7 + hop) % count, {})
    root.apply(step)
    return root


def changed(base: Root, ids: IdAllocator, nodes: IntArray) -> Root:
    root, step = base.fork(), WriteSet()
    step.set_node_property(nodes, "name", Vector.constant("changed", len(nodes)))
    new = ids.relationships(len(nodes)) + np.arange(len(nodes))
    step.create_relationships(new, "KNOWS", nodes, nodes[::-1], {})
    root.apply(step)
    return root


def main() -> None:
    count = int(sys.argv[1]) if sys.argv[1:] else NODES
    base = graph(count)
    ids = IdAllocator(base.next_node_id, base.next_relationship_id)
    print("| changes | diff | its rows | merge | applying it |\n|---|---|---|---|---|")
    for changes in (10, 1_000, 100_000):
        nodes = np.arange(0, count - 1, max(2 * count // changes, 2))
        parent, branch = changed(base, ids, nodes), changed(base, ids, nodes + 1)
        times = [time.process_time()]
        found = diff(base, branch)
        times.append(time.process_time())
        assert sum(1 for _ in found.changes()) == 2 * len(nodes)
        times.append(time.process_time())
        outcome = merge(base, parent, branch)
        times.append(time.process_time())
        merged = outcome.applied_to(parent)
        times.append(time.process_time())
        assert merged.relationship_count == base.relationship_count + 2 * len(nodes)
        spent = " | ".join(f"{1e3 * seconds:,.1f}" for seconds in np.diff(times))
        print(f"| {2 * len(nodes):,} | {spent} |", flush=True)


if __name__ == "__main__":
    main()
