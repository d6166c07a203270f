"""``text_search`` and ``vector_search``: Memgraph's names for searches in indexes.

These procedures translate Memgraph's arguments, call the searches behind Neo4j's
``db.index.fulltext.*`` and ``db.index.vector.*``, and rename the result columns. ``SEARCHING`` at
the end lists them. ``name`` is always the name of the procedure, for error messages.
"""

import json
import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

import numpy as np

from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures, by_name
from rayft.graph.library.procedures.fulltext_procedures import query_texts
from rayft.graph.library.procedures.vector_procedures import call_failed, query_vectors
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP, VECTOR
from rayft.graph.values.vector import Chunk, Kind, Vector

Row = tuple[Any, ...]
_COLUMNS: Final = {NODE: "node", RELATIONSHIP: "edge"}
# Matches Memgraph's prefix ``data.`` before a property name, or a quoted phrase to leave alone.
_PREFIX: Final = re.compile(r'"(?:[^"\\]|\\.)*"|\bdata\.(?=[\w`.]+:)')
# Group 1 matches a plain search term: not an operator, a property name or a wildcard pattern.
# Phrases, ranges and regular expressions are matched only to skip them.
_WORD: Final = re.compile(
    r'"(?:[^"\\]|\\.)*+"|[\[{][^\]}]*+|/[^/]*+/'
    r"|(?<![^\s(:+-])(?!(?:AND|OR|NOT)\b)(\w++)(?![^\s)])"
)
_LIMIT: Final = 1_000
_DEFAULTS: Final = {
    "limit": _LIMIT,
    "fuzzy_distance": 0,
    "fuzzy_prefix": False,
    "fuzzy_transpositions": True,
}

# texts


def _to_lucene(query: str) -> str:
    """Translate Memgraph's text query to Lucene's syntax: ``data.title:fox`` is ``title:fox``."""
    return _PREFIX.sub(lambda found: found[0] if found[0][0] == '"' else "", query)


def _regex_to_lucene(expression: str) -> str:
    """Convert a regular expression to a Lucene query, ``/expression/``, with slashes escaped."""
    return "/" + re.sub(r"\\.|/", lambda m: r"\/" if m[0] == "/" else m[0], expression) + "/"


def _options(name: str, config: Any) -> tuple[Any, int]:
    """Parse a search's last argument, an options map or a limit, to (limit, fuzzy distance)."""
    given = {**_DEFAULTS, **config} if isinstance(config, dict) else {**_DEFAULTS, "limit": config}
    limit = given.pop("limit")
    distance = given.pop("fuzzy_distance")
    if type(distance) is not int or not 0 <= distance <= 2:
        raise call_failed(name, "fuzzy_distance must be 0, 1 or 2")
    for key, value in given.items():
        if key not in _DEFAULTS:
            raise call_failed(name, f"there is no option {key}, only {', '.join(_DEFAULTS)}")
        if value != _DEFAULTS[key]:
            raise call_failed(
                name,
                f"{key} is always {str(_DEFAULTS[key]).lower()} here. For a prefix search, append "
                "an asterisk to the term",
            )
    return limit, distance


def _fuzzy(query: str, distance: int) -> str:
    """Make each plain word of a query a fuzzy term with the edit distance ``distance``."""
    return _WORD.sub(lambda found: f"{found[1]}~{distance}" if found[1] else found[0], query)


def _search_texts(
    name: str,
    entity: str,
    translate: Callable[[str], str],
    call: Call,
    arguments: Row,
) -> Iterator[Chunk]:
    """Search a full-text index. ``translate`` converts the query to Lucene's syntax."""
    index, query, config = arguments
    limit, distance = _options(name, config)
    lucene_query = None if query is None else translate(query)
    if lucene_query and distance:
        if translate is _regex_to_lucene:
            raise call_failed(name, "a regular expression takes no fuzzy_distance")
        lucene_query = _fuzzy(lucene_query, distance)
    for hits in query_texts(name, entity, call, (index, lucene_query, {"limit": limit})):
        columns = {_COLUMNS[entity]: hits.columns[entity], "score": hits.columns["score"]}
        yield Chunk(columns, hits.length)


_AGGREGATIONS: Final[dict[str, Callable[[list[float]], float | None]]] = {
    "avg": lambda values: sum(values) / len(values) if values else None,
    "max": lambda values: max(values, default=None),
    "min": lambda values: min(values, default=None),
    "sum": lambda values: float(sum(values)),
    "value_count": lambda values: float(len(values)),
}


