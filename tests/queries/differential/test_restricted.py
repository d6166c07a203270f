"""A few graphs with random privileges; ``make restricted`` tries as many as you like."""

from collections import Counter

import numpy as np
import pytest

from rayft.graph.authorization.restricted import index_reads, reads, writes
from tests.queries.differential.compare import Difference
from tests.queries.differential.restricted import check_seed
from tests.queries.differential.restricted_statements import PROCEDURES

pytestmark = pytest.mark.extended(needs="generated cases")


def test_a_restricted_user_gets_what_an_administrator_gets_on_a_copy() -> None:
    kinds = sum(map(check_seed, range(1, 7)), Counter[str]())
    assert kinds["read"] > 20 and kinds["written"] > 10 and kinds["refused"], kinds


@pytest.mark.slow
def test_every_procedure_answers_as_on_a_copy() -> None:
    kinds = check_seed(29, list(PROCEDURES), conditions=False)
    assert kinds["read"] > 60 and kinds["written"] > 20 and kinds["refused"], kinds


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "name", "faulty"),
    [
        (reads.RestrictedReads, "degree", lambda view, *given: view._root.degree(*given)),
        (reads.RestrictedReads, "label_count", lambda view, label: view._root.label_count(label)),
        (
            index_reads.RestrictedIndexReads,
            "_entries",  # entities are hidden, and their values are not
            lambda view, index, ids: view._visible.entities(ids, index.entity == "node"),
        ),
        (index_reads, "visible_texts", lambda index, *_: index),
        (writes.CheckedWrites, "_check_privileges", lambda *_: None),
        (writes, "_removed", lambda *_: np.empty(0, dtype=np.int64)),
    ],
)
def test_a_leak_is_noticed(
    monkeypatch: pytest.MonkeyPatch, owner: object, name: str, faulty: object
) -> None:
    monkeypatch.setattr(owner, name, faulty)
    with pytest.raises(Difference):
        for seed in range(100):
            check_seed(seed)
