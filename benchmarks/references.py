"""Counts the links that an import invents and misses, where the right ones are known.

    python benchmarks/references.py [--schemas 300] [--seed 0] [--list] [DATABASE.sqlite ...]

Each database is written as CSV files, which have no declarations, and the proposed references are
compared with the true ones. The databases are the given SQLite files, which must declare their
foreign keys, and random schemas with the usual traps. A question counts as no link. The script
needs no server, and also runs with the Python of an earlier release.
"""

import argparse
import csv
import re
import sqlite3
import tempfile
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

from rayft.transfer.files import find_files
from rayft.transfer.mapping.options import MappingOptions
from rayft.transfer.mapping.proposal import propose

Link = tuple[str, str, str]  # a table, its column, and the table that it refers to
Columns = dict[str, list[Any]]

# Each noun with its abbreviation.
NOUNS = {
    "customer": "cust", "product": "prod", "invoice": "inv", "supplier": "supp", "race": "race",
    "department": "dept", "project": "proj", "station": "stat", "ticket": "tick", "store": "store",
    "warehouse": "ware", "partner": "partn", "planet": "planet", "course": "course",
    "result": "result", "shipment": "ship", "level": "level", "round": "round", "card": "card",
}  # fmt: skip
ABSENT = ("region", "part", "plan", "session", "batch", "car", "status", "vendor", "group")
AMOUNTS = ("quantity", "position", "rating", "floor", "lead_time", "owner_age", "priority", "level")
STATES = ("AL", "CA", "CO", "DE", "GA", "ID", "IL", "IN", "LA", "MA", "NY", "TX", "WA", "OH")
LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"


@dataclass
class Database:
    """Tables by columns, their true references, and what each randomized column is meant to be."""

    tables: dict[str, Columns] = field(default_factory=dict)
    links: set[Link] = field(default_factory=set)
    kinds: dict[tuple[str, str], str] = field(default_factory=dict)


