"""The engines of this checkout and of commits from the repository's history, a process for each."""

from __future__ import annotations

import json
import os
import pickle
import select
import subprocess
import sys
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[3]
LAST_RELEASE = "52c0268a1"

_LOAD_SECONDS_MAX = 600


@dataclass(frozen=True, eq=False)
class Statement:
    text: str
    parameters: dict = field(default_factory=dict, repr=False)
    check: str = ""  # of a statement that writes to a large graph, one that reads the result
    # The statement that leaves the graph on which this one runs. With None, the graph is empty.
    after: Statement | None = field(default=None, repr=False)
    must_answer: bool = False  # without it, the statements after it would show nothing


class Outcome(NamedTuple):
    status: str  # answered, failed, stopped (at the deadline) or crashed
    detail: str
    seconds: float  # of CPU time


def script(statements) -> Statement | None:
    """Let statements follow one another, and return the last."""
    last = None
    for statement in statements:
        last = replace(statement, after=last, must_answer=True)
    return last


def has_commit(commit):
    command = ["git", "rev-list", "--no-walk", commit]
    return subprocess.run(command, cwd=ROOT, capture_output=True).returncode == 0


def source_of(commit: str, directory: Path) -> Path:
    """Unpack the source of a commit below ``directory``."""
    command = ["git", "archive", f"--prefix={commit}/", commit, "actors", "bolt", "graph", "rayft"]
    archive = subprocess.check_output(command, cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=directory, check=True)
    return directory / commit


def start(program: str, source: Path, *arguments) -> subprocess.Popen:
    """Start a program of this folder, which imports Rayft from ``source``."""
    command = [sys.executable, "-P", Path(__file__).with_name(program), source, *arguments]
    environment = os.environ | {"PYTHONHASHSEED": "0", "OPENBLAS_NUM_THREADS": "1"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)


class Version:
    """A process with the engine of one source tree. It builds each graph at its first use."""

    def __init__(self, source):
        self._process = start("worker.py", source)
        self._states = {None: 0}

    def run(self, statement: Statement, seconds_max, **options) -> Outcome:
        request = {
            "state": self._state_after(statement.after),
            "text": statement.text,
            "parameters": statement.parameters,
            "check": statement.check,
            "seconds_max": seconds_max,
        }
        pickle.dump(request | options, self._process.stdin)
        self._process.stdin.flush()
        readable, _, _ = select.select([self._process.stdout], [], [], _LOAD_SECONDS_MAX)
        assert readable, f"no answer to {statement}"
        return Outcome(*json.loads(self._process.stdout.readline()))

    def _state_after(self, last):
        missing = []
        statement = last
        while statement not in self._states:
            missing.append(statement)
            statement = statement.after
        for statement in reversed(missing):
            number = len(self._states)
            outcome = self.run(statement, _LOAD_SECONDS_MAX, keep_as=number)
            assert outcome.status == "answered" or not statement.must_answer, (statement, outcome)
            self._states[statement] = number
        return self._states[last]

    def close(self):
        self._process.kill()
        self._process.communicate()
