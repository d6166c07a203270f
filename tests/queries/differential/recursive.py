"""Draws recursive questions for ``compare.py``, whose plain way lists all paths.

The graphs have cycles, loops and parallel relationships. Their weights include zeros, negative
numbers, nulls, a string, and integers that overflow. Floats are tenths, whose sums depend on their
order, and often lie beside a bound. Only totals over many paths may be rounded differently.
"""

from itertools import islice, repeat

from rayft.graph.authorization.privileges import privileges, restrictions_of
from tests.queries.differential.compare import Statement

WEIGHTS = {
    "w": [0, 1, 2, 3, 5],
    "signed": [-3, -1, 0, 2, 4],
    "real": [0.1, 0.2, 0.3, 0.7, 1.1, 0.0],
    "chance": [0.1, 0.3, 0.7, 0.9, 1.0],
    "gaps": [1, 2, 3, None],
    "mixed": [1, 2, 0.1, 0.7],
    "odd": [1, 2, 3, 4, 5, 6, 7, 8, "x", 1 << 62, 1 << 40],
}
FOLDS = [
    *["length(p)"] * 6,
    *["reduce(s = 0, e IN relationships(p) | s + e.KEY)"] * 4,
    *["reduce(s = 1, e IN r | e.KEY * s)"] * 2,
    "size(r)",
    "size(nodes(p))",
    "10 - length(p)",
    "coalesce(length(p), 2)",
    "reduce(s = 0, e IN r | s + e.KEY) + 2 * length(p)",
    "length(p) * 0.5 + reduce(s = 0, n IN nodes(p) | s + n.KEY)",
    "length(p) % 2",
    "size([e IN r WHERE e.w > 1])",
    "reduce(s = 0.5, v IN [e IN r | e.KEY] | v + s)",
    "reduce(s = 0, n IN nodes(p) | s + n.KEY)",
    "reduce(s = a.w, n IN tail(nodes(p)) | s - n.KEY)",
    "reduce(s = b.w, n IN nodes(p)[..-1] | s + n.KEY + 1)",
    "reduce(s = 0, e IN r | CASE WHEN e.w > 1 THEN s + e.KEY ELSE s END)",
    "reduce(s = 99, e IN r | CASE WHEN e.KEY < s THEN e.KEY ELSE s END)",
    "reduce(s = 0, n IN nodes(p) | CASE WHEN s >= n.KEY THEN s ELSE n.KEY END)",
    "reduce(s = 1, e IN r | s * e.w) * b.KEY",
    "a.KEY * reduce(s = 1, e IN r | s * e.w)",
    "b.KEY + reduce(s = 0, e IN r | s + e.w)",
    "reduce(s = 0, e IN r | s + e.w * a.w) / 2.0",
    "reduce(s = 0, e IN r | s + e.KEY) / 2",
    "reduce(s = 0, e IN r | 2 * s + e.w)",
    "reduce(s = 0, e IN r | s + 6 / e.w)",
    "reduce(s = 1.0, e IN r | s * e.KEY / 2)",
    "reduce(s = 9, e IN r | s * e.w / 2)",
    "reduce(s = 1, e IN r | s * e.KEY / 3)",
    "reduce(s = 1, n IN nodes(p) |"
    " CASE WHEN n.w > 1 THEN s / 3 * n.KEY WHEN n.w = 0 THEN -s ELSE s END)",
    "reduce(s = 1, e IN r | s + s * e.KEY)",
    "reduce(s = 0, e IN r | coalesce(toFloat(s) + e.KEY - 0.1, s))",
    "reduce(s = 0.1, e IN r | e.KEY + s + e.chance)",
    "reduce(s = 0.0, e IN r | s + e.KEY) + a.real + b.real",
    "reduce(s = b.KEY, e IN r | s + e.real) + a.KEY",
    "reduce(s = b.real, n IN nodes(p) | s * n.KEY)",
    "reduce(s = 0, e IN r | s + e.KEY) + 0.3 * length(p) + a.real",
    "reduce(s = 0, e IN r | s + e.real + 0.1) + b.KEY + length(p)",
    "apoc.coll.sum([e IN r | e.KEY])",
    "coll.min([e IN r | e.KEY])",
]
PAIRS = "MATCH (a:N WHERE a.id < 8), (b:N WHERE b.id < 8) WITH a, b SKIP 0"
BOUND = [
    *["MATCH (a:N {id: $a})"] * 3,
    "MATCH (a:N)",
    "MATCH (a:N)",
    "MATCH (b:N {id: $b})",
    "MATCH (a:N {id: $a}), (b:N {id: $b})",
    "MATCH (a:N), (b:N {id: $b}) WITH a, b SKIP 0",
    PAIRS,
    "MATCH (a:N) WITH a, a AS b",
    "UNWIND [$a, $a, $b, 99] AS i OPTIONAL MATCH (a:N {id: i}) WITH a",
    "MATCH (:N {id: $a})-[:R*]->(a)",
    "MATCH (a:N) WHERE 6 / (a.w + 1) > 1",
]
HOPS = [*[(1, "")] * 6, (0, ""), (0, ""), (2, ""), (3, ""), (1, 4), (0, 4), (2, 5), (4, 4), (1, 9)]
CONDITIONS = [
    *["true"] * 8,
    "NOT (b)-[:R]->()",
    "b.w > 1",
    "b.id + 0 = $b",
    "b <> a",
    "(b)-[:R*]->(:N {w: 1})",
    "FOLD <= 4",
    "FOLD <= 4",
    "2 < FOLD",
    "FOLD = 3",
    "FOLD <= 0.6",
    "FOLD >= 1.0",
    "all(n IN nodes(p) WHERE single(m IN nodes(p) WHERE m = n))",
    "any(n IN nodes(p) WHERE n.gaps = 2)",
    "NOT a IN nodes(p)[1..] AND NOT 2 IN [n IN nodes(p) | n.gaps]",
    "a IN tail(nodes(p))",
    "all(e IN r WHERE e.w >= a.w)",
    "none(n IN nodes(p) WHERE n.w = 0)",
]
AGGREGATES = [
    *["min(FOLD)", "max(FOLD)", "sum(FOLD)"] * 2,
    "avg(FOLD)",
    "count(*)",
    "count(p)",
    "count(DISTINCT p)",
    "count(b)",
    "count(FOLD)",
    "count(DISTINCT b)",
    "count(DISTINCT a)",
    "count(DISTINCT FOLD)",
    "sum(b.gaps)",
    "avg(a.w)",
]
KEYS = ["", "", "", "a.id,", "a.id,", "b.id,", "a.id, b.id,", "FOLD AS k,"]
ENDINGS = [
    *["RETURN KEYS AGGREGATE AS x"] * 5,
    *["RETURN KEYS AGGREGATE AS x, AGGREGATE AS y"] * 2,
    "WITH a, b, FOLD AS v RETURN a.id, min(v) AS x, max(v) AS y, sum(v * b.w) AS z",
    "WITH b, FOLD AS v WHERE v < 5 RETURN b.id, min(v) AS x",
    "WITH b AS a, a AS b, p, relationships(p) AS r WHERE a.w < 5 RETURN KEYS AGGREGATE AS x",
    "MATCH q = (b)-[:R*]->(c) RETURN KEYS AGGREGATE AS x, max(length(q)) AS y",
    "MATCH (b)-[:S]->(c) RETURN KEYS AGGREGATE AS x",
    "WITH b, min(FOLD) AS v WHERE v <= 2 RETURN b.id, v",
    "MATCH (b)--() RETURN sum(b.w) AS x, avg(FOLD) AS y",
    "RETURN DISTINCT a.id",
    "WITH a, b, p WHERE p IS NULL OR b.w > 1 RETURN count(DISTINCT b) AS x",
    "RETURN p IS NOT NULL AS k, AGGREGATE AS x",
    "WITH a, collect(b) AS l MATCH (n:N) WHERE NOT n IN l RETURN a.id, n.id",
    "WITH collect(b) AS l RETURN any(n IN l WHERE n.w = size(l) % 4) AS x",
    "WITH a, collect(b) + a AS l UNWIND l AS n RETURN count(DISTINCT n) AS x",
    "WITH a, collect(b) + a AS l UNWIND l AS n RETURN count(n) AS x",
    "RETURN size(apoc.coll.toSet(collect(b.KEY))) AS x",
    "WITH b LIMIT 1 RETURN count(*) AS x",
    "RETURN DISTINCT b.id, FOLD AS v",
    *["RETURN FOLD AS v ORDER BY v DIRECTION LIMIT $k"] * 2,
    "RETURN FOLD AS v, a.id AS i, [e IN r | e.id] AS l ORDER BY v DIRECTION, l, i SKIP 1 LIMIT $k",
    "MATCH (b)-[:S]->() RETURN FOLD AS v ORDER BY v DIRECTION LIMIT $k",
    "UNWIND relationships(p) AS e WITH p, sum(e.KEY) AS v RETURN v ORDER BY v DIRECTION LIMIT $k",
    "UNWIND relationships(p) AS e RETURN DISTINCT e.id",
    "UNWIND nodes(p) AS n RETURN a.id, count(DISTINCT n) AS x",
    "UNWIND [n IN tail(nodes(p)) WHERE n.w > 0 | n.id] AS i RETURN DISTINCT i",
    "UNWIND nodes(p) AS n UNWIND r AS e RETURN sum(DISTINCT n.id) AS x, count(DISTINCT e) AS y",
    "UNWIND nodes(p) AS n UNWIND r AS e RETURN DISTINCT n.id, e.id",
    "UNWIND nodes(p) AS n RETURN n.id, count(*) AS x",
    "UNWIND r AS e RETURN a.id, sum(e.w) AS x, count(p) AS y",
    "UNWIND r AS e RETURN sum(DISTINCT b.id) AS x, sum(DISTINCT e.id) AS y",
    "UNWIND nodes(p) AS n RETURN b.id, count(DISTINCT n) AS x",
    "RETURN last(relationships(p)).id AS i, nodes(p)[-2].id AS j, max(length(p)) AS x",
    "RETURN r[0].id AS i, b.id, count(*) AS x",
    "RETURN b.gaps AS v ORDER BY v DIRECTION LIMIT $k",
    "RETURN b.id AS i, FOLD AS v ORDER BY i DIRECTION, v LIMIT $k",
    "MATCH q = (b)<-[:R*]-({id: 1}) RETURN FOLD + length(q) AS v ORDER BY v DIRECTION LIMIT $k",
    "RETURN [e IN r | e.id] AS l",
    "RETURN b.id, length(p) AS n",
]
ENDS = "MATCH (a:N {id: $a}), (b:N {id: $b})"
ROUTE = f"{ENDS} MATCH PATTERN"
COST = "reduce(s = 0, e IN r | s + e.KEY)"
BY_LENGTH = [
    "MATCH (a:N {id: $a}) MATCH p = ANY SHORTEST (a)--+(b) WHERE b.w > 0"
    " RETURN length(p) AS n, b.id AS i ORDER BY n, i LIMIT $k",
    "MATCH (:N {id: $a})-[*WSHORTEST (e, n | e.w * e.w) v]-(b) RETURN v ORDER BY v LIMIT $k",
    f"BOUND MATCH PATTERN WHERE CONDITION RETURN size(r) AS n, {COST} AS v ORDER BY n, v LIMIT $k",
    "BOUND MATCH PATTERN RETURN length(p) AS n, FOLD AS v, b.id AS i ORDER BY n, v, i LIMIT $k",
    "BOUND MATCH PATTERN WHERE CONDITION WITH a, b, p ORDER BY length(p) DIRECTION"
    " RETURN a.id, b.id, length(head(collect(p))) AS n",
    "BOUND MATCH PATTERN WITH b, p, length(p) AS n ORDER BY b.id, n"
    " WITH b.w AS w, collect(nodes(p))[0] AS l RETURN w, size(l) AS n",
    f"{PAIRS} CALL (a, b) {{ MATCH p = (a)-[*]->(m)<-[*]-(b)"
    " RETURN length(p) AS n ORDER BY n LIMIT $k } RETURN a.id, b.id, n",
    f"{PAIRS} WHERE a.id = $a MATCH p = (a)<-[:R*0..]-(m), q = (b)<-[:R*]-(m) WHERE m.w > 0"
    " RETURN length(p) + length(q) AS n, m.id AS i, b.id AS j ORDER BY n, i, j LIMIT $k",
]
EXTREMES = [
    f"MATCH {start} MATCH PATTERN RETURN {keys}, min(FOLD) AS x, max(FOLD) AS y"
    for start in ("(a:N {id: $a})", "(b:N {id: $b})", "(a:N)")
    for keys in ("a.id", "b.id")
]
FORMS = [
    *BY_LENGTH,
    *[f"{ENDS} MATCH p = ALL SHORTEST (a)STEP(b) ENDING"] * 2,
    f"{PAIRS} WHERE a <> b OPTIONAL MATCH p = allShortestPaths((a)-[r*]-(b)) ENDING",
    f"{ROUTE} WITH p LIMIT $k RETURN count(DISTINCT p) AS x",
    "MATCH (a:N {id: $a}) MATCH PATTERN WHERE b.id + 0 = $b RETURN last(nodes(p)).id AS i LIMIT 1",
    "BOUND MATCH (a)-[e:R]->()STEP(b) RETURN DISTINCT e.id, b.id",
    f"{PAIRS} WHERE a.id = $a AND NOT EXISTS {{ (a)-[:R]->()STEP(b) }} RETURN b.id",
    "MATCH (a:N)STEP(b) WHERE (b)-[:R*]->(a) RETURN DISTINCT a.id, b.id",
    "MATCH (a:N)-[e:R]->(b) WHERE EXISTS { (b)STEP(a) } RETURN e.id",
    *["BOUND MATCH PATTERN WHERE CONDITION ENDING"] * 12,
    *["BOUND OPTIONAL MATCH PATTERN WHERE CONDITION ENDING"] * 3,
    "BOUND MATCH PATTERN WHERE CONDITION AND CONDITION ENDING",
    "MATCH (a:N) CALL (a) { MATCH PATTERN WHERE CONDITION RETURN p, r, b } ENDING",
    "MATCH (a:N) CALL (a) { MATCH PATTERN WHERE CONDITION RETURN AGGREGATE AS x } RETURN a.id, x",
    "MATCH (a:N) RETURN a.id, COLLECT { MATCH PATTERN RETURN FOLD AS v ORDER BY v LIMIT $k } AS x",
    "MATCH (a:N) RETURN a.id, COUNT { MATCH PATTERN WHERE CONDITION } AS x",
    "MATCH (a:N) WHERE EXISTS { MATCH PATTERN WHERE CONDITION } RETURN a.id",
    "MATCH p = (a:N)STEP(a) WITH *, a AS b ENDING",
    "MATCH (a:N) WHERE EXISTS { (a)STEP(a) } RETURN a.id",
    "MATCH (a:N)-[:R]->(b)STEP(a) RETURN DISTINCT a.id, b.id",
    "BOUND MATCH p = (a)STEP(m)-[:R*]->(b) RETURN KEYS AGGREGATE AS x",
    "BOUND MATCH (a)STEP(m)-[:R]->()-[:R*0..]->(b) RETURN b.id, count(*) AS x",
    "BOUND MATCH (a)STEP(m)<-[:R*]-(b) RETURN DISTINCT m.id",
    f"{PAIRS} MATCH (a)-[*]->(m)<-[*]-(b) RETURN DISTINCT a.id, b.id, m.id",
    f"{PAIRS} MATCH (a)<-[:R*0..]-(m {{w: 1}})-[:R*0..]->(b) RETURN a.id, b.id, max(m.id) AS x",
    "BOUND MATCH p = (a)-[:R*]-(b) UNWIND tail(nodes(p)) AS n RETURN DISTINCT a.id, n.id",
    f"{PAIRS} WHERE a.id = $a OR b.id = $b MATCH PATTERN RETURN a.id, b.id, min(length(p)) AS x",
    f"{ROUTE} RETURN min({COST}) AS v",
    "MATCH (b:N {id: $b}) MATCH PATTERN RETURN a.id, AGGREGATE AS x",
    "MATCH (a:N {id: $a}) MATCH PATTERN UNWIND nodes(p) AS n RETURN n.id, count(*) AS x",
    *EXTREMES,
    f"{ROUTE} RETURN {COST} AS v ORDER BY v LIMIT $k",
    f"MATCH (a:N {{id: $a}}) MATCH PATTERN WHERE CONDITION RETURN {COST} AS v ORDER BY v LIMIT $k",
    f"MATCH (a:N {{id: $a}}) MATCH PATTERN WHERE {COST} < 3 ENDING",
    "MATCH (a:N)STEP(b)-[:R*0..]->(a) RETURN a.id, b.id, count(*) AS x",
    "BOUND MATCH p = (a)-->()STEP()-[:R]->(b) RETURN KEYS AGGREGATE AS x",
    "BOUND MATCH (a)(()-[:R]->(m)-[:S]->(n) WHERE m.w <> n.w)+(b) RETURN DISTINCT a.id, b.id",
]
# Totals over paths, and the values that are no sequence of operations from the first node on.
ROUNDED_OTHERWISE = [
    *("sum(", "avg(", "2 * length(p)", "length(p) * 0.5", "s + s *", "coalesce(toFloat"),
    *(
        "0.3 * length(p)",
        " + length(p)",
        "s = b.",
        ") * b.",
        "+ reduce(s = 0, e IN r | s + e.w)",
        "* reduce(",
    ),
]