class Drawing:
    """Draws one schema: a few tables of things, references among them, and traps."""

    def __init__(self, seed: int) -> None:
        self.rng = rng = Random(seed)
        self.database = Database()
        self._style = rng.choice(["snake", "snake", "camel", "pascal"])
        self._plural = rng.choice(["s", "s", ""])
        self._has_plain_ids = rng.random() < 0.4
        self._nouns = [*rng.sample(sorted(NOUNS), rng.randint(3, 6)), "employee"]
        rng.shuffle(self._nouns)
        for place, noun in enumerate(self._nouns):
            ids = self._ids(noun, int(4 * 100 ** rng.random()))
            key = "id" if self._has_plain_ids else f"{noun}_id"
            self._add(noun, key, ids, "key")
            self._add(noun, f"{noun}_name", [f"{noun} named {n}x" for n in range(len(ids))], "text")
            for other in rng.sample(self._nouns[:place], min(place, rng.randint(1, 3))):
                self._refer(noun, other)
        traps = [self._amount, self._absent, self._year, self._codes, self._second_id, self._parent]
        traps += [self._sibling, self._copy, self._extension, self._subtype, self._join]
        for trap in rng.sample(traps, 6):
            trap(rng.choice(self._nouns))

    def _spelled(self, name: str) -> str:
        if self._style == "snake":
            return name
        text = name.title().replace("_", "")
        return text if self._style == "pascal" else text[0].lower() + text[1:]

    def _table(self, noun: str) -> Columns:
        return self.database.tables.setdefault(self._spelled(noun + self._plural), {})

    def _keys(self, noun: str) -> list[Any]:
        return next(iter(self._table(noun).values()))

    def _add(self, noun: str, name: str, cells: Iterable[Any], kind: str, target: str = "") -> None:
        table = self._spelled(noun + self._plural)
        column = self._spelled(name)
        if column not in self._table(noun):
            self._table(noun)[column] = list(cells)
            self.database.kinds[table, column] = kind
            if target:
                self.database.links.add((table, column, self._spelled(target + self._plural)))

    def _fill(
        self, noun: str, name: str, cell: Callable[[], Any], kind: str, target: str = ""
    ) -> None:
        self._add(noun, name, [cell() for _ in self._keys(noun)], kind, target)

    def _ids(self, noun: str, count: int) -> list[Any]:
        rng = self.rng
        form = rng.choice(["counter"] * 5 + ["gaps", "gaps", "offset", "prefix", "sparse", "hex"])
        if form == "gaps":
            return sorted(rng.sample(range(1, count + count // 8 + 2), count))
        if form == "sparse":
            return rng.sample(range(10**5, 10**7), count)
        if form == "hex":
            return [f"x{rng.getrandbits(48):012x}" for _ in range(count)]
        if form == "prefix":
            return [f"{noun[0].upper()}{number:03}" for number in range(1, count + 1)]
        first = rng.choice([101, 1001, 10248]) if form == "offset" else 1
        return list(range(first, first + count))

    def _pick(self, noun: str) -> Callable[[], Any]:
        """Draws keys evenly or with a bias to old rows, perhaps with gaps or stray values."""
        rng = self.rng
        keys = self._keys(noun)
        bias = rng.choice([1, 1, 3])
        gaps = rng.choice([0, 0, 0.2])
        strays = rng.choice([0] * 9 + [0.02])
        return lambda: (
            None
            if rng.random() < gaps
            else rng.randint(5000, 6000)
            if rng.random() < strays
            else keys[int(len(keys) * rng.random() ** bias)]
        )

    def _refer(self, noun: str, other: str) -> None:
        names = {"table's name": f"{other}_id", "bare name": other, "no name": "subject_id"}
        names["qualified"] = f"{self.rng.choice(['main', 'billing', 'first'])}_{other}_id"
        names["abbreviated"] = f"{NOUNS.get(other, 'emp')}_id"
        kinds = ["table's name"] * 12 + ["bare name", "qualified", "abbreviated"] * 2 + ["no name"]
        if other == "employee":
            names["role"] = self.rng.choice(["created_by", "owner_id", "approver"])
            kinds += ["role"] * 10
        kind = self.rng.choice(kinds)
        self._fill(noun, names[kind], self._pick(other), kind, other)

    def _amount(self, noun: str) -> None:
        for name in self.rng.sample(AMOUNTS, 3):
            most = self.rng.choice([3, 5, 10, 30])
            self._fill(noun, name, lambda most=most: self.rng.randint(1, most), "amount")  # type: ignore[misc]

    def _absent(self, noun: str) -> None:
        for name in self.rng.sample(ABSENT, 2):
            most = int(3 * 60 ** self.rng.random())
            self._fill(noun, f"{name}_id", lambda most=most: self.rng.randint(1, most), "absent")  # type: ignore[misc]

    def _year(self, noun: str) -> None:
        self._add("season", "season_id", range(1950, 2025), "key")
        self._fill("season", "motto", self.rng.random, "text")
        self._fill(noun, "birth_year", lambda: self.rng.randint(1950, 2005), "year")
        self._fill(noun, "season", lambda: self.rng.randint(1990, 2024), "bare name", "season")

    def _codes(self, noun: str) -> None:
        rng = self.rng
        codes = {*STATES[:10], *(a + b for a in LETTERS for b in LETTERS if rng.random() < 0.35)}
        self._add("nation", "code", sorted(codes), "key")
        self._add("wing", "code", LETTERS[:6], "key")
        states = rng.sample(STATES, rng.randint(2, 8))
        self._fill(noun, "state", lambda: rng.choice(states), "small code")
        self._fill(noun, "grade", lambda: rng.choice("ABCD"), "small code")
        self._fill(noun, "origin", self._pick("nation"), "no name", "nation")

    def _second_id(self, noun: str) -> None:
        count = len(self._keys(noun))
        name = self.rng.choice([f"legacy_{noun}_id", f"{noun}_no", f"print_{noun}_id", "row_id"])
        self._add(noun, name, self.rng.sample(range(1, count + 1), count), "second id")

    def _parent(self, noun: str) -> None:
        name = self.rng.choice(["parent_id", f"parent_{noun}_id", f"previous_{noun}_id"])
        self._fill(noun, name, self._pick(noun), "own table", noun)

    def _sibling(self, noun: str) -> None:
        """Add a table of other rows of the same kind, which has its own counter."""
        rng = self.rng
        name = rng.choice([f"online_{noun}", f"sprint_{noun}", f"{noun}_draft"])
        keys = self._keys(noun)
        count = max(int(len(keys) * rng.uniform(0.1, 1.3)), 3)
        (key, _), *others = self._table(noun).items()
        self._like(noun, name, key, list(range(1, count + 1)), "own counter")
        for column, cells in others:
            if rng.random() < 0.8:
                self._like(noun, name, column, rng.choices(cells, k=count))
        self._fill(name, "fee", rng.random, "text")

    def _copy(self, noun: str) -> None:
        count = max(len(self._keys(noun)) * self.rng.choice([2, 3]) // 3, 3)
        for place, (column, cells) in enumerate(self._table(noun).items()):
            self._like(noun, f"{noun}_backup", column, cells[:count], "" if place else "copy")

    def _like(self, noun: str, name: str, column: str, cells: list[Any], kind: str = "") -> None:
        """Give the table ``name`` a column that means the same as in the table ``noun``."""
        database = self.database
        old = self._spelled(noun + self._plural)
        new = self._spelled(name + self._plural)
        targets = [to for table, own, to in database.links if (table, own) == (old, column)]
        # A reference within the table might mean either of the two, so it is left out.
        if old not in targets and database.kinds[old, column] != "second id":
            self._table(name)[column] = cells
            database.kinds[new, column] = kind or database.kinds[old, column]
            database.links.update((new, column, target) for target in targets)

    def _extension(self, noun: str, name: str = "") -> None:
        """Add a one-to-one table for all rows, the first ones, or any of them."""
        keys = self._keys(noun)
        some = self.rng.sample(keys, max(len(keys) // 2, 3))
        ids = self.rng.choice([keys, keys[: len(some)], [key for key in keys if key in some]])
        name = name or f"{noun}_detail"
        self._add(name, f"{noun}_id", ids, "one-to-one", noun)
        self._fill(name, "weight", self.rng.random, "text")

    def _subtype(self, noun: str) -> None:
        self._extension(noun, f"special_{noun}")

    def _join(self, noun: str) -> None:
        other = self.rng.choice([one for one in self._nouns if one != noun])
        draws = range(self.rng.randint(5, 300))
        pairs = dict.fromkeys(
            (self.rng.choice(self._keys(noun)), self.rng.choice(self._keys(other))) for _ in draws
        )
        for end, cells in zip((noun, other), zip(*pairs, strict=True), strict=True):
            self._add(f"{noun}_{other}", f"{end}_id", cells, "table's name", end)


def declared(path: Path) -> Database:
    """Read an SQLite file, with its foreign keys of one column as the true references."""
    found = Database()
    keys = (
        """SELECT "from", "table" FROM pragma_foreign_key_list(?) GROUP BY id HAVING count() = 1"""
    )
    with closing(sqlite3.connect(path)) as source:
        for (table,) in source.execute("SELECT name FROM sqlite_master WHERE type = 'table'"):
            cursor = source.execute(f'SELECT * FROM "{table}"')
            header = [column[0] for column in cursor.description]
            rows = cursor.fetchall()
            found.tables[table] = {name: [r[n] for r in rows] for n, name in enumerate(header)}
            found.links.update((table, *link) for link in source.execute(keys, [table]))
    return found


def proposed(database: Database) -> set[Link]:
    """The references of one column that an import of the tables as CSV files would make."""
    return made_and_offered(database)[0]


def made_and_offered(database: Database) -> tuple[set[Link], set[Link]]:
    """The links that an import makes, and those to other tables that its notes offer."""
    with tempfile.TemporaryDirectory() as folder:
        for name, columns in database.tables.items():
            with Path(folder, f"{name}.csv").open("w", newline="", encoding="utf-8") as file:
                csv.writer(file).writerows([columns, *zip(*columns.values(), strict=True)])
        options = MappingOptions(decimal=".", dates="dmy")
        tables = find_files([Path(folder)], [], [], options).tables
        while questions := (proposal := propose(tables, options)).questions:
            for question in questions:
                options = options.answered(question.choices[-1])
    owners = {mapping.labels[0]: table.name for table, mapping in proposal.tables if mapping.labels}
    flags = (text for doubt in proposal.doubts for one in doubt.choices for _, text in one.flags)
    parts = (re.split("[.=]", str(text)) for text in flags)
    offered = {(part[0], part[1], owners[part[2]]) for part in parts if part[2] in owners}
    made = {
        (table.name, one.columns[0], owners[one.label])
        for table, mapping in proposal.tables
        for one in (*mapping.ends, *mapping.references)
        if len(one.columns) == 1 and one.label in owners
    }
    return made, offered


def report(title: str, databases: Iterable[Database], lists: bool) -> None:
    totals: Counter[str] = Counter()
    kinds: Counter[str] = Counter()
    for number, database in enumerate(databases):
        found, offered = made_and_offered(database)
        totals.update(needless=len(offered - database.links), right=len(offered & database.links))
        totals.update(true=len(database.links), made=len(found))
        faults = {"invented": found - database.links, "missed": database.links - found}
        for fault, links in faults.items():
            totals[fault] += len(links)
            for table, column, target in sorted(links):
                kind = database.kinds.get((table, column), "")
                kinds[f"{fault}: {kind}"] += bool(kind)
                if lists:
                    print(f"  {number} {fault}: {table}.{column} -> {target} {kind}")
    invented = totals["invented"] / max(totals["made"], 1)
    missed = totals["missed"] / max(totals["true"], 1)
    print(
        f"{title}: {totals['invented']} of {totals['made']} links are invented ({invented:.1%}), "
        f"{totals['missed']} of {totals['true']} true ones are missed ({missed:.1%}). "
        f"Notes offer {totals['right']} of those, and {totals['needless']} wrong ones"
    )
    for kind, count in sorted((+kinds).items()):
        print(f"  {count:5} {kind}")


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("databases", nargs="*", type=Path, help="SQLite files with foreign keys")
    parser.add_argument("--schemas", type=int, default=300, help="how many schemas to draw")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first schema")
    parser.add_argument("--list", action="store_true", help="name each wrong or missing link")
    flags = parser.parse_args(arguments)
    for path in flags.databases:
        report(path.name, [declared(path)], flags.list)
    if seeds := range(flags.seed, flags.seed + flags.schemas):
        drawn = (Drawing(seed).database for seed in seeds)
        report(f"{len(seeds)} drawn schemas", drawn, flags.list)


if __name__ == "__main__":
    main()
