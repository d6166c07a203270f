"""What three servers cost while nobody uses them, and what their start costs.

    python benchmarks/idle.py [--seconds 20]

starts three fresh servers on this machine, and prints the processor time and the memory of each of
their processes. Memory that several share is divided among them, so that the sum is what they take
together. Processor time hardly depends on what else the machine does; the time until they
are ready does. Linux only: it reads /proc.
"""

import argparse
import os
import sys
import time
from pathlib import Path

from local_cluster import ClusterError, LocalCluster

TICKS = os.sysconf("SC_CLK_TCK")
# The time after which a cluster has finished all its startup work.
SETTLE_SECONDS = 5.0
# Words in a command line, and what the process is. The node's names its agent, too: it comes first.
KINDS = {
    "raylet/raylet": "Ray's node",
    "quiet_agent": "in place of Ray's agents",
    "worker_forks": "starts Ray's workers",
    "ray::Server": "server",
    "ray::Gateway": "gateway",
    "ray::RuntimeEnvAgent": "Ray's agent for environments",
    "gcs_server": "Ray's tables",
    "memgraph_ha": "the command that watches them",
}


def family(root: int) -> dict[int, tuple[float, float]]:
    """Processor seconds and MB of a process and all below it, by process id."""
    children: dict[int, list[int]] = {}
    found: dict[int, tuple[float, float]] = {}
    for place in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = place.read_text().rpartition(")")[2].split()
        except OSError:  # it has just ended
            continue
        process = int(place.parent.name)
        children.setdefault(int(fields[1]), []).append(process)
        seconds = (int(fields[11]) + int(fields[12])) / TICKS
        found[process] = seconds, _memory(place.parent)
    members, todo = {}, [root]
    while todo:
        process = todo.pop()
        members[process] = found.get(process, (0.0, 0.0))
        todo += children.get(process, [])
    return members


def _memory(process: Path) -> float:
    """Its proportional share, in MB."""
    try:
        text = (process / "smaps_rollup").read_text()
    except OSError:  # another user's, or it has just ended
        return 0.0
    return int(text.partition("Pss:")[2].split()[0]) * 1024 / 1e6 if "Pss:" in text else 0.0


def kind_of(process: int) -> str:
    """What a process is, for people."""
    try:
        command = Path(f"/proc/{process}/cmdline").read_bytes().replace(b"\0", b" ").decode()
    except OSError:
        return "ended"
    return next((kind for word, kind in KINDS.items() if word in command), command[:40])


def main() -> int:
    """Run the benchmark; exit status 1 if the servers do not start."""
    parser = argparse.ArgumentParser(description="What idle servers cost, and their start.")
    parser.add_argument("--seconds", type=float, default=20.0, help="how long they are watched")
    seconds = parser.parse_args().seconds
    began = time.monotonic()
    try:
        with LocalCluster() as cluster:
            ready, root = time.monotonic() - began, cluster.process_id
            spent = sum(used for used, _ in family(root).values())
            print(f"ready after {ready:.1f} s and {spent:.1f} s of processor time")
            time.sleep(SETTLE_SECONDS)
            before = family(root)
            time.sleep(seconds)
            after = family(root)
            print("\n| process | of a core | MB |\n|---|---:|---:|")
            total = 0.0
            for process, (used, resident) in after.items():
                share = (used - before.get(process, (0.0, 0.0))[0]) / seconds
                total += share
                print(f"| {kind_of(process)} | {share:.1%} | {resident:.0f} |")
            print(f"| all | {total:.1%} | {sum(mb for _, mb in after.values()):.0f} |")
    except ClusterError as error:
        print(f"idle.py: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
