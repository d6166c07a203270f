"""The Python handle with an embedded database; what is tried stands in ``handle_program.py``."""

import ast
import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from running import Place, free_ports

pytestmark = [
    pytest.mark.extended(needs="a real cluster"),
    pytest.mark.cluster,
    pytest.mark.timeout(600),
]

PROGRAM = Path(__file__).parent / "handle_program.py"
REPORT = '{"name": '  # how the line of a check begins


def names() -> list[str]:
    """The program's checks; it is not imported here, because it imports Ray."""
    functions = [n for n in ast.parse(PROGRAM.read_text()).body if isinstance(n, ast.FunctionDef)]
    return [f.name for f in functions if f.name.startswith("check_")] + ["closed_and_opened_again"]


@pytest.fixture(scope="module")
def printed() -> Iterator[list[str]]:
    """The lines that the program printed until it ended."""
    with Place() as place:
        arguments = [str(place.data), str(free_ports(5))]
        program = place.run_program([sys.executable, str(PROGRAM), *arguments])
        status = program.wait(seconds=580)
        if status != 0:
            pytest.fail(f"the program ended with status {status}:\n{program.output}")
        place.wait_until_empty()
        yield program.lines


@pytest.mark.parametrize("name", names())
def test_handle(printed: list[str], name: str) -> None:
    reports = [json.loads(line) for line in printed if line.startswith(REPORT)]
    (error,) = [report["error"] for report in reports if report["name"] == name]
    assert error is None, error


def test_a_users_terminal_shows_no_tracebacks(printed: list[str]) -> None:
    """Though servers die, and all is closed while one is being started."""
    others = [line for line in printed if not line.startswith(REPORT)]
    assert not [line for line in others if "Traceback" in line or "Unhandled" in line], others
