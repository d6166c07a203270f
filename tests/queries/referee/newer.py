"""Random statements of Cypher 25: its functions, and whole queries with its clauses.

The graph is that of ``statements``. Left out is what Neo4j 2026.08 does not know yet: IS BEFORE and
its like, comprehensions that give a map, and the sum of two maps.
"""

import re
from random import Random

from tests.queries.referee.expressions import ENTITIES, value
from tests.queries.referee.queries import GRAPH, MADE, Query

__all__ = ["GRAPH", "VERSION", "statement"]

VERSION = "CYPHER 25 "

# Expressions with the kinds of their values, as ``expressions`` has them.
_CALLS = """
cardinality(<list>) ; cardinality(<map>) ; cardinality(<any>)
coll.distinct(<list>) ; coll.flatten(<list>) ; coll.flatten(<list>, <small>) ; coll.sort(<list>)
coll.indexOf(<list>, <any>) ; coll.insert(<list>, <small>, <any>) ; coll.remove(<list>, <small>)
coll.max(<list>) ; coll.min(<list>) ; coll.max(<numbers>) ; coll.sort(<list> + <list>)
cosh(<number>) ; sinh(<number>) ; tanh(<number>) ; coth(<number>) ; ln(<number>)
ceiling(<number>) ; duration_between(<moment>, <moment>)
format(<moment>) ; format(<duration>) ; format(<moment>, 'yyyy-MM-dd') ; format(<date>, <format>)
format(<datetime>, <format>) ; format(<localdatetime>, <format>) ; format(<time>, 'HH:mm:ss')
local_datetime(<string>) ; local_time(<string>) ; zoned_time(<string>) ; zoned_datetime(<string>)
local_datetime(<localdatetime>) ; zoned_datetime(<datetime>) ; local_time(<time>)
string.indexOf(<string>, <string>) ; string.join(split(<string>, 'a'), <string>)
string.join(<list>, <string>) ; string.regexReplace(<string>, <pattern>, <string>)
vector(<numbers>, <small>, FLOAT64) ; vector(<numbers>, 2, INTEGER) ; vector(<string>, 2, FLOAT64)
vector_dimension_count(vector(<numbers>, 2, FLOAT64)) ; vector(<numbers>, 2, INTEGER8)
vector_distance(vector(<numbers>, 2, FLOAT64), vector(<numbers>, 2, FLOAT64), EUCLIDEAN)
vector_distance(vector(<numbers>, 2, FLOAT64), vector(<numbers>, 2, FLOAT64), MANHATTAN)
vector_norm(vector(<numbers>, 2, FLOAT64), EUCLIDEAN)
uuid(<string>) ; toString(uuid('f81d4fae-7dec-11d0-a765-00a0c91e6bf6'))
allReduce(s = <integer>, x IN <list> | s + x, s < <integer>)
allReduce(s = 0, x IN <numbers> | s + x, s < <number>)
s"a{<any>}b" ; s"{<integer>}{<string>}" ; (<list>) || (<list>)
(<any>) IS :: DATE | INTEGER ; (<any>) IS :: LIST<INTEGER | STRING>
percentile_cont(<number>, <share>) ; percentile_disc(<number>, <share>) ; stdev_pop(<number>)
collect_list(<any>) ; <list>[<small>] ; toStringList(<list>)
""".strip().replace("\n", " ; ")
# Patterns of format(), with _ in place of a blank.
_FORMATS = """
'yyyy-MM-dd' 'dd.MM.yy' 'EEEE' 'MMM_d' 'D' 'e' 'QQQ' 'w' 'yyyy-MM-dd_HH:mm:ss.SSS' 'h_a' 'G' ''
'pppYY' 'ppd.ppM' 'h_B' 'YYYY-ww-e' 'zzz'
"""
_KIND = re.compile("<([a-z ]+)>")

