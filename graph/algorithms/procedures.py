"""Exposes the algorithms as procedures: ``algo.*``, and aliases from Memgraph's MAGE library.

A call parses its options, projects the graph, runs the job and gives the result as typed columns.
Consecutive input rows of one CALL reuse the projection and, if their options are equal, the result,
so that ``MATCH (n) CALL pagerank.get() ...`` computes once.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import numpy as np

from rayft.graph.algorithms.catalogue import (
    ALGORITHMS,
    Algorithm,
    Job,
    Runner,
    result_bytes,
    run_charged,
    run_here,
)
from rayft.graph.algorithms.local_searches import local_search
from rayft.graph.algorithms.node_values import read_values
from rayft.graph.algorithms.options import positions_of, read_options
from rayft.graph.algorithms.paths import Paths
from rayft.graph.algorithms.projection import Columns, Graph, project
from rayft.graph.algorithms.vectors import vector_procedures
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.cypher.syntax.kinds import SUBGRAPH
from rayft.graph.values.vector import CHUNK_ROWS, Chunk, Kind, Vector

_KINDS = {"node": Kind.NODE, "integer": Kind.INT, "float": Kind.FLOAT}
# The maximum total number of list elements in one chunk of results.
_CHUNK_ITEMS = 1 << 18  # tuning only; tests vary it from 1 to 16


@dataclass(frozen=True, slots=True)
class _Spelling:
    """An alias of an algorithm under its name in MAGE, with positional arguments.

    Each of ``inputs`` is (name, type, option, default). If the option is None, the argument is
    accepted and ignored. ``columns`` renames the algorithm's outputs, and ``fixed`` has the options
    that the alias implies.
    """

    name: str
    algorithm: str
    inputs: tuple[tuple[str, str, str | None, Any], ...] = ()
    columns: tuple[tuple[str, str], ...] = ()
    fixed: Mapping[str, Any] = field(default_factory=dict)
    required: int = 0


_PAIRWISE = (
    ("src_nodes", "list of node", "first", None),
    ("dst_nodes", "list of node", "second", None),
)
_PAIR = (("node1", "node1"), ("node2", "node2"), ("similarity", "similarity"))

_SPELLINGS = (
    _Spelling(
        "pagerank.get",
        "pageRank",
        (
            ("max_iterations", "integer", "maxIterations", 100),
            ("damping_factor", "float", "damping", 0.85),
            ("stop_epsilon", "float", "tolerance", 1e-5),
        ),
        (("node", "node"), ("rank", "score")),
    ),
    _Spelling(
        "weakly_connected_components.get",
        "wcc",
        (),
        (("node", "node"), ("component_id", "componentId")),
    ),
    _Spelling(
        "community_detection.get",
        "louvain",
        (
            ("weight", "string", "weight", "weight"),
            ("coloring", "boolean", None, False),
            ("min_graph_shrink", "integer", None, 100_000),
            ("community_alg_threshold", "float", "tolerance", 1e-6),
            ("coloring_alg_threshold", "float", None, 0.01),
            ("num_of_threads", "integer", None, 1),
        ),
        (("node", "node"), ("community_id", "communityId")),
    ),
    _Spelling(
        "leiden_community_detection.get",
        "leiden",
        (
            ("weight_property", "string", "weight", "weight"),
            ("gamma", "float", "resolution", 1.0),
            ("theta", "float", "theta", 0.01),
            ("resolution_parameter", "float", "tolerance", 0.01),
            ("number_of_iterations", "integer", "maxLevels", None),
        ),
        (
            ("node", "node"),
            ("community_id", "communityId"),
            ("communities", "intermediateCommunityIds"),
        ),
        {"includeIntermediateCommunities": True},
    ),
    _Spelling(
        "betweenness_centrality.get",
        "betweenness",
        (
            ("directed", "boolean", "directed", True),
            ("normalized", "boolean", "normalized", True),
            ("threads", "integer", None, 1),
        ),
        (("node", "node"), ("betweenness_centrality", "score")),
    ),
    _Spelling(
        "degree_centrality.get",
        "degree",
        (("type", "string", "direction", "undirected"),),
        (("node", "node"), ("degree", "score")),
    ),
    _Spelling("node_similarity.jaccard", "nodeSimilarity", (), _PAIR, {"topK": 0}),
    _Spelling(
        "node_similarity.overlap", "nodeSimilarity", (), _PAIR, {"topK": 0, "metric": "OVERLAP"}
    ),
    _Spelling("node_similarity.jaccard_pairwise", "nodeSimilarity", _PAIRWISE, _PAIR, required=2),
    _Spelling(
        "node_similarity.overlap_pairwise",
        "nodeSimilarity",
        _PAIRWISE,
        _PAIR,
        {"metric": "OVERLAP"},
        required=2,
    ),
)


def algorithm_procedures(runner: Runner = run_here) -> dict[str, Procedure]:
    """All algorithms as procedures; ``runner`` runs their jobs."""
    found = [
        Procedure(
            f"algo.{algorithm.name}",
            (("options", "map"),),
            tuple([(name, kind) for name, kind, _ in algorithm.outputs]),
            compute=partial(_by_options, algorithm, runner),
            defaults=({},),
            description=algorithm.description,
        )
        for algorithm in ALGORITHMS.values()
    ]
    found += [_spelled(spelling, runner) for spelling in _SPELLINGS]
    found += vector_procedures()
    return {procedure.name: procedure for procedure in found}


def _spelled(spelling: _Spelling, runner: Runner) -> Procedure:
    """Declare the procedure for an alias from MAGE."""
    algorithm = ALGORITHMS[spelling.algorithm]
    kinds = {name: kind for name, kind, _ in algorithm.outputs}
    return Procedure(
        spelling.name,
        (*[(name, kind) for name, kind, _, _ in spelling.inputs], SUBGRAPH),
        tuple([(name, kinds[column]) for name, column in spelling.columns]),
        compute=partial(_by_position, spelling, runner),
        defaults=(*[default for *_, default in spelling.inputs[spelling.required :]], None),
        description=f"{algorithm.description} (as algo.{algorithm.name})",
    )


def _by_options(
    algorithm: Algorithm, runner: Runner, call: Call, arguments: tuple[Any, ...]
) -> Iterator[Chunk]:
    """Run an ``algo.*`` procedure, whose only argument is a map of options."""
    names = {name: column for name, _, column in algorithm.outputs}
    return _run(f"algo.{algorithm.name}", algorithm, runner, call, arguments[0], names)


def _by_position(
    spelling: _Spelling, runner: Runner, call: Call, arguments: tuple[Any, ...]
) -> Iterator[Chunk]:
    """Run an alias from MAGE, whose positional arguments become options."""
    algorithm = ALGORITHMS[spelling.algorithm]
    *others, part = arguments
    options = {**spelling.fixed, "subgraph": part}
    for (_, _, option, default), value in zip(spelling.inputs, others, strict=True):
        if option is not None:
            options[option] = default if value is None else value
    if "directed" in options:
        options["direction"] = "OUT" if options.pop("directed") else "BOTH"
    inner = {name: column for name, _, column in algorithm.outputs}
    names = {name: inner[column] for name, column in spelling.columns}
    return _run(spelling.name, algorithm, runner, call, options, names)


def _run(
    name: str,
    algorithm: Algorithm,
    runner: Runner,
    call: Call,
    given: Any,
    names: Mapping[str, str],
) -> Iterator[Chunk]:
    """Yield the result in chunks. ``names`` maps each output to a column of the algorithm."""
    options = read_options(name, algorithm.options, given)
    wanted = frozenset(
        [column for output_name, column in names.items() if output_name in call.wanted]
    )
    key = (algorithm.name, tuple(options.items()), wanted)
    # The previous input row may have left a pair (key, result).
    cached = call.memo.get("result")
    if cached is None or cached[0] != key:
        if cached is not None:
            call.budget.release(result_bytes(cached[1]))
        cached = call.memo["result"] = key, _result(algorithm, runner, call, options, wanted)
    result = cached[1]
    kinds = {column: kind for _, kind, column in algorithm.outputs}
    length = _length(result)
    for start in range(0, length, step := _rows_at_once(result, kinds, wanted)):
        stop = min(start + step, length)
        vectors = {
            output_name: _output(result, column, kinds[column], start, stop)
            for output_name, column in names.items()
            if column in wanted
        }
        yield Chunk(vectors, stop - start)


def _result(
    algorithm: Algorithm,
    runner: Runner,
    call: Call,
    options: dict[str, Any],
    wanted: frozenset[str],
) -> Columns:
    """Project the graph and run the algorithm. The result stays charged to the budget."""
    if (found := local_search(algorithm.name, runner, call, options, wanted)) is not None:
        return found
    if algorithm.name == "knn":  # kNN compares only properties, so project no relationships
        options["types"] = ()
    graph = _graph(algorithm, call, options, "path" in wanted)
    call.budget.allow_for_graph(graph.count, 0)  # its relationships are in pages, or held already
    used = call.budget.used_bytes
    for option in algorithm.nodes:
        if options[option] is not None:
            options[option] = positions_of(graph.ids, options[option], option)
    if algorithm.properties is not None:
        metric = (options["metric"],) if "metric" in options else ()
        options[algorithm.properties] = [
            (name, *metric, read_values(call.root, graph.ids, name, call.budget))
            for name in options[algorithm.properties] or ()
        ]
    held = call.budget.used_bytes - used
    job = Job(algorithm.name, graph, options, wanted | {"summary"})
    result = run_charged(runner, job, call.budget)
    call.budget.release(held)
    return result


def _rows_at_once(result: Columns, kinds: Mapping[str, str], wanted: frozenset[str]) -> int:
    """The number of rows per chunk. It is limited only if the rows need Python objects."""
    if all(kinds[column] in _KINDS for column in wanted):
        return max(_length(result), 1)
    widths = [c.shape[1] for c in result.values() if isinstance(c, np.ndarray) and c.ndim == 2]
    return max(1, min(CHUNK_ROWS, _CHUNK_ITEMS // max(widths, default=1)))


def _output(result: Columns, column: str, kind: str, start: int, stop: int) -> Vector:
    """Return rows ``start`` to ``stop`` of an output. A summary value repeats in every row."""
    # The costs of all paths are concatenated, and are split where the paths end.
    if column == "costs":
        ends = result["path"].ends
        parts = np.split(result[column][: ends[stop - 1]], ends[max(start - 1, 0) : stop - 1])
        return Vector.objects([part.tolist() for part in parts[start - stop :]])
    if column in result:
        return _column_vector(kind, result[column], start, stop)
    # The output "levels" is null unless an option asks for it. It must not be taken from the
    # summary, where that key holds the number of levels.
    return Vector.constant(None if column == "levels" else result["summary"][column], stop - start)


def _graph(algorithm: Algorithm, call: Call, options: dict[str, Any], relationships: bool) -> Graph:
    """Project the graph that ``options`` select, and cache it for the CALL's next input row.

    This removes the options that select the graph from ``options``.
    """
    labels, types, part = [options.pop(name) for name in ("labels", "types", "subgraph")]
    weight = options.pop("weight", None)
    key = (labels, types, part, weight, relationships)
    cached = call.memo.get("graph")
    if cached is not None and cached[0] == key:
        graph: Graph = cached[1]
        return graph
    if cached is not None:
        call.budget.release(cached[1].size_bytes)
    graph = project(
        call.root,
        call.budget,
        labels=labels,
        types=types,
        weight=weight,
        relationships=relationships,
        part=part,
        is_paged=partial(algorithm.is_paged, call.budget),
    )
    call.memo["graph"] = key, graph
    return graph


def _length(columns: Columns) -> int:
    return len(next(c for c in columns.values() if isinstance(c, np.ndarray)))


def _column_vector(kind: str, column: Any, start: int, stop: int) -> Vector:
    """Convert a slice of a result column to a ``Vector``. Each row of a matrix becomes a list."""
    if isinstance(column, Paths):
        return Vector.objects(column.references(start, stop))
    if isinstance(column, tuple):  # a nullable column: values and validity mask
        data, valid = column
        return Vector.of(_KINDS[kind], data[start:stop], valid[start:stop])
    if column.ndim == 2:
        return Vector.objects(column[start:stop].tolist())
    return Vector.of(_KINDS[kind], column[start:stop])
