"""Texts that are wrong or mean nothing, and what is said of them.

``nonsense.txt`` has each text with a ¶ where the caret must stand, and below it how the message
begins.
"""

from pathlib import Path

import pytest

from rayft.graph.cypher.parser.lexer import locate
from rayft.graph.engine import Engine
from rayft.graph.errors import CypherError

LINES = (Path(__file__).parent / "nonsense.txt").read_text().split("\n")
CASES = list(zip(LINES[::2], LINES[1::2], strict=False))
ENGINE = Engine()


def test_there_are_many() -> None:
    assert len(CASES) > 300
    assert all("¶" in marked and message.startswith("    ") for marked, message in CASES)


@pytest.mark.parametrize(("marked", "message"), CASES, ids=lambda text: text.strip()[:60])
def test_nonsense(marked: str, message: str) -> None:
    text = marked.replace("¶", "")
    with pytest.raises(CypherError) as caught:
        ENGINE.prepare(text)
    assert caught.value.message.startswith(message.strip())
    assert caught.value.message.endswith(locate(text, marked.index("¶")))
    assert caught.value.detail


@pytest.mark.parametrize(
    ("text", "message"),
    [
        *((word, f"^{word} is answered by a server") for word in ("BEGIN", "COMMIT", "ROLLBACK")),
        ("GRANT ALL", "TO role, or GRANT ROLE role TO user"),
    ],
)
def test_a_statement_for_the_server_is_refused_with_advice(text: str, message: str) -> None:
    with pytest.raises(CypherError, match=message):
        ENGINE.prepare(text)