# What ``queries`` can say more in Cypher 25.
_MORE = {
    "integer": "coll.max([<integer>, <integer>]) ; cardinality(<list>)"
    " ; coalesce(coll.indexOf(<list>, <integer>), 9)",
    "string": "s\"{<string>}-{<integer>}\" ; string.join([<string>, <string>], '+')",
    "boolean": "allReduce(s = 0, {} IN <list> | s + {}, s < <integer>)"
    " ; property_exists(<Person>, name) ; <Person> IS LABELED Person",
    "list": "coll.distinct(<list>) ; coll.sort(<list>) ; coll.insert(<list>, 0, <integer>)",
}


class _Newer(Query):
    """A query that is being written, with the clauses of Cypher 25."""

    made = MADE | {kind: f"{MADE[kind]} ; {more}" for kind, more in _MORE.items()}

    def let(self) -> str:
        kind, name = self.random.choice(("integer", "string", "boolean", "list")), self.new()
        written = f"LET {name} = {self.value(kind)}"
        self.scope[name] = kind
        return written

    def filter(self) -> str:
        return f"FILTER {self.value('boolean')}"

    def loop(self) -> str:
        source, name = self.value("list"), self.new()
        self.scope[name] = "integer"
        return f"FOR {name} IN {source}"

    def walk(self) -> str:
        """A path whose elements may repeat, or may not."""
        left, name = self.node("Person"), self.new()
        mode = self.random.choice(("REPEATABLE ELEMENTS", "TRAIL", "ACYCLIC"))
        step = self.random.choice(("->{1,2}", "-{1,2}", "->{0,2}", "->{2}"))
        pattern = f"{left}-[:KNOWS]{step}{self.node('Person')}"
        self.scope[name] = "path"
        if mode == "REPEATABLE ELEMENTS":
            return f"MATCH {mode} {name} = {pattern}"
        return f"MATCH {name} = {mode} {pattern}"

    def branches(self) -> str:
        """A subquery that chooses."""
        kind, name = self.random.choice(("integer", "string", "boolean")), self.new()
        made = [f"RETURN {self.value(kind)} AS {name}" for _ in range(3)]
        first, second = self.value("boolean"), self.value("boolean")
        more = f" WHEN {second} THEN {made[1]}" if self.random.random() < 0.5 else ""
        last = f" ELSE {made[2]}" if self.random.random() < 0.8 else ""
        self.scope[name] = kind
        return f"CALL (*) {{ WHEN {first} THEN {made[0]}{more}{last} }}"

    def either(self) -> str:
        """A subquery that is a UNION, with braces."""
        name = self.new()
        one, two, three = (f"RETURN {self.value('integer')} AS {name}" for _ in range(3))
        self.scope[name] = "integer"
        return f"CALL (*) {{ {{ {one} UNION {two} }} UNION ALL {three} }}"

    def following(self) -> str:
        """The end of a query, and the next one that goes on with its columns."""
        return f"{self.projection('RETURN').partition('  //')[0]} NEXT"

    def grouped(self) -> str:
        key, name = self.value("integer"), self.new()
        total = self.filled("sum(<integer>)") or "count(*)"
        return f"RETURN {key} AS {name}, {total} AS total, count(*) AS n GROUP BY {name}"


def _query(random: Random) -> str:
    query = _Newer(random)
    clauses = [query.match()]
    steps = (query.let, query.filter, query.loop, query.walk, query.branches, query.either)
    steps += (query.following, query.match, query.call, lambda: query.projection("WITH"))
    clauses += [random.choice(steps)() for _ in range(random.randint(1, 3))]
    end = query.grouped() if random.random() < 0.15 else query.projection("RETURN")
    return " ".join([*clauses, end])


def statement(random: Random) -> str:
    if random.random() < 0.5:
        return _query(random)
    call = random.choice(_CALLS.split(" ; "))
    return f"RETURN {_KIND.sub(lambda kind: _value(random, kind[1]), call)} AS x"


def _value(random: Random, kind: str) -> str:
    if kind == "format":
        return random.choice(_FORMATS.split()).replace("_", " ")
    while (found := value(random, kind, 0.05)) in ENTITIES:
        pass  # no MATCH finds them here
    return found
