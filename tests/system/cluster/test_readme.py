"""The README's command and examples, as they stand, for a user who is not root.

Only the system's programs are on the search path, and no environment is prepared. The command
installs from a package index, and takes port 7687.
"""

import os
import re
import signal
import subprocess
import sys

import pytest
from installed import copy_of_checkout
from running import ROOT, Command, Place, new_place

pytestmark = [
    pytest.mark.extended(needs="a real cluster"),
    pytest.mark.cluster,
    pytest.mark.timeout(1200),
]

README = (ROOT / "README.md").read_text("utf-8")
NOBODY = 65534
INSTALL_SECONDS = 600


def in_a_terminal(place: Place, line: str, *arguments: str) -> Command:
    user = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
    path = f"PATH=/usr/bin:/bin:{os.path.realpath(sys.base_prefix)}/bin"
    plain = ["env", "-u", "PYTHONPATH", "-u", "VIRTUAL_ENV", path]
    command = [*(user if os.getuid() == 0 else ()), *plain, "bash", "-c", line, "bash", *arguments]
    return place.run_program(command, "clone")


def test_the_command_runs_twice_and_the_examples_work() -> None:
    (line,) = re.findall(r"<!-- command:run -->\n```sh\n(.*)\n", README)
    (activate,) = set(re.findall(r"`(\. \S+/activate)`", README))
    examples = re.findall(r"^```python\n(.*?)^```$", README, re.DOTALL | re.MULTILINE)
    assert any("rayft.connect(" in example for example in examples)
    first_time = [("python", "-c", example) for example in examples]
    query, failover = re.findall(r"command:(?:query|failover) -->\n```sh\n([^`]*)```", README)
    first_time.insert(0, ("bash", "-ec", query))
    second_time = [("bash", "-ec", failover)]
    with new_place() as place:
        copy_of_checkout(place.path / "clone")
        if os.getuid() == 0:
            subprocess.run(["chown", "-R", f"{NOBODY}:{NOBODY}", place.path], check=True)
        for programs in (first_time, second_time):
            database = in_a_terminal(place, line)
            database.wait_for("^ready: ", seconds=INSTALL_SECONDS)
            for words in programs:
                program = in_a_terminal(place, f'{activate} && "$@"', *words)
                assert program.wait() == 0 and "Ada" in program.output, program.output
            assert programs is first_time or "Grace" in program.output
            os.killpg(database.process.pid, signal.SIGINT)
            assert database.wait() == 0, database.output
            place.wait_until_empty()
