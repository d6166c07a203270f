"""Random queries inside and behind queries: CALL, COUNT, EXISTS, COLLECT, UNION, WHEN and NEXT.

What counts here is which rows and variables each part gets, so expressions are simple and all
columns are integers. The graph is that of ``statements``.
"""

from collections.abc import Callable
from random import Random

from tests.queries.referee.queries import GRAPH, Query

__all__ = ["GRAPH", "VERSION", "statement"]

VERSION = "CYPHER 25 "

_MADE = {
    "integer": "<integer> + <integer> ; <integer> % 3 ; <integer> / 10 ; coalesce(<integer>, 0)",
    "boolean": "<integer> < <integer> ; <integer> % 2 = 0 ; <integer> IS NOT NULL ; <integer> > 1",
    "list": "[<integer>] ; [<integer>, <integer>] ; [1, 1, 2]",
}
_AGGREGATES = (
    "count(*)",
    "sum(<integer>)",
    "max(<integer>)",
    "count(DISTINCT <integer>)",
    "size(collect(<integer>))",
)


class _Nested(Query):
    """``constants``: the variables from around the subquery that is being written."""

    made = _MADE

    def __init__(self, random: Random) -> None:
        super().__init__(random)
        self.constants: dict[str, str] = {}

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def whole(self, columns: list[str], depth: int, *, follows: bool = False) -> str:
        """A query of any form that returns these columns. ``follows``: it stands behind NEXT."""
        form = self.random.random() if depth else 1.0
        if form < 0.2 and not follows:
            given = self.names()
            first = self.whole(given, depth - 1)
            self.scope = self.constants | dict.fromkeys(given, "integer")
            return f"{first} NEXT {self.whole(columns, depth, follows=True)}"
        if form < 0.45:
            word = self.random.choice((" UNION ", " UNION ALL "))
            parts = [self.apart(lambda: self.linear(columns, depth - 1)) for _ in range(2)]
            return word.join(f"{{ {part} }}" if self.chance(0.2) else part for part in parts)
        if form < 0.6:
            return self.conditional(columns, depth - 1)
        return self.linear(columns, depth)

    def conditional(self, columns: list[str], depth: int) -> str:
        def branch() -> str:
            self.constants = dict(self.scope)
            if self.chance(0.3):
                return f"{{ {self.whole(columns, depth)} }}"
            return self.linear(columns, depth)

        written = f"WHEN {self.value('boolean')} THEN {self.apart(branch)}"
        return f"{written} ELSE {self.apart(branch)}" if self.chance(0.7) else written

    def apart(self, write: Callable[[], str]) -> str:
        """What is written here leaves the variables as they are."""
        scope, constants = dict(self.scope), self.constants
        written = write()
        self.scope, self.constants = scope, constants
        return written

    def names(self) -> list[str]:
        return [self.new() for _ in range(self.random.randint(1, 2))]

    def linear(self, columns: list[str], depth: int) -> str:
        steps = [self.match, self.loop, self.loop, self.step]
        if depth:
            steps += [lambda: self.called(depth - 1), lambda: self.counted(depth - 1)] * 2
        count = self.random.randint(0 if self.scope else 1, 2)
        clauses = [self.random.choice(steps)() for _ in range(count)]
        return " ".join([*clauses, self.projected("RETURN", columns)])

    def loop(self) -> str:
        source, name = self.value("list"), self.new()
        self.scope[name] = "integer"
        return f"UNWIND {source} AS {name}"

    def step(self) -> str:
        return self.projected("WITH", self.names()) + self.where(0.3)

    def projected(self, word: str, columns: list[str]) -> str:
        values = [self.value("integer", 1) for _ in columns]
        aggregates = self.chance(0.35)
        if aggregates:
            values[-1] = self.filled(self.random.choice(_AGGREGATES), 1)
            numbers = [name for name, kind in self.constants.items() if kind == "integer"]
            if numbers and self.chance(0.3):
                values[-1] += f" + {self.random.choice(numbers)}"
        items = ", ".join(f"{value} AS {name}" for value, name in zip(values, columns, strict=True))
        distinct = "DISTINCT " if not aggregates and self.chance(0.25) else ""
        order = ""
        if self.chance(0.3):
            keys = (name + self.random.choice(("", " DESC", " * -1")) for name in columns)
            order = f" ORDER BY {', '.join(keys)} {self.random.choice(('LIMIT 2', 'SKIP 1'))}"
        self.scope = self.constants | dict.fromkeys(columns, "integer")
        return f"{word} {distinct}{items}{order}"

    def inside(self, names: list[str], columns: list[str], depth: int) -> str:
        """A subquery that sees these variables."""

        def write() -> str:
            self.constants = {name: self.scope[name] for name in names}
            self.scope = dict(self.constants)
            return self.whole(columns, depth)

        return self.apart(write)

    def called(self, depth: int) -> str:
        names = self.random.sample(list(self.scope), min(2, len(self.scope)))
        columns = self.names()
        inner = self.inside(names, columns, depth)
        self.scope |= dict.fromkeys(columns, "integer")
        return f"{'OPTIONAL ' if self.chance(0.25) else ''}CALL ({', '.join(names)}) {{ {inner} }}"

    def counted(self, depth: int) -> str:
        inner, name = self.inside(list(self.scope), [self.new()], depth), self.new()
        forms = ("COUNT {{ {} }}", "toInteger(EXISTS {{ {} }})", "coll.max(COLLECT {{ {} }})")
        self.scope[name] = "integer"
        return f"LET {name} = {self.random.choice(forms).format(inner)}"


def statement(random: Random) -> str:
    query = _Nested(random)
    return query.whole(query.names(), random.randint(1, 3))
