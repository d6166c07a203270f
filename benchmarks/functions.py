"""Time every function, and the procedures of values: ``python benchmarks/functions.py [PATTERN]``.

The engine alone, in processor time. Each call runs on many rows of small values, and on one row of
large values, and then on ten times as much. Its arguments follow from the signature that
``SHOW FUNCTIONS`` or ``SHOW PROCEDURES`` gives, unless ``CALLS`` has them. The slowest calls come
first. A growth of 10 is linear, and 0 stands for a value beyond the function's limit.
"""

import json
import re
import sys
import time
import timeit
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from rayft.graph.cypher.runtime.budget import QueryLimits
from rayft.graph.engine import Engine, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import IdAllocator, Root

ROWS = 500
ITEMS = 1_000
_SMALL_ITEMS = 5
_WORDS = ["alder", "Birch", "cedar", "dune", "Élan", "fern", "grove", "heath", "iris", "kelp"]
_PROCEDURES = re.compile(r"(apoc\.(coll|text)|collections|date|text|util_module)\.")
# These need a trigger, a file or a projection, or have a syntax of their own.
_LEFT_OUT = re.compile(r"apoc\.trigger|gds\.graph|gds\.util\.nodeProperty|file$|linenumber|exists$")

# With the arguments that follow from their signatures, the results of these grow with the square.
_ONLY_GIVEN = ("apoc.text.random", "apoc.coll.combinations")

