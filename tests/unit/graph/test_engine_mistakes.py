"""The usual mistakes: code, GQLSTATUS and cause are those that Neo4j 2026.08 answers."""

import time
from random import Random

import pytest
from neo4j.time import DateTime

from rayft.bolt.status import gql_failure
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import IdAllocator, Root

ENGINE = Engine()
GRAPH = (
    "CREATE (a:Person {name: 'Ada', age: 36, id: 'a@x'})-[:KNOWS {since: 2000}]->"
    "(b:Person {name: 'Bob', age: 40, id: 'b@x'}), (b)-[:LIKES]->(:Film {title: 'Up'})",
    "CREATE CONSTRAINT u FOR (p:Person) REQUIRE p.id IS UNIQUE",
    "CREATE INDEX i FOR (p:Person) ON (p.age)",
)
# Last part of the code, GQLSTATUS, that of the cause, statement.
MISTAKES = r"""
SyntaxError 42001 42I06 MATCH (n:Person RETURN n
SyntaxError 42001 42I06 MATCH (n:Person) RETRUN n
SyntaxError 42001 42I06 MATHC (n) RETURN n
SyntaxError 42001 42I19 MATCH (n:Person) WHERE n.name = 'Ada RETURN n
SyntaxError 42001 42N62 MATCH (n:Person) RETURN m
SyntaxError 42001 42N62 MATCH (n:Person) RETURN m.name
SyntaxError 42001 42N71 MATCH (n:Person)
SyntaxError 42001 42N21 MATCH (n:Person) WITH n.name RETURN n
SyntaxError 42001 42N21 MATCH (n:Person) WITH n.name RETURN 1
SyntaxError 42001 42N62 MATCH (n:Person) WITH count(n) AS c RETURN n
SyntaxError 42001 42N48 RETURN lenght('abc')
SyntaxError 42001 42N48 RETURN foo.bar(1)
ProcedureNotFound 42001 42N08 CALL foo.bar()
SyntaxError 42001 42N50 CALL db.labels() YIELD nope RETURN nope
ParameterMissing 42001 42N81 RETURN $missing
ParameterMissing 42001 42N81 RETURN $a + $b
ParameterMissing 42001 42N81 MATCH (n:Nobody) RETURN $a
ParameterMissing 42001 42N81 UNWIND [] AS x CALL (x) { CREATE ({a: $a}) } IN TRANSACTIONS
SyntaxError 22G03 22N27 RETURN toUpper(1)
SyntaxError 22007 - RETURN date('x')
SyntaxError 22000 - RETURN date('2020-13-01')
SyntaxError 22000 - RETURN datetime('2020-01-01T10:00[Nowhere/X]')
ArgumentError 22007 - RETURN date({year: 2020, month: 13})
TypeError 22G05 - RETURN date({year: 2020, hour: 1})
TypeError 22G05 - RETURN time(date('2020-01-01'))
TypeError 22G05 - RETURN localdatetime({epochMillis: 1})
TypeError 22N38 22N01 UNWIND [duration('P1D'), 0] AS x RETURN sum(x)
TypeError 22G08 22N40 RETURN duration({days: 'a'})
ArgumentError 22G03 22N01 OPTIONAL MATCH (a:Nobody) CREATE (a)-[:R]->()
ArgumentError 22NBE - RETURN vector([], 2, FLOAT32)
SyntaxError 22G03 22N27 RETURN toInteger(date('2020-01-01') - duration('P1D'))
RepeatedPropertyInCompositeSchema 22N76 - CREATE INDEX FOR (n:A) ON (n.a, n.a)
SyntaxError 22G03 22N27 RETURN size(1)
SyntaxError 42001 22NB1 RETURN 1 + true
SyntaxError 42001 22NB1 RETURN 'a' - 1
SyntaxError 42001 42I13 RETURN substring('abc')
SyntaxError 42001 42I13 RETURN substring('abc', 1, 2, 3)
ArithmeticError 22012 22N28 RETURN 1 / 0
ArithmeticError 22003 22N28 RETURN 9223372036854775807 + 1
SyntaxError 22003 - RETURN 9223372036854775808
TypeError 22N38 22N01 UNWIND [[1], 1] AS x RETURN toInteger(x)
EntityNotFound 25N13 - MATCH (n:Person {name: 'Ada'}) DETACH DELETE n RETURN n.name
ConstraintValidationFailed 22N79 22N80 CREATE (:Person {id: 'a@x'})
ConstraintValidationFailed 22N79 22N80 MATCH (n:Person {name: 'Bob'}) SET n.id = 'a@x'
SemanticError 22G03 22N31 MERGE (n:Person {name: null})
TypeError 22G03 22N01 CREATE (n:Person {address: {city: 'X'}})
TypeError 22G03 22N39 CREATE (n:Person {list: [1, 'a']})
TypeError 22G03 22N39 CREATE (n:Person {list: [1, null]})
SyntaxError 42001 42I14 CREATE (a)-[:A|B]->(b)
SyntaxError 42001 42I56 CREATE (a)-[:A]-(b)
SyntaxError 42001 42I14 CREATE (a)-[]->(b)
SyntaxError 42001 42I41 CREATE (a)-[:A*2]->(b)
SyntaxError 42001 42N59 MATCH (a) CREATE (a:Foo)
SyntaxError 42001 42N59 MATCH (a) CREATE (a)
SyntaxError 22G03 22N27 MATCH (a:Person) MATCH (a)-[a]->(b) RETURN a
SyntaxError 42001 42I24 MATCH (n:Person) WHERE count(n) > 1 RETURN n
SyntaxError 42001 42N62 MATCH (n:Person) RETURN n ORDER BY m
SyntaxError 42001 42N38 MATCH (n:Person) RETURN n.name AS x, n.age AS x
SyntaxError 42001 42N31 MATCH (n:Person) RETURN n LIMIT -1
SyntaxError 42001 42N31 MATCH (n:Person) RETURN n LIMIT 1.5
SyntaxError 42001 42N28 MATCH (n:Person) RETURN n LIMIT n.age
SyntaxError 42001 42N44 MATCH (n:Person) RETURN DISTINCT n.name ORDER BY n.age
SyntaxError 42001 42N44 MATCH (n:Person) RETURN n.name, count(*) ORDER BY n.age
SyntaxError 42001 42I18 MATCH (n:Person) RETURN n.age + count(*)
SyntaxError 42001 42I24 MATCH (n:Person) RETURN sum(count(n))
TypeError 22N38 22N01 MATCH (n:Person) RETURN sum(n.name)
SyntaxError 42001 42N39 RETURN 1 UNION RETURN 2
SyntaxError 42001 42N39 RETURN 1 AS a UNION RETURN 2 AS b
SyntaxError 42001 42I40 RETURN 1 AS a UNION RETURN 2 AS a UNION ALL RETURN 3 AS a
SyntaxError 22G03 22N27 WITH 1 AS x RETURN x.y
TypeError 22G03 22N01 MATCH (n:Person) SET n.age = {a: 1}
SyntaxError 42001 22NB1 MATCH (n:Person) SET n = 1
SyntaxError 42001 22NB1 MATCH (n:Person) SET n += [1]
SyntaxError 42001 42I15 RETURN 1;RETURN 2
SyntaxError 42001 42I34 MATCH (n:Person) RETURN (n)-[:KNOWS]->()
SyntaxError 42001 42I06 MATCH (n:Person) WHERE n.name == 'Ada' RETURN n
SemanticError 22000 22N11 MATCH (n:Person) WHERE n.name =~ '(' RETURN n
SyntaxError 42001 42I37 RETURN *
SyntaxError 42001 42I19 RETURN "abc
ArgumentError 22N38 22N03 RETURN range(1, 10, 0)
ArgumentError 22N38 22N03 RETURN left('abc', -1)
TypeError 22G05 22N15 RETURN date('2020-01-01').foo
EquivalentSchemaRuleAlreadyExists 22N65 - CREATE CONSTRAINT u FOR (n:Person) REQUIRE n.id IS UNIQUE
ConstraintAlreadyExists 22N65 - CREATE CONSTRAINT other FOR (p:Person) REQUIRE p.id IS UNIQUE
ConstraintAlreadyExists 22N66 - CREATE CONSTRAINT other FOR (p:Person) REQUIRE p.id IS KEY
ConstraintAlreadyExists 22N74 22N70 CREATE INDEX other FOR (p:Person) ON (p.id)
ConstraintWithNameAlreadyExists 22N67 - CREATE CONSTRAINT u FOR (p:Person) REQUIRE p.x IS UNIQUE
ConstraintWithNameAlreadyExists 22N67 - CREATE INDEX u FOR (p:Person) ON (p.x)
EquivalentSchemaRuleAlreadyExists 22N70 - CREATE INDEX i FOR (p:Person) ON (p.age)
IndexAlreadyExists 22N70 - CREATE INDEX other FOR (p:Person) ON (p.age)
IndexAlreadyExists 22N73 - CREATE CONSTRAINT other FOR (p:Person) REQUIRE p.age IS UNIQUE
IndexWithNameAlreadyExists 22N71 - CREATE INDEX i FOR (p:Person) ON (p.x)
RepeatedPropertyInCompositeSchema 22N75 - CREATE CONSTRAINT FOR (p:A) REQUIRE (p.x, p.x) IS KEY
ConstraintDropFailed 50N12 22N64 DROP CONSTRAINT nope
IndexDropFailed 50N10 22N69 DROP INDEX nope
SyntaxError 42001 42N07 MATCH (n:Person) CALL { WITH n RETURN n } RETURN n
DatabaseNotFound 42001 42N00 USE other MATCH (n) RETURN n
SyntaxError 42001 42I01 FOREACH (x IN [1] | RETURN x)
SyntaxError 42001 42I10 MATCH (a:A:B|C) RETURN a
SyntaxError 42001 42I07 RETURN 0777 AS x
SyntaxError 42001 42I07 RETURN 0x1G AS x
SyntaxError 22003 - RETURN 1e400 AS x
SyntaxError 42001 42I02 RETURN 1 /* open
ArgumentError 22003 22N28 RETURN vector([1000], 1, INT8)
ArgumentError 22NBG - RETURN vector([1e300], 1, FLOAT32)
ArgumentError 22N38 22N04 RETURN trim(BOTH 'ab' FROM 'abc')
InvalidArguments 22003 22N03 CALL db.index.vector.createNodeIndex('v', 'P', 'e', 0, 'cosine')
InvalidArguments 42001 22N04 CALL db.index.vector.createNodeIndex('v', 'P', 'e', 3, 'x')
ArgumentError 22000 22N07 CYPHER foo=bar RETURN 1
ArgumentError 22000 22N10 CYPHER runtime=foo RETURN 1
ArgumentError 22000 22N10 CYPHER 4 RETURN 1
ArgumentError 22000 22N09 CYPHER 5 CYPHER 25 RETURN 1
ArgumentError 22000 22N09 CYPHER runtime=slotted RUNTIME=legacy RETURN 1
InvalidArguments 42001 22N04 CREATE INDEX FOR (n:P) ON (n.x) OPTIONS {indexProvider: 'x'}
InvalidArguments 42001 22N04 CREATE TEXT INDEX FOR (n:P) ON (n.x) OPTIONS {indexConfig: {a: 1}}
InvalidArguments 22G03 22N27 CREATE INDEX FOR (n:P) ON (n.x) OPTIONS {indexProvider: 1}
InvalidArguments 22G03 22N27 CREATE INDEX FOR (n:P) ON (n.x) OPTIONS {indexConfig: 3}
InvalidArguments 22G03 22N27 CREATE FULLTEXT INDEX FOR(n:P) ON EACH [n.x]OPTIONS {indexConfig:{x:1}}
ArgumentError 22G03 22N27 CREATE FULLTEXT INDEX FOR (n:P) ON EACH [n.x] OPTIONS {indexConfig:{x:''}}
InvalidArguments 22G03 22N27 CALL db.index.vector.createNodeIndex('v', 'P', 'e', '3', 'cosine')
"""


