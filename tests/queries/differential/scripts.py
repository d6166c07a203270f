"""Random scripts for ``compare.py``: a graph with a history, and statements on it.

Each node has a unique number ``i``, and each relationship a unique number ``j``.
"""

from functools import partial
from itertools import islice, repeat
from math import inf, nan

from neo4j.spatial import CartesianPoint
from neo4j.time import Date, DateTime, Duration

from tests.queries.differential.compare import Statement
from tests.queries.differential.counted import counted_read
from tests.queries.differential.forms import FORMS
from tests.queries.differential.ordered import ordered_read
from tests.queries.differential.pipelines import RANK, pipeline, with_few_names
from tests.queries.differential.queries import Maker
from tests.queries.differential.restricted_statements import SEARCH_INDEXES, formed
from tests.queries.differential.shapes import shaped

_SMALL = {"k": [0, 1, 2, 2], "s": ["", "a", "b", "ab", "ba"]}
_AWKWARD = {
    "n": [0, 1, -1, 255, 256, 2**31, -(2**31) - 1, 2**53, 2**53 + 1, 2**63 - 1, -(2**63)],
    "f": [0.0, -0.0, 0.1, 0.7, 0.1 + 0.2, 0.3, 1.0, 5e-324, 2.0**53, 2.0**63, inf, -inf, nan],
    "t": ["red", "Red green", "blue red red", "a\0", "a", "İß", "ΑΣ", "\U0001f333", "green " * 30],
    "d": [Date(1, 1, 1), Date(1969, 12, 31), Date(2024, 2, 29), Date(9998, 12, 31)],
    "l": [[], [1], [1, 2], [2, 1, 2], [0.1, 0.7], ["a", ""], [2**53 + 1], [*range(12)]],
    "m": [1, 1.0, True, False, "1", [1], 2**53 + 1, 2.0**53, Duration(days=1), DateTime(1, 2, 3)],
    "p": [CartesianPoint((x / 10, 0.7)) for x in (-7, 0, 1, 3, 30)],
    "v": [[0.1, 0.7], [1.0, 0.0], [-0.3, 1e-9], [3.0, 4.0], [3.0, 4.1]],
}
_CREATE = "UNWIND $rows AS row CREATE (n:$(row[0])) SET n = row[1]"
_LINK = (
    "UNWIND $rows AS row MATCH (a {i: row[0]}) MATCH (b {i: row[1]}) WITH * ORDER BY row[3].j"
    " CREATE (a)-[r:$(row[2])]->(b) SET r = row[3]"
)
_CHANGES = (
    "MATCH (n {i: $some[0]}) DETACH DELETE n",
    "MATCH ()-[r]->() WHERE r.j IN $some[..3] DELETE r",
    "MATCH ()-[r]->() WHERE r.j IN $some SET r.w = 3 - r.w",
    "MATCH (n) WHERE n.i IN $some SET n:<label> REMOVE n:<label>",
    *["UNWIND $some AS i MATCH (n {i: i}) SET n += $values[i % 3]"] * 2,
)
_PIPELINE_LENGTH_MAX = 500  # longer statements may have millions of rows

_formed = partial(formed, texts=FORMS)


def _script(rng, statements, values=_SMALL):
    """Build a graph in batches, and change it between the statements."""
    count, nulls = rng.choice([rng.randint(3, 9), 20, 24, 32, 48]), rng.choice([0, 0.2, 0.2, 0.6])
    links, kept = 0, partial(Statement, is_kept=True)

    def properties():
        return {k: None if rng.random() < nulls else rng.choice(v) for k, v in values.items()}

    def linked(size):
        nonlocal links
        rows, span = [], rng.choice([3, count])
        for j in range(links, links := links + size):
            a = rng.randrange(count) if rng.random() < 0.9 else 1
            b = (a + rng.randint(-span, span)) % count
            rows.append([a, b, rng.choice("RRS"), {"j": j, "w": rng.randint(0, 3)}])
        return kept(_LINK, {"rows": rows})

    numbers = iter(range(count))
    while batch := [*islice(numbers, rng.choice([1, 5, 12, 30]))]:
        shares = {label: rng.choice([0.1, 0.5, 0.5, 1]) for label in "ABC"}
        labels = [[label for label in shares if rng.random() < shares[label]] for _ in batch]
        rows = [[own, {"i": i, **properties()}] for own, i in zip(labels, batch, strict=True)]
        yield kept(_CREATE, {"rows": rows})
    yield from (linked(size) for size in (count, rng.randint(0, 8), 1))
    for statement in statements:
        if rng.random() < 0.2:
            given = {"some": rng.sample(range(count), rng.choice([1, 3, count // 2]))}
            given["values"] = [properties() for _ in range(3)]
            change = kept(_formed(rng, rng.choice(_CHANGES)), given)
            yield change if rng.random() < 0.8 else linked(2)
        yield statement


def queries(rng):
    makers = [lambda rng: Maker(rng).read()] * 3 + [lambda rng: Maker(rng).write(), shaped]
    makers += [ordered_read] * 3
    return _script(rng, [Statement(make(rng), {"x": rng.randint(0, 6)}) for make in makers * 3])


def pipelines(rng):
    texts = (text for text in map(pipeline, repeat(rng)) if len(text) < _PIPELINE_LENGTH_MAX)
    statements = [
        Statement(with_few_names(text), {"x": 2}, [(text, {"x": 2})], is_ranked=RANK in text)
        for text in islice(texts, 16)
    ]
    return _script(rng, statements)


def counted(rng):
    return _script(rng, [Statement(counted_read(rng), is_rounded=True) for _ in range(16)])


def columns(rng):
    """Expressions, groups, joins, sorts and searches over awkward values."""
    statements = []
    for key in rng.choices("nnffttdlmmp", k=40):
        pool = _AWKWARD[key] * 3 + _AWKWARD["m"]
        text = _formed(rng, "<read>").replace("VALUE", _formed(rng, f"<of {key}>"))
        given = {"x": rng.choice(pool), "xs": rng.sample(pool, 5)}
        options = {"has_ties": key in "fm", "is_rounded": "CALL" in text}
        statements.append(Statement(text.replace("KEY", key), given, **options))
    script = [*_script(rng, statements, _SMALL | _AWKWARD)]
    at, indexes = rng.randrange(4), [text for text in SEARCH_INDEXES if "FOR (n:" in text]
    return [*script[:at], *[Statement(text, is_kept=True) for text in indexes], *script[at:]]


def batches(rng):
    """A subquery for each element of a list writes what one statement for each would write."""
    statements = []
    for _ in range(12):
        body, xs = _formed(rng, "<body>"), rng.choices(range(12), k=rng.choice([3, 6, 12]))
        singly = [(f"WITH $x AS x {body}", {"x": x}) for x in xs]
        statements.append(Statement(f"UNWIND $xs AS x CALL (x) {{ {body} }}", {"xs": xs}, singly))
    return _script(rng, statements)


SCRIPTS = (queries, pipelines, counted, columns, batches)
