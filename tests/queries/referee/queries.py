"""Random whole queries: clauses that go on with the variables of those before them.

The graph is that of ``statements``. What is asked has one right answer: a list whose order is
nobody's promise is only counted, searched and summed up, LIMIT comes behind a total order, and
updates do not depend on the order of rows.
"""

import re
from collections.abc import Callable, Iterator
from random import Random
from typing import ClassVar

from tests.queries.referee.statements import GRAPH

__all__ = ["GRAPH", "MADE", "ORDERED", "Query", "statement"]

# Behind a statement whose last ORDER BY names all columns.
ORDERED = "  // ordered"
# Labels with their properties, and relationships with theirs and their ends.
_NODES = {
    "Person": {"name": "string", "age": "integer", "height": "float"},
    "Film": {"title": "string", "year": "integer"},
    "City": {"name": "string", "size": "integer"},
}
_LINKS = {
    "KNOWS": ("Person", "Person", {"since": "integer"}),
    "LIKES": ("Person", "Film", {"stars": "integer"}),
    "LIVES_IN": ("Person", "City", {}),
}
_ENTITIES = {**_NODES, **{name: keys for name, (_, _, keys) in _LINKS.items()}}
_PLAIN = ("integer", "float", "string", "boolean", "date", "duration", "list", "map")
_SORTED = ("integer", "float", "string", "boolean", "date", "list")
# Expressions by what they give. <kind> is one of that kind, {} a fresh variable.
MADE = {
    "integer": "<integer> + <integer> ; <integer> * 3 ; <integer> % 7 ; <integer> / 4 ; -<integer>"
    " ; size(<string>) ; size(<list>) ; size(<bag>) ; toInteger(<float>) ; abs(<integer>)"
    " ; CASE WHEN <boolean> THEN <integer> ELSE <integer> END ; coalesce(<integer>, 0)"
    " ; reduce(s = 0, {} IN <list> | s + {}) ; <date>.month ; <date>.dayOfWeek ; <duration>.days"
    " ; COUNT { (<Person>)-[:KNOWS]->(:Person) } ; sign(<integer>) ; <list>[0] ; length(<path>)"
    " ; toInteger(substring(toString(<integer>), 0, 1)) ; {a: <integer>}.a ; last(<list>)"
    " ; CASE <integer> WHEN 1, 2 THEN 0 WHEN > 30 THEN 1 ELSE <integer> END ; nullIf(<integer>, 5)"
    " ; size([(<Person>)-[:LIKES]->({}:Film) WHERE {}.year > 1995 | {}])"
    " ; COUNT { MATCH (<Person>)-[:KNOWS]->({}) WHERE {}.age > <integer> }",
    "float": "<float> * 2 ; <integer> / 2.0 ; toFloat(<integer>) ; round(<float>, 1) ; <float> - 1"
    " ; sqrt(abs(<integer>)) ; <integer> ^ 2 ; round(<integer> * 0.37, 2) ; floor(<float>)",
    "string": "<string> + <string> ; toString(<integer>) ; toUpper(<string>) ; left(<string>, 2)"
    " ; substring(<string>, 1) ; replace(<string>, 'a', '-') ; reverse(<string>)"
    " ; labels(<Person>)[0] ; type(<KNOWS>) ; split(<string>, 'a')[0] ; toString(<date>)"
    " ; CASE WHEN <boolean> THEN <string> ELSE 'none' END ; <string> + '-' + <integer>"
    " ; coalesce(<string>, 'x') ; trim(<string>) ; right(<string>, 1) ; toString(<boolean>)"
    " ; reduce(s = '', {} IN <list> | s + {}) ; <map>.s ; toString(<float>)",
    "boolean": "<integer> < <integer> ; <integer> = <integer> ; <string> STARTS WITH 'A'"
    " ; <boolean> AND <boolean> ; <boolean> OR <boolean> ; NOT <boolean> ; <string> CONTAINS 'o'"
    " ; <integer> IN <list> ; <integer> IN <bag> ; <integer> IS NULL ; <string> IS NOT NULL"
    " ; any({} IN <list> WHERE {} > <integer>) ; all({} IN <bag> WHERE {} > 3)"
    " ; none({} IN <list> WHERE {} = <integer>) ; single({} IN <bag> WHERE {} > 30)"
    " ; EXISTS { (<Person>)-[:LIKES]->(:Film) } ; (<Person>)-[:KNOWS]->() ; <Person>:Person"
    " ; <string> =~ '.*[aeiou].*' ; 20 <= <integer> < 40 ; <string> < <string> ; <Person>:Film|City"
    " ; EXISTS { MATCH (<Person>)-[:KNOWS]->({}) WHERE {}.age < <integer> } ; <string> <> 'Ada'"
    " ; <date> > date('2001-05-01') ; <boolean> XOR <boolean> ; <integer> <> <float>"
    " ; <string> IN ['Ada', 'Bob', 'Rome'] ; <integer> IS :: INTEGER ; isEmpty(<list>)",
    "date": "date({year: 2000 + abs(<integer>) % 20, month: 5}) ; <date> + duration({days: 40})"
    " ; <date> + <duration> ; date.truncate('month', <date>) ; date('2001-03-31')"
    " ; <date> - duration('P1M')",
    "duration": "duration({months: <integer> % 9, days: 3}) ; duration.between(<date>, <date>)"
    " ; duration.inDays(<date>, <date>) ; <duration> * 2",
    "list": "range(1, <integer> % 5) ; [<integer>, <integer>] ; <list> + <list> ; <list>[..-1]"
    " ; [{} IN <list> WHERE {} > 2 | {} * 2] ; <list> + <integer> ; <list>[1..] ; tail(<list>)"
    " ; [{} IN range(0, 3) | {} + <integer>] ; [{} IN <list> WHERE {} IS NOT NULL]"
    " ; reverse(<list>)",
    "bag": "[(<Person>)-[:KNOWS]->({}) | {}.age] ; [(<Person>)-[{}:LIKES]->() | {}.stars]"
    " ; COLLECT { MATCH (<Person>)-[:KNOWS]-({}) RETURN {}.age }",
    "map": "{s: <string>, i: <integer>} ; <Person> {.name, .age} ; properties(<Film>)"
    " ; <Person> {.*, more: <integer>} ; {s: <string>, l: <list>}",
}
_LITERALS = {
    "integer": "0 1 2 3 7 30 41 1995 null",
    "float": "0.5 1.75 2.0 -3.25",
    "string": "'Ada' 'a' 'Oslo' '' 'é'",
    "boolean": "true false null",
    "date": "date('2020-02-29') date('1999-12-31')",
    "duration": "duration('P1M2D') duration('P-3D')",
    "list": "[] [1,2,3] [30,null]",
    "bag": "[4,5]",
    "map": "{s:'x',i:1}",
}
_AGGREGATES = (
    "count(*) integer",
    "count(<integer>) integer",
    "count(DISTINCT <string>) integer",
    "sum(<integer>) integer",
    "min(<integer>) integer",
    "max(<string>) string",
    "min(<date>) date",
    "avg(<integer>) average",
    "max(<float>) float",
    "collect(<integer>) bag",
    "collect(DISTINCT <integer>) bag",
    "sum(<integer>) + count(*) integer",
    "size(collect(<string>)) integer",
    "percentileDisc(<integer>, 0.5) integer",
    "count(*) > 2 boolean",
    "max(<integer>) - min(<integer>) integer",
    "count(<Person>) integer",
)
_KIND = re.compile(r"<(\w+)>")


