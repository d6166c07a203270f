"""The parts of the examples for people with data that need no database and no model."""

import runpy
import sys
from collections import Counter
from pathlib import Path

import pytest

EXAMPLES = Path(__file__).resolve().parents[3] / "examples"
sys.path.append(str(EXAMPLES))

import documents  # noqa: E402
import payments  # noqa: E402


def test_payments_stay_in_their_communities() -> None:
    table = payments.invented_payments(2_000)
    assert table.equals(payments.invented_payments(2_000))
    assert not table.equals(payments.invented_payments(2_000, seed=2))
    homes = [
        tuple(int(row[name][1:]) // payments.ACCOUNTS_PER_COMMUNITY for name in ("payer", "payee"))
        for row in table.to_pylist()
    ]
    assert len(Counter(home for home, _ in homes)) == 10
    assert 0.9 < sum(one == other for one, other in homes) / len(homes) < 1


def test_texts_are_cut_between_sentences() -> None:
    found = list(documents.passages("Lighthouse", "One is. Two\n are! See the Foghorn? End."))
    assert [one["text"] for one in found] == ["One is. Two are!", "See the Foghorn? End."]
    assert [one["number"] for one in found] == [0, 1]


def test_the_documents_mention_one_another() -> None:
    """Else there would be no relationship to follow."""
    texts = documents.DOCUMENTS
    named = {other for title, text in texts.items() for other in texts if other in text}
    assert named == {"Foghorn", "Harbour"}


def test_what_is_missing_is_said(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "ray.data", None)  # which ``ray`` alone does not bring
    for program in (
        lambda: documents.main("Who?"),
        lambda: runpy.run_path(str(EXAMPLES / "payments.py")),
    ):
        with pytest.raises(SystemExit, match=r"pip install 'ray\[data\]'"):
            program()
