"""``rayft.arrays.*``: subgraphs, samples and walks as arrays, for the Python handle.

One call gives the structure and the features, so both come from the same snapshot. Each row is a
page of a named array: its NumPy type, its shape, and its bytes or a list of its objects. A feature
(a property used as a model's input) consists of two arrays: ``has node KEY`` says which nodes have
the property, and ``node KEY`` has their values.
"""

from array import array
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

import numpy as np

from rayft.graph.algorithms.neighbours import Neighbours
from rayft.graph.algorithms.projection import node_ids, project
from rayft.graph.algorithms.sampling import ALL, random_walks, sample_neighbourhoods
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures, chunk_of
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP, VECTOR, IndexInfo
from rayft.graph.values.feature_arrays import Array, feature_array
from rayft.graph.values.vector import Chunk, IntArray

# Sampling one node's neighbours takes time quadratic in the fan-out.
FAN_OUT_MAX: Final = 1_000
# The maximum length of a random walk. Each step has a fixed cost, even with few walks.
STEPS_MAX: Final = 100_000
# Each page costs a round trip between the gateway and a query thread. Larger pages cause more
# page faults.
_PAGE_BYTES: Final = 2 << 20
# The number of property values that are read between two checks of the time and memory limits.
# Once the size of numeric values is known, each read fills a page, up to the second limit.
_FEATURE_ROWS: Final = 4_096  # tuning only; tests vary it from 1 to 8
_FEATURE_ROWS_MAX: Final = 16_384
_OUTPUTS: Final = (("name", "string"), ("type", "string"), ("shape", "any"), ("data", "any"))

Options = dict[str, Any]
Arrays = Iterator[tuple[str, Array]]


def _nodes(call: Call, options: Options) -> Arrays:
    yield "nodes", node_ids(call.root, _names(options, "labels"), call.budget)


def _subgraph(call: Call, options: Options) -> Arrays:
    labels = _names(options, "labels")
    types = _names(options, "types")
    graph = project(call.root, call.budget, labels=labels, types=types, relationships=True)
    assert graph.relationships is not None
    return _with_features(
        call, options, graph.ids, graph.relationships, graph.sources, graph.targets
    )


def _sample(call: Call, options: Options) -> Arrays:
    graph, nodes, seed = _start(call, options)
    if not isinstance(fan_outs := options.get("fanOuts"), list):
        raise CypherArgumentError("The fan-outs must be a list with a number for each hop.")
    fan_outs = [_integer(each, "A fan-out", ALL, FAN_OUT_MAX) for each in fan_outs]
    if len(distinct(nodes)) < len(nodes):
        raise CypherArgumentError(
            "A node is given twice. The seed nodes of a sample must be distinct."
        )
    return _with_features(call, options, *sample_neighbourhoods(graph, nodes, fan_outs, seed))


def _walks(call: Call, options: Options) -> Arrays:
    graph, nodes, seed = _start(call, options)
    steps = _integer(options.get("steps"), "The number of steps", 0, STEPS_MAX)
    yield "walks", random_walks(graph, nodes, steps, seed)


def _start(call: Call, options: Options) -> tuple[Neighbours, IntArray, int]:
    """Validate the options common to samples and walks: the graph, start nodes and seed."""
    direction = options.get("direction")
    data = options.get("nodes")
    if direction not in ("in", "out", "both"):
        raise CypherArgumentError("The direction must be 'in', 'out' or 'both'.")
    if not isinstance(data, bytes) or len(data) % 8:
        raise CypherArgumentError(
            "The option `nodes` must be a byte array of node ids, with 8 little-endian bytes each."
        )
    labels = _names(options, "labels")
    types = _names(options, "types")
    graph = Neighbours(call.root, call.budget, labels, types, direction)
    nodes = np.frombuffer(data, "<i8").astype(np.int64)
    is_known = (nodes >= 0) & (nodes < call.root.next_node_id)
    if is_known.any():
        is_known[is_known.nonzero()] = graph.includes(nodes[is_known])
    if not is_known.all():
        raise CypherArgumentError(
            f"The sampled graph has no node with the id {nodes[~is_known][0]}. Give values of "
            "id(n), for nodes that exist in the sampled graph and have one of its labels."
        )
    return graph, nodes, _integer(options.get("seed"), "The seed", 0, 2**63 - 1)


def _integer(value: Any, subject: str, least: int, greatest: int) -> int:
    if type(value) is not int or not least <= value <= greatest:
        raise CypherArgumentError(
            f"{subject} must be an integer from {least} to {greatest:,}, not {value!r:.50}."
        )
    return value


