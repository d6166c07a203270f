"""Each guide has an example, and some test runs each of its blocks."""

import re
from collections import Counter

import pytest

from tests.project.manual.examples import examples
from tests.project.manual.reader import ELSEWHERE, WAYS
from tests.system.cluster.running import ROOT

FOLDER = ROOT / "docs" / "guides"
GUIDES = sorted(guide.name for guide in FOLDER.glob("*.md"))


def problems_of(name: str, text: str) -> list[str]:
    """What keeps a block of a guide from being run."""
    blocks = examples(f"guides/{name}", {}, text)
    fences = len(re.findall(r"^\s*(?:```|~~~)", text, re.MULTILINE))
    prose = re.sub(r"^```.*?^```$", "", text, flags=re.DOTALL | re.MULTILINE)
    problems = re.findall(r"\n\n {4,}\S.*", prose)  # a block by indentation
    if fences != 2 * sum(1 + bool(block.expected) for block in blocks):
        problems.append("a block is indented, has no language, or is the output of none")
    for kind, count in Counter(block.kind for block in blocks).items():
        if kind not in WAYS and ELSEWHERE.get((name, kind), (0,))[0] != count:
            problems.append(f"no test runs the blocks of the kind {kind}")
    known = ("sh", "cypher", "python")
    return problems + [one.code for one in blocks if not one.kind and one.language not in known]


@pytest.mark.parametrize("name", GUIDES)
def test_a_guide_has_an_example_and_a_test_runs_each_block(name: str) -> None:
    text = (FOLDER / name).read_text("utf-8")
    assert "```" in text
    assert problems_of(name, text) == []


@pytest.mark.parametrize(
    "block",
    [
        "    rayft status",
        "```\nrayft status\n```",
        "```py\nprint()\n```",
        "```text\nready\n```",
        "1. Run:\n   ```sh\n   rayft status\n   ```",
        "<!-- example:skip -->\n```sh\nrayft status\n```",
        "<!-- example:ray -->\n```python\nprint()\n```",
    ],
)
def test_a_block_that_no_test_runs_is_found(block: str) -> None:
    assert problems_of("ray.md", f"{(FOLDER / 'ray.md').read_text('utf-8')}\n{block}\n")


def test_the_other_tests_read_their_guides() -> None:
    for (name, _), (_, test) in ELSEWHERE.items():
        assert f"guides/{name}" in (ROOT / test).read_text("utf-8")