@pytest.fixture(scope="module")
def graph() -> tuple[Root, IdAllocator]:
    root, allocator = Root.empty(), IdAllocator(0, 0)
    for text in GRAPH:
        run(root, allocator, text)
    return root, allocator


# The column that Neo4j marks, too.
PLACES = """
24 CALL db.labels() YIELD nope RETURN nope
19 MATCH (a) CREATE (a:Foo)
29 MATCH (a:Person) MATCH (a)-[a]->(b) RETURN a
47 MATCH (n:Person) RETURN n.name AS x, n.age AS x
10 RETURN 1 UNION RETURN 2
35 RETURN 1 AS a UNION RETURN 2 AS a UNION ALL RETURN 3 AS a
39 MATCH (n:Person) CALL { WITH n RETURN n } RETURN n
25 MATCH (n:Person) RETURN m.name
"""


@pytest.mark.parametrize("line", PLACES.strip().splitlines())
def test_the_place_is_marked(line: str) -> None:
    column, text = line.split(" ", 1)
    with pytest.raises(GraphError) as raised:
        ENGINE.prepare(text)
    assert f"(line 1, column {column} " in raised.value.message
    assert raised.value.message.splitlines()[-1] == " " * int(column) + "^"


def test_mistakes_name_what_was_meant() -> None:
    for text, part in (
        ("RETURN $b + $a", "Expected parameter(s): a, b"),
        ("CALL db.label()", "did you mean `db.labels`?"),
        ("CALL db.labels() YIELD name RETURN name", "`name`. db.labels gives label"),
    ):
        with pytest.raises(GraphError) as raised:
            run(Root.empty(), IdAllocator(0, 0), text)
        assert part in raised.value.message


