"""Follows a guide as its reader would: block by block, in an empty folder, beside a cluster.

To spare hundreds of process starts, Python, Cypher and plain ``rayft`` commands run in this
process. ``WAYS`` says how each kind of block is run, and ``ELSEWHERE`` which other test runs it.
"""

import importlib
import io
import json
import re
import shlex
import shutil
import subprocess
import sys
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack, redirect_stderr, redirect_stdout
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from unittest import mock

import yaml

import rayft
from rayft.cli.main import SUBCOMMANDS
from tests.project.manual.examples import Example
from tests.system.cluster.running import Cluster, Command, free_ports, frozen

_BUILT_IN = ["neo4j", "system", "PUBLIC", "admin", "architect", "editor", "publisher", "reader"]
_OTHER_HOST = re.compile(r"\b10\.\d+\.\d+\.\d+|\bNO-PORT\b")


class Reader:
    """The state of one guide's reader. The working directory and RAYFT_ADDRESS must be set.

    Servers besides the cluster are started only with ``starts_servers``; else they are checked.
    """

    def __init__(self, cluster: Cluster, stack: ExitStack, *, starts_servers: bool) -> None:
        self.cluster, self.starts_servers = cluster, starts_servers
        self.db = stack.enter_context(rayft.connect(f"neo4j://{cluster.address(1)}"))
        self._names: dict[str, object] = {}  # of the Python blocks
        self._background: list[Command] = []
        stack.callback(self._close)

    def _close(self) -> None:
        self.stop_background()
        for value in self._names.values():
            if isinstance(value, rayft.Database):
                value.close()

    def stop_background(self) -> None:
        while self._background:
            self._background.pop().stop()

    def empty_the_cluster(self) -> None:
        for show, drop in [
            ("BRANCHES YIELD name", "BRANCH $name"),
            (
                "DATABASES YIELD name WHERE NOT name IN $kept",
                "DATABASE $name CASCADE ALIASES",
            ),
            ("USERS YIELD user AS name", "USER $name"),
            ("ROLES YIELD role AS name WHERE NOT name IN $kept", "ROLE $name"),
        ]:
            rows = self.db.query(f"SHOW {show} RETURN DISTINCT name", kept=_BUILT_IN).all()
            for (name,) in rows:
                self.db.query(f"DROP {drop}", name=name)
        self.db.query("CREATE OR REPLACE DATABASE neo4j")

    # ----------------------------------------------------------------- what a reader types

    def run(self, example: Example) -> None:
        assert not _OTHER_HOST.search(example.code), "an example must stay on the test's ports"
        with redirect_stdout(io.StringIO()) as printed, redirect_stderr(printed):
            try:
                if example.language == "python":
                    exec(example.code, self._names)
                elif example.language == "cypher":
                    self._command(["shell", "-c", example.code])
                else:
                    for line in example.code.replace("\\\n", " ").splitlines():
                        self._line(line)
            except BaseException as error:
                error.add_note(f"{example.code}\nhas printed:\n{printed.getvalue()}")
                raise
        example.check(printed.getvalue())

    def _line(self, line: str) -> None:
        program, *words = shlex.split(line, comments=True)
        if program == "rayft" and not {"|", "<", ">"} & set(words):
            self._command(words)
            return
        bash = ["bash", "-e", "-o", "pipefail", "-c", line]
        done = subprocess.run(bash, capture_output=True, text=True, timeout=200)
        print(done.stdout + done.stderr)
        assert done.returncode == 0, line

    def _command(self, words: list[str], typed: str = "") -> None:
        module, function = SUBCOMMANDS[words[0]].split(":")
        with mock.patch.object(sys, "stdin", io.TextIOWrapper(io.BytesIO(typed.encode()))):
            assert getattr(importlib.import_module(module), function)(words[1:]) == 0, words

    def _launch(self, example: Example, *flags: str) -> Command:
        words = shlex.split(example.code.replace("\\\n", " "))
        program = str(Path(sys.executable).with_name(words[0]))
        folder = str(Path.cwd().relative_to(self.cluster.place.path))
        return self.cluster.place.run_program([program, *words[1:], *flags], folder)

    def save(self, example: Example) -> None:
        """The block's first line is a comment with the file's name."""
        Path(example.code.splitlines()[0].removeprefix("# ")).write_text(example.code)

    def run_as_program(self, example: Example) -> None:
        """For Python that needs real standard streams."""
        program = [sys.executable, "-c", example.code]
        example.check(subprocess.check_output(program, text=True, timeout=200))

    def run_in_background(self, example: Example) -> None:
        self._background.append(command := self._launch(example))
        for line in example.expected.splitlines():
            command.wait_for(".*".join(map(re.escape, line.split("…"))))

    def start(self, example: Example) -> None:
        """Later blocks go on with the cluster, or with the stand-in for port 7690."""
        if not self.starts_servers:
            command = self._launch(example, f"--port={free_ports(3)}", "--check_only")
            assert command.wait() == 0 and "all is well" in command.output, command.output
            return
        issuer = f"http://127.0.0.1:{free_ports(1)}"
        own = replace(example, code=example.code.replace("https://login.example.org", issuer))
        command = self._launch(own, f"--port={free_ports(3)}")
        command.wait_for("^ready: ")
        assert command.stop() == 0, command.output

    # ----------------------------------------------------------------- what needs a scene

    def restore_a_moment(self, example: Example) -> None:
        self.db.query("CREATE (:Precious)")
        self.db.query("CALL apoc.util.sleep(2)")  # the log has times in milliseconds
        moment = datetime.now(UTC).isoformat()
        self.db.query("CALL apoc.util.sleep(2)")
        self.db.query("MATCH (n:Precious) DELETE n")
        self.stop_background()  # which archives the rest of the log
        self.run(replace(example, code=example.code.replace("2026-12-23 14:05", moment)))
        assert len(self.db.use("before").query("MATCH (n:Precious) RETURN n").all()) == 1

    def restore_after_a_loss(self, example: Example) -> None:
        self.empty_the_cluster()
        self.run(example)
        assert self.db.query("SHOW DATABASE friday").all()

    def recover(self, example: Example) -> None:
        """The survivor is a copy of a server that stands still."""
        _, *words = shlex.split(example.code)
        survivor = Path("survivor", words[-1])
        with frozen(self.cluster.pid(3)):
            shutil.copytree(words[-1], survivor, ignore=shutil.ignore_patterns("*.sock", "log"))
        old = json.loads((survivor / "identity.json").read_text())["cluster_id"]
        self._command([*words[:-1], str(survivor)], typed=f"{old}\n")
        assert list(survivor.glob("before-recovery-*"))

    def scrape(self, example: Example) -> None:
        (job,) = yaml.safe_load(example.code)["scrape_configs"]
        targets = job["static_configs"][0]["targets"]
        assert targets == self.cluster.addresses
        for target in targets:
            with urllib.request.urlopen(f"http://{target}/metrics", timeout=60) as answer:
                assert b"rayft_server_up" in answer.read()


