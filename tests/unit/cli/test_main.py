"""What ``rayft`` says before anything is started."""

import json
import pkgutil
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any, ClassVar

import pytest

from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import LaunchPlan, check
from rayft.cli.deployment import daemon, host_check
from rayft.cli.launch_command import Shutdown, _supervise
from rayft.cli.main import SUBCOMMANDS, main
from tests.system.cluster.running import free_ports

pytestmark = pytest.mark.extended(needs="subprocesses")

ROOT = Path(__file__).resolve().parents[3]


def refused(capsys: pytest.CaptureFixture[str], *flags: str) -> tuple[int, str]:
    with pytest.raises(SystemExit) as end:
        main(flags)
    return int(end.value.code or 0), capsys.readouterr().err


@pytest.mark.parametrize(
    ("word", "said"),
    [
        ("server", "Did you mean rayft servers?"),
        ("chekc", "rayft check?"),
        ("xyz", "--help"),
    ],
)
def test_the_nearest_command_is_named(
    word: str, said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    status, text = refused(capsys, word)
    assert status == 2 and said in text


def test_check_says_which_file_it_wants(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "coordination.json"
    file.write_text('[[1, "10.0.0.1", 7001]]')
    assert host_check.check([str(file)]) == 1
    assert f"{file} is not a cluster.yaml" in capsys.readouterr().err


def test_what_is_in_use_is_named_before_the_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("rayft.actors.launch.preflight.LETTING_GO_SECONDS", 0)
    port, rpc_port = free_ports(3), free_ports(3)
    data = tmp_path / "data"
    flags = ["--check_only", f"--port={port}", f"--durability_directory={data}"]
    main(flags)
    assert "3 servers can start" in capsys.readouterr().out
    assert not data.exists()

    with socket.create_server(("127.0.0.1", port + 1)):
        status, said = refused(capsys, *flags)
    assert status == 1 and f"Bolt cannot listen on 127.0.0.1:{port + 1}" in said

    (tmp_path / "c.json").write_text(json.dumps([[1, "127.0.0.1", rpc_port]]))
    files = [
        f"--coordination_config_file={tmp_path}/c.json",
        f"--raft_config_file={ROOT}/raft.json",
    ]
    with socket.create_server(("0.0.0.0", rpc_port)):
        status, said = refused(capsys, *flags, *files, "--server_id=1")
    assert status == 1 and f"port {rpc_port}, the RPC port of server 1, is in use" in said

    running = DataDirectory.open(data / "server_1", 1)
    status, said = refused(capsys, *flags)
    running.close()
    assert status == 1 and "is in use by another running server. Stop that one first" in said


BUSY_STARTING = """
import time
from rayft.cli import launch_command as main
main.START_END_SECONDS_MAX = 0.1
life = main.Shutdown()
main._on_signals(life)
main._give_up_start_on_signals(life)
print("starting", flush=True)
while True:
    time.sleep(60)
"""


def test_a_start_that_does_not_heed_a_signal_is_ended() -> None:
    """Ray goes on waiting for processes that the same signal has ended, and heeds nothing."""
    command = [sys.executable, "-c", BUSY_STARTING]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as starting:
        assert starting.stdout is not None
        assert starting.stdout.readline() == "starting\n"
        starting.terminate()
        try:
            assert starting.communicate(timeout=30) == ("stopped\n", None)
        finally:
            starting.kill()
    assert starting.returncode == 0


class AppliedLater:
    """A supervisor whose server has its log to apply."""

    serves = renewal = cut_off = False
    unfit_reason = ""
    exit_reasons: ClassVar[dict[int, dict[str, str]]] = {}

    def __init__(self, plan: LaunchPlan, nodes: dict[int, str], report: Any, **_: Any) -> None:
        self._report = report

    def start(self) -> None: ...

    def wait_for_leader(self, seconds: float) -> tuple[int, int]:
        return 1, 1

    def all_refused(self) -> bool:
        return False

    def wait_until_applied(self) -> None:
        self._report("applied")

    def report_notice(self, seconds: float) -> None: ...

    def run(self, leader: tuple[int, int]) -> None: ...


def test_ready_is_said_once_queries_are_answered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    said: list[str] = []
    monkeypatch.setattr("rayft.cli.launch_command.report", said.append)
    monkeypatch.setattr("rayft.actors.launch.supervisor.Supervisor", AppliedLater)
    monkeypatch.setattr("rayft.actors.launch.ray_node.this_node", lambda: "here")
    plan = check(parse([f"--durability_directory={tmp_path}/data"]))
    _supervise(plan, {1: "here"}, Shutdown(), None)
    (ready,) = [line for line in said if line.startswith("ready: ")]
    assert said.index("applied") < said.index(ready)


def test_a_command_goes_on_when_nobody_reads_it() -> None:
    program = "import sys; from rayft.cli.launch_command import report as r; "
    program += "r(1); sys.stdin.read(); r(2); r(3)"
    with subprocess.Popen([sys.executable, "-c", program], stdin=-1, stdout=-1) as command:
        assert command.stdin is not None and command.stdout is not None
        assert command.stdout.readline() == b"1\n"
        command.stdout.close()
        command.stdin.close()
        assert command.wait(60) == 0


@pytest.mark.parametrize("word", ["", "shell", "import", "backup", "start", "stop", "check"])
def test_help_is_asked_for_in_the_usual_ways(word, capsys) -> None:
    printed = set()
    for form in ("{} --help", "{} -h", "help {}"):
        with pytest.raises(SystemExit) as end:
            main(form.format(word).split())
        assert end.value.code == 0
        printed.add(capsys.readouterr().out)
    assert len(printed) == 1 and f"rayft {word}" in printed.pop()


def test_the_help_has_the_name_that_was_called_and_the_commands_first() -> None:
    text = subprocess.check_output([sys.executable, "-m", "rayft", "-h"], text=True, timeout=60)
    assert text.startswith("Usage: rayft ")
    parts = ["  shell ", "  recover ", "  --port ", "Flags for logins", "  --auth_enabled  "]
    assert sorted(parts, key=text.index) == parts


@pytest.mark.parametrize("name", ["rayft", "memgraph_ha"])
@pytest.mark.parametrize("words", ["--help", "--version", "chekc", "backup --help", "--servers 0"])
def test_the_command_has_the_name_by_which_it_was_called(name, words, monkeypatch, capsys) -> None:
    monkeypatch.setattr(sys, "argv", [f"/usr/bin/{name}"])
    with pytest.raises(SystemExit):
        main(words.split())
    assert "".join(capsys.readouterr()).removeprefix("Usage: ").startswith(name)


@pytest.mark.parametrize("word", SUBCOMMANDS)
def test_each_flag_is_known_in_both_spellings(word, capsys):
    command = pkgutil.resolve_name(SUBCOMMANDS[word])
    assert command.name == word
    for option in command.params:
        for flag in (name[2:] for name in option.opts if name.startswith("--")):
            for spelled in {flag.replace("-", "_"), flag.replace("_", "-")}:
                # A switch with a value, or a flag without one, is refused before anything runs.
                typed = f"--{spelled}" + "=x" * option.is_flag
                status, said = refused(capsys, word, typed)
                assert status == 2 and "No such option" not in said, typed


def test_start_hands_its_flags_on_in_their_order(monkeypatch):
    seen = []
    monkeypatch.setattr(daemon, "_with_last_flags", lambda flags: sys.exit(seen.extend(flags)))
    flags = ["--port", "1", "--server-id=2", "--join", "--zone", "a_b"]
    with pytest.raises(SystemExit):
        main(["start", *flags[:2], "--at-boot", *flags[2:]])
    assert seen == flags
