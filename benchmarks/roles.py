"""Processor time of a small transaction in each kind of process, for ``docs/reference/scaling.md``.

    python benchmarks/roles.py

A lookup and an update of ``shop.py`` run on three clusters by turns: one server without readers,
one with four, and three servers. Clients send managed transactions to the first gateway.
"""

from argparse import Namespace
from contextlib import ExitStack

from application import fill, requests_of
from bolt_client import run_event_loop
from bolt_peers import Figures, take_turns
from local_cluster import LocalCluster

CUSTOMERS = 5_000
OPTIONS = Namespace(connections=[32], warm_up=3.0, rounds=12, seconds=1.0)
WORK = {"a lookup": "customer by email (neomodel)", "an update": "set an order's status (GraphQL)"}
# The number of servers, and that of each one's readers.
CLUSTERS = {"without readers": (1, 0), "with four readers": (1, 4), "three servers": (3, 0)}


def table(results: dict[str, Figures]) -> str:
    """Microseconds of the busiest server, and of all other processes of a kind together."""
    lines = ["| µs | leader | followers | gateways | readers |", "|---|---:|---:|---:|---:|"]
    for cluster, figures in results.items():
        for (work, _), figure in figures.items():
            used = figure.processor_microseconds.items()
            servers, gateways, readers = (
                sorted(each for (name, _), each in used if name.startswith(f"ray::{kind}"))
                for kind in ("Server", "Gateway", "Reader")
            )
            kinds = servers[-1:], servers[:-1], gateways, readers
            cells = [f"{sum(kind):.0f}" if kind else "" for kind in kinds]
            lines.append(f"| {work}, {cluster} | {' | '.join(cells)} |")
    return "\n".join(lines)


def main() -> None:
    with ExitStack() as started:
        firsts = {}
        for name, (servers, readers) in CLUSTERS.items():
            cluster = LocalCluster(servers=servers, flags=[f"--readers={readers}"])
            firsts[name] = started.enter_context(cluster).addresses[:1]
            run_event_loop(fill(firsts[name][0], CUSTOMERS))
        work = {name: requests_of(statement, CUSTOMERS) for name, statement in WORK.items()}
        print(table(run_event_loop(take_turns(firsts, work, OPTIONS, managed=True))))


if __name__ == "__main__":
    main()
