"""A host waits for Ray's head, and the head for a host, for as long as it takes.

Nobody can wait for days here. Ray counts the time without its head by the clock of the machine,
so one Ray process reads a clock that is ahead; and it counts the health checks that a silent host
has missed, so they are made a thousand times as frequent.
"""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from running import Command, Place, eventually, free_ports, frozen, write_configuration

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

# The time of day as the process named WHO reads it: ahead by the seconds in the file AHEAD. What it
# waits for is not changed.
CLOCK = r"""
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
  int status = syscall(SYS_clock_gettime, clock, time);
  if (clock == CLOCK_REALTIME && !strcmp(program_invocation_short_name, getenv("WHO"))) {
    long ahead = 0;
    FILE *file = fopen(getenv("AHEAD"), "r");
    if (file) { if (fscanf(file, "%ld", &ahead) != 1) ahead = 0; fclose(file); }
    time->tv_sec += ahead;
  }
  return status;
}
"""
FREQUENT_CHECKS = ["RAY_health_check_period_ms=1", "RAY_health_check_timeout_ms=2"]
MISSED = "Health check failed"
MISSED_CHECKS = 1_300
RAY_WORKER_PORTS = range(10002, 20000)


@pytest.mark.skipif(shutil.which("cc") is None, reason="needs a C compiler")
def test_neither_gives_up() -> None:
    with Place() as place:
        port, rpc_port = free_ports(3), free_ports(3, RAY_WORKER_PORTS)
        files = write_configuration(place, rpc_port)
        clock = place.path / "clock"
        library = place.path / "clock.so"
        compiler = ["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", str(library)]
        subprocess.run(compiler, input=CLOCK.encode(), check=True)
        fake = [f"LD_PRELOAD={library}", "WHO=raylet", f"AHEAD={clock}"]

        def start(server: int, *variables: str) -> Command:
            program = ["env", *variables, sys.executable, "-m", "rayft"]
            flags = [f"--server_id={server}", f"--port={port + server - 1}", *files]
            flags.append("--durability_directory=data")
            return place.run_program([*program, *flags], f"host_{server}")

        def process(server: int, name: str) -> int:
            (found,) = [
                process
                for process, words in place.processes(f"host_{server}").items()
                if Path(words.split()[0]).name == name
            ]
            return found

        head, other = start(1, "RAY_BACKEND_LOG_LEVEL=info", *FREQUENT_CHECKS), start(2, *fake)
        for command in (head, other):
            command.wait_for("^ready: ")
        raylet = process(2, "raylet")

        # The cable is out for longer than an hour.
        logs = place.path.glob("rayft-*/session_*/logs/gcs_server.out")
        (log,) = {path.resolve() for path in logs}
        given_up = "Node is dead because the health check failed"
        with frozen(raylet):
            eventually(
                lambda: (
                    given_up in log.read_text() or log.read_text().count(MISSED) > MISSED_CHECKS
                ),
                "checks are missed",
            )
            assert given_up not in log.read_text()

        # The head is away for ten years.
        head.process.kill()
        place.wait_until_empty("host_1")
        clock.write_text(str(10 * 365 * 86400))
        start(1).wait_for("^ready: ")
        assert process(2, "raylet") == raylet, other.output