def _aggregate(name: str, entity: str, call: Call, arguments: Row) -> Iterator[Chunk]:
    """Aggregate a query's hits by a request like ``{"n": {"avg": {"field": "data.price"}}}``."""
    index, query, request, limit = arguments
    read = call.root.node_property if entity == NODE else call.root.relationship_property
    hit_chunks = list(_search_texts(name, entity, _to_lucene, call, (index, query, limit)))
    ids = np.concatenate(
        [np.empty(0, np.int64), *[c.columns[_COLUMNS[entity]].data for c in hit_chunks]]
    )
    result = {}
    for title, kind, key in _parse_aggregations(name, request):
        values = [value for value in read(ids, key).to_list() if value is not None]
        if kind != "value_count":
            values = [float(value) for value in values if type(value) in (int, float)]
        result[title] = {"value": _AGGREGATIONS[kind](values)}
    text = json.dumps(result, separators=(",", ":"))
    yield Chunk({"aggregation": Vector.of(Kind.STRING, [text])}, 1)


def _parse_aggregations(name: str, text: Any) -> Iterator[tuple[str, str, str]]:
    """Parse a JSON aggregation request into (result name, aggregate, property) triples."""
    try:
        for title, asked in json.loads(text).items():
            ((kind, options),) = asked.items()
            if kind not in _AGGREGATIONS:
                raise KeyError(kind)
            yield title, kind, options["field"].removeprefix("data.")
    except AttributeError, KeyError, TypeError, ValueError:
        raise call_failed(
            name,
            'the aggregation must be JSON such as {"total": {"sum": {"field": "data.price"}}}, '
            f"with one of {', '.join(_AGGREGATIONS)}",
        ) from None


def _text_procedures(entity: str) -> Iterator[Procedure]:
    ending = "" if entity == NODE else "_edges"
    index = (("index_name", "string"), ("search_query", "string"))
    for name, read, text in (
        ("search", _to_lucene, "with texts that answer a query"),
        ("search_all", _to_lucene, "with a text in any property that answers a query"),
        ("regex_search", _regex_to_lucene, "with a word that matches a regular expression"),
    ):
        full = f"text_search.{name}{ending}"
        yield Procedure(
            full,
            (*index, ("config", "any")),
            ((_COLUMNS[entity], entity), ("score", "float")),
            compute=partial(_search_texts, full, entity, read),
            defaults=(_LIMIT,),
            description=f"The {entity}s {text}, the best first.",
        )
    full = f"text_search.aggregate{ending}"
    yield Procedure(
        full,
        (*index, ("aggregation_query", "string"), ("limit", "integer")),
        (("aggregation", "string"),),
        compute=partial(_aggregate, full, entity),
        defaults=(_LIMIT,),
        description=f"Sums, averages and counts over the {entity}s that answer a query, as JSON.",
    )


# vectors


def _search_vectors(name: str, entity: str, call: Call, arguments: Row) -> Iterator[Chunk]:
    hits = query_vectors(name, entity, call, arguments)
    scores = hits.columns["score"].data
    index = call.root.schema.indexes[arguments[0]]
    assert isinstance(index, VectorIndex)
    # The scores are Neo4j's, (1 + cosine) / 2 and 1 / (1 + square of the distance).
    similarity = 2 * scores - 1 if index.cosine else scores
    distance = 1 - similarity if index.cosine else 1 / np.maximum(scores, 1e-300) - 1
    columns = {
        "distance": Vector.of(Kind.FLOAT, distance),
        _COLUMNS[entity]: hits.columns[entity],
        "similarity": Vector.of(Kind.FLOAT, similarity),
    }
    yield Chunk(columns, hits.length)


def _vector_search(entity: str) -> Procedure:
    name = "vector_search.search" + ("" if entity == NODE else "_edges")
    return Procedure(
        name,
        (("index_name", "string"), ("result_set_size", "integer"), ("query_vector", "any")),
        (("distance", "float"), (_COLUMNS[entity], entity), ("similarity", "float")),
        compute=partial(_search_vectors, name, entity),
        description=f"The {entity}s whose vectors are nearest to a given one, the nearest first.",
    )


VECTOR_INFO: Final = (
    ("capacity", "integer"),
    ("dimension", "integer"),
    ("index_name", "string"),
    ("label", "string"),
    ("property", "string"),
    ("metric", "string"),
    ("size", "integer"),
    ("scalar_kind", "string"),
    ("index_type", "string"),
)


def vector_indexes(root: GraphReads, arguments: Row = ()) -> Iterator[Row]:
    """Yield a row per vector index. Indexes grow as needed, so capacity is reported as the size."""
    for info in root.indexes():
        if info.kind != VECTOR:
            continue
        options = dict(info.options)
        size = root.index_size(info)
        metric = "cos" if options["vector.similarity_function"] == "COSINE" else "l2sq"
        place = "label" if info.entity == NODE else "edge-type"
        yield (
            size,
            options.get("vector.dimensions"),
            info.name,
            info.label,
            info.properties[0],
            metric,
            size,
            "f32",
            f"{place}+property_vector",
        )


SEARCHING: Procedures = by_name(
    *_text_procedures(NODE),
    *_text_procedures(RELATIONSHIP),
    _vector_search(NODE),
    _vector_search(RELATIONSHIP),
    Procedure(
        "vector_search.show_index_info",
        (),
        VECTOR_INFO,
        vector_indexes,
        description="All vector indexes, with the number of vectors in each.",
    ),
)
