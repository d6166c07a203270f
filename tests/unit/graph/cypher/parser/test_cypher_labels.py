"""Label expressions, WHERE inside patterns, and names that are values: trees and errors."""

from typing import Any

import pytest

from rayft.graph.cypher.parser.normalise import normalise
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.syntax import (
    AnyLabel,
    Binary,
    DynamicLabels,
    HasLabels,
    IsNull,
    LabelJunction,
    LabelName,
    LabelTerm,
    ListComprehension,
    Match,
    MatchesLabels,
    NodePattern,
    NotLabel,
    RelationshipPattern,
    Remove,
    RemoveDynamicProperty,
    RemoveLabels,
    Set,
    SetDynamicProperty,
    SetLabels,
)
from rayft.graph.cypher.syntax.label_logic import allowed_types, alternatives, assigned
from rayft.graph.errors import CypherSyntaxError
from tests.unit.graph.cypher.frontend_support import (
    clauses,
    expression,
    lit,
    node,
    param,
    path,
    prop,
    refused,
    rel,
    var,
)

A, B, C = (LabelName(name) for name in "ABC")


def either(*terms: LabelTerm) -> LabelTerm:
    return LabelJunction("|", terms)


def both(*terms: LabelTerm) -> LabelTerm:
    return LabelJunction("&", terms)


# What stands between the variable and the parenthesis, the plain labels, and the rest.
NODES: list[tuple[str, tuple[str, ...], LabelTerm | None]] = [
    (":A", ("A",), None),
    (":A:B:A", ("A", "B"), None),
    (":A&B", ("A", "B"), None),
    (":(A&(B))&C", ("A", "B", "C"), None),
    (" IS A", ("A",), None),
    (" IS A&B", ("A", "B"), None),
    (":A|B", (), either(A, B)),
    (":A|(B|C)|A", (), either(A, B, C)),
    (":A|A", ("A",), None),
    (" is A|B", (), either(A, B)),
    (":!A", (), NotLabel(A)),
    (":!!A", ("A",), None),
    (":!!!A", (), NotLabel(A)),
    (":%", (), AnyLabel()),
    (":A|B&!C", (), either(A, both(B, NotLabel(C)))),
    (":(A|B)&!C", (), both(either(A, B), NotLabel(C))),
    (":!(A|B)", (), NotLabel(either(A, B))),
    (":`A|B`", ("A|B",), None),
    (":Match|Where", (), either(LabelName("Match"), LabelName("Where"))),
    (":$($l)", (), DynamicLabels(param("l"))),
    (":$ ($l)", (), DynamicLabels(param("l"))),
    (":$all($l)", (), DynamicLabels(param("l"))),
    (":$ANY($l)", (), DynamicLabels(param("l"), False)),
    (":A:$('B')", (), both(A, DynamicLabels(lit("B")))),
]


@pytest.mark.parametrize(("written", "labels", "test"), NODES)
def test_labels(written: str, labels: tuple[str, ...], test: LabelTerm | None) -> None:
    [match] = clauses(f"MATCH (n{written})")
    assert match == Match((path(NodePattern("n", labels, None, test)),), None, False)
    wanted = HasLabels(var("n"), labels) if test is None else MatchesLabels(var("n"), test)
    assert expression(f"n{written}") == wanted


RELATIONSHIPS: list[tuple[str, tuple[str, ...], LabelTerm | None]] = [
    (":A|B", ("A", "B"), None),
    (":A|:B|A", ("A", "B"), None),
    (" IS A|B", ("A", "B"), None),
    (":(A|B)|C", ("A", "B", "C"), None),
    (":A&B", (), both(A, B)),
    (":!A", (), NotLabel(A)),
    (":A|!B", (), either(A, NotLabel(B))),
    (":%", (), AnyLabel()),
    (":$($t)", (), DynamicLabels(param("t"))),
]


@pytest.mark.parametrize(("written", "types", "test"), RELATIONSHIPS)
def test_types(written: str, types: tuple[str, ...], test: LabelTerm | None) -> None:
    [match] = clauses(f"MATCH ()-[r{written}]->()")
    wanted = RelationshipPattern("r", types, rel().direction, None, None, test)
    assert match == Match((path(node(), wanted, node()),), None, False)


def test_where_inside() -> None:
    positive = Binary(">", prop("n", "x"), lit(1))
    heavy = Binary("=", prop("r", "w"), lit(2))
    [match] = clauses("MATCH (n:A {y: 1} WHERE n.x > 1)-[r:R WHERE r.w = 2]->(WHERE true)")
    assert isinstance(match, Match) and match.where is None
    [found] = match.patterns
    assert [n.where for n in found.nodes] == [positive, lit(True)]
    assert found.nodes[0].labels == ("A",) and found.nodes[0].properties is not None
    assert found.relationships[0].where == heavy and found.relationships[0].types == ("R",)


