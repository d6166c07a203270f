"""Random reads of several clauses, which use a few names again and again with other meanings."""

from __future__ import annotations

from random import Random

__all__ = ["pipeline"]

_NAMES = "abcdef"
Scope = dict[str, str]  # the kind of each variable: a node, a number, or a list of nodes


def pipeline(random: Random) -> str:
    """A statement whose rows, taken as a bag, do not depend on any order."""
    maker = _Maker(random, {}, {})
    clauses = maker.clauses(random.randint(1, 4), depth=0)
    values = [maker.number() for _ in range(random.randint(0, 2))]
    values += ["count(*)"] if not values or random.random() < 0.3 else []
    items = ", ".join(f"{value} AS v{at}" for at, value in enumerate(values))
    order = ", ".join(f"v{at}" for at in range(len(values)))
    return f"{clauses} RETURN {items}" + random.choice(("", "", f" ORDER BY {order} LIMIT 2"))


class _Maker:
    def __init__(self, random: Random, scope: Scope, imported: Scope) -> None:
        self.random, self.scope, self.imported = random, scope, imported

    def one(self, *choices: str) -> str:
        return self.random.choice(choices)

    def of(self, kind: str) -> list[str]:
        return [name for name, own in self.scope.items() if own == kind]

    def unused(self, *taken: str) -> str:
        names = (*self.random.sample(_NAMES, len(_NAMES)), *(f"n{at}" for at in range(40)))
        return next(name for name in names if name not in taken)

    def bind(self, kind: str) -> str:
        self.scope[name := self.unused(*self.scope)] = kind
        return name

    def number(self) -> str:
        found = self.of("number") + [f"{name}.{key}" for name in self.of("node") for key in "ik"]
        for name in self.of("list"):
            each = self.one(*_NAMES)
            found += f"size({name})", f"size([{each} IN {name} WHERE {each}.k > 0])"
        return self.one("$x", *found, *found)

    def pattern(self) -> tuple[str, str]:
        """A pattern and its new end."""
        first = self.one(*self.of("node")) if self.of("node") else self.bind("node")
        step = self.one("-->", "<--", "--", "-[:R]->", "-[*2]->", "-[:S*0..1]-", "-->()<--")
        back = self.one("", "", "", "", f"--({self.one(*self.of('node'))})")
        end = self.bind("node")
        return f"({first}){step}({end}{self.one('', '', '', ':A', ' {k: 2}')}){back}", end

    def test(self) -> str:
        compared = f"{self.number()} {self.one('=', '<=', '<>')} {self.number()}"
        if not (nodes := self.of("node")):
            return compared
        inner = _Maker(self.random, dict(self.scope), {})
        (pattern, end), node, each = inner.pattern(), self.one(*nodes, nodes[-1]), self.one(*_NAMES)
        return self.one(
            *[compared] * 3,
            f"{node} IS {self.one('', 'NOT ')}NULL",
            f"({node}.k > 0 OR {compared})",
            f"{node} = {self.one(*nodes)}",
            f"NOT {node}.k IN []",
            f"EXISTS {{ MATCH {pattern} WHERE {end}.k = {self.number()} RETURN {end} }}",
            f"any({each} IN [{pattern} | {end}] WHERE {each}.k > 0)",
            f"size([{pattern} | {end}.k]) > 1",
            f"COUNT {{ (x) WHERE x.k = {node}.k }} > 1",
        )

    def where(self) -> str:
        return self.one("", f" WHERE {self.test()}")

    def match(self) -> str:
        return f"{self.one('', '', 'OPTIONAL ')}MATCH {self.pattern()[0]}{self.where()}"

    def items(self, *taken: str) -> tuple[str, Scope]:
        values = [each for each in self.scope.items() if self.random.random() < 0.7]
        values += [(self.number(), "number")] * self.random.randint(not values, 1)
        is_plain = all(kind != "list" for _, kind in values)
        if is_plain and self.of("node") and self.random.random() < 0.4:
            node = self.one("", "DISTINCT ") + self.one(*self.of("node"))
            values += self.random.sample([(f"collect({node})", "list"), ("count(*)", "number")], 1)
        found: Scope = {}
        for value, kind in values:
            is_kept = value in self.scope.keys() - {*found, *taken} and self.random.random() < 0.6
            found[value if is_kept else self.unused(*found, *taken)] = kind
        text = ", ".join(f"{v} AS {name}" for (v, _), name in zip(values, found, strict=True))
        return "DISTINCT " * (is_plain and self.random.random() < 0.15) + text, found

    def projection(self) -> str:
        if self.random.random() < 0.3:
            return f"WITH * WHERE {self.test()}"
        before, (items, found) = self.scope, self.items(*self.imported)
        self.scope = self.imported | found
        # A WHERE also sees the names from before, and its patterns must not meet those.
        where = self.one("", f" WITH * WHERE {self.test()}")
        return f"WITH {items}" + where.removeprefix(
            " WITH *" * ({*before.items()} <= {*found.items()})
        )

    def unwind(self) -> str:
        pattern, end = _Maker(self.random, dict(self.scope), {}).pattern()
        listed = self.one(*self.of("list") * 4, f"[{pattern} | {end}]")
        return f"UNWIND {listed} AS {self.bind('node')}"

    def call(self) -> str:
        seen = {name: kind for name, kind in self.scope.items() if self.random.random() < 0.6}
        is_old = bool(seen) and self.random.random() < 0.4
        inner = _Maker(self.random, dict(seen), {} if is_old else seen)
        body = f"WITH {', '.join(seen)} " * is_old + inner.clauses(self.random.randint(0, 1), 1)
        items, found = inner.items(*self.scope)
        self.scope |= found
        body = " UNION ALL ".join([f"{body} RETURN {items}"] * self.random.choice((1, 1, 1, 2)))
        head = self.one("", "", "", "OPTIONAL ") + "CALL " + f"({', '.join(seen)}) " * (not is_old)
        return f"{head}{{ {body} }}"

    def clauses(self, count: int, depth: int) -> str:
        kinds = [self.match, self.projection] * 2 + [self.unwind] + [self.call] * (not depth)
        return " ".join([self.match(), *(self.random.choice(kinds)() for _ in range(count))])
