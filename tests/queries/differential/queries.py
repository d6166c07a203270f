"""Random queries that make sense, and whose answers do not depend on the order of rows.

A ``Maker`` writes a query clause by clause and knows what is bound and of what kind, so that
everything it writes is well typed: comparisons meet values of one kind, patterns reuse variables of
nodes. What would make the answer a matter of luck is left out: LIMIT stands only behind an ORDER BY
of all columns, and of a collected list only what any order of it gives is used.
"""

from collections.abc import Sequence
from random import Random

__all__ = ["Maker"]


_LABELS = ("A", "B", "C")
_TYPES = ("R", "S")
_KEYS = ("i", "k")  # integers: i is unique and always there, k may be missing
_ARROWS = (("-", "->"), ("<-", "-"), ("-", "-"))
_TEXTS = ("''", "'a'", "'b'", "'ab'", "'ba'")  # what the property s has, if it is there
_COMPARED = ("=", "<", ">=", "STARTS WITH", "ENDS WITH", "CONTAINS")


class Maker:
    """Writes one query with the chance that it is given."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._nodes: list[str] = []
        self._relationships: list[str] = []
        self._numbers: list[str] = []
        self._lists: list[str] = []
        self._names = 0

    # ----------------------------------------------------------------- whole queries

    def read(self) -> str:
        """A query that only reads."""
        if self._chance(0.05):
            left, right = f"MATCH (a{self._label()})", f"MATCH (b{self._label()})"
            union = self._pick(("UNION", "UNION ALL"))
            return f"{left} RETURN a.i AS x {union} {right} RETURN b.k AS x"
        clauses = [self._match()]
        clauses += [self._clause() for _ in range(self._random.randint(0, 3))]
        clauses.append(self._return())
        return " ".join(clauses)

    def write(self) -> str:
        """A query that writes, and gives one number: how many rows there were."""
        clauses = [self._match()]
        if self._chance(0.5):
            clauses.append(self._clause())
        clauses += [self._change() for _ in range(self._random.randint(1, 2))]
        clauses.append("RETURN count(*) AS rows")
        return " ".join(clauses)

    # ----------------------------------------------------------------- clauses

    def _clause(self) -> str:
        makers = (
            self._match,
            self._match,
            self._optional,
            self._unwind,
            self._with,
            self._with_aggregates,
            self._subquery,
            self._subquery_of_rows,
            self._selected,
        )
        return self._pick(makers)()

    def _match(self) -> str:
        paths = [self._path() for _ in range(1 + self._chance(0.25))]
        return f"MATCH {', '.join(paths)}{self._where(0.6)}"

    def _optional(self) -> str:
        return f"OPTIONAL MATCH {self._path()}{self._where(0.4)}"

    def _unwind(self) -> str:
        source = self._pick(("[1, 2, 2]", "range(0, 3)", "[0, null, 4]", "[]", *self._lists))
        name = self._name("u")
        self._numbers.append(name)
        return f"UNWIND {source} AS {name}"

    def _with(self) -> str:
        kept = self._some(self._nodes) + self._some(self._relationships) + self._some(self._numbers)
        items = list(kept)
        number = self._name("x")
        items.append(f"{self._number()} AS {number}")
        distinct = "DISTINCT " if self._chance(0.3) else ""
        self._keep(kept)
        self._numbers.append(number)
        order = ""
        if self._chance(0.2):
            names = ", ".join(f"{n}{self._pick(('', ' DESC'))}" for n in (*kept, number))
            order = f" ORDER BY {names} LIMIT {self._random.randint(0, 6)}"
        return f"WITH {distinct}{', '.join(items)}{order}{self._where(0.3)}"

    def _with_aggregates(self) -> str:
        kept = self._some(self._nodes)[:1]
        count, held = self._name("c"), self._name("l")
        function = self._pick(("count", "sum", "max", "min"))
        distinct = "DISTINCT " if self._chance(0.3) else ""
        items = [
            *kept,
            f"{function}({distinct}{self._number()}) AS {count}",
            f"collect({distinct}{self._number()}) AS {held}",
        ]
        self._keep(kept)
        self._numbers.append(count)
        self._lists.append(held)
        return f"WITH {', '.join(items)}{self._where(0.2)}"

    def _subquery(self) -> str:
        """CALL with a variable from outside, and one row for each or none."""
        if not self._nodes:
            return self._match()
        outer = self._pick(self._nodes)
        name = self._name("s")
        left, right = self._pick(_ARROWS)
        value = self._pick((f"count(other) AS {name}", f"max(other.i) AS {name}"))
        self._numbers.append(name)
        return f"CALL ({outer}) {{ MATCH ({outer}){left}{right}(other) RETURN {value} }}"

    def _subquery_of_rows(self) -> str:
        """CALL with a variable from outside, and any number of rows for each."""
        if not self._nodes:
            return self._match()
        outer, name = self._pick(self._nodes), self._name("n")
        left, right = self._pick(_ARROWS)
        self._nodes.append(name)
        keyword = self._pick(("CALL", "OPTIONAL CALL"))
        end = self._pick((f"RETURN {name}", f"RETURN DISTINCT {name} ORDER BY {name} LIMIT 2"))
        inside = f"MATCH ({outer}){left}{right}({name}{self._label()})"
        if self._chance(0.3):
            inside += f" RETURN {name} UNION MATCH ({outer})<--({name})"
            end = f"RETURN {name}"
        return f"{keyword} ({outer}) {{ {inside} {end} }}"

    def _selected(self) -> str:
        """Paths by a selector, of which only the lengths are used where it may choose."""
        path, here, there = self._name("p"), self._end(), self._end()
        selector = self._pick(("ANY SHORTEST", "ALL SHORTEST", "SHORTEST 2", "SHORTEST 2 GROUPS"))
        left, right = self._pick(_ARROWS)
        types = self._pick(("", "[:R]", "[:R|S]"))
        step = f"{left}{types}{right}{self._pick(('+', '*', '{1,3}', '{2,3}'))}"
        if self._chance(0.3):
            a, r, b = self._name("a"), self._name("r"), self._name("b")
            test = self._pick((f"{b}.i > 2", f"{r}.w < 3", f"{a}.i < {b}.i", f"{r}.w >= {a}.k"))
            step = f"(({a}){left}[{r}]{right}({b}) WHERE {test}){self._pick(('+', '{0,2}'))}"
        text = f"MATCH {path} = {selector} {here}{step}{there}"
        number = self._name("x")
        self._numbers.append(number)
        return f"{text} WITH *, length({path}) AS {number}"

    def _end(self) -> str:
        if self._nodes and self._chance(0.5):
            return f"({self._pick(self._nodes)})"
        name = self._name("n")
        self._nodes.append(name)
        return f"({name}{self._label()})"

    def _return(self) -> str:
        names = [*self._nodes, *self._relationships, *self._numbers]
        if self._chance(0.3):
            key = f"{self._pick(names)} AS key, " if names else ""
            return f"RETURN {key}count(*) AS n, sum({self._number()}) AS s"
        items = self._some(names) or [f"{self._number()} AS x"]
        items += [f"size({name}) AS {name}" for name in self._some(self._lists)]
        distinct = "DISTINCT " if self._chance(0.4) else ""
        text = f"RETURN {distinct}{', '.join(items)}"
        if self._chance(0.3):
            columns = [item.rpartition(" AS ")[2] for item in items]
            text += f" ORDER BY {', '.join(columns)} SKIP 1 LIMIT 4"
        return text

    def _change(self) -> str:
        """A change that comes out the same in any order of the rows."""
        node = self._pick(self._nodes) if self._nodes else None
        if node is None:
            return "CREATE (:New {k: 1})"
        number = self._random.randint(0, 5)
        choices = [
            f"SET {node}.k = {node}.i + {number}",
            f"SET {node}.k = coalesce({node}.k, 0) + 1",
            f"SET {node}:{self._pick(_LABELS)}, {node}.z = {number}",
            f"SET {node}:$('{self._pick(_LABELS)}'), {node}.s = {self._pick(_TEXTS)}",
            f"REMOVE {node}:$(['{self._pick(_LABELS)}', 'Kind'])",
            f"REMOVE {node}.k",
            f"REMOVE {node}:{self._pick(_LABELS)}",
            f"WITH * WHERE {node} IS NOT NULL "
            f"CREATE ({node})-[:{self._pick(_TYPES)} {{w: {number}}}]->(:New {{k: {node}.i}})",
            f"MERGE (:Kind {{k: coalesce({node}.k, 9)}})",
            f"MERGE (made{self._name('')}:Kind {{k: coalesce({node}.i, 9)}}) "
            f"ON CREATE SET made{self._names}.c = coalesce({node}.i, 9)",
            f"MERGE (made{self._name('')}:Kind {{k: coalesce({node}.k, 9)}}) ON CREATE SET "
            f"made{self._names}.c = 1 ON MATCH SET made{self._names}.c = made{self._names}.c + 1",
            "FOREACH (x IN [1, 2] | CREATE (:New {k: x}) MERGE (:Kind {k: x}))",
            f"WITH * CALL ({node}) {{ CREATE (:New {{k: {node}.i}}) }}",
            f"WITH * CALL ({node}) {{ MERGE (kind:Kind {{k: coalesce({node}.k, 9)}}) "
            "SET kind.c = coalesce(kind.c, 0) + 1 }",
            f"WITH * CALL ({node}) {{ MATCH (kind:Kind) SET kind.c = coalesce(kind.c, 0) + 1 }}",
            f"WITH * CALL ({node}) {{ MATCH ({node})-->(o) SET o.k = {number} CREATE (:Kind) }}",
        ]
        if len(self._nodes) > 1:
            other = self._pick(self._nodes)
            if other != node:
                choices.append(f"SET {node}.other = 1, {other}.one = 2")
        return self._pick(choices)

    # ----------------------------------------------------------------- patterns

    def _path(self) -> str:
        text = self._node()
        for _ in range(self._pick((0, 1, 1, 1, 2, 2, 3))):
            left, right = self._pick(_ARROWS)
            if self._chance(0.08):
                group = f"(()-[:{self._pick(_TYPES)}]-({self._label()}))"
                text += f"{group}{self._pick(('{1,2}', '{0,2}', '{2}'))}{self._node()}"
            elif self._chance(0.08):
                text += f"{left}[:R|S]{right}{self._pick(('{1,2}', '{,2}'))}{self._node()}"
            else:
                text += f"{left}{self._relationship()}{right}{self._node()}"
        return text

    def _node(self) -> str:
        if self._nodes and self._chance(0.3):
            return f"({self._pick(self._nodes)})"
        if self._chance(0.2):
            return f"({self._label()})"
        name = self._name("n")
        properties = ""
        if self._chance(0.25):
            # Before the name is bound: a node cannot be described by itself.
            properties = f" {{{self._pick(_KEYS)}: {self._number()}}}"
        self._nodes.append(name)
        return f"({name}{self._label()}{properties})"

    def _relationship(self) -> str:
        types = self._pick(("", "", ":R", ":S", ":R|S"))
        if self._chance(0.15):
            return f"[{types}*{self._pick(('0..2', '1..2', '2', '..3'))}]"
        if self._chance(0.4):
            return f"[{types}]" if types else ""
        name = self._name("r")
        self._relationships.append(name)
        return f"[{name}{types}]"

    def _label(self) -> str:
        one, two = self._random.sample(_LABELS, 2)
        return self._pick(
            (
                "",
                "",
                f":{one}",
                f":{one}",
                f":{one}:{two}",
                f":{one}|{two}",
                f":!{one}",
                f":({one}|{two})&!C",
                f":$('{one}')",
                f":$any(['{one}', '{two}'])",
            )
        )

    # ----------------------------------------------------------------- expressions

    def _where(self, chance: float) -> str:
        return f" WHERE {self._predicate(2)}" if self._chance(chance) else ""

    def _predicate(self, depth: int) -> str:
        if depth and self._chance(0.4):
            operator = self._pick(("AND", "AND", "OR", "XOR"))
            return f"({self._predicate(depth - 1)} {operator} {self._predicate(depth - 1)})"
        if self._chance(0.1):
            return f"NOT {self._predicate(0)}"
        left, right = self._number(), self._number()
        choices = [
            f"{left} {self._pick(('=', '<', '<=', '>', '>=', '<>'))} {right}",
            f"{left} = {right}",
            f"{left} IN [1, {right}, 3]",
            f"{left} IS {self._pick(('', 'NOT '))}NULL",
        ]
        if self._nodes:
            node = self._pick(self._nodes)
            before, after = self._pick(_ARROWS)
            choices += [
                f"{node}:{self._pick(_LABELS)}",
                f"{node}.s {self._pick(_COMPARED)} {self._pick(_TEXTS)}",
                f"{node}.s {self._pick(_COMPARED)} {self._pick(_TEXTS)}",
                f"{node}.s IN [{self._pick(_TEXTS)}, {self._pick(_TEXTS)}]",
                f"({node}){before}[:{self._pick(_TYPES)}]{after}({self._label()})",
                f"EXISTS {{ ({node}){before}{after}(m{self._label()}) WHERE m.i > {left} }}",
                f"COUNT {{ ({node}){before}{after}() }} > {self._random.randint(0, 2)}",
            ]
        if self._relationships:
            relationship = self._pick(self._relationships)
            choices.append(f"type({relationship}) = 'R'")
            choices.append(f"{relationship}.w {self._pick(('=', '>', '<='))} {right}")
        return self._pick(choices)

    def _number(self) -> str:
        choices = [str(self._random.randint(0, 6)), "$x"]
        choices += [f"{node}.{self._pick(_KEYS)}" for node in self._some(self._nodes)]
        choices += [f"{name}.w" for name in self._some(self._relationships)[:1]]
        choices += self._some(self._numbers)
        choices += [f"size({name})" for name in self._some(self._lists)]
        if self._nodes and self._chance(0.1):
            before, after = self._pick(_ARROWS)
            inside = f"MATCH ({self._pick(self._nodes)}){before}{after}(o{self._label()})"
            choices.append(f"size(COLLECT {{ {inside} RETURN DISTINCT o.k }})")
        one = self._pick(choices)
        if self._chance(0.15):
            return f"({one} {self._pick(('+', '-', '*'))} {self._pick(choices)})"
        return one

    # ----------------------------------------------------------------- chance

    def _keep(self, names: list[str]) -> None:
        self._nodes = [name for name in self._nodes if name in names]
        self._relationships = [name for name in self._relationships if name in names]
        self._numbers = [name for name in self._numbers if name in names]
        self._lists = []

    def _name(self, prefix: str) -> str:
        self._names += 1
        return f"{prefix}{self._names}"

    def _some(self, names: list[str]) -> list[str]:
        return [name for name in names if self._chance(0.6)]

    def _chance(self, chance: float) -> bool:
        return self._random.random() < chance

    def _pick[Choice](self, choices: Sequence[Choice]) -> Choice:
        return self._random.choice(choices)
