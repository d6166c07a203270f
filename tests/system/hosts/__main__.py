"""Faults of whole hosts under load; see ``trials.py``. Linux and root.

    python -m tests.system.hosts --all    # hours: each fault for as long as it says
    python -m tests.system.hosts leader-power head-cable --seconds 30
    python -m tests.system.hosts each-power --times 90          # round and round, half an hour

Prints a Markdown table, a row for each fault as it ends; the exit status is 1 if one has findings.
Faults share a database for as long as they need the same hosts and none has findings.
"""

import argparse
import json
import logging
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import HostedDatabase
from tests.system.hosts.trials import HEADER, TRIALS, Report, run_trial


def main(arguments: Sequence[str] | None = None) -> int:
    """The exit status."""
    options = _parsed(arguments)
    if why_not():
        print(f"not on this machine: {why_not()}", file=sys.stderr)
        return 3
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)  # it tells of each retry
    raft = json.loads(options.raft_config_file.read_text()) if options.raft_config_file else {}
    waiting = list(options.trials or TRIALS)
    reports: list[Report] = []
    print(HEADER, flush=True)
    while waiting:
        first = TRIALS[waiting[0]]
        with Rig(hosts=first.hosts, disk_mib=first.disk_mib) as rig:
            database = HostedDatabase(rig, [f"--transport={options.transport}"], **raft)
            database.start()
            while waiting:
                trial = TRIALS[waiting[0]]
                if (trial.hosts, trial.disk_mib) != (first.hosts, first.disk_mib):
                    break
                waiting.pop(0)
                report = run_trial(database, trial, seconds=options.seconds, times=options.times)
                print(report.row(), flush=True)
                for line in filter(None, [report.distribution(), *report.findings]):
                    print(f"\n{line}\n", file=sys.stderr, flush=True)
                reports.append(report)
                if report.findings:
                    break
    return int(any(report.findings for report in reports))


def _parsed(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.system.hosts")
    parser.add_argument("trials", nargs="*", metavar="FAULT", help=", ".join(TRIALS))
    parser.add_argument("--all", action="store_true", help="every fault")
    parser.add_argument("--seconds", type=float, default=0.0, help="that each fault lasts")
    parser.add_argument("--times", type=int, default=0, help="that each fault happens")
    parser.add_argument("--raft_config_file", type=Path, help="constants other than raft.json's")
    parser.add_argument("--transport", choices=("sockets", "ray"), default="sockets")
    options = parser.parse_args(arguments)
    if unknown := [name for name in options.trials if name not in TRIALS]:
        parser.error(f"there is no fault {unknown[0]}; there are {', '.join(TRIALS)}")
    if bool(options.trials) == options.all:
        parser.error("name faults, or say --all")
    return options


if __name__ == "__main__":
    sys.exit(main())
