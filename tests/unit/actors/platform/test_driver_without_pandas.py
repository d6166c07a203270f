"""The processes of the database load neither pandas nor pyarrow, which take 30 MiB in each."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.extended(needs="subprocesses")


@pytest.mark.slow
@pytest.mark.parametrize(
    "module", ["server.server_process", "server.reader_actor", "gateway.gateway"]
)
def test_a_process_starts_without_them(module):
    pytest.importorskip("pandas")
    program = (
        f"import sys, rayft.actors.database.{module}\n"
        "print(*(name for name in ('neo4j', 'pandas', 'pyarrow') if name in sys.modules))"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout.split() == ["neo4j"], done.stderr