def drawn_graph(rng, count):
    """Most relationships lead to a higher id. The shorter their span, the longer are the paths."""

    def properties(number):
        return {"id": number, **{key: rng.choice(values) for key, values in WEIGHTS.items()}}

    span, back = rng.choice([2, 3, 8]), rng.choice([0, 0.15, 0.4])
    links = []
    for number in range(count + 3):
        low = number * max(count - span, 0) // (count + 2)
        ends = sorted(rng.sample(range(count)[low : low + span], 2))
        ends = rng.choice([ends[::-1], ends[::-1], ends[:1] * 2]) if rng.random() < back else ends
        links.append([*ends, "S" if number < 2 else "R", properties(number)])
    nodes = [*map(properties, rng.sample(range(count), count))]
    for text in (
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
        "UNWIND $nodes AS row CREATE (n:N) SET n = row",
        "UNWIND $links AS l MATCH (a:N {id: l[0]}), (b:N {id: l[1]})"
        " CREATE (a)-[r:$(l[2])]->(b) SET r = l[3]",
        "MATCH (n:N {id: 3}) SET n:Secret",
    ):
        yield Statement(text, {"nodes": nodes, "links": links}, is_kept=True)


def drawn_question(rng, count, folds, keys, forms=FORMS):
    low, high = rng.choice(HOPS)
    left, right = rng.choice([*[("-", "->")] * 5, ("<-", "-"), ("-", "-")])
    types = ":R" if left == right else rng.choice([":R", ":R", ""])
    quantified = f"((u){left}[r{types}]{right}(t) WHERE u.w + t.signed > -2){{{low},{high}}}"
    step = f"{left}[r{types}*{low}..{high}]{right}"
    short = f"{left}[r{types}]{right}{{{low},{high}}}"
    shapes = [*["p = (a)STEP(b)"] * 8, f"p = ACYCLIC (a){short}(b)"]
    shapes += [f"REPEATABLE ELEMENTS p = (a){short}(b)"] * 2 if high == 4 else []
    choices = {
        "BOUND": BOUND,
        "PATTERN": shapes,
        "STEP": [step, step, step, quantified],
        "ENDING": ENDINGS,
        "CONDITION": CONDITIONS,
        "KEYS": KEYS,
        "AGGREGATE": AGGREGATES,
        "DIRECTION": ["ASC", "DESC"],
        "FOLD": rng.choices(folds, k=2),
        "KEY": [rng.choice(keys)],
    }
    text = rng.choice(forms)
    for word, options in choices.items():
        while word in text:
            text = text.replace(word, rng.choice(options), 1)
    text = text.replace("$k", rng.choice(["$k", "1"]))
    parameters = {
        "a": rng.randrange(3),
        "b": rng.randrange(2, count),
        "k": rng.choice([0, 1, 1, 3, 9]),
    }
    return text.replace(" WHERE true AND", " WHERE").replace(" WHERE true", ""), parameters


