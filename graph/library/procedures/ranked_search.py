"""``rayft.search.*``: the best hits of one or more indexes, among all entities or given ones.

The scores of different indexes cannot be compared, so their ranks are added up by reciprocal rank
fusion (Cormack, Clarke and Büttcher 2009). SEARCH calls hidden procedures of the same names, which
need the same privilege (``parser/clauses/search.py``).

For example, ``CALL rayft.search.nodes({titles: $text, embeddings: $vector}, 10)`` searches a
full-text index and a vector index. Both the procedure and the clause collect an ``_IndexQuery`` for
each index, and pass those to ``_best_hits``.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures
from rayft.graph.cypher.syntax.clauses import RANKED_SEARCHES
from rayft.graph.errors import CypherArgumentError, CypherTypeError, SchemaError
from rayft.graph.library.procedures.vector_procedures import (
    hits_chunk,
    search_limit,
    search_vector,
    wait_until_filled,
)
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.index.analyzers import ANALYZERS
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.index.words import Scores
from rayft.graph.storage.schema import FULLTEXT, NODE, VECTOR
from rayft.graph.storage.search.fulltext import find_texts
from rayft.graph.storage.search.nearest import nearest, nearest_among
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.semantics import type_name
from rayft.graph.values.vector import Chunk, IntArray

# The constant k of reciprocal rank fusion, as in the paper. It keeps one first place from
# outweighing several good ranks.
_RANK_OFFSET: Final = 60
# The minimum number of hits fetched from each index before fusion, so that all smaller limits give
# the same order.
_FUSED_MIN: Final = 100

Hits = tuple[IntArray, Scores]  # ids and scores, the best first
_NO_HITS: Final[Hits] = (np.empty(0, np.int64), np.empty(0, np.float64))


class _IndexQuery(NamedTuple):
    """An index and the query to run on it."""

    searched: Index
    query: Any
    is_plain: bool = True  # whether a text is plain words, rather than in Lucene's syntax
    analyzer: str | None = None  # for the query; by default the index's own


def _run_procedure(entity: str, call: Call, arguments: tuple[Any, ...]) -> list[Chunk]:
    """Run ``rayft.search.nodes`` or ``rayft.search.relationships``."""
    queries, limit, options = arguments
    if not isinstance(queries, dict) or not queries:
        raise CypherArgumentError(
            "A search needs a map from index names to queries, such as {titles: $text, "
            "embeddings: $vector}."
        )
    if not isinstance(options, dict) or options.keys() - {"among"}:
        raise CypherArgumentError(
            "The options of a search must be a map whose only key is `among`."
        )
    sources = [
        _IndexQuery(_find_index(call, name, entity, (VECTOR, FULLTEXT)), query)
        for name, query in queries.items()
    ]
    ids = _ids_of(entity, options["among"]) if options else None
    return [hits_chunk(entity, *_best_hits(call, sources, search_limit(limit), ids))]


def _run_search_clause(entity: str, call: Call, arguments: tuple[Any, ...]) -> list[Chunk]:
    """Run a SEARCH clause. ``ids``, if given, are the only entities that may be hits."""
    index_queries, (skip, limit), ids = arguments
    sources = []
    for name, form, query, analyzer in index_queries:
        index = _find_index(call, name, entity, (VECTOR if form == "vector" else FULLTEXT,))
        if analyzer is not None and not (isinstance(analyzer, str) and analyzer in ANALYZERS):
            raise CypherArgumentError(
                f"There is no analyzer {analyzer!r}."
                " CALL db.index.fulltext.listAvailableAnalyzers() lists those that exist."
            )
        sources.append(_IndexQuery(index, query, form == "text", analyzer))
    hit_ids, scores = _best_hits(call, sources, search_limit(limit, skip), ids)
    return [hits_chunk(entity, hit_ids[skip:], scores[skip:])]


def _find_index(call: Call, name: object, entity: str, kinds: tuple[str, ...]) -> Index:
    index = call.root.schema.indexes.get(name) if isinstance(name, str) else None
    if index is None or index.info.kind not in kinds or index.info.entity != entity:
        raise SchemaError(
            f"There is no {' or '.join(kinds)} index '{name}' on {entity}s. SHOW INDEXES lists"
            " those that exist.",
            code="Neo.ClientError.Schema.IndexNotFound",
        )
    return index


def _ids_of(entity: str, given: Any) -> list[int]:
    """Return the ids of the entities in the ``among`` option of a search.

    Null counts as an empty list, so it matches nothing rather than everything.
    """
    given = [] if given is None else given
    allowed = {NodeRef if entity == NODE else RelationshipRef, type(None)}
    if not isinstance(given, (list, tuple)) or not allowed.issuperset(map(type, given)):
        raise CypherTypeError(f"`among` must be a list of {entity}s, as collect() makes it.")
    return [each.id for each in given if each is not None]


def _best_hits(
    call: Call, sources: list[_IndexQuery], count: int, ids: Sequence[int] | None
) -> Hits:
    """Search the indexes, and return the ``count`` best hits. Null queries are skipped."""
    asked = [source for source in sources if source.query is not None]
    if not asked or not count:
        return _NO_HITS
    among = None if ids is None else distinct(np.array(ids, dtype=np.int64))
    if len(asked) == 1:
        return _search_index(call, asked[0], count, among)
    return _fuse_rankings(
        [_search_index(call, each, max(count, _FUSED_MIN), among) for each in asked], count
    )


def _search_index(call: Call, source: _IndexQuery, count: int, among: IntArray | None) -> Hits:
    """Return the ``count`` best hits of one index, only ``among`` those ids if they are given."""
    index, query, is_plain, analyzer = source
    root = call.root
    info = index.info
    check = call.budget.check
    check()
    wait_until_filled(index, call)
    if isinstance(index, VectorIndex):
        vector = search_vector(index, query)
        if among is None:
            ids, scores = nearest(root, info, vector, count, budget=call.budget)
        else:
            ids, scores = nearest_among(root, info, vector, count, among, call.budget)
        return ids, scores.astype(np.float64)
    if not isinstance(query, str):
        raise CypherTypeError(
            f"The full-text index '{info.name}' needs a String to search for, but got"
            f" {type_name(query)}."
        )
    parts = [_NO_HITS]
    missing_count = count
    for page in find_texts(
        root, info, query, check, analyzer, count, is_plain=is_plain, owners=among
    ):
        parts.append((page.numbers[:missing_count], page.scores[:missing_count]))
        missing_count -= len(page.numbers)
        if missing_count <= 0:
            break
    return np.concatenate([part[0] for part in parts]), np.concatenate([part[1] for part in parts])


def _fuse_rankings(rankings: list[Hits], count: int) -> Hits:
    """Merge rankings by reciprocal rank fusion.

    Hits with equal scores in one index share a rank, so that the other indexes break the tie.
    """
    ranks = np.concatenate([1 + np.searchsorted(-scores, -scores) for _, scores in rankings])
    ids, places = np.unique(np.concatenate([ids for ids, _ in rankings]), return_inverse=True)
    sums = np.bincount(places, 1 / (_RANK_OFFSET + ranks)).astype(np.float64)
    best = np.lexsort((ids, -sums))[:count]
    return ids[best], sums[best]


# Each public procedure has the name of the hidden one, without its leading "@".
RANKED_PROCEDURES: Procedures = {
    hidden[1:]: Procedure(
        hidden[1:],
        (("queries", "map"), ("limit", "integer"), ("options", "map")),
        ((entity, entity), ("score", "float")),
        compute=partial(_run_procedure, entity),
        defaults=({},),
        description=f"The best {entity}s for a plain text, a vector or both, the best first.",
    )
    for entity, hidden in RANKED_SEARCHES.items()
}

RANKED_CLAUSES: Procedures = {
    hidden: Procedure(
        hidden,
        (("sources", "list"), ("skipAndLimit", "list"), ("ids", "list")),
        ((entity, entity), ("score", "float")),
        compute=partial(_run_search_clause, entity),
        defaults=(None,),
    )
    for entity, hidden in RANKED_SEARCHES.items()
}
