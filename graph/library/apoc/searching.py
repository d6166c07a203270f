"""``apoc.search``: finds nodes by a property value, across several labels and properties."""

import json
from collections.abc import Iterator
from typing import Any

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.statements import run_statement
from rayft.graph.values.references import NodeRef

SEARCHING = Namespace()
_OPERATORS = ("=", "<>", "<", "<=", ">", ">=", "=~", "CONTAINS", "STARTS WITH", "ENDS WITH")
_ARGUMENTS = "labelPropertyMap :: ANY, operator :: STRING, value :: STRING"
_REDUCED = "(id :: INTEGER, labels :: LIST<STRING>, values :: MAP)"


def _matches(
    call: Call, keys_by_label: Any, operator: str, value: str | None
) -> Iterator[tuple[NodeRef, str, str, Any]]:
    """Yield (node, label, property key, stored value) for each match of the search."""
    given = json.loads(keys_by_label) if isinstance(keys_by_label, str) else keys_by_label
    if not isinstance(given, dict):
        raise ValueError(
            "the first argument must map labels to the properties to search, such as "
            "{Person: ['name', 'nick']}."
        )
    cypher_operator = " ".join(operator.upper().split())
    cypher_operator = "=" if cypher_operator == "EXACT" else cypher_operator
    if cypher_operator not in _OPERATORS:
        raise ValueError(
            f"`{operator}` is not a valid operator: use exact, {', '.join(_OPERATORS)}."
        )
    for label, keys in given.items():
        for key in [keys] if isinstance(keys, str) else keys:
            text = (
                f"MATCH (node:{quoted_name(label)}) "
                f"WHERE node.{quoted_name(key)} {cypher_operator} $value "
                f"RETURN node, node.{quoted_name(key)} AS held"
            )
            for row in run_statement(call.execution, text, {"value": value}, writes=False):
                yield row["node"], label, key, row["held"]


@SEARCHING.procedure(
    f"apoc.search.node({_ARGUMENTS}) :: (node :: NODE)",
    "The different nodes with such a value: {Person: ['name', 'nick']}, 'STARTS WITH', 'A'.",
)
def node(call: Call, wanted: Any, operator: str, value: str | None) -> Iterator[Any]:
    yield from dict.fromkeys(node_all(call, wanted, operator, value))


@SEARCHING.procedure(
    f"apoc.search.nodeAll({_ARGUMENTS}) :: (node :: NODE)",
    "As apoc.search.node, with a row for each property that has such a value.",
)
def node_all(call: Call, wanted: Any, operator: str, value: str | None) -> Iterator[Any]:
    yield from ((found[0],) for found in _matches(call, wanted, operator, value))


@SEARCHING.procedure(
    f"apoc.search.nodeAllReduced({_ARGUMENTS}) :: {_REDUCED}",
    "As apoc.search.nodeAll, with the id of the node and what was found.",
)
def reduced_all(call: Call, wanted: Any, operator: str, value: str | None) -> Iterator[Any]:
    for each, label, key, held in _matches(call, wanted, operator, value):
        yield each.id, [label], {key: held}


def _reduced(call: Call, wanted: Any, operator: str, value: str | None) -> Iterator[Any]:
    rows: dict[NodeRef, tuple[int, dict[str, None], dict[str, Any]]] = {}
    for each, label, key, held in _matches(call, wanted, operator, value):
        _, labels, values = rows.setdefault(each, (each.id, {}, {}))
        labels[label], values[key] = None, held
    yield from ((id, list(labels), values) for id, labels, values in rows.values())


for _name in ("nodeReduced", "multiSearchReduced"):
    SEARCHING.procedure(
        f"apoc.search.{_name}({_ARGUMENTS}) :: {_REDUCED}",
        "As apoc.search.node, with the id of the node and all that was found.",
    )(_reduced)