_LOAD = """
UNWIND $rows AS row CREATE (n:Row)-[:R]->(:End) SET n = row
SET n.at = datetime({epochSeconds: row.seconds, timezone: 'Europe/Berlin'})
SET n.day = date(n.at), n.span = duration({seconds: row.id}), n.iso = toString(n.at),
    n.local = localdatetime(n.at), n.place = point({latitude: row.x, longitude: row.x}),
    n.stamp = apoc.date.format(row.seconds, 's'), n.base64 = apoc.text.base64Encode(row.text),
    n.packed = apoc.util.compress(row.text), n.uuid = randomUUID()
"""
# The first and the second argument of each type.
_BY_TYPE = {
    "ANY": ("n.text", "n.word"),
    "BOOLEAN": ("n.id < 0", "true"),
    "DATE": ("n.at",),
    "FLOAT": ("n.x", "0.5"),
    "INTEGER": ("n.id", "2"),
    "LIST<ANY>": ("n.words", "n.others"),
    "LIST<INTEGER": ("n.numbers", "n.numbers"),
    "LIST<LIST<ANY>>": ("n.pairs", "n.pairs"),
    "LIST<MAP>": ("n.maps",),
    "LIST<NODE>": ("[x IN n.numbers | n]",),
    "LIST<STRING>": ("n.words", "n.words"),
    "MAP": ("n.map", "n.map"),
    "NODE": ("n", "m"),
    "PATH": ("p", "p"),
    "POINT": ("n.place", "n.place"),
    "RELATIONSHIP": ("r",),
    "STRING": ("n.text", "'e'"),
    "VECTOR": ("vector(n.numbers, size(n.numbers), FLOAT32)",) * 2,
}
_PAIR = "n.text, n.other"
_INSTANTS = ("n.iso", "n.at", "{year: 2000 + n.id % 30, month: 1 + n.id % 12, day: 1 + n.id % 28}")
# The arguments of the calls whose names match. The first match counts.
CALLS: dict[str, tuple[str, ...]] = {
    "all|any|none|single": ("x IN n.numbers WHERE x > 5",),
    "reduce": ("s = 0, x IN n.numbers | s + x", "s = '', x IN n.words | s + x"),
    "allReduce": ("s = 0, x IN n.numbers | s + x, s >= 0",),
    r".*\.(realtime|statement|transaction)|timestamp": ("",),
    r".*\.truncate": ("'day', n.at",),
    "date": ("left(n.iso, 10)", "left(n.iso, 10), 'yyyy-MM-dd'", *_INSTANTS[1:]),
    "datetime|zoned_datetime": (*_INSTANTS, "{epochMillis: n.seconds}"),
    "local_?datetime": ("left(n.iso, 19)", "n.stamp, 'yyyy-MM-dd HH:mm:ss'", *_INSTANTS[1:]),
    "local_?time|(zoned_)?time": ("right(n.stamp, 8)", "n.at"),
    "duration": ("{days: n.id, hours: 3}", "'P' + n.id + 'DT3H'"),
    r"duration[._].*": ("n.day, date('2030-01-01')", "n.at, datetime('2030-01-01T00:00Z')"),
    "format|apoc.temporal.format": ("n.at, 'dd MMM yyyy HH:mm'", "n.day, 'dd.MM.yyyy'"),
    "apoc.temporal.formatDuration": ("n.span, 'HH:mm:ss'",),
    "(apoc.)?date.(add|convert)": ("n.seconds, 's', 1, 'd'", "n.seconds, 's', 'd'"),
    "(apoc.)?date.(format|toISO8601)": ("n.seconds, 's'",),
    "(apoc.)?date.(fields|parse|toYears)|.*toZonedTemporal": ("n.stamp",),
    "apoc.date.convertFormat": ("n.stamp, 'yyyy-MM-dd HH:mm:ss'",),
    "apoc.date.fromISO8601": ("replace(n.stamp, ' ', 'T') + 'Z'",),
    "toString": ("n.id", "n.x", "n.at", "n.span"),
    "to(Integer|Int|Float)(OrNull)?|.*number.(parse.*|exact.to[FI].*)": ("n.digits",),
    "to(Integer|Float|String|Boolean)List": ("n.numbers",),
    ".*exact.(add|sub|mul|div)": ("n.digits, '2.5'",),
    "apoc.number.format": ("n.x * 1e6", "n.x * 1e6, '#,##0.00', 'de'"),
    ".*arabicToRoman|apoc.text.code|apoc.agg.median|.*asNode": ("id(n)",),
    ".*romanToArabic": ("apoc.number.arabicToRoman(n.id)",),
    "apoc.bitwise.op": ("n.id, '&', 5",),
    "vector_distance": (", ".join([*_BY_TYPE["VECTOR"], "COSINE"]),),
    ".*([dD]istance|Similarity|fuzzyMatch|Cleaned|Delta)": (_PAIR, "n.place, n.place"),
    ".*(text.(reg)?[rR]eplace|regexReplace)": ("n.text, '([a-e])r', '$1'",),
    ".*text.(split|regexGroups.*)": ("n.text, '(?<v>[aeiou]) '",),
    ".*text.format": ("'%s has %05d and %.2f', [n.text, n.id, n.x]",),
    ".*base64(Url)?Decode": ("n.base64",),
    "apoc.util.decompress": ("n.packed",),
    "apoc.text.random": ("size(n.text)",),
    "(apoc.)?convert.(toJson|to_json|toSortedJsonMap|to_?[mM]ap)|.*toCypher|.*r.types": ("n.map",),
    ".*(from_?[jJ]son_?[mM]ap|str2object)": ("n.json",),
    ".*from_?[jJ]son_?[lL]ist": ("'[' + n.json + ']'",),
    ".*getJsonProperty.*": ("n, 'json'",),
    "apoc.convert.to(List|Set)|util_module.md5": ("n.words",),
    ".*(toNode|isDeleted|any.properties)": ("n",),
    ".*(toNodeList|toRelationship.*)": ("[n]", "r"),
    ".*(any.property|label.exists)": ("n, 'word'",),
    ".*asNodes": ("[id(n)]",),
    ".*(coll|collections).flatten": ("n.pairs",),
    ".*(coll|collections).(sort|max|min|to_?[sS]et|distinct)": ("n.words", "n.mixed", "n.pairs"),
    ".*sort(Maps|Nodes)|.*groupBy.*": ("n.maps, 'key'", "[x IN n.numbers | n], 'id'"),
    ".*sortMulti": ("n.maps, ['key', '^value']",),
    ".*combinations": ("n.words, 1",),
    ".*(from_?[vV]alues)": ("n.words + n.words",),
    ".*setValues": ("n.map, n.words + n.words",),
    "apoc.map.get": ("n.map, n.word",),
    "apoc.map.updateTree": ("{children: n.maps}, 'key', [x IN n.words | [x, {seen: true}]]",),
    ".*runFirstColumn.*": ("'RETURN $x + 1', {x: n.id}",),
    ".*uuidHexToBase64|uuid": ("n.uuid",),
    ".*uuidBase64ToHex": ("apoc.create.uuidHexToBase64(n.uuid)",),
    ".*SignificantBits": ("uuid(n.uuid)",),
    ".*nodes.relationship.*": ("[n]",),
    "apoc.path.combine|path.combine": ("p, apoc.path.create(m)",),
    "point": ("{latitude: n.x, longitude: n.x}",),
    "range": ("1, size(n.words)",),
    "counter": ("'c', 0",),
    "assert": ("n.id >= 0",),
    "property_exists": ("n, word",),
    "(math.)?round": ("n.x", "n.x, 2", "n.x, 2, 'HALF_EVEN'"),
    "vector": ("n.numbers, size(n.numbers), FLOAT32",),
    "vector_norm": ("vector(n.numbers, size(n.numbers), FLOAT32), EUCLIDEAN",),
    "vector.similarity.*|.*cosine_similarity": ("n.numbers, n.numbers",),
}