def _names(options: Options, key: str) -> tuple[str, ...] | None:
    if (names := options.get(key)) is None:
        return None
    if not isinstance(names, list) or any(type(name) is not str for name in names):
        raise CypherArgumentError(f"`{key}` must be a list of names.")
    return tuple(dict.fromkeys(names))


def _with_features(
    call: Call, options: Options, nodes: IntArray, edges: IntArray, sources: Array, targets: Array
) -> Arrays:
    """Yield the four arrays of a subgraph, and then the requested features, page by page."""
    yield from (("nodes", nodes), ("edges", edges), ("sources", sources), ("targets", targets))
    for entity, ids in ((NODE, nodes), (RELATIONSHIP, edges)):
        for key in _names(options, f"{entity}Features") or ():
            remaining = ids
            of_nodes = entity == NODE
            presence = []
            count = _FEATURE_ROWS
            while len(page := remaining[:count]):
                if call.root.may_be_large(key, of_nodes=of_nodes):
                    page = page[: call.root.rows_that_fit(page, of_nodes=of_nodes)]
                is_present, values = _feature(call.root, entity, key, page)
                call.budget.expect(2 * values.nbytes)
                presence.append(is_present)
                if len(values):
                    yield f"{entity} {key}", values
                if values.size and not values.dtype.hasobject:
                    count = min(_page_rows(values), _FEATURE_ROWS_MAX)
                remaining = remaining[len(page) :]
            if presence:
                yield f"has {entity} {key}", np.concatenate(presence)


def _feature(root: GraphReads, entity: str, key: str, ids: IntArray) -> tuple[Array, Array]:
    """Return a mask of the entities that have a property, and the values of those entities.

    Lists that are stored as packed arrays are not converted to Python lists.
    """
    rule = IndexInfo("", VECTOR, entity, "", (key,))
    if (matrix := root.stored_matrix(rule, key, ids)) is not None:
        return np.ones(len(ids), np.bool_), matrix
    stored = partial(root.stored_values, rule, key)
    is_packed = type(stored(ids[:1])[0]) is array
    if is_packed and set(map(type, values := stored(ids))) == {array}:
        is_present = np.ones(len(ids), np.bool_)
    else:
        column = (root.node_property if entity == NODE else root.relationship_property)(ids, key)
        is_present = ~column.null_mask()
        if column.typed:
            return is_present, column.data[is_present]
        values = [value for value in column.to_list() if value is not None]
    try:
        return is_present, feature_array(values)
    except ValueError as error:
        raise CypherArgumentError(
            f"`{key}` {error}, but all values of a feature must have the same length."
        ) from None


def _pages(
    arrays: Callable[[Call, Options], Arrays], call: Call, arguments: tuple[Any, ...]
) -> Iterator[Chunk]:
    """Run a procedure: cut its named arrays into pages, and yield a row for each page."""
    if not isinstance(options := arguments[0], dict):
        raise CypherArgumentError("The options must be a map.")
    rows = list[tuple[Any, ...]]()
    size = 0
    for name, whole in arrays(call, options):
        count = _page_rows(whole)
        for start in range(0, max(1, len(whole)), count):
            call.budget.check()
            page = _narrowed(name, whole[start : start + count])
            data = page.tolist() if page.dtype.hasobject else page.tobytes()
            rows.append((name, page.dtype.str, list(page.shape), data))
            size += _PAGE_BYTES if page.dtype.hasobject else page.nbytes
            if size >= _PAGE_BYTES:
                yield chunk_of(_OUTPUTS, rows)
                rows = []
                size = 0
    if rows:
        yield chunk_of(_OUTPUTS, rows)


def _page_rows(values: Array) -> int:
    """The number of an array's rows that fill a page."""
    return -(-_PAGE_BYTES // max(1, values[:1].nbytes))


def _narrowed(name: str, page: Array) -> Array:
    """Narrow ids and positions to 32 bits if they fit. Features keep their type."""
    # Only the names of features have a space, as in "node age".
    is_narrow = " " not in name and page.max(initial=0) < 2**31
    return page.astype(np.int32, order="C", copy=False) if is_narrow else page


ARRAY_PROCEDURES: Procedures = {
    name: Procedure(
        name,
        (("options", "map"),),
        _OUTPUTS,
        compute=partial(_pages, arrays),
        description=f"{subject} as arrays, for the Python handle.",
    )
    for name, arrays, subject in (
        ("rayft.arrays.nodes", _nodes, "The ids of nodes"),
        ("rayft.arrays.sample", _sample, "A sample of neighbourhoods"),
        ("rayft.arrays.subgraph", _subgraph, "A subgraph"),
        ("rayft.arrays.walks", _walks, "Random walks"),
    )
}
