"""How scripts are read, and what counts as a difference."""

import pytest

from tests.queries.referee.databases import Answer
from tests.queries.referee.scripts import Step, steps
from tests.queries.referee.verdict import difference, meant_differences, reason


def test_a_script_is_statements_with_what_stands_between_them():
    script = (
        ":reset\n// why\n:params {a: 1}\nRETURN $a,\n  2;\n\n:use system\nSHOW USERS;\nFINISH ;"
    )
    assert list(steps(script)) == [
        Step("RETURN $a,\n  2", "{a: 1}", reset=True),
        Step("SHOW USERS", database="system"),
        Step("FINISH ", database="system"),
    ]


def test_a_statement_without_its_end_is_not_lost():
    with pytest.raises(ValueError, match="RETURN 2"):
        list(steps("RETURN 1;\nRETURN 2"))


@pytest.mark.parametrize(
    ("query", "ours", "theirs", "meant"),
    [
        ("RETURN vector_norm(v, EUCLIDEAN)", "[8.93812060782355]", "[8.93812084197998]", True),
        ("RETURN vector_norm(v, EUCLIDEAN)", "[8.9]", "[8.8]", False),
        ("RETURN avg(v)", "[duration(1, 2, 0, 0)]", "[duration(1, 1, 86399, 999999999)]", True),
        ("RETURN avg(v)", "[duration(1, 2, 0, 0)]", "[duration(1, 1, 86400, 0)]", False),
        ("RETURN x / 3", "[8.93812060782355]", "[8.93812084197998]", False),
        ("UNWIND range(1, 3) AS x RETURN sum(x)", "[6]", "[5]", False),
    ],
)
def test_a_reason_does_not_cover_a_wrong_result(query, ours, theirs, meant):
    kind = difference(Answer(rows=(ours,)), Answer(rows=(theirs,)))
    assert bool(reason(kind, query, meant_differences())) == meant