def _is_rounded(text):
    return any(word in text.replace("coll.sum(", "") for word in ROUNDED_OTHERWISE)


def recursive(rng):
    denied = privileges("TRAVERSE", labels=["Secret"], types=["S"], denied=True)
    restrictions = restrictions_of(privileges("ALL") | denied) if rng.random() < 0.2 else None
    yield from drawn_graph(rng, count := rng.choice([6, 8, 12, 20]))
    questions = (
        drawn_question(rng, count, FOLDS, ["w", "w", "real", *WEIGHTS]) for _ in repeat(None)
    )
    if rng.random() < 0.4:  # only floats that must be right to the last digit
        folds = [fold for fold in FOLDS if "KEY" in fold]
        keys, forms = ["real", "chance"], FORMS + EXTREMES * 4  # extremes show the most sums
        questions = (drawn_question(rng, count, folds, keys, forms) for _ in repeat(None))
        questions = (each for each in questions if "reduce" in each[0] and not _is_rounded(each[0]))
    for text, parameters in islice(questions, 30):
        yield Statement(
            text,
            parameters,
            restrictions=restrictions,
            is_rounded=_is_rounded(text),
            has_ties=any(key in text for key in (".mixed", ".real", ".chance", ".signed")),
            may_fail=True,
            may_spare="LIMIT" in text or "WHERE" in text,
        )
