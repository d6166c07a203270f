"""Implements the procedures ``db.index.fulltext.*``, which search full-text indexes.

This module handles their arguments and results. ``storage/search/fulltext.py`` runs the search.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any

from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures, by_name
from rayft.graph.errors import CypherArgumentError
from rayft.graph.library.procedures.vector_procedures import call_failed, hits_chunk, searched_index
from rayft.graph.storage.index.analyzers import ANALYZERS
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import FULLTEXT, NODE, RELATIONSHIP
from rayft.graph.storage.search.fulltext import find_texts
from rayft.graph.values.vector import Chunk


def query_texts(name: str, entity: str, call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Search a full-text index for the procedure ``name``, giving entities and their scores.

    Args:
        arguments: the name of the index, a query in Lucene's syntax, and a map of options.

    Raises:
        GraphError: there is no such index, or the query cannot be read.
    """
    index = searched_index(call, name, arguments[0], FULLTEXT, entity)
    query = arguments[1]
    options = arguments[2] or {}
    if query is None:
        raise call_failed(name, "'queryString' must not be null")
    skip = _count_option(name, options, "skip") or 0
    limit = _count_option(name, options, "limit")
    analyzer = options.get("analyzer")
    if analyzer is not None and not (isinstance(analyzer, str) and analyzer in ANALYZERS):
        raise call_failed(name, f"Could not create fulltext analyzer: {analyzer}")
    stop = None if limit is None else skip + limit
    hits_before = 0
    try:
        check = call.budget.check
        announce = call.budget.before_long_step
        for page in find_texts(
            call.root, index.info, query, check, analyzer, stop, before_long_step=announce
        ):
            # Cut the hits between ``skip`` and ``stop`` out of this page.
            first = max(skip - hits_before, 0)
            last = None if stop is None else stop - hits_before
            yield hits_chunk(entity, page.numbers[first:last], page.scores[first:last])
            hits_before += len(page.numbers)
            if stop is not None and hits_before >= stop:
                return
    except CypherArgumentError as error:
        raise call_failed(name, error.message) from None


def _query_procedure(entity: str) -> Procedure:
    name = "db.index.fulltext.query" + ("Nodes" if entity == NODE else "Relationships")
    return Procedure(
        name,
        (("indexName", "string"), ("queryString", "string"), ("options", "map")),
        ((entity, entity), ("score", "float")),
        compute=partial(query_texts, name, entity),
        defaults=({},),
        description=f"The {entity}s whose texts answer a query in Lucene's syntax, the best first.",
    )


def _count_option(procedure: str, options: dict[str, Any], name: str) -> int | None:
    value = options.get(name)
    if value is None:
        return None
    if type(value) is not int or value < 0:
        raise call_failed(procedure, f"{name.capitalize()} must be a non-negative integer: {value}")
    return value


def _analyzers(root: GraphReads, arguments: tuple[Any, ...]) -> list[tuple[Any, ...]]:
    return [
        (name, analyzer.description, sorted(analyzer.stop_words))
        for name, analyzer in sorted(ANALYZERS.items())
    ]


FULLTEXT_PROCEDURES: Procedures = by_name(
    _query_procedure(NODE),
    _query_procedure(RELATIONSHIP),
    Procedure(
        "db.index.fulltext.listAvailableAnalyzers",
        (),
        (("analyzer", "string"), ("description", "string"), ("stopwords", "list of string")),
        _analyzers,
        description="The analyzers that a full-text index can have.",
    ),
    Procedure(
        "db.index.fulltext.awaitEventuallyConsistentIndexRefresh",
        (),
        (),
        lambda root, arguments: [],
        description="Waits for full-text indexes; they are always up to date.",
    ),
)
