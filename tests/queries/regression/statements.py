"""A social graph with orders, and one statement over it for each seed.

Every statement has one right answer: it sorts by all columns or by none, and returns no floats and
no lists whose order depends on the plan. Some values make predicates fail. An order without items
has no good payment, and a person whose ``code`` is no number is ``banned``. The
relationship to an order without items has the ``weight`` 0, and an ``open`` that is no boolean.
"""

from random import Random

from tests.queries.regression.versions import Statement

_CITIES = 50
# What the statements that write may have changed.
_CHECK = (
    "MATCH (n:Marked) RETURN count(*), sum(n.id), sum(n.mark), sum(n.age),"
    " sum(COUNT { (n)-[:NOTED]-() }), COUNT { (:Order) }, COUNT { ()-[:KNOWS]->() }"
)


def graph_script(people: int) -> list[Statement]:
    """The statements that make the graph. A few people are known by many."""
    rng = Random(0)

    def person(skew=1):
        return int(people * rng.random() ** skew) * 7 % people

    persons = [[i, 20 + person() % 20, person(), person(2) % _CITIES] for i in range(people)]
    knows = [[person(), person(1.5), rng.randrange(1_000)] for _ in range(2 * people)]
    orders = [[i, person(2), rng.randrange(1_000), rng.randrange(9)] for i in range(people // 2)]
    indexed = "Person.age", "Person.name", "City.id", "Order.id", "Order.day"
    texts = [f"CREATE INDEX FOR (n:{each.replace('.', ') ON (n.')})" for each in indexed]
    texts += [
        "CREATE CONSTRAINT FOR (n:Person) REQUIRE n.id IS UNIQUE",
        "CREATE INDEX FOR ()-[r:PLACED]-() ON (r.at)",
        f"UNWIND range(0, {_CITIES - 1}) AS i CREATE (:City {{id: i}})",
    ]
    loads = {
        "MATCH (c:City {id: r[3]}) CREATE (c)<-[:LIVES_IN]-(:Person {id: r[0], age: r[1],"
        " score: r[2], name: 'p' + r[0], banned: r[0] % 97 = 5,"
        " code: CASE r[0] % 97 WHEN 5 THEN 'none' ELSE r[2] END})": persons,
        "MATCH (a:Person {id: r[0]}), (b:Person {id: r[1]})"
        " CREATE (a)-[:KNOWS {since: r[2], kind: r[2] % 10,"
        " open: r[2] % 7 > 0, weight: 1 + r[2] % 8}]->(b)": knows,
        "MATCH (p:Person {id: r[1]}) CREATE (p)-[:PLACED {at: r[2], weight: r[3],"
        " open: CASE r[3] WHEN 0 THEN 'unknown' ELSE true END}]->(:Order {id: r[0],"
        " total: r[2], items: r[3], day: date('2020-01-01') + duration({days: r[0] % 1000})})"
        "-[:PAID]->(:Payment {id: r[0], ok: r[3] > 0})": orders,
    }
    return [
        *(Statement(text, {}) for text in texts),
        *(Statement(f"UNWIND $rows AS r {text}", {"rows": rows}) for text, rows in loads.items()),
    ]


def statement_of(seed: int, people: int) -> Statement:
    writer = _Writer(Random(seed), people)
    kinds = [writer.join, writer.far_ends, writer.far_ends, writer.paths, writer.paths]
    fallible = (writer.guarded, writer.guarded_steps, writer.guarded_keys)[seed // 10 % 3]
    kinds += fallible, writer.shadowed, writer.write, writer.inner_statement, writer.subquery
    text = " ".join(kinds[seed % len(kinds)]().split())
    parameters = {name: value for name, value in writer.parameters.items() if f"${name}" in text}
    writes = any(word in text for word in ("CREATE", "DELETE", "MERGE", "SET"))
    return Statement(text, parameters, _CHECK if writes else "")


class _Writer:
    """Each public method writes one kind of statement, or one part."""

    def __init__(self, rng, people):
        self.rng, self.people, self.parameters = rng, people, {}

    def one(self, *choices):
        return self.rng.choice(choices)

    def value(self, value):
        """A value as a literal or as a parameter."""
        if self.rng.random() < 0.6:
            return repr(value)
        name = f"v{len(self.parameters):03}"
        self.parameters[name] = value
        return f"${name}"

    def range(self, subject, size, share):
        """A range that holds about ``share`` of the values from 0 to ``size``."""
        width = max(int(size * share), 2)
        low = self.rng.randrange(max(size - width, 1))
        return self.one(
            f"{subject} < {self.value(width)}",
            f"{subject} >= {self.value(size - width)}",
            f"{self.value(low)} <= {subject} < {self.value(low + width)}",
            f"{subject} > {self.value(low)} AND {subject} <= {self.value(low + width)}",
        )

    def few(self, n):
        """A predicate that holds for few people."""
        some = self.rng.sample(range(self.people), 3)
        return self.one(
            f"{n}.id = {self.value(some[0])}",
            f"{n}.id = toInteger({self.value(str(some[0]))})",
            f"{n}.id IN {self.value(some)}",
            f"({n}.id = {some[0]} OR {n}.name = 'p{some[1]}')",
            f"{n}.name STARTS WITH {self.value(f'p{some[0] // 10}')}",
            f"{n}.id % {self.people // 10} = 1",
            self.range(f"{n}.id", self.people, 0.0001),
            self.range(f"{n}.id", self.people, 0.001),
            self.range(f"{n}.score", self.people, 0.0003),
        )

    def many(self, n):
        return self.one(
            f"{n}.age = {self.value(30)}",
            f"{n}.age > {self.value(self.one(21, 38))}",
            f"{n}.name STARTS WITH {self.value(self.one('p', 'p1', 'p12'))}",
            f"{n}.score % 10 = 3",
            f"NOT {n}.banned",
            f"({n})-[:PLACED]->()",
            self.range(f"{n}.{self.one('id', 'score')}", self.people, self.one(0.02, 0.3, 0.9)),
        )

    def person(self, n):
        return self.one(self.few, self.many)(n)

    def repetition(self):
        """A relationship of variable length, maybe with a condition on its steps."""
        low, high = self.one((1, 2), (1, 3), (1, 4), (2, 2), (3, 3), (2, 3), (0, 2))
        arrow = self.one("-[{}]->", "<-[{}]-", "-[{}]-").format
        since = self.range("r.since", 1_000, self.one(0.01, 0.2, 0.9))
        return self.one(
            *[arrow(f":KNOWS*{low}..{high}")] * 3,
            arrow(f":KNOWS*{low}..{high} {{kind: 3}}"),
            arrow(f"r:KNOWS WHERE {since}") + f"{{{low},{high}}}",
            f" ((x){arrow(':KNOWS')}(y) WHERE {self.many('y')}){{{low},{high}}} ",
            f" ((x){arrow('r:KNOWS')}(y) WHERE x.age < y.age AND {since}){{{low},{high}}} ",
        )

    def link(self):
        """What may stand between two people."""
        fixed = self.one(
            "-[:KNOWS]->",
            "-[:KNOWS]-()-[:KNOWS]-",
            "<-[:KNOWS]-(:Person)-[:KNOWS]->()-[:KNOWS]->",
            f"-[k:KNOWS WHERE {self.range('k.since', 1_000, self.one(0.002, 0.5))}]-()-[:KNOWS]->",
        )
        return self.one(fixed, self.repetition(), self.repetition())

    def result(self, a, b):
        return "RETURN " + self.one(
            "count(*)",
            f"count(DISTINCT {b})",
            f"{a}.id, count(*)",
            f"{a}.age, sum({b}.id), max({b}.id)",
            f"DISTINCT {b}.id",
            f"{b}.id, {a}.id ORDER BY {b}.id, {a}.id LIMIT 10",
            f"size(collect({b})), min({a}.id)",
        )

    def match(self):
        """One pattern from ``a`` to ``b``, in one of its spellings."""
        first, second, link = self.person("a"), self.person("b"), self.link()
        start, rest = f"MATCH (a:Person) WHERE {first}", f"MATCH (a){link}(b:Person)"
        return self.one(
            f"MATCH (a:Person){link}(b:Person) WHERE {first} AND {second}",
            f"MATCH (a:Person){link}(b) WHERE {first}",
            f"{start} {rest} WHERE {second}",
            f"{start} WITH a {rest} WHERE {second}",
            f"{start} {self.one('', 'OPTIONAL')} {rest} WITH a, b WHERE {second}",
            f"{start} CALL (a) {{ {rest} WHERE {second} RETURN b }}",
        )

    def join(self):
        share, day = self.one(0.002, 0.1, 0.9), self.value(self.one("2020-02-01", "2022-09-24"))
        order = self.one(
            self.range("o.total", 1_000, share),
            self.range("placed.at", 1_000, share),
            f"o.day > date({day})",
        )
        more = self.one(
            "",
            "",
            f"MATCH (b)-[placed:PLACED]->(o:Order) WHERE {order}",
            f"MATCH (b)-[:LIVES_IN]->(c:City) WHERE {self.range('c.id', _CITIES, share)}",
            f"MATCH (b)-[:KNOWS*1..2]->(c:Person) WHERE {self.person('c')}",
        )
        return f"{self.match()} {more} {self.result('a', 'b')}"

    def far_ends(self):
        """Long paths from few people to more of them, so that a wrong start costs much."""
        near = self.one(
            *[self.few("a")] * 4,
            f"a.name {self.one('CONTAINS', 'ENDS WITH')} {self.value('123')}",
            f"a.banned AND {self.many('a')}",
        )
        far = self.one(
            "b.age = 30",
            f"b.id IN {self.value([*range(0, self.people, 20)])}",
            "b.banned = false",
            self.many("b"),
            self.many("b"),
        )
        since = self.range("r.since", 1_000, self.one(0.05, 0.5, 0.9))
        link = self.one(
            f"-[:KNOWS*{self.one('1..3', '1..4', '3', '2..4')}]-",
            f"-[:KNOWS*1..{self.one(5, 6)}]->",
            f"-[r:KNOWS WHERE {since}]-{{{self.one('1,4', '2,5', '3')}}}",
            f" (()-[:KNOWS]-(y) WHERE {self.many('y')}){{1,4}} ",
            "-[:KNOWS*1..3 {kind: 3}]-()-[:KNOWS*1..3]-",
            "-[:KNOWS*1..2]-()-[:LIVES_IN]->()<-[:LIVES_IN]-",
        )
        start, pattern = f"MATCH (a:Person) WHERE {near}", f"(a:Person){link}(b:Person)"
        match = self.one(
            f"{start} WITH a MATCH {pattern} WHERE {far}",
            f"{start} MATCH {pattern} WHERE {far}",
            f"{start} MATCH {pattern} WITH a, b WHERE {far}",
            f"MATCH {pattern} WHERE {near} AND {far}",
        )
        return f"{match} {self.result('a', 'b')}"

    def paths(self):
        steps = "relationships(p)"
        test = self.one(
            "true",
            "true",
            "a <> b",
            self.person("b"),
            f"all(e IN {steps} WHERE e.since > {self.value(self.one(100, 800))})",
            "NOT any(n IN nodes(p) WHERE n.age = 25)",
            "none(n IN nodes(p)[1..-1] WHERE n.banned)",
            f"all(i IN range(0, length(p) - 2) WHERE {steps}[i].since < {steps}[1 + i].since)",
            f"reduce(total = 0, e IN {steps} | total + e.since) < 700",
        )
        lengths = self.one(
            "RETURN b.id, min(length(p))",
            "RETURN length(p), count(*)",
            "RETURN a.id, max(length(p)), count(DISTINCT b)",
            "RETURN length(p) ORDER BY length(p) LIMIT 1",
        )
        total = f"{self.one('min', 'max', 'sum')}(reduce(t = 0, e IN {steps} | t + e.kind))"
        result = self.one(lengths, lengths, f"RETURN b.age, {total}", self.result("a", "b"))
        start, path = f"MATCH (a:Person) WHERE {self.few('a')}", f"(a){self.repetition()}(b:Person)"
        far = f"(a)-[:KNOWS*{self.one('', '..6', '2..8')}]->(b:Person)"
        return self.one(
            *[f"{start} MATCH p = {path} WHERE {test} {result}"] * 3,
            f"MATCH p = {path} WHERE {self.many('a')} AND {test} {result}",
            f"{start} MATCH p = ALL SHORTEST {path} {result}",
            f"{start} MATCH p = ANY SHORTEST {far} WHERE {self.few('b')} {lengths}",
            f"MATCH {far} WHERE {self.person('a')} RETURN count(DISTINCT b)",
        )

    def guarded(self):
        """A predicate that would fail for rows which the rest of its statement excludes."""
        day, zero = self.value(self.one("", "2020-02-01")), self.value(0)
        ratio = f"b.total / b.items > {self.value(self.one(1, 900))}"
        orders, who = "(a:Person)-[:PLACED]->(b:Order)", self.person("a")
        paid = "-[:PAID]->({ok: true})"
        match = self.one(
            f"MATCH {orders}-[:PAID]->(:Payment {{ok: true}}) WHERE {ratio}",
            f"MATCH (p:Payment) WHERE p.ok WITH p MATCH {orders}-->(p) WHERE {ratio} AND {who}",
            f"MATCH {orders} WHERE (b)-->({{ok: true}}) AND {ratio}",
            f"MATCH {orders} WHERE {who} AND {self.one('b.items > 0', 'true')} AND {ratio}",
            f"WITH {day} AS d MATCH {orders} WHERE d = '' OR b.day = date(d)",
            f"MATCH {orders} WHERE {who} WITH * WHERE {day} <> '' AND b.day < date({day})",
            f"MATCH (a:Person) WHERE a.score < 0 WITH a MATCH {orders} WHERE b.id = 1 / {zero}",
            f"MATCH (a:Person){self.link()}(b:Person) WHERE {self.few('a')}"
            " AND (a.id < 0 OR NOT b.banned) AND b.code % 2 = 0",
            f"MATCH (a:Person), (b:Order) WHERE {who} AND NOT a.banned AND b.total = a.code - 1",
            f"MATCH (a:Person) WHERE {who} OPTIONAL MATCH {orders}{paid} WHERE {ratio}",
            f"MATCH (a:Person) CALL (a) {{ MATCH {orders}{paid} RETURN b }} WITH * WHERE {ratio}",
            f"MATCH {orders} WHERE EXISTS {{ (b){paid} WHERE {ratio} }}",
            f"MATCH {orders}{paid} WHERE COUNT {{ (b)--() WHERE {ratio} }} > 0",
            f"MATCH p = {orders}{paid} WHERE all(n IN nodes(p) WHERE coalesce(9 / n.items, 1) > 0)",
            f"MATCH {self.one('', 'ANY SHORTEST', 'SHORTEST 2')}"
            f" (b:Order)-[:PAID]->+(a {{ok: true}}) WHERE b.id < 50 AND {ratio}",
            f"UNWIND [1, 2] AS i MATCH (b:Order)-[:PAID*1..2]->(a)"
            f" WHERE b.items <> i - i AND {ratio}",
        )
        before = self.one("", "", "CREATE (j:Marked) WITH j")
        after = "" if before else self.one("", "", "CALL (b) { SET b:Marked } IN TRANSACTIONS")
        return f"{before} {match} {after} {self.result('a', 'b')}"

    def guarded_steps(self):
        """A condition on each step of a path, which fails for steps that lead to no match."""
        test = self.one("e.open", "e.open", "8 / e.weight > 1", "e.open AND e.weight < 7")
        most, arrow = self.one(2, 3, 4), self.one("->", "->", "-")
        listed = f"-[r:KNOWS|PLACED*1..{most}]{arrow}"
        link, each = self.one(
            (listed, f"all(e IN r WHERE {test})"),
            (listed, f"NOT any(e IN r WHERE NOT ({test}))"),
            (f"-[e:KNOWS|PLACED WHERE {test}]{arrow}{{1,{most}}}", "true"),
            (f" (()-[:KNOWS]->()-[e:KNOWS|PLACED]->() WHERE {test}){{1,2}} ", "true"),
        )
        near, far = self.rng.sample([self.few, self.person], 2)
        start, end, pattern = near("a"), far("b"), f"(a:Person){link}(b:Person)"
        paid = f"(a:Person){link}(b:Order)-[:PAID]->(y:Payment)"
        match = self.one(
            f"MATCH {pattern} WHERE {start} AND {end} AND {each}",
            f"MATCH (b:Person) WHERE {end} MATCH {pattern} WHERE {start} AND {each}",
            f"MATCH (b:Person) WHERE {end} WITH b MATCH {pattern} WHERE {start} AND {each}",
            f"MATCH (b:Order) WHERE b.items > 6 MATCH {paid} WHERE {start} AND {each}",
            f"MATCH {paid} WHERE y.ok AND {start} AND {each}",
        )
        return f"{match} {self.result('a', 'b')}"

    def guarded_keys(self):
        """A key, a label or an end of a path that fails for orders without a good payment."""
        rows = (
            f"MATCH (b:Order) WHERE b.id < {self.value(self.one(30, 300))} WITH b,"
            " CASE b.items WHEN 0 THEN 0 ELSE {id: b.items} END AS row,"
            " CASE WHEN b.items > 0 THEN 'City' END AS label"
        )
        paid, joint = "MATCH (b)-[:PAID]->({ok: true})", self.one(",", " MATCH", " WITH * MATCH")
        found = self.one(
            "(a:Person {id: row.id})",
            "(a:Person {id: b.total / b.items})",
            "(a:Person {score: b.total / b.items})",
            "(b)<-[:PLACED]-(a:Person {age: 20 + 8 / b.items})",
            "(b)<--()-[:LIVES_IN]->(a:$(label) {id: b.items})",
            "(a:Person) WHERE a.score IN [8 / b.items, b.id]",
            "(a:Person) WHERE a.id = row.id OR a.name = 'p' + 8 / b.items",
        )
        ends = "SHORTEST 2 (b WHERE 8 / b.items > 1)-[:PAID]->+({ok: true})-->*(a)"
        match = self.one(*[f"{paid}{joint} {found}"] * 6, f"MATCH {ends}")
        return f"{rows} {match} {self.result('a', 'b')}"

    def shadowed(self):
        """Clauses that give the names ``a`` and ``b`` other meanings, and end with two people."""
        clauses = [
            "WITH b AS a, a AS b",
            f"WITH b AS a, a AS b WHERE {self.many('a')}",
            "WITH b AS a MATCH (a)-[:KNOWS]->(b)",
            "WITH a, collect(b) AS b WHERE size(b) > 1 UNWIND b AS c WITH a, c AS b",
            "WITH a, collect(b) AS b WITH a, size(b) AS n, [b IN b WHERE b.age > 30] AS b"
            " WHERE size(b) > 0 UNWIND b AS c WITH a, c AS b",
            "WITH a, b WHERE any(a IN [b] WHERE a.age > 25)",
            "WITH a, b WHERE NOT all(b IN [(a)-[:KNOWS]-(c) | c.age] WHERE b < 38)",
            "WITH a.score AS a, b MATCH (c:Person {id: a}) WITH c AS a, b",
            "CALL (b) { MATCH (b)<-[:KNOWS]-(a) RETURN a AS c } WITH a, c AS b",
            "WITH DISTINCT b WITH b WHERE EXISTS { (b)-->(a:Order) } MATCH (b)-[:KNOWS]-(a)",
            "WITH a, b, reduce(a = a.age, b IN [b.age, 1] | a + b) AS n WHERE n % 2 = 0 WITH a, b",
        ]
        start = f"MATCH (a:Person){self.link()}(b:Person) WHERE {self.few('a')}"
        return " ".join(
            [start, *self.rng.sample(clauses, self.one(1, 2, 3)), self.result("a", "b")]
        )

    def subquery(self):
        pattern = f"(a){self.link()}(b:Person) WHERE {self.person('b')}"
        return f"MATCH (a:Person) WHERE {self.person('a')} " + self.one(
            f"AND {self.one('', 'NOT')} EXISTS {{ {pattern} }} RETURN count(*)",
            f"AND COUNT {{ {pattern} }} > 1 MATCH (a)-->(o:Order) {self.result('a', 'o')}",
            f"RETURN a.age, sum(COUNT {{ {pattern} }})",
            f"OPTIONAL MATCH {pattern} RETURN a.age, count(b)",
            f"CALL (a) {{ MATCH {pattern} RETURN max(b.score) AS best }} RETURN sum(best)",
        )

    def write(self):
        start = f"MATCH (a:Person){self.link()}(b:Person) WHERE {self.few('a')}"
        return f"{start} AND {self.many('b')} " + self.one(
            "SET b:Marked, b.mark = coalesce(b.mark, 0) + 1",
            "MERGE (m:Marked {id: b.age}) MERGE (a)-[:NOTED]->(m)",
            "CREATE (b)-[:NOTED]->(:Marked {id: a.id}) WITH b MATCH (b)--(:Marked) RETURN count(*)",
            "MATCH (b)-[:PLACED]->(o) DETACH DELETE o",
            "WITH DISTINCT b, b.age AS old SET b:Marked, b.age = 99"
            " WITH b, old MATCH (b)--(c:Person) WHERE c.age > old RETURN count(*)",
            "SET b:Marked, b.age = 99 WITH a, b WHERE b.age > 90 RETURN count(*)",
        )

    def inner_statement(self):
        """A statement that gets a node as its parameter."""
        self.parameters["inner"] = self.one(
            "WITH $u AS u, $u.age AS old SET u:Marked, u.age = 99"
            " WITH old MATCH (m:Person {age: old}) RETURN count(*) AS n",
            "WITH $u AS u SET u:Marked, u.score = 3 WITH u"
            " MATCH (m:Person) WHERE m.id < $u.score RETURN count(*) AS n",
            "WITH $u AS a MATCH (a)-[:KNOWS*1..3]-(b) WHERE b.age > $u.age RETURN count(*) AS n",
            "MATCH (a:Person)-[:KNOWS]-(b) WHERE a = $u SET b:Marked RETURN sum(b.id) AS n",
            "MATCH (a:Person {age: $u.age})-->(o:Order)-->({ok: true})"
            " WHERE a.id >= $u.id AND o.total / o.items > 50 RETURN count(*) AS n",
        )
        return (
            f"MATCH (u:Person) WHERE {self.few('u')} WITH u ORDER BY u.id LIMIT 3 SET u:Marked"
            " WITH u CALL apoc.cypher.doIt($inner, {u: u}) YIELD value RETURN sum(value.n)"
        )
