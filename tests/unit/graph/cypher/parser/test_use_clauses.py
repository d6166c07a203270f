"""Which databases a statement names with USE, and what is sent to the server in its place."""

import re

import pytest

from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.parser.use_clauses import find_use_clauses


# Each clause stands between « and ».
@pytest.mark.parametrize(
    ("marked", "names", "partial"),
    [
        ("«USE sales» MATCH (n) RETURN n", "sales", False),
        ("«use `Sales-EU`» RETURN 1", "sales-eu", False),
        ("«USE a.b.`c`» RETURN 1", "a.b.c", False),
        ("«USE`database`»RETURN 1", "database", False),
        (
            "// first\nCYPHER 25 runtime=slotted EXPLAIN «USE /* it */\nsales» RETURN 1",
            "sales",
            False,
        ),
        ("«USE abc» RETURN 1 AS x UNION ALL «USE ABC» RETURN 2 AS x", "abc", False),
        ("«USE abc» RETURN 1 AS x UNION «USE xyz» RETURN 2 AS x", "abc xyz", False),
        ("«USE abc» RETURN 1 AS x UNION RETURN 2 AS x", "abc", True),
        ("{ «USE abc» RETURN 1 AS x } UNION { «USE abc» RETURN 2 AS x }", "abc", False),
        ("{ «USE abc» RETURN 1 AS x } UNION { RETURN 2 AS x }", "abc", True),
        ("«USE abc» CALL { RETURN 1 AS x UNION RETURN 2 AS x } RETURN x", "abc", False),
        ("CALL { «USE abc» MATCH (n) RETURN n } RETURN n", "abc", True),
        ("«USE abc» RETURN COUNT { «USE xyz» MATCH (n) } AS c", "abc xyz", False),
        ("«USE abc» RETURN 1 AS x NEXT «USE abc» RETURN x", "abc", False),
        ("«USE abc» RETURN 1 AS x NEXT RETURN x", "abc", True),
        ("«USE abc» MATCH (a)-->(next) WITH next MATCH (b) RETURN b.next", "abc", False),
        ("WHEN true THEN «USE abc» RETURN 1 AS x ELSE RETURN 2 AS x", "abc", True),
        ("«USE abc» CREATE INDEX FOR (n:A) ON (n.x)", "abc", False),
        ("«USE system» SHOW USERS", "system", False),
        ("; «USE system» SHOW USERS", "system", False),
        ("«USE abc» EXPLAIN RETURN 1 AS x UNION RETURN 2 AS x", "abc", True),
        ("«USE abc» { RETURN 1 AS x UNION RETURN 2 AS x }", "abc", False),
        ("«USE abc» WHEN true THEN RETURN 1 AS next ELSE RETURN 2 AS next", "abc", False),
        ("«USE abc» MATCH (next) WHERE next.a OR 1 < next RETURN next", "abc", False),
        ("«USE abc» RETURN 1 AS x NEXT FILTER x > 0 RETURN x", "abc", False),
    ],
)
def test_clauses_are_found_and_blanked(marked: str, names: str, partial: bool) -> None:
    found = find_use_clauses(re.sub("[«»]", "", marked))
    assert found is not None
    assert (found.names, found.partial) == (tuple(names.split()), partial)
    assert found.text == re.sub("«([^»]*)»", lambda clause: re.sub(".", " ", clause[1]), marked)
    parse(found.text)


def test_a_wrong_statement_goes_to_its_database_which_reports_the_mistake() -> None:
    found = find_use_clauses("USE abc CALL { RETURN 1 UNION RETURN ( } RETURN 1")
    assert found is not None and (found.names, found.partial) == (("abc",), False)


def test_an_escaped_letter_hides_no_clause() -> None:
    found = find_use_clauses(r"\u0055SE sales RETURN 1")
    assert found is not None and found.names == ("sales",)


@pytest.mark.parametrize(
    "text",
    [
        "RETURN 'USE sales RETURN 1' // USE sales RETURN 1",
        "WITH 1 AS use CALL db.ping() YIELD success RETURN {use : use}",
        "WITH 1 AS use RETURN CASE WHEN true THEN use ELSE use END AS x",
        "USE graph.byElementId($id) RETURN 1",
        "USE DATABASE sales",
        "GRANT ROLE use TO ada",
        "USE sales RETURN 'not closed",
        "USE ",
        "CYPHER use =",
    ],
)
def test_what_is_no_such_clause(text: str) -> None:
    assert find_use_clauses(text) is None
