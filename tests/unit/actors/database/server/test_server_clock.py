"""The clock of the read lease runs while a host sleeps."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.extended(needs="subprocesses")

SLEPT_SECONDS = 10**6
# A namespace in which the host has been suspended for that long.
AFTER_SLEEP = ["unshare", "--time", f"--boottime={SLEPT_SECONDS}", "--fork"]
PROGRAM = """
import time
from rayft.actors.database.server.environment import ServerEnvironment
from rayft.actors.database.server.mailbox import Mailbox
for clock in ServerEnvironment(run_reads=print, fail=print).clock, Mailbox(print).clock:
    print(clock() - time.monotonic())
"""


@pytest.mark.slow
def test_the_time_of_a_sleep_is_counted() -> None:
    if sys.platform != "linux" or subprocess.run([*AFTER_SLEEP, "true"]).returncode:
        pytest.skip("needs the right to make a time namespace")
    command = [*AFTER_SLEEP, sys.executable, "-c", PROGRAM]
    ahead = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    assert [float(seconds) > SLEPT_SECONDS / 2 for seconds in ahead] == [True, True]