def test_bars_of_comprehensions() -> None:
    """The last bar separates, and so does one before what can be no label."""
    either_label = MatchesLabels(var("x"), either(A, B))
    has_a = HasLabels(var("x"), ("A",))
    for text, predicate, projection in [
        ("[x IN l WHERE x:A | x]", has_a, var("x")),
        ("[x IN l WHERE x:A | x.y]", has_a, prop("x", "y")),
        ("[x IN l WHERE x:A|B | x.y]", either_label, prop("x", "y")),
        ("[x IN l WHERE (x:A|B)]", either_label, None),
        ("[x IN l | x:A|B]", None, either_label),
        ("[x IN l WHERE x:A | x:A|B]", has_a, either_label),
        ("[x IN l WHERE x:A|B | x:A|B]", either_label, either_label),
    ]:
        assert expression(text) == ListComprehension("x", var("l"), predicate, projection), text
    found: Any = expression("[(a:A|B)-[:!R]->(x) WHERE x:A|B | x:A|B]")
    assert found.predicate == found.projection == either_label


def test_is_has_other_meanings() -> None:
    assert expression("n IS NULL") == IsNull(var("n"), False)
    assert expression("n IS NOT NULL") == IsNull(var("n"), True)
    assert expression("n IS `NULL`") == HasLabels(var("n"), ("NULL",))


def test_writes() -> None:
    [found] = clauses("SET n:A:$($l):B, n IS A, n[$k] = 1, n.m['x'] = 2")
    assert found == Set(
        (
            SetLabels("n", ("A", "B"), (param("l"),)),
            SetLabels("n", ("A",)),
            SetDynamicProperty(var("n"), param("k"), lit(1)),
            SetDynamicProperty(prop("n", "m"), lit("x"), lit(2)),
        )
    )
    [found] = clauses("REMOVE n:A:$($l), n IS A, n[$k]")
    assert found == Remove(
        (
            RemoveLabels("n", ("A",), (param("l"),)),
            RemoveLabels("n", ("A",)),
            RemoveDynamicProperty(var("n"), param("k")),
        )
    )


MIXED = "':' between labels cannot be mixed with |, &, !, % or IS: write "
ERRORS = [
    ("MATCH (n:A¶:B|C)", MIXED + ":A&B|C"),
    ("MATCH (n:A|B¶:C)", MIXED + ":A|B&C"),
    ("MATCH (n:!A¶:B)", MIXED + ":!A&B"),
    ("MATCH (n IS A¶:B)", MIXED + "IS A&B"),
    ("MATCH (n) WHERE n:A¶:%", MIXED + ":A&%"),
    ("MATCH (n:A|¶:B)", "Alternatives take no second colon: write :A|B"),
    ("MATCH (n:A|¶)", "Invalid input ')': expected a label"),
    ("MATCH (n:(A|B¶]", "Invalid input ']': expected '|', '&' or ')'"),
    ("MATCH (n:¶$l(x))", "Invalid input '$l': expected a name, a parameter or $(expression)"),
    ("MATCH (n:$($l¶]", "Invalid input ']': expected an operator or ')'"),
    ("MATCH (n WHERE n.x¶]", "Invalid input ']': expected an operator or ')'"),
    ("MATCH ()-[r:R¶:S]->()", "A relationship has one type: write alternatives as :R|S"),
    ("MATCH ()-[r:!R|¶:S]->()", "'|:' cannot be mixed with &, ! or %: write |"),
    ("MATCH ()-[r* ¶WHERE r.x]->()", "WHERE cannot appear in a relationship of variable length"),
    ("SET n:A¶&B", "SET needs plain labels, not a label expression: write n:A:B"),
    ("REMOVE n:A¶|B", "REMOVE needs plain labels, not a label expression: write n:A:B"),
    ("SET n IS A¶:B", "IS takes one label here: write n:A:B"),
    ("SET n:¶$any($l)", "SET does not support $any(...): write $(list)"),
    ("CREATE INDEX FOR ¶(n:A|B) ON (n.x)", "Expected (n:Label)"),
    ("CREATE INDEX FOR ¶(n:A WHERE n.x = 1) ON (n.x)", "Expected (n:Label)"),
    ("CREATE INDEX FOR ¶()-[r:!R]-() ON (r.x)", "Expected (n:Label)"),
]


