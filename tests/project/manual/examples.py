"""The code blocks of a page of the manual, and what they should print.

A block of ``text`` shows lines that the block before it prints, in that order; "…" there stands for
anything. A comment ``<!-- example:KIND -->`` above a block says that it needs more than to be run.
The only change to a page's words is that its ports are replaced by free ones.
"""

import os
import pty
import re
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from tests.system.cluster.running import ROOT, START_SECONDS, Place

_BLOCK = re.compile(
    r"^(?:<!-- example:(\w+) -->\n)?```(?!text)(\w+)\n(.*?)^```\n(?:\n```text\n(.*?)^```\n)?",
    re.DOTALL | re.MULTILINE,
)
_PORT = re.compile(r"\b(7[06]\d\d|5432)\b")  # of Rayft, and of PostgreSQL
_ESCAPE = re.compile(r"\x1b\[[0-9;?]*[a-zA-Z]")  # colours and movements of the cursor
# Which server leads, and in which term, differs from run to run.
_LEADER = re.compile(r"erver \d leads \(term \d+\)")


@dataclass(frozen=True)
class Example:
    kind: str
    language: str
    code: str
    expected: str

    def check(self, printed: str) -> None:
        """Fail unless ``printed`` has the lines that the page shows."""
        lines = iter(_LEADER.sub("erver leads", printed).splitlines())
        for shown in _LEADER.sub("erver leads", self.expected).splitlines():
            pattern = ".*".join(map(re.escape, shown.split("…")))
            found = any(re.fullmatch(pattern, line) for line in lines)
            assert found, f"{self.code}\ndid not print {shown!r}, but:\n{printed}"

    def run(self, place: Place, address: str, directory: Path | None = None) -> str:
        """What the block prints on a terminal. ``address`` replaces the default one."""
        program = {
            "sh": ["bash", "-e", "-o", "pipefail", "-c", self.code],
            "cypher": ["rayft", "shell", "-c", self.code],
            "python": ["python3", "-c", self.code],
        }[self.language]
        environment = place.environment()
        environment["PATH"] = f"{Path(sys.executable).parent}:{environment['PATH']}"
        environment |= {"RAYFT_ADDRESS": address, "COLUMNS": "120"}
        environment |= {"NEO4J_PASSWORD": "secret", "RAYFT_SOURCE_PASSWORD": "secret"}
        status, printed = _run_on_terminal(program, directory or place.path, environment)
        assert status == 0, f"{self.code}\nfailed:\n{printed}"
        self.check(printed)
        return printed


def _run_on_terminal(
    program: list[str], directory: Path, environment: Mapping[str, str]
) -> tuple[int, str]:
    """The exit status and the output of a program, which formats it for a reader's terminal."""
    screen, terminal = pty.openpty()
    options = {"stdin": subprocess.DEVNULL, "stdout": terminal, "stderr": terminal}
    process = subprocess.Popen(program, cwd=directory, env=environment, **options)
    os.close(terminal)
    printed = b""
    with open(screen, "rb", buffering=0) as output, suppress(OSError):  # how Linux reports the end
        while chunk := output.read(65536):
            printed += chunk
    return process.wait(START_SECONDS), _ESCAPE.sub("", printed.decode())


def examples(page: str, ports: Mapping[int, int], text: str = "") -> list[Example]:
    """The blocks of a page below docs/, with these ports in place of the page's."""
    text = text or (ROOT / "docs" / page).read_text("utf-8")
    text = re.sub(_PORT, lambda port: str(ports.get(int(port[0]), "NO-PORT")), text)
    return [Example(*parts) for parts in _BLOCK.findall(text)]
