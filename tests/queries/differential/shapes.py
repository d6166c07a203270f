"""Random queries of the shapes that the planner and the rules look for.

``Maker`` seldom writes an OR of two lookups, or DISTINCT right after a path. Here each query is a
form in which every ``<name>`` is replaced by a random one of the texts that have this name.
"""

import re
from random import Random

__all__ = ["shaped"]

_TEXTS: dict[str, tuple[str, ...]] = {
    "L": (":A", ":A", ":B", ":C", "", ":A|C"),
    "T": (":R", ":S", ":R|S", ""),
    "k": ("i", "k"),
    "n": ("0", "1", "2", "3", "$x", "2.0", "null"),
    "list": ("[<n>, <n>]", "[1, 1.0, 2, null]", "[]", "range(0, $x)", "null"),
    "step": ("-[<T>]->", "<-[<T>]-", "-[<T>]-"),
    "r": ("-[r<T>]->", "<-[r<T>]-", "-[r<T>]-"),
    "hops": ("*0..3", "*1..3", "*1..4", "*2..4", "*3..5", "*4"),
    "steps": ("-[<T><hops>]->", "<-[<T><hops>]-", "-[:R<hops>]-", "-[:S<hops>]-"),
    "a?": (
        "a.<k> = <n>",
        "a.<k> = <n>",
        "a.<k> < <n>",
        "a.<k> IN <list>",
        "a.s STARTS WITH 'a'",
        "(a.i = <n> AND a.k IN <list>)",
        "(a.i IN <list> AND a.k > <n>)",
        "id(a) = <n>",
        "(<a?> OR <a?>)",
        "(a.k = <n> AND a.s STARTS WITH 'a')",
        "(a:A AND a.k = <n>)",
        "any(x IN <list> WHERE a.<k> = x)",
    ),
    "b?": ("b.<k> = <n>", "b.i = <n>", "b.<k> >= <n>", "b.i IN <list>", "(b.i = <n> OR b.k = <n>)"),
    "r?": (
        "r.w = <n>",
        "r.w > <n>",
        "id(r) = <n>",
        "type(r) = 'R'",
        "type(r) = <n>",
        "type(r) IN ['S', '', <n>]",
    ),
    "guard": ("$x > 3", "null IS NULL", "$x IS NULL", "$x = null"),
    "link": (
        "a.<k> = b.<k>",
        "a.k = b.k AND a.i < b.i",
        "b.<k> IN [a.i, a.k, 1]",
        "a = b",
        "(b.i = a.k OR b.k = a.i)",
        "b IN [a, 1, null]",
        "(a.k IS NULL OR b.i = a.k)",
    ),
    "path?": (
        "true",
        "all(x IN relationships(p) WHERE x.w <> <n>)",
        "length(p) <= $x",
        "none(x IN nodes(p) WHERE x.k = <n>)",
        "all(x IN nodes(p) WHERE x.i >= a.i)",
        "length(p) < 3",
        "length(p) = 2",
        "all(x IN nodes(p) WHERE x.i <= b.i)",
    ),
    "ends": (
        "DISTINCT a, b",
        "DISTINCT b",
        "a, count(DISTINCT b)",
        "a, b, min(length(p))",
        "min(length(p))",
        "b, min(length(p)), count(*)",
        "DISTINCT b, length(p)",
    ),
    "between": (
        "WITH *",
        "WITH DISTINCT a",
        "WITH a ORDER BY a.i",
        "WITH a ORDER BY a.i LIMIT 3",
        "OPTIONAL MATCH (a)<step>(o) WITH a, count(o) AS c",
        "UNWIND <list> AS u WITH DISTINCT *",
        "MATCH (a)<step>(o) WITH o AS a",
        "CALL (a) { MATCH (a)<step>() RETURN 1 AS c } WITH *",
    ),
    "query": (
        "MATCH (a<L>) WHERE <a?> OR <a?> RETURN a",
        "MATCH (a<L>) WHERE (<guard> OR <a?>) AND (<guard> OR <a?>) RETURN a",
        "MATCH (a<L>)<r>(b<L>) WHERE <a?> OR <b?> RETURN a, r, b",
        "MATCH (a<L>)<r>(b) WHERE <r?> OR <r?> OR <a?> RETURN a, r, b",
        "MATCH (a)<r>(b) WHERE <r?> OR <r?> RETURN a, r, b",
        "MATCH (a<L>), (b<L>) WHERE <a?> AND <b?> AND <link> RETURN a, b",
        "MATCH (a<L>) OPTIONAL MATCH (b<L>) WHERE <b?> AND <link> RETURN a, b",
        "MATCH (a<L>)<step>(), (c<L>)<r>(b) WHERE a.<k> = b.<k> AND c.i > 0 RETURN a, b, c, r",
        "MATCH (a<L>) WITH a MATCH (a)<step>(c)<r>(b<L>) WHERE <b?> RETURN a, b, c, r",
        "MATCH (a<L>) WITH a MATCH (a)<r>(b<L>) WHERE <b?> AND <r?> RETURN a, b, r",
        "MATCH (a<L>) <between> WHERE <a?> RETURN *",
        "MATCH (a<L>) <between> MATCH (a)<step>(b) WHERE <a?> AND <b?> RETURN a, b",
        "MATCH (a<L>) WHERE EXISTS { (a)<step>(b<L>) WHERE <b?> } RETURN a",
        "MATCH (b<L>), (a<L>) WHERE (a)<step>()<step>(b) RETURN a, b",
        "MATCH (a<L>) WHERE single(x IN [(a)<step>(b<L>) WHERE <b?> | 1] WHERE true) RETURN a",
        "MATCH (a<L>) RETURN a, size([(a)<step>(b) | b]), COUNT { (b<L>) WHERE <b?> }",
        "OPTIONAL MATCH (a<L> {k: 1}) OPTIONAL MATCH (a)<r>(b) RETURN a, count(r), count(b)",
        "MATCH (a<L>) OPTIONAL MATCH (a)<r>() RETURN a.k, count(r), count(*)",
        "MATCH p = (a<L>)<steps>(b<L>) WHERE <path?> RETURN <ends>",
        "MATCH p = (a<L>)<step>()<steps>(b) WHERE <path?> RETURN <ends>",
        "MATCH (a<L>), (b<L>) WITH * MATCH p = (a)<steps>(b) WHERE <path?> RETURN <ends>",
        "MATCH (a<L>) OPTIONAL MATCH p = (a)<steps>(b<L>) WHERE <path?> RETURN <ends>",
        "MATCH (a<L>)<step>(c) MATCH (c)<step>(b) RETURN count(DISTINCT b)",
        "MATCH (a<L>) RETURN 'a' AS name, count(*), count(a)",
        "MATCH (a<L>) RETURN a, EXISTS { (a)<step>() }, COUNT { (<L>) }, COUNT { ()<step>() }",
        "MATCH (a<L>) WITH count(a) AS c MATCH (b<L>) WHERE <b?> RETURN c, b",
        "MATCH (a<L>), (b<L>) RETURN a, b, EXISTS { (a)<steps>(b) }",
    ),
}
_NAME = re.compile(r"<([A-Za-z]+\??)>")


def shaped(random: Random) -> str:
    """A query that only reads."""
    text = "<query>"
    while _NAME.search(text):
        text = _NAME.sub(lambda found: random.choice(_TEXTS[found[1]]), text)
    return text
