"""Random patterns with aggregates, whose matches may be counted instead of listed."""

from random import Random


class _Maker:
    """Writes one statement. ``nodes`` are in scope, and ``optional`` may be null."""

    def __init__(self, random: Random) -> None:
        self.random, self.pick = random, random.choice
        self.nodes, self.optional, self.links = ["n0"], [], []
        self.paths, self.count = [], 0

    def fresh(self, letter: str) -> str:
        self.count += 1
        return f"{letter}{self.count}"

    def label(self) -> str:
        return self.pick(("", "", "", "", "", ":A", ":A", ":B", ":A|C", ":!C"))

    def step(self, name: str = "") -> str:
        types = self.pick((":R", ":R", ":R", ":S", ":S", ":R|S", ""))
        return self.pick(("-[{}]->", "<-[{}]-", "-[{}]-")).format(name + types)

    def match(self, links: int, label: str = "") -> str:
        parts = []
        for _ in range(links):
            source, name = self.pick(self.nodes), self.fresh("r")
            if len(self.nodes) > 1 and self.random.random() < 0.35:
                target = self.pick(self.nodes)
            else:
                self.nodes.append(target := self.fresh("n"))
            parts.append(f"({source}{label}){self.step(name)}({target}{self.label()})")
            if self.random.random() < 0.2:
                self.paths.append(f"p{name}")
                parts[-1] = f"p{name} = {parts[-1]}"
            self.links.append(name)
            label = ""
        tests = [self.test() for _ in range(self.pick((0, 0, 1, 1, 2)))]
        return f"MATCH {', '.join(parts)}" + (f" WHERE {' AND '.join(tests)}" if tests else "")

    def branch(self, source: str) -> str:
        steps = [f"{self.step()}({self.label()})" for _ in range(self.pick((1, 1, 2)))]
        return f"({source}){''.join(steps)}"

    def test(self) -> str:
        a, b = self.random.sample(self.nodes, 2) if len(self.nodes) > 1 else self.nodes * 2
        r = self.pick(self.links or ["{w: 1}"])
        return self.pick(
            (
                *[f"{a} <> {b}", f"NOT ({a}){self.step()}({b})"] * 3,
                f"NOT {a} = {b}",
                f"NOT EXISTS {{ MATCH ({a}{self.label()}){self.step()}({b}{self.label()}) }}",
                f"elementId({a}) <> elementId({b})",
                f"({a}){self.step()}({b})",
                f"NOT EXISTS {{ ({a}){self.step('e')}({b}) WHERE e.w > 0 }}",
                f"{a}.k > 0",
                f"{a}.k = 2",
                f"{a}.i = 1",
                f"{a}.i < {b}.i",
                f"{r}.w > 0",
                f"{r}.w <> {a}.k",
                f"EXISTS {{ {self.branch(a)} }}",
                f"NOT EXISTS {{ {self.branch(a)} }}",
                f"COUNT {{ {self.branch(a)} }} > 2",
            )
        )

    def clause(self) -> str:
        a, b, new = self.pick(self.nodes), self.pick(self.nodes), self.fresh("o")
        kind = self.random.randrange(10)
        if kind < 3:
            self.optional.append(new)
            return f"OPTIONAL MATCH {self.branch(a)[:-1].rpartition('(')[0]}({new}{self.label()})"
        if kind == 3:
            test = self.pick(("IS NULL", "IS NULL", "IS NOT NULL"))
            return f"OPTIONAL MATCH ({a}){self.step(new)}({b}) WITH * WHERE {new} {test}"
        if kind < 6:
            self.nodes, self.links, self.paths = sorted({a, b}), [], []
            names = ", ".join(self.nodes + self.optional)
            return f"WITH {self.pick(('', '', 'DISTINCT '))}{names} {self.match(self.pick((1, 2)))}"
        if kind == 6:
            return self.pick(
                (f"UNWIND [1, 2] AS {new}", f"MATCH ({a})-[:S*1..2]->()", f"WITH * ORDER BY {a}.i")
            )
        if kind == 7 and self.optional:
            return f"MATCH {self.branch(self.pick(self.optional))}"
        return self.match(self.pick((1, 2)))

    def aggregate(self) -> str:
        a = self.pick(self.nodes + self.optional * 2)
        r = self.pick(self.links or [a])
        return self.pick(
            (
                *["count(*)"] * 4,
                f"count({self.pick(self.paths or [a])})",
                *(f"count({a})", f"count({a}.k)", f"sum({a}.k)", f"sum({a}.i / 2.0)"),
                *(f"avg({a}.k)", f"min({a}.i)", f"max({a}.s)", f"count(DISTINCT {a})"),
                *(
                    f"sum(DISTINCT {a}.k)",
                    f"sum({r}.w)",
                    f"avg({r}.w - 1.5)",
                    f"count({r}.w * {a}.k)",
                ),
                *(f"min({r}.w)", f"max({r}.w / 3.0)", f"sum({r}.w * {a}.k)", f"sum({r}.w / 3.0)"),
            )
        )

    def statement(self) -> str:
        clauses = [self.match(self.pick((1, 2, 2, 3, 3, 4)), self.label())]
        clauses += [self.clause() for _ in range(self.pick((0, 0, 0, 1, 1, 2)))]
        names = self.nodes + self.optional
        keys = [f"{self.pick(names)}.{self.pick('iik')}" for _ in range(self.pick((0, 0, 1, 1, 2)))]
        items = keys + [self.aggregate() for _ in range(self.pick((1, 1, 2)))]
        body, form = " ".join(clauses), self.random.randrange(12)
        if form == 0 and keys:
            return f"{body} RETURN DISTINCT {_named(keys)}"
        if form == 1:
            return f"MATCH (n0) RETURN n0.i, {self.pick(('COUNT', 'EXISTS'))} {{ {body} }} AS c"
        if form == 2:
            return f"MATCH (n0) CALL (n0) {{ {body} RETURN {_named(items)} }} RETURN n0.i, c0"
        if form == 3:
            return f"CALL () {{ {body} RETURN {_named(items)} }} RETURN *"
        return f"{body} RETURN {_named(items)}"


def _named(items: list[str]) -> str:
    return ", ".join(f"{item} AS c{number}" for number, item in enumerate(items))


def counted_read(random: Random) -> str:
    """A statement that aggregates the matches of a random pattern."""
    return _Maker(random).statement()
