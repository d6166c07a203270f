"""Whole files decide the tier, and what is named on pytest's command line runs whole."""

import ast
import re
import textwrap
from pathlib import Path

import pytest

from tests.support.tiers import NEEDS, tier_of_file, tier_of_marks

TESTS = Path(__file__).parents[1]
# The quick tier starts one real cluster, which the files of this folder share.
QUICK_CLUSTER = TESTS / "system/cluster/one_database"


def marks_of_file(text: str) -> dict[str, ast.expr]:
    """The marks in a file's ``pytestmark``, by their names."""
    marks = {}
    for statement in ast.parse(text).body:
        match statement:
            case ast.Assign(targets=[ast.Name("pytestmark")], value=value):
                for mark in value.elts if isinstance(value, ast.List) else [value]:
                    name = mark.func.attr if isinstance(mark, ast.Call) else mark.attr
                    marks[name] = mark
    return marks


def problem_of(path: Path) -> str | None:
    text = path.read_text("utf-8")
    marks = marks_of_file(text) if re.search(r"mark\.(extended|slow|cluster)", text) else {}
    tier = tier_of_marks(marks)
    allowed = [f"pytest.mark.extended(needs={need!r})" for need in NEEDS]
    if text.count("mark.extended") > ("extended" in marks):
        return "only the pytestmark of a file of tests may have the mark extended"
    if "extended" in marks and ast.unparse(marks["extended"]) not in allowed:
        return f"write pytest.mark.extended(needs=...) with one of {NEEDS}"
    if tier_of_file(path) != tier:
        return "tests/support/tiers.py reads another tier from the text of this pytestmark"
    if tier == "quick" and "mark.cluster" in text and path.parent != QUICK_CLUSTER:
        return "a file that starts a real cluster is extended or slow"
    return None


def test_whole_files_decide_the_tier() -> None:
    paths = [path for path in TESTS.rglob("*.py") if path.name not in ("tiers.py", "test_tiers.py")]
    problems = {str(path.relative_to(TESTS)): problem_of(path) for path in paths}
    assert len(problems) > 500
    assert {name: problem for name, problem in problems.items() if problem} == {}


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("@pytest.mark.extended\ndef test(): ...", "only the pytestmark"),
        ("CASES = [pytest.param(1, marks=pytest.mark.extended)]", "only the pytestmark"),
        ("pytestmark = pytest.mark.extended", "with one of"),
        ("pytestmark = pytest.mark.extended(needs='time')", "with one of"),
        ("pytestmark = pytest.mark.randomized  # not mark.slow", "another tier"),
        ("pytestmark = pytest.mark.cluster", "a real cluster"),
    ],
)
def test_a_breach_is_found(tmp_path: Path, text: str, problem: str) -> None:
    (tmp_path / "test_some.py").write_text(text)
    assert problem in problem_of(tmp_path / "test_some.py")


FILES = {
    "test_of_quick": """
        import pytest
        def test_quick(): ...
        @pytest.mark.slow
        def test_variant(): ...
        """,
    "test_of_extended": """
        import pathlib, pytest
        pathlib.Path("imported").touch()
        pytestmark = [
            pytest.mark.extended(needs="large data"),
        ]
        def test_extended(): ...
        """,
    "test_of_slow": """
        import pytest
        pytestmark = pytest.mark.slow
        def test_slow(): ...
        """,
}


@pytest.mark.parametrize(
    ("arguments", "expected", "tier"),
    [
        ([], "quick", "quick"),
        (["--tier=extended"], "extended", "extended"),
        (["--tier=quick", "."], "quick", "quick"),
        (["--tier=extended", "test_of_quick.py", "test_of_extended.py"], "extended", "extended"),
        (["."], "extended quick", None),
        ([".", "-m", "slow"], "slow variant", None),
        ([".", "-m", "not extended"], "quick", None),
        (["-m", "not extended"], "quick", None),
        (["test_of_quick.py"], "quick variant", None),
        (["test_of_extended.py"], "extended", None),
        (["-m", "not slow"], "extended quick", None),
        (["-m", "slow"], "slow variant", None),
    ],
)
def test_what_runs(pytester, monkeypatch, arguments, expected, tier) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makeini("[pytest]\nmarkers =\n  extended\n  slow")
    pytester.makepyfile(**{name: textwrap.dedent(text) for name, text in FILES.items()})
    output = pytester.runpytest_inprocess("-p", "tests.support.tiers", "-v", *arguments).stdout
    assert sorted(re.findall(r"::test_(\w+) PASSED", output.str())) == expected.split()
    assert re.findall(r"Only the (\w+) tier", output.str()) == ([tier] if tier else [])
    assert ("A folder runs with" in output.str()) == (
        arguments == ["."] or "not extended" in arguments
    )
    if not arguments:
        assert not (pytester.path / "imported").exists()


SAMPLED = """
    import pytest
    @pytest.mark.sampled(3)
    @pytest.mark.parametrize("size", [1, 2, 3, pytest.param(4, marks=pytest.mark.slow)])
    @pytest.mark.parametrize("kind", ["a", "b", "c"])
    def test_cases(kind, size): ...
    """


def test_a_sample_has_each_value_and_leaves_the_rest_to_the_slow_tier(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makeini("[pytest]\nmarkers =\n  sampled\n  slow")
    pytester.makepyfile(test_of_samples=textwrap.dedent(SAMPLED))

    def cases(*arguments: str) -> set[tuple[str, str]]:
        plugins = "-p", "tests.support.sampling", "-p", "tests.support.tiers"
        output = pytester.runpytest_inprocess(*plugins, "-v", *arguments).stdout.str()
        return set(re.findall(r"\[(\w)-(\d)\] PASSED", output))

    sample = cases()
    whole = cases("test_of_samples.py")
    assert [sorted(values) for values in zip(*sample, strict=True)] == [[*"abc"], [*"123"]]
    assert len(whole) == 12
    assert cases("-m", "slow") == whole - sample