@pytest.mark.parametrize(("marked", "message"), ERRORS)
def test_syntax_errors(marked: str, message: str) -> None:
    with pytest.raises(CypherSyntaxError) as caught:
        parse(marked.replace("¶", ""))
    assert caught.value.message.startswith(message)
    assert f"(offset: {marked.index('¶')})" in caught.value.message


MEANINGLESS = [
    ("CREATE (n:A|B)", "cannot be used in CREATE"),
    ("CREATE (n:!A)", "cannot be used in CREATE"),
    ("CREATE (n:%)", "cannot be used in CREATE"),
    ("CREATE (n:$any($l))", "cannot be used in CREATE"),
    ("CREATE (n WHERE n.x = 1)", "WHERE in a pattern is only for matching"),
    ("MERGE (n:A|B {x: 1})", "cannot be used in MERGE"),
    ("MERGE (a)-[r:R WHERE true]->(b)", "WHERE in a pattern is only for matching"),
    ("CREATE ()-[:R|S]->()", "Exactly one relationship type"),
    ("CREATE ()-[:!R]->()", "Exactly one relationship type"),
    ("CREATE ()-[:R&$($t)]->()", "Exactly one relationship type"),
    ("CREATE ()-[:$any($t)]->()", "Exactly one relationship type"),
    ("CREATE (n:$(m.x))", "`m` not defined"),
    ("CREATE (n:$(n.x))", "`n` not defined"),
    ("MATCH (n) CREATE (n:$($l))-[:R]->()", "already declared"),
    ("MATCH (n:$(1)) RETURN n", "expected String or List<String> for the name"),
    ("MATCH (n:$([1])) RETURN n", "expected String or List<String> for the name"),
    ("MATCH (n:$(m)) RETURN n", "`m` not defined"),
    ("MATCH (n WHERE m.x) RETURN n", "`m` not defined"),
    ("MATCH (n WHERE 1) RETURN n", "expected Boolean for WHERE but was Integer"),
    ("MATCH (n WHERE count(*) > 1) RETURN n", "aggregating function count"),
    ("RETURN 1:A|B", "expected Node or Relationship but was Integer"),
    ("MATCH (n) SET n:$(true)", "expected String or List<String>"),
    ("MATCH (n) SET n[1] = 2", "expected String but was Integer"),
    ("MATCH (n) REMOVE n[1]", "expected String but was Integer"),
    ("MATCH (n) DELETE n:A|B", "DELETE does not support removing labels"),
]


@pytest.mark.parametrize(("text", "message"), MEANINGLESS)
def test_refused_by_analysis(text: str, message: str) -> None:
    assert message in refused(text).message


def test_literals_are_lifted_inside() -> None:
    key, literals = normalise("MATCH (n:$('A') WHERE n.x > 1)-[r WHERE r.w = 2]->() SET n['k'] = 3")
    assert list(literals.values()) == ["A", 1, 2, "k", 3]
    assert parse(key)
    # A label that is also the name of a clause begins nothing.
    text = "MATCH (n) WHERE n:!Return AND n IS With AND n.x = 1 RETURN 5"
    assert normalise(text)[1] == {" 0": 1}


def test_what_terms_imply() -> None:
    dynamic = DynamicLabels(param("l"))
    assert allowed_types(either(A, B)) == (("A", "B"), True)
    assert allowed_types(both(either(A, B), either(B, C))) == (("B",), True)
    assert allowed_types(both(A, B)) == ((), True)
    assert allowed_types(both(A, NotLabel(B))) == (("A",), False)
    assert allowed_types(either(A, NotLabel(B))) == (None, False)
    assert allowed_types(either(A, AnyLabel())) == (None, True)
    assert allowed_types(dynamic) == (None, False)
    assert alternatives(either(A, both(B, NotLabel(C)))) == (("A",), ("B",))
    assert alternatives(either(A, NotLabel(C))) is None
    assert alternatives(both(A, B)) == (("A", "B"),)
    assert assigned(both(A, dynamic)) == (("A",), (param("l"),))
    assert assigned(either(A, B)) is None


def test_long_and_deep_expressions() -> None:
    names = "|".join(f"L{i}" for i in range(20_000))
    assert parse(f"MATCH (n:{names}) RETURN n")
    with pytest.raises(CypherSyntaxError, match="nested too deeply"):
        parse(f"MATCH (n:{'(' * 150}A{')' * 150}) RETURN n")
    inside = "A"
    for _ in range(90):
        inside = f"!(B&{inside})"
    text = f"MATCH (n:{inside}) WHERE n:{inside} RETURN n"
    assert refused(text + " LIMIT x").detail
