"""What an idle process pays for each other one that it knows, for ``docs/reference/scaling.md``.

    python benchmarks/mesh.py [--further 6] [--seconds 20]

Every gateway process is connected to every server, and watches every other gateway process. This
starts one host three times: as it is, with additional groups, and with further gateway processes.
It prints by how much its first server and its first gateway grow for each further process. Linux
only.
"""

import argparse
import sys
import time

import psutil
from bolt_client import BoltError, Statement, run_event_loop
from databases import connect, processes, processor_seconds
from idle import SETTLE_SECONDS, kind_of
from local_cluster import START_SECONDS, ClusterError, LocalCluster

KINDS = "server", "gateway"
COLUMNS = "open files", "threads", "resident KiB", "µs of processor time a second"


async def create_groups(cluster: LocalCluster, count: int) -> None:
    (connection,) = await connect(cluster)
    for _ in range(count):
        await connection.run(Statement("CREATE GROUP"))
    connection.close()


def costs(groups: int, gateways: int, seconds: float) -> dict[str, list[float]]:
    """The ``COLUMNS`` of the oldest process of each kind, with further processes running."""
    flags = "--readers=0", f"--bolt_num_workers={1 + gateways}"
    with LocalCluster(servers=1, flags=flags) as cluster:
        run_event_loop(create_groups(cluster, groups))
        deadline, wanted = time.monotonic() + START_SECONDS, len(KINDS) + groups + gateways
        while (running := len(processes(cluster))) != wanted:
            if time.monotonic() > deadline:
                raise ClusterError(f"{running} of {wanted} processes run:\n{cluster.tail()}")
            time.sleep(1.0)
        time.sleep(3 * SETTLE_SECONDS)
        found = sorted(processes(cluster), key=psutil.Process.create_time, reverse=True)
        oldest = {kind_of(process.pid): process for process in found}
        before = {kind: processor_seconds([process]) for kind, process in oldest.items()}
        time.sleep(seconds)
        return {
            kind: [
                process.num_fds(),
                process.num_threads(),
                process.memory_info().rss / 1024,
                (processor_seconds([process]) - before[kind]) / seconds * 1e6,
            ]
            for kind, process in oldest.items()
        }


def main() -> int:
    """Run the benchmark; exit status 1 if the servers do not start."""
    parser = argparse.ArgumentParser(description="What a process pays for each one that it knows.")
    parser.add_argument("--further", type=int, choices=range(1, 8), default=6, help="processes")
    parser.add_argument("--seconds", type=float, default=20.0, help="how long they are watched")
    given = parser.parse_args()
    try:
        cases = (0, 0), (given.further, 0), (0, given.further)
        alone, *grown = (costs(*case, given.seconds) for case in cases)
    except (ClusterError, BoltError) as error:
        print(f"mesh.py: {error}", file=sys.stderr)
        return 1
    print(f"| | {' | '.join(COLUMNS)} |\n|---{'|---:' * len(COLUMNS)}|")
    for kind in KINDS:
        print(f"| a {kind} alone | {' | '.join(f'{value:,.0f}' for value in alone[kind])} |")
        for other, found in zip(KINDS, grown, strict=True):
            pairs = zip(found[kind], alone[kind], strict=True)
            each = " | ".join(f"{(more - less) / given.further:,.1f}" for more, less in pairs)
            print(f"| for each further {other} | {each} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