WAYS: dict[str, Callable[[Reader, Example], None]] = {
    "": Reader.run,
    "program": Reader.run_as_program,
    "file": Reader.save,
    "background": Reader.run_in_background,
    "start": Reader.start,
    "moment": Reader.restore_a_moment,
    "emptied": Reader.restore_after_a_loss,
    "survivor": Reader.recover,
    "scrape": Reader.scrape,
}
# By guide and kind: how many blocks need libraries, a Ray cluster or hosts, and who runs them.
ELSEWHERE = {
    ("ai-tools.md", "library"): (4, "tests/project/manual/test_integrations.py"),
    ("containers.md", "docker"): (1, "tests/system/hosts/test_guides_on_hosts.py"),
    ("containers.md", "adopt"): (1, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "backups"): (1, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "enlarge"): (1, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "helm"): (1, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "recover"): (1, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "restore"): (1, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "secrets"): (1, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "tls"): (2, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "update"): (1, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "volume"): (1, "tests/system/kubernetes/test_guide.py"),
    ("containers.md", "variables"): (1, "tests/project/manual/test_integrations.py"),
    ("disks.md", "snapshots"): (2, "tests/system/hosts/test_operator_on_hosts.py"),
    ("from-kuzu.md", "library"): (1, "tests/project/manual/test_from_kuzu.py"),
    ("graph-data-science.md", "library"): (1, "tests/project/manual/test_integrations.py"),
    ("installation.md", "install"): (1, "tests/system/hosts/test_guides_on_hosts.py"),
    ("learning.md", "library"): (1, "tests/system/cluster/test_learning.py"),
    ("local-tools.md", "client"): (1, "tests/system/cluster/test_mcp.py"),
    ("many-hosts.md", "hosts"): (1, "tests/system/hosts/test_guides_on_hosts.py"),
    ("membership.md", "join"): (1, "tests/system/hosts/test_guides_on_hosts.py"),
    ("ray.md", "ray"): (3, "tests/system/cluster/test_python_programs.py"),
    ("search-service.md", "service"): (5, "tests/system/cluster/test_python_programs.py"),
    ("maintenance.md", "begin_authority"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "begin_tls"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "begin_token"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "certify_new_host"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "finish_authority"): (2, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "finish_tls"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "finish_token"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "former_environment"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "functions"): (2, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "new_environment"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "renew_certificates"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "replace_host"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "switch_environment"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "upgrade"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "unite"): (1, "tests/system/hosts/test_maintenance.py"),
    ("maintenance.md", "yours"): (2, "tests/system/hosts/test_maintenance.py"),
}
