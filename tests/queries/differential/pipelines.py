"""Random reads of several clauses, which use a few names again and again with other meanings.

Each variable has a name of its own, such as ``a_17``. Without the numbers the statement means the
same, but its variables shadow one another, and a rewrite can confuse them.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import count
from random import Random
from string import ascii_letters

__all__ = ["RANK", "pipeline", "with_few_names"]

# If a statement has this column, an early clause sorts by it, and it comes first in the result.
RANK = "rank"
_NAMES = "abcd"
Scope = dict[str, str]  # the kind of each variable: a node, a number, or a list of nodes


def pipeline(random: Random) -> str:
    """A statement whose rows, taken as a bag, do not depend on any order that it leaves open."""
    maker = _Maker(random, count(), {}, {})
    text = maker.match()
    if maker.chance(0.25):
        text += f" WITH *, coalesce({maker.number()}, 0) AS {RANK} ORDER BY {RANK}"
        maker.carried = f"{RANK}, "
    text += maker.clauses(random.randint(1, 4))
    items, found = maker.items(kinds=("number",))
    return f"{text} RETURN {items}{maker.first_rows(items, found)}"


def with_few_names(text: str) -> str:
    return re.sub(r"_\d+", "", text)


@dataclass
class _Maker:
    random: Random
    numbers: Iterator[int]
    scope: Scope
    imported: Scope
    reserved: tuple[str, ...] = ()  # variables that are not read, and that a pattern would meet
    carried: str = ""  # the items that each projection begins with
    depth: int = 0

    def one(self, *choices: str) -> str:
        return self.random.choice(choices)

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def of(self, kind: str) -> list[str]:
        return [name for name, own in self.scope.items() if own == kind]

    def unused(self, *taken: str) -> str:
        letters = (*self.random.sample(_NAMES, len(_NAMES)), *ascii_letters)
        letter = next(each for each in letters if all(each != name[0] for name in taken))
        return f"{letter}_{next(self.numbers)}"

    def bind(self, kind: str) -> str:
        self.scope[name := self.unused(*self.scope, *self.reserved)] = kind
        return name

    def inner(self, **own: str) -> _Maker:
        """The maker of a nested expression, whose ``own`` variables shadow those around it."""
        return replace(self, scope=_shadowed(self.scope, own), carried="", depth=self.depth + 1)

    def number(self) -> str:
        if self.depth < 2 and self.chance(0.1 if self.depth else 0.25):
            return self.nested_number()
        found = self.of("number") + [f"{name}.{key}" for name in self.of("node") for key in "ik"]
        found += [f"size({name})" for name in self.of("list")]
        return self.one("$x", *found, *found)

    def nested_number(self) -> str:
        if self.chance(0.6):
            return self.number_of(self.nodes())
        inner = self.inner()
        if self.chance(0.3):
            return f"COUNT {{ {inner.pattern()[0]}{inner.where()} }}"
        if self.chance(0.3):
            pattern, end = inner.pattern()
            return f"head([{pattern} WHERE {end}.i = 1 | {end}]).k"
        inner.imported = dict(self.scope)
        body = inner.match() + inner.clauses(self.random.randint(0, 1))
        value, name = inner.number(), inner.bind("number")
        body += f" RETURN {value} AS {name}"
        return self.one(f"COUNT {{ {body} }}", f"COLLECT {{ {body} ORDER BY {name} }}[0]")

    def number_of(self, nodes: str) -> str:
        each = self.unused()
        if self.chance(0.7):
            return f"size([{each} IN {nodes} WHERE {self.inner(**{each: 'node'}).test()}])"
        total = self.unused(each)
        inner = self.inner(**{each: "node", total: "total"})
        return f"reduce({total} = 0, {each} IN {nodes} | {total} + {inner.number()})"

    def nodes(self) -> str:
        pattern, end = self.inner().pattern()
        single = [f"[{name}]" for name in self.of("node")[:1]]
        return self.one(*self.of("list") * 4, *single, f"[{pattern} | {end}]")

    def pattern(self) -> tuple[str, str]:
        """A pattern and its new end."""
        first = self.one(*self.of("node")) if self.of("node") else self.bind("node")
        step = self.one(
            "-->", "<--", "--", "-[:R]->", "-[*2]->", "-[:S*0..1]-", "-[*1..2]->", "-->()<--"
        )
        back = f"--({self.one(*self.of('node'))})" * self.chance(0.1)
        end = self.bind("node")
        return f"({first}){step}({end}{self.one(':A', ' {k: 2}') * self.chance(0.2)}){back}", end

    def test(self) -> str:
        nodes, inner, each = self.of("node"), self.inner(), self.unused()
        if not nodes or self.chance(0.4):
            return f"{self.number()} {self.one('=', '<=', '<=', '<>')} {self.number()}"
        node = self.one(*nodes, nodes[-1])
        if self.depth > 1 or self.chance(0.5):
            return self.one(
                f"{node} IS {self.one('', 'NOT ')}NULL",
                f"({node}.k > 0 OR {self.number()} = 1)",
                f"{node} = {self.one(*nodes)}",
                f"NOT {node}.k IN []",
                f"({node})-->()",
            )
        pattern, end = inner.pattern()
        return self.one(
            f"EXISTS {{ MATCH {pattern} WHERE {inner.test()} RETURN {end} }}",
            f"any({each} IN {self.nodes()} WHERE {self.inner(**{each: 'node'}).test()})",
            f"size([{pattern} | {end}.k]) > 1",
            f"COUNT {{ ({end}) WHERE {end}.k = {node}.k }} > 1",
        )

    def where(self) -> str:
        return f" WHERE {self.test()}" if self.chance(0.35) else ""

    def match(self) -> str:
        return f"{self.one('', '', 'OPTIONAL ')}MATCH {self.pattern()[0]}{self.where()}"

    def aggregate(self, keys: list[str]) -> tuple[str, str]:
        """An item that aggregates, and its kind. It may also read keys and imported variables."""
        once, node = self.one("", "", "DISTINCT "), self.one(*self.of("node"))
        if self.chance(0.3):
            return f"collect({once}{node})", "list"
        beside = replace(self, scope=self.imported | {key: self.scope[key] for key in keys})
        beside.reserved += (*self.scope,)
        return self.one(
            f"count({self.one('*', once + node)})",
            f"{self.one('sum', 'min', 'max', 'count')}({once}{self.number()})",
            f"toInteger(64 * avg({once}{self.number()}))",
            f"count(*) + {beside.number()}",
            f"size([{beside.number()}, count(*)])",
            beside.number_of(f"collect({once}{node})"),
        ), "number"

    def items(
        self, *taken: str, kinds: tuple[str, ...] = ("list", "node", "number")
    ) -> tuple[str, Scope]:
        values = [(n, kind) for n, kind in self.scope.items() if kind in kinds and self.chance(0.7)]
        keys = [name for name, _ in values]
        values += [(self.number(), "number") for _ in range(self.random.randint(not values, 1))]
        is_plain = all(kind != "list" for _, kind in values)
        if is_plain and self.of("node") and self.chance(0.4):
            more = [self.aggregate(keys) for _ in range(self.random.randint(1, 2))]
            if more := [each for each in more if each[1] in kinds]:
                values = values[: len(keys) + self.chance(0.5)] + more
        found: Scope = {}
        for value, kind in values:
            is_free = value in self.scope and all(value[0] != n[0] for n in (*found, *taken))
            found[value if is_free and self.chance(0.6) else self.unused(*found, *taken)] = kind
        text = ", ".join(f"{v} AS {name}" for (v, _), name in zip(values, found, strict=True))
        return "DISTINCT " * (is_plain and self.chance(0.15)) + self.carried + text, found

    def first_rows(self, items: str, found: Scope) -> str:
        if self.carried or "list" in found.values() or self.chance(0.75):
            return ""
        keys = [_sort_key(name, found[name], items) + self.one("", " DESC") for name in found]
        return f" ORDER BY {', '.join(keys)}{self.one('', ' SKIP 1', ' LIMIT 3', ' LIMIT 3')}"

    def projection(self) -> str:
        if self.chance(0.25):
            return f"WITH * WHERE {self.test()}"
        before, (items, found) = self.scope, self.items(*self.imported, *self.reserved)
        self.scope = self.imported | found
        cut = self.first_rows(items, found)
        # A WHERE also sees the variables from before, unless rows have been merged.
        own = replace(self, reserved=(*self.reserved, *before))
        if not cut and not re.search(r"DISTINCT|(count|collect|sum|min|max|avg)\(", items):
            own.scope = _shadowed(before, self.scope)
        return f"WITH {items}{cut}{own.where()}"

    def unwind(self) -> str:
        return f"UNWIND {self.nodes()} AS {self.bind('node')}"

    def call(self) -> str:
        seen = {name: kind for name, kind in self.scope.items() if self.chance(0.6)}
        is_old = bool(seen) and self.chance(0.4)
        inner = _Maker(self.random, self.numbers, dict(seen), {} if is_old else seen, depth=1)
        body = f"WITH {', '.join(seen)} " * is_old + inner.match()
        body += inner.clauses(self.random.randint(0, 2))
        items, found = inner.items(*self.scope)
        self.scope |= found
        body += f" RETURN {items}{inner.first_rows(items, found)}"
        body = " UNION ALL ".join([body] * self.random.choice((1, 1, 1, 2)))
        head = self.one("", "", "", "OPTIONAL ") + "CALL " + f"({', '.join(seen)}) " * (not is_old)
        return f"{head}{{ {body} }}"

    def clauses(self, number: int) -> str:
        kinds = [self.match] * 2 + [self.projection] * 3 + [self.unwind]
        kinds += [self.call] * (not self.depth)
        return "".join(f" {self.random.choice(kinds)()}" for _ in range(number))


def _sort_key(name: str, kind: str, items: str) -> str:
    if kind != "node":
        return name
    # A whole key that repeats an item means that item's column, even if its variable is shadowed.
    shadowed = {*re.findall(rf"\b({name[0]}_\d+)\.i AS ", items)} - {name}
    return f"{name}.i + 0" if shadowed else f"{name}.i"


def _shadowed(around: Scope, own: Scope) -> Scope:
    letters = {name[0] for name in own}
    return {name: kind for name, kind in around.items() if name[0] not in letters} | own
