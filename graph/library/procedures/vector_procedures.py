"""Implements the procedures ``db.index.vector.*``, which search vector indexes.

This module checks their arguments, waits until the index is filled, and turns the hits into rows.
``storage/search/nearest.py`` runs the search.

It also has the hidden procedures behind the SEARCH clause, and helpers that the full-text and the
ranked searches share. ``entity`` is "node" or "relationship", and names the result column.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np
import numpy.typing as npt

from rayft._lazy_modules import LazyModule
from rayft.graph import gql
from rayft.graph.cypher.parser.clauses.search import SEARCH_NODES, SEARCH_RELATIONSHIPS
from rayft.graph.cypher.parser.clauses.vector_writes import VECTOR_WRITES
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError, SchemaError
from rayft.graph.storage.index.bit_codes import Floats
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.schema import NODE, RELATIONSHIP, VECTOR
from rayft.graph.values.number_vectors import numbers_of
from rayft.graph.values.semantics import equals, inequality_holds
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.storage.search import nearest as vector_search
else:
    vector_search = LazyModule("rayft.graph.storage.search.nearest")


def call_failed(procedure: str, reason: str) -> GraphError:
    """The error that Neo4j raises when a procedure rejects its arguments."""
    return GraphError(
        f"Failed to invoke procedure `{procedure}`: {reason}",
        code="Neo.ClientError.Procedure.ProcedureCallFailed",
    )


def searched_index(call: Call, procedure: str, name: Any, kind: str, entity: str) -> Any:
    """Look up a vector or full-text index, and wait until it is filled. Raises ``GraphError``."""
    if name is None:
        raise call_failed(procedure, "'indexName' must not be null")
    index = call.root.schema.indexes.get(name)
    if index is None or index.info.kind != kind:
        raise call_failed(procedure, f"There is no such {kind} schema index: {name}")
    if index.info.entity != entity:
        raise call_failed(
            procedure,
            f"The '{name}' index is an index on {index.info.entity.upper()}, so it cannot be "
            f"queried for {'nodes' if entity == NODE else 'relationships'}.",
        )
    wait_until_filled(index, call)
    return index


def wait_until_filled(index: Index, call: Call) -> None:
    """Wait until an index is populated, within the statement's timeout."""
    if not index.filled.is_set():
        call.budget.before_long_step()
    index.wait(call.budget.check)


def hits_chunk(entity: str, ids: IntArray, scores: npt.NDArray[Any]) -> Chunk:
    """The rows of a search: nodes or relationships, and their scores."""
    columns = {
        entity: Vector(Kind.NODE if entity == NODE else Kind.RELATIONSHIP, ids),
        "score": Vector(Kind.FLOAT, scores.astype(np.float64, copy=False)),
    }
    return Chunk(columns, len(ids))


def query_vectors(name: str, entity: str, call: Call, arguments: tuple[Any, ...]) -> Chunk:
    """Search a vector index for the procedure ``name``, giving entities and their scores.

    Args:
        arguments: the name of the index, how many to find, and a vector.

    Raises:
        GraphError: there is no such index, or the count or the vector is invalid.
    """
    index: VectorIndex = searched_index(call, name, arguments[0], VECTOR, entity)
    count, query = arguments[1:]
    if count is None or query is None:
        what = "numberOfNearestNeighbours" if count is None else "query"
        raise call_failed(name, f"'{what}' must not be null")
    if count < 1:
        raise call_failed(name, "'numberOfNearestNeighbours' must be positive")
    if isinstance(query, (list, tuple)):
        _check_dimensions(name, index, len(query))
    numbers = numbers_of(query)
    vector = None if numbers is None else index.normalised(numbers)
    if vector is None:
        raise call_failed(
            name,
            "Vector must only contain finite values, and have positive and finite l2-norm.",
        )
    _check_dimensions(name, index, len(vector))
    return hits_chunk(
        entity, *vector_search.nearest(call.root, index.info, vector, count, budget=call.budget)
    )


def _check_dimensions(name: str, index: VectorIndex, count: int) -> None:
    if index.dimensions not in (None, count):
        raise call_failed(
            name,
            f"Index query vector has {count} dimensions, but indexed vectors have "
            f"{index.dimensions}.",
        )


def _query_procedure(entity: str) -> Procedure:
    name = "db.index.vector.query" + ("Nodes" if entity == NODE else "Relationships")
    return Procedure(
        name,
        (
            ("indexName", "string"),
            ("numberOfNearestNeighbours", "integer"),
            ("query", "any"),
        ),
        ((entity, entity), ("score", "float")),
        compute=lambda call, arguments: [query_vectors(name, entity, call, arguments)],
        description=f"The {entity}s whose vectors are nearest to a given one, the nearest first.",
    )


def _setter_procedure(name: str, arguments: tuple[str, ...]) -> Procedure:
    """Describe a procedure that sets a vector, which the parser rewrites to a SET."""
    kinds = ("relationship" if arguments[0] == "relationship" else "node", "string", "any")
    inputs = tuple(zip(arguments, kinds, strict=True))
    text = "Stores a vector with 32 bits for each number."
    return Procedure(name, inputs, (), run=lambda root, values: (), description=text)


