"""Where a server's clients are told to go."""

from pathlib import Path

import pytest

from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import plan_launch
from rayft.actors.launch.supervisor import Supervisor


@pytest.mark.parametrize(
    ("flags", "told"),
    [
        ([], ["127.0.0.1:7687", "127.0.0.1:7688"]),
        (["--bolt_address=::1", "--port=8000"], ["[::1]:8000", "[::1]:8001"]),
        (["--bolt_advertised_address=localhost"], ["localhost:7687", "localhost:7688"]),
        (
            ["--bolt_advertised_address=DB.example.org:99"],
            ["DB.example.org:99", "DB.example.org:100"],
        ),
        (["--bolt_advertised_address=[fd00::1]:99"], ["[fd00::1]:99", "[fd00::1]:100"]),
    ],
)
def test_the_address_that_servers_tell(tmp_path: Path, flags: list[str], told: list[str]) -> None:
    plan = plan_launch(parse([f"--durability_directory={tmp_path}/data", *flags]))
    supervisor = Supervisor(plan, {}, print, local=True)
    assert [supervisor._advertised(server) for server in plan.servers[:2]] == told
