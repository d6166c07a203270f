"""Random patterns over a small graph with loops, parallel relationships and nodes without any."""

from random import Random

__all__ = ["GRAPH", "statement"]

GRAPH = (
    "UNWIND range(1, 6) AS i CREATE (:A {i: i})",
    "UNWIND range(4, 8) AS i MERGE (n {i: i}) SET n:B",
    "UNWIND [[1, 2], [2, 3], [3, 1], [3, 3], [1, 2], [4, 5], [5, 1], [2, 6]] AS e"
    " MATCH (a {i: e[0]}), (b {i: e[1]}) CREATE (a)-[:R {w: e[0] + e[1]}]->(b)",
    "UNWIND [[1, 4], [4, 1], [2, 5], [7, 2], [3, 3]] AS e"
    " MATCH (a {i: e[0]}), (b {i: e[1]}) CREATE (a)-[:S {w: e[0] * e[1]}]->(b)",
)
_TYPES = (":R", ":R", ":S", ":R|S", "", ":!R")
_LENGTHS = ("*", "*1..2", "*2", "*0..1", "*..3", "*0..2", "*2..3")
_QUANTIFIERS = ("+", "*", "{1,2}", "{2}", "{0,1}", "{,3}", "{2,3}")
_SELECTORS = (
    "ANY SHORTEST ",
    "ALL SHORTEST ",
    "SHORTEST 1 ",
    "SHORTEST 2 GROUPS ",
    "SHORTEST 1 GROUP ",
)


class _Names:
    """The names of a statement's variables."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.older = random.random() < 0.5  # ``-[*1..2]-``, which does not go with ``-[]-{1,2}``
        self.nodes: list[str] = []
        self.links: list[str] = []
        self.lists: list[str] = []
        self.paths: list[str] = []
        self.count = 0

    def new(self, kind: list[str]) -> str:
        self.count += 1
        name = f"v{self.count}"
        kind.append(name)
        return name

    def node(self) -> str:
        random = self.random
        form = random.random()
        if self.nodes and form < 0.35:
            return f"({random.choice(self.nodes)})"
        if form < 0.5:
            return random.choice(("()", "(:A)", "(:B)", "(:A&!B)"))
        label = random.choice(("", "", ":A", ":B", ":A|B", ":A&B", " {i: 3}", " {i: 1}"))
        name = self.new(self.nodes)
        return f"({name}{label})"

    def step(self) -> str:
        """A relationship with its arrow, perhaps of variable length."""
        random = self.random
        form, types = random.random(), random.choice(_TYPES)
        left, right = random.choice((("-", "->"), ("-", "->"), ("<-", "-"), ("-", "-")))
        if form < 0.3 and self.older and types != ":!R":
            name = self.new(self.lists) if random.random() < 0.5 else ""
            return f"{left}[{name}{types}{random.choice(_LENGTHS)}]{right}"
        if form < 0.3 and not self.older:
            name = self.new(self.lists) if random.random() < 0.5 else ""
            return f"{left}[{name}{types}]{right}{random.choice(_QUANTIFIERS)}"
        name = self.new(self.links) if random.random() < 0.6 else ""
        where = (
            f" WHERE {name}.w > {random.randint(2, 8)}" if name and random.random() < 0.2 else ""
        )
        return f"{left}[{name}{types}{where}]{right}"

    def path(self, selected: bool) -> str:
        random = self.random
        name = f"{self.new(self.paths)} = " if random.random() < 0.25 else ""
        if selected:
            return f"{name}{self._selected()}"
        steps = random.choice((0, 1, 1, 2, 2, 3))
        written = self.node()
        for _ in range(steps):
            if random.random() < 0.15 and not self.older:
                written += self._repeated() + self.node()
            else:
                written += self.step() + self.node()
        return name + written

    def _repeated(self) -> str:
        """A quantified path pattern of two nodes or three."""
        random = self.random
        inner, other = self.new(self.lists), self.new(self.lists)
        where = f" WHERE {inner}.i < {other}.i" if random.random() < 0.4 else ""
        middle = "-[:S]-()" if random.random() < 0.2 else ""
        repeated = f"({inner})-[:R]->(){middle}-[:R|S]-({other}){where}"
        return f" ({repeated}){random.choice(_QUANTIFIERS[2:])} "

    def _selected(self) -> str:
        random = self.random
        quantifier = random.choice(("+", "*", "{1,3}", "{2,4}"))
        return (
            f"{random.choice(_SELECTORS)}({self.new(self.nodes)}:A)-[{random.choice(_TYPES)}]-"
            f"{random.choice(('>', ''))}{quantifier}({self.new(self.nodes)}:B)"
        )

    def told(self) -> str:
        """What does not depend on which of several equal paths was found."""
        found = ["count(*) AS n"]
        found += [f"sum({name}.i) AS s{name}" for name in self.nodes[:3]]
        found += [f"sum({name}.w) AS s{name}" for name in self.links[:2]]
        found += [f"sum(size({name})) AS s{name}" for name in self.lists[:2]]
        found += [f"sum(length({name})) AS s{name}" for name in self.paths[:2]]
        return ", ".join(found)

    def condition(self) -> str:
        random = self.random
        if not self.nodes or random.random() < 0.5:
            return ""
        a, b = random.choice(self.nodes), random.choice(self.nodes)
        forms = (f"{a}.i <> {b}.i", f"{a} <> {b}", f"{a}.i < {b}.i + 2", f"({a})-->({b})")
        forms += (f"NOT ({a})-[:S]-({b})", f"{a}:A OR {b}.i > 4", f"COUNT {{ ({a})-[:R]-() }} > 1")
        forms += (f"EXISTS {{ ({a})-[:R]->()-[:S]-({b}) }}", f"{a}.i % 2 = 0", f"{a} = {b}")
        return f" WHERE {random.choice(forms)}"


def statement(random: Random) -> str:
    names, clauses = _Names(random), []
    for number in range(random.choice((1, 1, 2, 2, 3))):
        written = names.path(random.random() < 0.15)
        if "SHORTEST" not in written and random.random() < 0.25:
            written += f", {names.path(False)}"
        word = "OPTIONAL MATCH" if number and random.random() < 0.4 else "MATCH"
        clauses.append(f"{word} {written}{names.condition()}")
        if random.random() < 0.15:
            clauses.append("WITH *")
    if len(names.links) > 1 and random.random() < 0.4:
        # Without types and known nodes: Neo4j overlooks those on a relationship that is bound.
        one, other = random.sample(names.links, 2)
        between = random.choice(("()", "(), ()"))
        clauses.append(f"WITH * SKIP 0 MATCH ()-[{one}]->{between}-[{other}]->()")
    return f"{' '.join(clauses)} RETURN {names.told()}"