def run(root: Root, allocator: IdAllocator, text: str) -> None:
    limits = QueryLimits(time.monotonic)
    now = DateTime(2024, 5, 17)
    transaction = Transaction(ENGINE, root, allocator, now=now, random=Random(1), limits=limits)
    transaction.run(ENGINE.prepare(text)).rows()


@pytest.mark.parametrize("line", MISTAKES.strip().splitlines())
def test_mistakes(graph: tuple[Root, IdAllocator], line: str) -> None:
    code, status, cause, text = line.split(" ", 3)
    root, allocator = graph
    with pytest.raises(GraphError) as raised:
        run(root.fork(), allocator, text)
    error = raised.value
    failure = gql_failure(
        error.code, error.message, getattr(error, "detail", ""), error.diagnostics
    )
    found = failure.get("cause", {}).get("gql_status", "-")
    assert (error.code.rsplit(".", 1)[-1], failure["gql_status"], found) == (code, status, cause)


@pytest.mark.parametrize(
    ("template", "innocent", "tricky"),
    [
        ("RETURN date('{}')", "today", "an offset"),
        ("RETURN assert(false, '{}')", "no", "the age must not be 0"),
        ("RETURN date.truncate('{}', date())", "eon", "vector.similarity"),
        ("RETURN date.truncate('{}', date())", "eon", "(line 7, column 7 (offset: 7))"),
        ("RETURN date({{year: 2000, `{}`: 1}})", "eon", "the percentile must"),
        ("MATCH (`{0}`) MATCH ()-[`{0}`]->() RETURN 1", "n", "x for LIMIT but"),
    ],
)
def test_the_words_of_a_user_do_not_decide_a_status(graph, template, innocent, tricky):
    def failure(words):
        with pytest.raises(GraphError) as raised:
            run(graph[0].fork(), graph[1], template.format(words))
        error = raised.value
        found = gql_failure(error.code, error.message, "", error.diagnostics)
        cause = found.get("cause", {}).get("gql_status")
        return error.code, found["gql_status"], cause, "_position" in found["diagnostic_record"]

    assert failure(tricky) == failure(innocent)
