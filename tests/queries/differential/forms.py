"""The grammar of the scripts ``columns`` and ``batches``. ``<name>`` is any text of that name.

KEY is a property with awkward values, and VALUE an expression of it.
"""

from tests.queries.differential.ordered import SORTED


def _each(*texts):
    return "; ".join(texts).split("; ")


FORMS = {
    "label": "ABC",
    "L": (":A", ":A", ":B", ""),
    "type": "RS",
    "is": _each("=; =; <>; <; <=; >; >="),
    "order": ("ASC", "DESC"),
    "limit": ("", "LIMIT 3", "SKIP 2 LIMIT 9"),
    "word": _each('red; green; gren~; re*; "red green"; red -blue; red green blue'),
    "any": _each(
        "n.KEY; n.KEY; n.KEY; [n.KEY, n.k]; {a: n.KEY}; coalesce(n.KEY, $x); n.KEY <is> $x",
        "CASE n.k WHEN 1 THEN n.s ELSE n.KEY END; n.KEY IN $xs; n{.KEY, .s}.KEY",
        "[e IN [n.KEY, $x] WHERE e IS NOT NULL]; $x IN [n.KEY, n.k]; size(keys(n))",
    ),
    "of n": _each("<any>; <any>; n.n / 3; n.n % 7; toString(n.n); n.n <is> n.f; n.n * 0.1"),
    "of f": _each("<any>; <any>; n.f + 0.1; n.f * n.n; round(n.f); toString(n.f); -n.f"),
    "of t": _each(
        "<any>; <any>; toLower(n.t); toUpper(n.t) CONTAINS 'RE'; size(n.t); n.t + n.s",
        "split(n.t, ' '); n.t ENDS WITH 'ed'; n.t STARTS WITH n.s; n.t =~ 'r.*'; left(n.t, 2)",
    ),
    "of d": _each(
        "<any>; n.d.year; n.d.week; n.d + duration({months: n.i % 9}); date(toString(n.d))",
        "date.truncate('month', n.d); duration.inDays(n.d, date('2000-01-01')).days",
    ),
    "of l": _each(
        "<any>; size(n.l); n.l[n.k]; n.l[1..]; n.l + n.k; reverse(n.l); n.k IN n.l; last(n.l)",
        "[e IN n.l WHERE e <is> n.k | [e]]; any(e IN n.l WHERE e > 1); range(0, n.i % 4) + n.l",
    ),
    "of m": _each("<any>; <any>; valueType(n.m); toStringOrNull(n.m)"),
    "of p": _each("<any>; n.p.x; point.distance(n.p, point({x: 0, y: 0})) < 0.8"),
    "rows": _each(
        "MATCH (n<L>); MATCH (n<L>); MATCH (<L>)--(n); MATCH (o) OPTIONAL MATCH (o)-->(n)"
    ),
    "read": (
        "<rows> RETURN n, VALUE",
        "<rows> RETURN DISTINCT VALUE",
        "<rows> RETURN VALUE AS v, count(*)",
        "<rows> RETURN VALUE AS v, n.s, sum(n.i), percentileDisc(n.i, 0.7)",
        "<rows> RETURN n.k, min(VALUE), max(VALUE), count(DISTINCT VALUE)",
        "<rows> WITH n ORDER BY n.i RETURN n.k, collect(VALUE), collect(DISTINCT VALUE)[..2]",
        "<rows> WITH collect(VALUE) AS l MATCH (n<L>) RETURN n.i, (VALUE) IN l",
        "<rows> UNWIND [] + (VALUE) AS v RETURN n.i, v",
        "<rows> WHERE n.KEY <is> $x RETURN n.i",
        "<rows> WHERE n.KEY IN $xs OR n.k = 1 RETURN n.i",
        "<rows> MATCH (m<L>) WHERE m.KEY = (VALUE) RETURN n.i, count(m)",
        "UNWIND $xs AS x MATCH (n<L> {KEY: x}) RETURN n.i",
        f"{SORTED}<rows> RETURN n.i ORDER BY VALUE <order>, n.i <limit>",
        f"{SORTED}MATCH (n:A) WHERE n.KEY <is> $x RETURN n.i ORDER BY n.KEY <order>, n.i <limit>",
        "MATCH (n<L>) SET n.KEY = $xs[n.i % 6]",
        "CALL <call>",
        "CALL <call>",
        "MATCH (o {k: 1})<hop>()<hop>()<hop>(n<L>) RETURN DISTINCT o.i, n.i",
        "MATCH (o {i: 1})-[*<cheapest> (e, m | e.w + 1) v]-(n<L>) RETURN n.i, v",
    ),
    "hop": _each("--; -->; -[:R]-; <-[:R]-"),
    "cheapest": _each("WSHORTEST; WSHORTEST 3; ALLSHORTEST; ALLSHORTEST 3"),
    "call": (
        "db.index.fulltext.queryNodes('texts', '<word>') YIELD node RETURN node.i",
        "db.index.fulltext.queryNodes('texts', '<word>', {limit: 3}) YIELD node RETURN count(*)",
        "db.index.vector.queryNodes('vectors', 4, [0.7, 0.1]) YIELD score RETURN score",
        "algo.<algorithm>({})",
        "() { <rows> RETURN n.s AS s, stDev(n.i * 0.1) AS d, avg(DISTINCT n.k) AS a } RETURN *",
        "db.schema.nodeTypeProperties() YIELD propertyName, mandatory RETURN *",
    ),
    "algorithm": _each("pageRank; degree; triangleCount; kCore; betweenness; closeness"),
    "body": (
        "<write>",
        "<write> <write>",
        "<bind a> <write at a>",
        "<bind a> <write at a> <write at a>",
        "<bind a> WITH * WHERE <number of a> <is> 2 <write at a>",
        "<bind a> WITH * MATCH (b {i: (x + 1) % 5}) <write at both>",
        "<bind a> <write at a> WITH * MATCH (a)-[r:<type>]-() DELETE r",
        "MATCH (a {i: x}) <write> DETACH DELETE a",
    ),
    "bind a": (
        "MATCH (a<L> {i: x})",
        "MATCH (a {i: x % 3})",
        "MERGE (a:Kind {c: x % 4}) ON CREATE SET a.k = x ON MATCH SET a.k = a.k + 1",
        "CREATE (a:<label> {k: <number>})",
    ),
    "write": (
        "CREATE (:<label> {k: <number>})",
        "MERGE (:New {k: <number>})",
        "FOREACH (y IN range(1, x % 3) | CREATE (<L>)-[:<type> {w: y + <number>}]->())",
    ),
    "write at a": _each(
        "<write>; SET a.k = <number of a>; SET a += {k: <number of a>, s: null}; REMOVE a.k",
        "SET a:<label>; REMOVE a:<label>; SET a.s = coalesce(a.s, '') + x",
        "CREATE (a)-[:<type> {w: <number of a>}]->(<L>); MERGE (a)-[:T]->(:Own {k: x % 2})",
    ),
    "write at both": _each(
        "SET b.k = <number of a>; SET a.k = b.k, b.k = x; CREATE (b)-[:R {w: <number of a>}]->(a)",
        "MERGE (a)-[t:T]-(b) SET t.w = coalesce(t.w, 0) + <number>",
    ),
    "number": _each(
        "x; x % 3; x * 0.1; 1; COUNT { (<L>) }; COUNT { ({k: 2})-[:<type>]->() }",
        "apoc.meta.nodes.count(['<label>']); test.relationships()",
    ),
    "number of a": _each("<number>; a.k + 1; size(labels(a)); COUNT { (a)--() }; degree(a)"),
}