_QUERIES: Procedures = {
    each.name: each for each in (_query_procedure(NODE), _query_procedure(RELATIONSHIP))
}
VECTOR_PROCEDURES: Procedures = {
    **_QUERIES,
    **{name: _setter_procedure(name, arguments) for name, arguments in VECTOR_WRITES.items()},
}


# SEARCH

_COMPARISONS: dict[str, Callable[[Any, Any], bool | None]] = {
    "=": equals,
    **{operator: partial(inequality_holds, operator) for operator in ("<", "<=", ">", ">=")},
    "IN": lambda a, b: b is not None and any(equals(a, each) for each in b),
    "IS NULL": lambda a, b: a is None,
    "IS NOT NULL": lambda a, b: a is not None,
}


def search_limit(limit: Any, skip: Any = 0) -> int:
    """The number of hits that a search must find, including those that it skips.

    Raises:
        CypherArgumentError: ``limit`` or ``skip`` is negative, or is not an integer.
    """
    for word, value in (("LIMIT", limit), ("SKIP", skip)):
        if type(value) is not int or value < 0:
            raise CypherArgumentError(
                f"The {word} of SEARCH must be a non-negative integer: {value}"
            )
    return int(skip + limit)


def search_vector(index: VectorIndex, query: Any) -> Floats:
    """Normalise the vector of a search. Raises ``CypherTypeError`` if it does not fit the index."""
    numbers = numbers_of(query)
    vector = None if numbers is None else index.normalised(numbers)
    if vector is None:
        raise CypherTypeError(
            "SEARCH needs a vector or a list of numbers. Its values must be finite, and for "
            "cosine similarity not all zero."
        )
    if index.dimensions not in (None, len(vector)):
        raise CypherTypeError(
            f"Vector index '{index.info.name}' has a configured dimensionality of"
            f" {index.dimensions}, but the provided vector has dimension {len(vector)}.",
            diagnostics=gql.VECTOR_INDEX_DIMENSIONS,
        )
    return vector


def _search_clause_procedure(entity: str, name: str) -> Procedure:
    """The procedure to which the parser rewrites SEARCH (``parser/clauses/search.py``)."""

    def search(call: Call, arguments: tuple[Any, ...]) -> list[Chunk]:
        index_name, query, limit, tests, skip = arguments
        index = call.root.schema.indexes.get(index_name)
        if index is None or index.info.kind != VECTOR or index.info.entity != entity:
            raise SchemaError(
                f"The vector index '{index_name}' on {entity}s does not exist.",
                code="Neo.ClientError.Schema.IndexNotFound",
            )
        # ``tests`` has a (property, operator, value) for each condition in the WHERE of SEARCH. The
        # index's first property is the vector, and only the others can be tested.
        for key, _, _ in tests:
            if key not in index.info.properties[1:]:
                raise SchemaError(
                    f"The property `{key}` is not an additional property for vector search with"
                    f" filters on the vector index `{index_name}`. Name it after WITH when the"
                    " index is created, or put the condition in the WHERE of MATCH and write"
                    " AMONG MATCHES in place of IN.",
                    code="Neo.ClientError.Statement.PropertyNotFound",
                    diagnostics=gql.NOT_A_FILTER_PROPERTY,
                )
        count = search_limit(limit, skip)
        assert isinstance(index, VectorIndex)
        if query is None or not count:
            return [hits_chunk(entity, np.empty(0, np.int64), np.empty(0, np.float32))]
        vector = search_vector(index, query)
        wait_until_filled(index, call)
        root = call.root
        read = root.node_property if entity == NODE else root.relationship_property

        def keep(ids: IntArray) -> BoolArray:
            kept = np.ones(len(ids), dtype=np.bool_)
            for key, operator, value in tests:
                holds = _COMPARISONS[operator]
                kept &= np.array([bool(holds(each, value)) for each in read(ids, key).to_list()])
            return kept

        found, scores = vector_search.nearest(
            root, index.info, vector, count, keep if tests else None, call.budget
        )
        return [hits_chunk(entity, found[skip:], scores[skip:])]

    inputs = (
        ("index", "string"),
        ("vector", "any"),
        ("limit", "any"),
        ("tests", "list"),
        ("skip", "any"),
    )
    return Procedure(name, inputs, ((entity, entity), ("score", "float")), compute=search)


# The internal procedures behind the SEARCH clause. SHOW PROCEDURES does not list them.
SEARCH_PROCEDURES: Procedures = {
    SEARCH_NODES: _search_clause_procedure(NODE, SEARCH_NODES),
    SEARCH_RELATIONSHIPS: _search_clause_procedure(RELATIONSHIP, SEARCH_RELATIONSHIPS),
}
# The procedures of this module that search an index. They have no side effects.
VECTOR_SEARCHES: Procedures = {**_QUERIES, **SEARCH_PROCEDURES}
