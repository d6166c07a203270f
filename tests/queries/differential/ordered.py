"""Random reads whose order an index may give: ORDER BY, paging by key, ``min`` and ``max``.

Each returns nothing but its sort values, so its rows and their order are certain even where several
rows tie.
"""

from random import Random

__all__ = ["SORTED", "ordered_read"]

# Begins a query whose rows must come in one order.
SORTED = "/* sorted */ "

# The keys of the indexes in ``compare.py``, and some that begin like them.
_ORDERS = {"A": ("i", "k", "ki", "s"), "B": ("ik", "i", "s", "si"), "C": ("k", "ks", "ksi", "si")}
_NODE_PATTERNS = (
    *["(n:{})"] * 5,
    "(n:{})-->(m)",
    "(n:{})-[:R]-(m:A)",
    "(m)-[:S]->(n:{})",
    "(m:A)--()--(n:{})",
    "(n:{})-[*1..2]->(m)",
    "(n:{}), (m:B)",
)
_RELATIONSHIP_PATTERNS = ("()-[n:R]->(m)", "(m:A)-[n:R]-()", "(m)<-[n:R]-()", "(:B)--(m)-[n:R]->()")
_NODE_STEPS = (
    "OPTIONAL MATCH (n)-[:R]->(o)",
    "OPTIONAL MATCH (n)--(o) WITH n, count(o) AS c WHERE c <> 1",
    "CALL (n) { MATCH (n)--(o) RETURN o ORDER BY o.i LIMIT 2 }",
    "WITH * WHERE EXISTS { (n)-->() }",
)
_STEPS = ("WITH DISTINCT n", "UNWIND [1, 2] AS u", "WITH n AS o WITH o AS n")


def ordered_read(rng: Random) -> str:
    """A query on the graphs of ``compare.py``."""
    if rng.random() < 0.2:
        pattern, keys, steps = rng.choice(_RELATIONSHIP_PATTERNS), "w", _STEPS
    else:
        label = rng.choice("ABC")
        pattern, keys = rng.choice(_NODE_PATTERNS).format(label), rng.choice(_ORDERS[label])
        steps = _STEPS + _NODE_STEPS  # type: ignore[assignment]
    inside = rng.random() < 0.25
    tests = [_test(rng, keys, inside) for _ in range(rng.choice((0, 1, 1, 2)))]
    text = f"MATCH {pattern}" + (f" WHERE {' AND '.join(tests)}" if tests else "")
    if rng.random() < 0.4:
        text += f" {rng.choice(steps)}"
    text += f" {_return(rng, keys)}"
    if inside:
        return f"UNWIND [0, 2, null, 1] AS y CALL (y) {{ {text} }} RETURN *"
    return SORTED + text


def _return(rng: Random, keys: str) -> str:
    if rng.random() < 0.2:
        functions = rng.sample(("min", "max"), rng.randint(1, 2))
        return "RETURN " + ", ".join(
            f"{name}(n.{rng.choice(keys)}) AS {name}" for name in functions
        )
    direction = rng.choice(("", " DESC"))
    order = ", ".join(f"{key}{direction if rng.random() < 0.9 else ' DESC'}" for key in keys)
    items = ", ".join(f"n.{key} AS {key}" for key in keys)
    if rng.random() < 0.3:
        items += f", [n.{keys[0]}] AS computed"
    window = rng.choice(("", " LIMIT 1", " LIMIT 2", " LIMIT $x", " SKIP 1 LIMIT 3"))
    return f"RETURN {rng.choice(('', '', 'DISTINCT '))}{items} ORDER BY {order}{window}"


def _test(rng: Random, keys: str, inside: bool) -> str:
    def value(key: str) -> str:
        if key == "s":
            return rng.choice(("''", "'a'", "'ab'", "'b'", "null"))
        return rng.choice(("0", "1", "2", "1.5", "$x", "null", "'a'", *["y"] * 4 * inside))

    a, b, sign = keys[0], keys[1:2] or "i", rng.choice("<>")
    x, other, after = value(a), rng.choice("ksi"), f"n.{b} {sign} {value(b)}"
    return rng.choice(
        (
            f"n.{a} {sign}{rng.choice(('', '='))} {x}",
            f"n.{other} = {value(other)}",
            f"n.{a} = {x}",
            f"n.{a} IS NOT NULL",
            f"n.s STARTS WITH {value('s')}",
            f"(n.{a} {sign} {x} OR (n.{a} = {rng.choice((x, x, value(a)))} AND {after}))",
            f"n.{a} {sign}= {x} AND (n.{a} {sign} {x} OR {after})",
            f"({x} IS NULL OR n.{a} {sign} {x})",
        )
    )