class Graph:
    """A graph of ``rows`` nodes, whose texts, lists and maps have ``items`` items."""

    def __init__(self, rows: int, items: int) -> None:
        self._engine = Engine()
        self._root = Root.empty()
        self._ids = IdAllocator(0, 0)
        self._random = Random(1)
        self.run(_LOAD, rows=[self._row(number, items) for number in range(rows)])

    def _row(self, number: int, items: int) -> dict[str, Any]:
        draw = self._random
        words = [f"{draw.choice(_WORDS)}{draw.randrange(10**6)}" for _ in range(items)]
        numbers = [draw.randrange(1, 100) for _ in words]
        entries = dict(zip(words, numbers, strict=True))
        text = " ".join(draw.choices(_WORDS, k=items))
        return {
            "id": number,
            "x": draw.random(),
            "digits": str(draw.randrange(10**6)),
            "seconds": draw.randrange(16 * 10**8, 18 * 10**8),
            "word": words[-1],
            "text": text,
            "other": text[::-1],
            "words": words,
            "others": draw.sample(words, items),
            "numbers": numbers,
            "mixed": [each / 2 if each % 2 else each for each in numbers],
            "pairs": [list(pair) for pair in entries.items()],
            "map": entries,
            "maps": [{"key": key, "value": value} for key, value in entries.items()],
            "json": json.dumps(entries),
        }

    def run(self, text: str, **parameters: Any) -> list[Any]:
        transaction = Transaction(
            self._engine,
            self._root,
            self._ids,
            now=time.time_ns(),
            random=self._random,
            limits=QueryLimits(nested_properties=True),
        )
        return list(transaction.run(self._engine.prepare(text), parameters).rows())

    def seconds(self, text: str) -> float:
        """The better of two runs. The first includes planning."""
        return min(timeit.repeat(lambda: self.run(text), "", time.process_time, 2, 1))


def _arguments(name: str, described: list[dict[str, Any]]) -> Iterator[str]:
    """Yield the lists of arguments to try, and last the one that follows from the signature."""
    yield from next((given for names, given in CALLS.items() if re.fullmatch(names, name)), ())
    types = [each["type"].split(" | ")[0] for each in described if "default" not in each]
    if name not in _ONLY_GIVEN:
        yield ", ".join(_BY_TYPE.get(kind, ("null",))[-bool(at)] for at, kind in enumerate(types))


def _statements(graph: Graph, wanted: str) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the name of each function and procedure, with a statement for each call of it."""
    for kind in ("FUNCTIONS", "PROCEDURES"):
        shown = graph.run(f"SHOW {kind} YIELD name, argumentDescription, returnDescription")
        for name, described, results in shown:
            if _LEFT_OUT.match(name) or not re.search(wanted, name):
                continue
            calls = [f"{name}({arguments})" for arguments in _arguments(name, described)]
            if kind == "FUNCTIONS":
                yield name, {call: f"WITH {call} AS v RETURN count(v)" for call in calls}
            elif _PROCEDURES.match(name):
                tail = f"YIELD {results[0]['name']} AS v RETURN count(v)"
                yield name, {f"CALL {call}": f"CALL {call} {tail}" for call in calls}


def _timed(graphs: list[Graph], tail: str) -> list[float]:
    """Time a statement on each graph, up to the first on which it fails."""
    start = "p = (n:Row)-[r]->(m)" if re.search(r"[(\[ ][pmr][,)]", tail) else "(n:Row)"
    times = []
    for graph in graphs:
        try:
            times.append(graph.seconds(f"MATCH {start} {tail}"))
        except GraphError:
            break
    return times


def main() -> None:
    sizes = [(ROWS, _SMALL_ITEMS), (10 * ROWS, _SMALL_ITEMS), (1, ITEMS), (1, 10 * ITEMS)]
    graphs = [Graph(*size) for size in sizes]
    lines = []
    failed = []
    for name, statements in _statements(graphs[0], sys.argv[1] if sys.argv[1:] else ""):
        # The first run loads modules, and shows whether the arguments fit.
        fitting = {call: tail for call, tail in statements.items() if _timed(graphs[:1], tail)}
        if not fitting:
            failed.append(name)
        for call, tail in fitting.items():
            few, many, small, large = [*_timed(graphs, tail), 0.0, 0.0, 0.0, 0.0][:4]
            line = f"| {1e6 * many / (10 * ROWS):.2f} | {many / (few or 1):.0f} "
            line += f"| {1e3 * large:.2f} | {large / (small or 1):.0f} | `{call}` |"
            lines.append((many, line))
    print("| µs a row | growth | ms for a large value | growth | call |\n|---|---|---|---|---|")
    print("\n".join(line for _, line in sorted(lines, reverse=True)))
    print("Not timed:", ", ".join(failed) or "none")


if __name__ == "__main__":
    main()