class Query:
    """A query that is being written: its variables, with their kinds."""

    made: ClassVar[dict[str, str]] = MADE

    def __init__(self, random: Random) -> None:
        self.random = random
        self.scope: dict[str, str] = {}
        self.fresh = 0

    def new(self) -> str:
        self.fresh += 1
        return f"{self.random.choice('abcnmpxyz')}{self.fresh}"

    def among(self, *kinds: str) -> list[str]:
        return [name for name, kind in self.scope.items() if kind in kinds]

    # ------------------------------------------------------------------ expressions

    def value(self, kind: str, depth: int = 2) -> str:
        """An expression of a kind; "" if it would need an entity that is not there."""
        if kind in _ENTITIES or kind == "path":
            names = self.among(kind)
            return self.random.choice(names) if names else ""
        known = list(self._known(kind))
        if known and self.random.random() < 0.6:
            return self.random.choice(known)
        if depth and self.random.random() < 0.8:
            for _ in range(4):
                made = self.filled(self.random.choice(self.made[kind].split(" ; ")), depth - 1)
                if made:
                    return f"({made})" if " " in made and made[0] not in "[{" else made
        return self.random.choice(_LITERALS[kind].split())

    def _known(self, kind: str) -> Iterator[str]:
        for name, found in self.scope.items():
            if found == kind:
                yield name
            for key, each in _ENTITIES.get(found, {}).items():
                if each == kind:
                    yield f"{name}.{key}"

    def filled(self, template: str, depth: int = 2) -> str:
        variable = self.new()
        parts = _KIND.split(template.replace("{}", variable))
        for place in range(1, len(parts), 2):
            parts[place] = self.value(parts[place], depth)
            if not parts[place]:
                return ""
        return "".join(parts)

    # ------------------------------------------------------------------ clauses

    def where(self, chance: float = 0.5) -> str:
        return f" WHERE {self.value('boolean')}" if self.random.random() < chance else ""

    def node(self, label: str) -> str:
        """A known node, or a new one, as it stands in a pattern."""
        known = self.among(label)
        if known and self.random.random() < 0.6:
            return f"({self.random.choice(known)})"
        name = self.new()
        self.scope[name] = label
        form = self.random.random()
        key, kind = self.random.choice(list(_NODES[label].items()))
        if form < 0.15 and kind == "integer":
            return f"({name}:{label} {{{key}: {self.random.choice((27, 34, 1995, 4))}}})"
        if form < 0.25 and kind == "integer":
            return f"({name}:{label} WHERE {name}.{key} > {self.random.choice((25, 40, 2000))})"
        return f"({name}:{label})"

    def match(self) -> str:
        before = dict(self.scope)
        optional = bool(before) and self.random.random() < 0.35
        link, (start, end, _) = self.random.choice(list(_LINKS.items()))
        form = self.random.random()
        left = self.node(start)
        if form < 0.15:
            pattern = left
        elif form < 0.25 and link == "KNOWS":
            path = self.new()
            length = self.random.choice(("*1..2", "*2", "*0..1"))
            pattern = f"{path} = {left}-[:KNOWS{length}]->{self.node(end)}"
            self.scope[path] = "path"
        elif form < 0.32 and link == "KNOWS":
            pattern = f"{left}-[:KNOWS]->{{1,2}}{self.node(end)}"
        else:
            name = self.new()
            arrow = self.random.choice(("->", "->", "-"))
            pattern = f"{left}-[{name}:{link}]{arrow}{self.node(end)}"
            self.scope[name] = link
        if self.random.random() < 0.1:
            pattern += f", {self.node('City')}"
        return f"{'OPTIONAL ' if optional else ''}MATCH {pattern}{self.where()}"

    def unwind(self) -> str:
        source = self.value(self.random.choice(("list", "bag")))
        name = self.new()
        self.scope[name] = "integer"
        return f"UNWIND {source} AS {name}"

    def columns(self) -> tuple[list[str], dict[str, str], bool]:
        """Items of a projection, their kinds, and whether they aggregate."""
        names = list(self.scope)
        kept = self.random.sample(names, self.random.randint(0, min(2, len(names))))
        # What a bag holds depends on the order, so it is no key.
        kept = [name for name in kept if self.scope[name] not in ("bag", "average")]
        items, kinds = list(kept), {name: self.scope[name] for name in kept}
        for _ in range(self.random.randint(0 if kept else 1, 2)):
            kind, name = self.random.choice(_PLAIN), self.new()
            items.append(f"{self.value(kind)} AS {name}")
            kinds[name] = kind
        aggregates = self.random.random() < 0.45
        if aggregates:
            for _ in range(self.random.randint(1, 2)):
                template, _, kind = self.random.choice(_AGGREGATES).rpartition(" ")
                name, made = self.new(), self.filled(template, 1)
                if made:
                    items.append(f"{made} AS {name}")
                    kinds[name] = kind
        return items, kinds, aggregates

    def order(self, kinds: dict[str, str]) -> str:
        """ORDER BY all columns; "" if one of them has no order of its own."""
        if not set(kinds.values()) <= set(_SORTED):
            return ""
        names = self.random.sample(list(kinds), len(kinds))
        return " ORDER BY " + ", ".join(
            name + self.random.choice(("", "", " DESC")) for name in names
        )

    def projection(self, word: str) -> str:
        items, kinds, aggregates = self.columns()
        distinct = "DISTINCT " if not aggregates and self.random.random() < 0.25 else ""
        written = f"{word} {distinct}{', '.join(items)}"
        order = self.order(kinds) if self.random.random() < 0.6 else ""
        if order and self.random.random() < 0.5:
            order += self.random.choice((" LIMIT 3", " SKIP 1", " SKIP 2 LIMIT 4"))
        self.scope = kinds
        if word == "RETURN":
            return written + order + (ORDERED if order else "")
        return written + order + self.where(0.35)

    def call(self) -> str:
        """A subquery that sees some variables, and gives one."""
        outer = self.scope
        names = self.random.sample(list(outer), self.random.randint(0, min(2, len(outer))))
        self.scope = {name: outer[name] for name in names}
        inner = [self.match() if self.random.random() < 0.7 else self.unwind()]
        template, _, kind = self.random.choice(_AGGREGATES).rpartition(" ")
        name = self.new()
        inner.append(f"RETURN {self.filled(template, 1) or 'count(*)'} AS {name}")
        self.scope = {**outer, name: kind if "count(*)" not in inner[-1] else "integer"}
        return f"CALL ({', '.join(names)}) {{ {' '.join(inner)} }}"

    def update(self) -> str:
        """Updates that give the same in any order of rows."""
        own = self.among(*_NODES)
        forms = [
            "CREATE (:Log {i: <integer>, s: <string>})",
            "MERGE (:Tag {s: coalesce(<string>, '')})",
        ]
        forms += ["FOREACH ({} IN <list> | CREATE (:Item {i: {}}))"]
        if own:
            node = self.random.choice(own)
            forms += [
                f"SET {node}.seen = true, {node}:Seen",
                f"SET {node} += {{seen: 1, more: [1, 2]}}",
                f"REMOVE {node}.age, {node}:Old",
                f"DETACH DELETE {node}",
                f"MERGE (t{node}:Tag {{i: 1}}) MERGE ({node})-[:HAS]->(t{node})",
                f"CREATE ({node})-[:HAS {{i: <integer>}}]->(:Tag)",
                f"FOREACH (i IN CASE WHEN <boolean> THEN [1] ELSE [] END | SET {node}:Chosen)",
            ]
        return self.filled(self.random.choice(forms))


def statement(random: Random) -> str:
    query = Query(random)
    clauses = [query.match() if random.random() < 0.85 else query.unwind()]
    steps: tuple[Callable[[], str], ...] = (
        query.match,
        query.match,
        lambda: query.projection("WITH"),
        lambda: query.projection("WITH"),
        query.unwind,
        query.call,
    )
    clauses.extend(random.choice(steps)() for _ in range(random.randint(0, 3)))
    if random.random() < 0.2:
        clauses.append(query.update())
        if random.random() < 0.5:
            return " ".join([*clauses, "RETURN count(*) AS c"])
        return " ".join(clauses)
    return " ".join([*clauses, query.projection("RETURN")])
